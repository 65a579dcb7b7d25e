"""Every run that a comparison derives keeps each chosen setting, declares its change as method, or reports it."""

import pytest
from msgspec.structs import replace
from small import SITES

from consensus_bench.experiments.comparison.deviations import derived, derived_by_search, find_deviations
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.comparison.workloads import alternatives, with_free_fsyncs, with_rotated_keys
from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.probes import slowed
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import Settings

SURVIVING, CRASHED, HOT = RECOVERIES
VARIANTS = {"unbatched", "batched", "forwarded", "tuned"}
PROBES = {SURVIVING, HOT, SURVIVING_SITES}
OTHERS = {*VARIANTS, *RECOVERIES, SURVIVING_SITES, "conflict"}
"""All that is planned under a fault. The automatic load sweep depends on results."""
BASE = {"sites": SITES, "protocols": ["raft", "epaxos"], "seeds": 1, "topology": "aws-2020"}


def idle(world):
    yield world.env.timeout(1)


def workload(**values):
    return {"workload": values}


def options(**values):
    return {"options": {"*": values}}


KEPT = {
    "topology": {"topology": "aws-2025"},
    "sites": {"sites": ["eu-west-1", "eu-west-2", "eu-central-1"]},
    "client_sites": {"client_sites": ["eu-west-2=3", "us-east-1"]},
    "witnesses": {"witnesses": SITES[2:]},
    "learners": {"sites": [*SITES, "eu-west-2"], "learners": ["eu-west-2"]},
    "preferred_leaders": {"preferred_leaders": SITES[2:], "leader": SITES[0]},
    "leader": {"leader": SITES[2]},
    "protocols": {"protocols": ["multi-paxos", "raft-etcd", "mencius", "raft+groups"]},
    "profile": {"profile": {"base": "m5-large", "fsync_ms": 7}},
    "jitter": {"jitter": "none"},
    "seeds": {"seeds": [7]},
    "duration": {"duration": 30},
    "warmup": {"warmup": 3},
    "client_timeout_ms": {"client_timeout_ms": 700},
    "retries": {"retries": 2},
    "retry_backoff_ms": {"retry_backoff_ms": 50},
    "drop_after_ms": {"drop_after_ms": 5000},
    "local_rtt_ms": {"local_rtt_ms": 3},
    "state_size": {"state_size": "2GB"},
    "zone_rtt_ms": {"sites": ["us-east-1:3"], "zone_rtt_ms": 3},
    "load_rates": {"load_rates": [100]},
    "conflict_levels": {"conflict_levels": [30]},
    "options": options(election_timeout_ms=[300, 600], heartbeat_ms=50, window=500, pre_vote=False),
    "workload.swaps": workload(swaps=0.1),
    "workload.checker_swaps": workload(checker_swaps=False),
    "workload.preloaded": workload(preloaded=False),
    "workload.equal_loads": workload(equal_loads=False),
    "workload.private_keys": workload(private_keys=9),
    "workload.reads": workload(reads=0.5),
    "workload.conflict": workload(conflict=25),
    "workload.keys": workload(keys="uniform"),
    "workload.records": workload(keys="uniform", records=50),
    "workload.hot_keys": workload(keys="hotspot", hot_keys=5),
    "workload.hot_move_every": workload(keys="hotspot", hot_move_every=5),
    "workload.zipf_constant": workload(keys="zipf", zipf_constant=0.5),
    "workload.inserts": workload(inserts=True),
    "workload.locality": workload(locality=50),
    "workload.keys_per_command": workload(keys_per_command=2),
    "workload.written_keys": workload(keys_per_command=2, written_keys=1),
    "workload.written_share": workload(keys_per_command=2, written_share=0.5),
}
"""Changes that every run keeps, unless it declares them as method."""
REPORTED = {
    "faults": ({"faults": ["crash:leader@3"]}, {"faults": OTHERS}),
    "faults in a sweep": (
        {"faults": ["slow-fsync:leader@0"], "load_rates": [100]},
        {"faults": {"load", "conflict"}},
    ),
    "no leader": ({"leader": "none"}, {"first_leader": {*VARIANTS, "conflict"}}),
    "nemesis": ({"nemesis": "safe"}, {"nemesis": OTHERS}),
    "processes": ({"processes": [f"{__file__}:idle"]}, {"processes": OTHERS}),
    "route": ({"route": "leader"}, {"route": {*PROBES, "forwarded", "tuned"}}),
    "route, direct": ({"route": "direct"}, {"route": {"batched", "tuned"}}),
    "batch size": (options(batch_size=20), {"options.batch_size": {"unbatched"}}),
    "thrifty": (options(thrifty=False), {"options.thrifty": {"tuned"}}),
    "workload.rate": (workload(rate=1500), {"load": {CRASHED}}),
    "workload.clients": (workload(clients=2), {"load": {CRASHED}}),
    "workload.think_ms": (workload(think_ms=5), {"load": {CRASHED}}),
    "workload.size": (workload(size=4096), {"workload.size": {HOT}}),
    "local reads": (
        workload(reads=0.5, think_ms=0) | options(reads="local"),
        {"workload.reads": {CRASHED}},
    ),
}
"""Each change, and by setting what is measured without it."""
NOT_IN_SETTINGS = {
    "name", "table", "precision", "load_duration", "conflict_duration", "sweep_warmup", "sweep_seeds",
    "min_distance_km", "jobs", "out", "limits", "workload", "given", "least_samples", "most_seeds", "saturated_presets",
}  # fmt: skip
"""They select, time or name the runs, or only affect how a file is read."""
OF_TRACES = {"workload.name", "workload.layout"}


