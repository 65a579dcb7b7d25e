"""Only the trials that need it wait for a copy of the state, and the plan knows their cost."""

from functools import partial

import pytest
from msgspec.structs import replace

import consensus_bench as cb
from consensus_bench.experiments.failover.copies import likely_repeats, with_needed_copies
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.experiments.study.spec import prepare_study, result_of
from consensus_bench.folder.failover import MEASUREMENTS
from consensus_bench.folder.study import RunResult
from consensus_bench.lab.store import Store
from consensus_bench.measure.catch_up import CatchUp
from consensus_bench.measure.limits import Limit, verdicts
from consensus_bench.measure.outcome import TimedCopy
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover

LOST = "crash:Dublin@1.5+1,disk=lose"
BYTES_PER_S = 3370 * 1024 / 0.068
"""One TCP window per round trip between Virginia and Dublin."""
SMALL = {
    "protocols": ["raft"], "sites": ["Virginia", "Ohio", "Dublin"], "leader": "Virginia", "client_sites": ["Virginia"],
    "workload": {"rate": 5}, "faults": [LOST], "seeds": [1, 2, 3, 4, 5], "at": 1.5, "duration": 6, "settle": 1,
    "state_size": "300MB",
}  # fmt: skip
SPARE = {"sites": ["Virginia", "Ohio", "Dublin", "Tokyo"], "options": {"raft": {"first_members": 3}}}


def planned(**changes):
    return trials(prepare_failover(SMALL | changes))


@pytest.mark.parametrize(
    ("changes", "waiting"),
    [
        ({}, 3),
        ({"seeds": [9, 7, 8, 1, 2]}, 3),
        ({"background": ["crash:Ohio@3+1"]}, 3),
        ({"background": ["crash:Ohio@2+1,every=4s"]}, 5),
        ({"limits": ["catch_up_ms=9000"]}, 5),
        ({"limits": ["downtime_ms=2000"]}, 5),
        ({**SPARE, "faults": ["change-members:leader@2,members=Virginia+Ohio+Tokyo"]}, 3),
        ({**SPARE, "faults": ["change-members:leader@2,members=Dublin+Ohio+Tokyo"]}, 5),
    ],
    ids=str,
)
def test_the_first_three_seeds_wait_unless_a_verdict_or_a_limit_needs_all(changes, waiting):
    assert [trial.waits_for_copy for trial in planned(**changes)] == [True] * waiting + [False] * (5 - waiting)


@pytest.mark.parametrize(
    ("state_size", "client_sites", "seeds"),
    [("20GB", ["Dublin"], [4, 5]), ("10GB", ["Dublin"], []), ("20GB", ["Virginia"], [])],
)
def test_the_estimate_expects_repeats_if_a_backlog_stalls_the_replicas_clients(state_size, client_sites, seeds):
    """20 GB take 400 s, whose 40,000 writes take 0.28 s to execute."""
    changes = {"state_size": state_size, "client_sites": client_sites, "workload": {"rate": 100}}
    setup = prepare_failover(SMALL | changes)
    first, *later = trials(setup)
    repeats = [*likely_repeats(setup, later)]
    assert [(trial.seed, trial.weight) for trial in repeats] == [(seed, pytest.approx(first.weight)) for seed in seeds]


def test_a_trial_that_does_not_wait_has_its_usual_length():
    found = run_trial(planned()[-1]).impact
    assert (found.duration_s, found.leaves_copy) == (6, True)


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{"state_size": "50MB"}, {"background": ["crash:Ohio@3.9"]}], ids=str)
def test_any_trial_times_a_short_copy_and_one_on_which_clients_wait(changes):
    trial = planned(**changes)[-1]
    found, waited = (run_trial(replace(trial, waits_for_copy=waits)).impact for waits in (False, True))
    assert found.catch_up.is_complete
    assert (found.catch_up, found.outages) == (waited.catch_up, waited.outages)


def test_the_weight_of_a_waiting_trial_includes_its_copy():
    first, *_, last = planned(state_size="100GB", workload={"rate": 1000})
    assert first.weight - last.weight == pytest.approx(1000 * 100 * 2**30 / BYTES_PER_S, rel=0.1)


class Repeater:
    """A lab that records the trials which it is asked for."""

    def __init__(self, outcome):
        self.outcome = outcome
        self.seeds = []

    def outcomes(self, runs, in_order):
        self.seeds += [run.seed for run in runs if run.waits_for_copy]
        return [(run, self.outcome) for run in runs]


@pytest.mark.parametrize(
    ("times_ms", "repeated"),
    [((100, 109, 105), []), ((100, 111, 105), [4, 5]), ((100, float("inf"), 100), [4, 5]), ((float("inf"),) * 3, [])],
)
def test_further_seeds_wait_if_the_first_three_differ(times_ms, repeated):
    runs = planned()
    left = run_trial(runs[-1])
    waited = [
        replace(left, impact=replace(left.impact, catch_up=CatchUp(ms, True, 1), leaves_copy=False)) for ms in times_ms
    ]
    lab = Repeater(waited[0])
    found = with_needed_copies(lab, [*zip(runs, [*waited, left, left], strict=True)])
    assert lab.seeds == repeated
    assert [trial.seed for trial, outcome in found if not outcome.impact.leaves_copy] == [1, 2, 3, *repeated]


