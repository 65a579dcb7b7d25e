"""A study can vary the parameters of a fault, and its hints lead to the right spelling."""

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.simulation.faults.parsing import fault_line

SLOW = "slow-link:leader@0"


def planned(vary, **settings):
    return prepare_study({"protocols": ["raft"], "seeds": [1], "vary": vary, **settings})


@pytest.mark.parametrize(
    ("faults", "vary", "injected"),
    [
        ([SLOW], {"fault.delay_ms": "0,5"}, [[], [f"{SLOW},delay=5ms"]]),
        ([SLOW], {"fault": {"delay_ms": [0], "factor": [1, 2]}}, [[], [f"{SLOW},delay=0,factor=2.0"]]),
        (["pause:leader@3"], {"fault.duration_ms": "0,2000"}, [[], ["pause:leader@3+2"]]),
        ([], {"fault": f"none;{SLOW}", "fault.delay_ms": "5"}, [[], [f"{SLOW},delay=5ms"]]),
        ([SLOW, "lossy-link:all@0"], {"fault.rate": "0,0.5"}, [[SLOW], [SLOW, "lossy-link:all@0,rate=0.5"]]),
    ],
)
def test_each_run_gets_its_parameters_and_the_baseline_gets_no_fault(faults, vary, injected):
    runs = planned(vary, faults=faults).runs.values()
    assert [[*map(fault_line, run.subject.settings.faults)] for run in runs] == injected


def test_failover_varies_its_default_crash():
    runs = planned({"fault.duration_ms": "500,3000"}, kind="failover").runs.values()
    assert [run.subject.settings.faults[0].time_ns("duration") for run in runs] == [5e8, 3e9]


@pytest.mark.parametrize(
    ("faults", "vary", "hint"),
    [
        ([], {"fault.rate": "0.1"}, "--fault"),
        ([SLOW], {"fault.delay": "5"}, "'fault.delay_ms'"),
        ([SLOW], {"fault.rate": "0.1"}, "fault.factor"),
        ([SLOW], {"fault.delay_ms": "0,5%"}, "expected a time"),
        ([], {"fault": "none,crash:leader"}, '";"'),
        ([], {"fault": "pause:leader@2,crash-leader@2"}, '";"'),
        (["lossy-link:all@0"], {"fault.rate": "0,1ms"}, "expected a share"),
        ([SLOW, "crash:leader@3+0"], {"fault.delay_ms": "5"}, "above 0"),
        ([], {"zipf": "0.6"}, "'zipf_constant'"),
        ([], {"fsync": "1"}, "'profile.fsync_ms'"),
    ],
)
def test_a_wrong_guess_gets_the_right_spelling(faults, vary, hint):
    with pytest.raises(ConfigError, match=hint):
        planned(vary, faults=faults)


@pytest.mark.parametrize(
    ("preset", "skews", "count"), [("ycsb-a", "0.6,0.8", 1), ("ycsb-a", "0,0.99", 0), ("zipf", "0.6", 0)]
)
def test_a_skew_that_ycsb_flattens_is_noted(preset, skews, count):
    study = planned({"zipf_constant": skews}, workload={"preset": preset})
    assert sum("--workload zipf" in each for each in study.ignored) == count