class _NoSites:
    """The search for the best sites takes most of the planning."""

    has_choice = False

    def __init__(self, *_):
        pass


def reported(changes, monkeypatch=None):
    """Plan a comparison, with each search's first probe, and return what is measured without each setting."""
    if monkeypatch:
        monkeypatch.setattr("consensus_bench.experiments.comparison.workloads.SiteSearch", _NoSites)
        monkeypatch.setattr("consensus_bench.experiments.comparison.leader_crash._PROBES_PER_SEED", 1)
    setup = prepare(make_scenario(BASE | changes))
    variants = [*alternatives(setup), *with_rotated_keys(setup), *with_free_fsyncs(setup)]
    main = [run for run in plan(setup) if run.purpose == "main"]
    others = derived(
        [*(run for each in variants for run in each.runs), *crash_runs(setup), *with_sweeps(setup)[len(main) :]]
    )
    for search in scorecard_searches(setup):
        others += derived_by_search(Findings(search, lambda _: Outcome([], None)))
    found = {}
    for each in find_deviations(main, others):
        found.setdefault(each.setting, set()).add(each.measures)
    return found


def test_every_setting_is_tried() -> None:
    settings = {*Scenario.__struct_fields__, *(f"workload.{name}" for name in Workload.__struct_fields__)}
    assert settings - {*KEPT, *REPORTED} == NOT_IN_SETTINGS | OF_TRACES


def test_the_default_comparison_differs_only_by_its_method() -> None:
    assert reported({}) == {}


@pytest.mark.parametrize("name", KEPT)
def test_a_setting_is_kept_or_declared(name, monkeypatch) -> None:
    assert reported(KEPT[name], monkeypatch) == {}


@pytest.mark.parametrize("name", REPORTED)
def test_any_other_difference_is_reported(name, monkeypatch) -> None:
    changes, expected = REPORTED[name]
    assert reported(changes, monkeypatch) == expected


def test_the_crash_trials_do_not_replay_a_trace(tmp_path, monkeypatch) -> None:
    (tmp_path / "trace.csv").write_text("time_ms,operation,key\n" + "".join(f"{n}00,put,k{n}\n" for n in range(30)))
    found = reported({"workload": str(tmp_path / "trace.csv")}, monkeypatch)
    assert found == {"load": {CRASHED, SURVIVING_SITES}}


def main_run(**changes):
    return plan(prepare(make_scenario(BASE | changes)))[0]


@pytest.mark.parametrize("field", ["protocol", "geography", "profile", "jitter", "crashable", "reroute"])
@pytest.mark.parametrize("measures", ["hot_key", "load", SURVIVING, "a future row"])
def test_a_difference_that_nobody_foresaw_is_reported(field, measures) -> None:
    assert field in Settings.__struct_fields__
    run = main_run()
    other = replace(run.settings.geography, places=()) if field == "geography" else "other"
    changed = replace(run, settings=replace(run.settings, **{field: other}))
    assert [each.setting for each in find_deviations([run], derived([replace(changed, row=measures)]))] == [field]


def test_only_a_slowed_probe_may_have_other_machines() -> None:
    run = main_run(**workload(rate=1000))
    found = Findings(scorecard_searches(prepare(make_scenario(BASE)))[0], lambda _: None)
    for level, expected in ((1000, []), (100, ["profile"])):
        found.finished[:] = [(Run("capacity", run.protocol, 1, level, slowed(run.settings, 10), 0), None)]
        assert [each.setting for each in find_deviations([run], derived_by_search(found))] == expected