class Direct:
    """A lab that simulates the trials at once."""

    def outcomes(self, runs, in_order=True):
        return [(run, run_trial(run)) for run in runs]


def completed(runs):
    """Return the impact of the last of ``runs``, before and after the repetitions."""
    first = Direct().outcomes(runs)
    return first[-1][1].impact, with_needed_copies(Direct(), first)[-1][1].impact


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [[1, 3, 6, 8], [2, 1, 8]], ids=["none had a copy", "a later seed had none"])
def test_a_copy_is_timed_if_only_some_seeds_need_one(seeds):
    options = {"raft": {"trailing_entries": 51}}
    first, *others = planned(faults=["crash:Dublin@1.5+1"], workload={"rate": 40}, seeds=seeds, options=options)
    left, waited = completed([first, *(replace(run, waits_for_copy=False) for run in others)])
    assert left.leaves_copy
    assert waited.catch_up.ms == pytest.approx(1000 * 300 * 2**20 / BYTES_PER_S, rel=0.15)


@pytest.mark.parametrize(("end_s", "repeated"), [(5, []), (19, [4, 5])])
def test_further_seeds_wait_if_they_would_miss_an_outage_at_the_end_of_the_copy(end_s, repeated):
    runs = planned()
    left = run_trial(runs[-1])
    down_ns = {"us-east-1": (((end_s - 1) * 10**9, end_s * 10**9),)}
    impact = replace(left.impact, catch_up=CatchUp(17_000, True, 1), leaves_copy=False, down_ns=down_ns)
    lab = Repeater(replace(left, impact=impact))
    with_needed_copies(lab, [*zip(runs, [lab.outcome] * 3 + [left] * 2, strict=True)])
    assert lab.seeds == repeated


@pytest.mark.parametrize(("wait_s", "repeated"), [(0.2, []), (2, [4, 5])])
def test_with_several_groups_a_long_wait_is_such_an_outage(wait_s, repeated):
    runs = planned()
    left = run_trial(runs[-1])
    gaps_ns = {"us-east-1": (round((19 - wait_s) * 1e9), 19 * 10**9)}
    impact = replace(left.impact, catch_up=CatchUp(17_000, True, 1), leaves_copy=False, down_ns={}, gaps_ns=gaps_ns)
    lab = Repeater(replace(left, impact=impact))
    with_needed_copies(lab, [*zip(runs, [lab.outcome] * 3 + [left] * 2, strict=True)])
    assert lab.seeds == repeated


def small_study():
    return prepare_study(
        {**SMALL, "kind": "failover", "state_size": 300 * 2**20, "vary": {"client_timeout_ms": [3000]}}
    )


def catch_up_ms(study, result):
    return result.rows[-1][study.columns.index("catch_up_ms")]


@pytest.mark.parametrize(
    ("third", "waits"),
    [(TimedCopy(6500, 1, 0), False), (TimedCopy(7000, 1, 0), True), (TimedCopy(6000, 1, 8 * 10**9), True)],
    ids=["alike", "slower", "late outage"],
)
def test_a_study_repeats_a_trial_by_the_same_rule(tmp_path, third, waits):
    study = small_study()
    *first, _, last = study.runs.values()
    store = Store(tmp_path)
    for run, copy in zip(first, [TimedCopy(6000, 1, 0), TimedCopy(6000, 1, 0), third], strict=True):
        store.result(run.key, RunResult, partial(RunResult, [], [], [], timed_copy=copy))
    expected_ms = pytest.approx(1000 * 300 * 2**20 / BYTES_PER_S, rel=0.1) if waits else None
    assert catch_up_ms(study, result_of(last, store)) == expected_ms


@pytest.mark.slow
def test_a_shard_executes_the_trials_that_stand_in_for_its_own(tmp_path):
    study = small_study()
    *first, _, last = study.runs.values()
    store = Store(tmp_path)
    assert catch_up_ms(study, result_of(last, store)) is None
    assert [store.closed().result(run.key, RunResult, list) for run in first] == [*map(result_of, first)]


@pytest.mark.parametrize(
    ("downtime_ms", "time_ms", "verdict"), [(0, 9000, "passed"), (0, None, "inconclusive"), (5000, None, "exceeded")]
)
def test_a_trial_that_left_its_copy_passes_no_limit(tmp_path, downtime_ms, time_ms, verdict):
    row = {"protocol": "raft", "downtime_ms": downtime_ms, "copies": 1, "catch_up_ms": time_ms}
    table = MEASUREMENTS._replace(rows=lambda _: [row])
    assert [each.verdict for each in verdicts(tmp_path, [Limit("", "downtime_ms", 2000)], [table])] == [verdict]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_command_takes_the_time_from_three_trials_and_replays_the_copy(tmp_path):
    result = cb.failover(
        protocols=["raft"], sites=SMALL["sites"], leader="Virginia", rate=5, faults=[LOST], state_size="1200MB", runs=5,
        out=tmp_path, jobs=1,
    )  # fmt: skip
    whole = result.trials.query("site == 'ALL'")
    assert whole["latency_rise_ms"].notna().tolist() == [True] * 3 + [False] * 2
    times_ms = whole["catch_up_ms"].dropna()
    assert times_ms.tolist() == pytest.approx([1000 * 1200 * 2**20 / BYTES_PER_S] * 3, rel=0.05)
    assert cb.view(tmp_path) is not None
