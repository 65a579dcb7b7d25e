"""A light load does not hide an outage, and the probes that time it neither hide nor invent a stalled key."""

import pandas as pd
import pytest
from msgspec.structs import replace
from operation_tables import every, joined, observed, operations
from small import SITES

import consensus_bench
from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.experiments.failover.trial import probed_trials, trials
from consensus_bench.folder.failover import FAILOVER
from consensus_bench.measure.light_load import without_hiding_probes
from consensus_bench.measure.metrics.end_state import are_probes
from consensus_bench.measure.metrics.periods import outages_of
from consensus_bench.measure.operations import operations_of, window_of
from consensus_bench.measure.trial import run_trial
from consensus_bench.reruns.crashes import failover_scene
from consensus_bench.reruns.stored_run import StoredTrials
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.outage_probes import FIRST_PROBE_KEY
from consensus_bench.simulation.world import World

ZONES = ["Virginia:3"]
LOCAL = {"read_by": "local"}


def trial_of(protocol="raft", sites=ZONES, seed=1, plan=probed_trials, **settings):
    [trial] = plan(prepare_failover({"protocols": [protocol], "sites": sites, "seeds": [seed], **settings}))
    return trial


def measured(trial):
    result = run_trial(trial)
    table = result.operations
    *_, of_all_sites = rows_of_trial(trial, result.impact)
    return dict(zip(FAILOVER, of_all_sites, strict=True)), table


@pytest.mark.parametrize(
    ("settings", "rate"),
    [
        ({}, None),
        ({"workload": {"rate": 20}}, None),
        ({"workload": {"rate": 19}}, 20),
        ({"workload": {"rate": 20}, "sites": ["Virginia:3", "Ohio:3"]}, 20),
        ({"workload": {"rate": 100}, "election_timeout_ms": [100, 200], "heartbeat_ms": 20}, 200),
        ({"workload": {"clients": 1, "think_ms": 5000}}, 20),
        ({"workload": {"clients": 100, "think_ms": 5000}}, None),
        ({"workload": {"rate": 100, "reads": 0.99}}, None),
        ({"workload": {"rate": 100, "reads": 0.99}, **LOCAL}, 20),
        ({"workload": {"reads": 0.99}, "client_sites": ["Tokyo"], **LOCAL}, 20),
        ({"workload": {"rate": 1, "reads": 1.0}, **LOCAL}, None),
        ({"workload": {"rate": 1}, "protocol": "raft+groups"}, None),
    ],
)
def test_only_a_light_load_gets_probes(settings, rate):
    probes = trial_of(**settings).probes
    assert (probes and probes.rate) == rate
    assert trial_of(**settings, plan=trials).probes is None


def test_probes_do_not_load_the_cluster():
    assert trial_of(workload={"rate": 1, "size": 1000}).probes.size == 1000
    assert trial_of(workload={"rate": 1, "size": 10**6}).probes.size == 16
    slow = {"receive_us": 5000, "send_us": 5000, "execute_us": 0, "byte_ns": 0}  # 33 writes/s at a leader
    assert 3 * trial_of(workload={"rate": 1}, profile=slow).probes.rate == pytest.approx(0.05 * 33.3, rel=0.01)


@pytest.mark.parametrize(("pause_s", "is_probed"), [(0, False), (2, True)])
def test_a_trace_gets_probes_if_it_pauses(pause_s, is_probed, tmp_path):
    times = [step / 100 for step in range(1000) if not 500 <= step < 500 + 100 * pause_s]
    (tmp_path / "trace.csv").write_text("time,op,key\n" + "".join(f"{at},put,{at}\n" for at in times))
    assert bool(trial_of(workload=str(tmp_path / "trace.csv")).probes) == is_probed


def test_one_write_per_second_has_the_downtime_of_an_election():
    row, table = measured(trial_of(workload={"rate": 1}))
    assert row["probe_ops"] == 60
    assert row["other_sites_ms"] == pytest.approx(row["elect_ms"], abs=50) and row["elect_ms"] > 900
    assert row["end_state"] == "recovered"

    _, unprobed = measured(trial_of(workload={"rate": 1}, plan=trials))
    issued = ("site", "due_ns", "key", "kind", "value")
    own = [*table[~are_probes(table)].tuples(*issued)]
    assert len(own) > 2 and own == [*unprobed[: len(own)].tuples(*issued)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "settings"),
    [
        ("raft", {"workload": {"rate": 0.2}}),
        ("multi-paxos", {"workload": {"clients": 1, "think_ms": 5000}, "sites": SITES}),
        ("raft", {"workload": {"rate": 100, "reads": 0.99}, **LOCAL}),
        ("raft-etcd", {"workload": {"rate": 1}, "profile": {"fsync_ms": 10}}),
        ("raft", {"workload": {"rate": 1}, "options": {"raft": {"batch_size": 50, "batch_ms": 5}}}),
        ("mencius", {"workload": {"rate": 1}}),
    ],
)
def test_no_light_load_turns_a_downtime_into_none(protocol, settings):
    for seed in (1, 2):
        row, _ = measured(trial_of(protocol, seed=seed, **settings))
        assert row["detect_ms"] - 100 < row["other_sites_ms"] < row["detect_ms"] + 2500


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "settings"),
    [
        ("raft", {"workload": {"rate": 5, "size": 10**6}}),
        ("epaxos", {"workload": {"rate": 10, "conflict": 100}, "sites": ["London", "Ohio", "Mumbai"]}),
    ],
)
def test_probes_do_not_lower_the_mean_latency(protocol, settings):
    results = (run_trial(trial_of(protocol, plan=plan, **settings)) for plan in (probed_trials, trials))
    probed_ms, unprobed_ms = (result.impact.outages["ALL"].before_ms for result in results)
    assert probed_ms == pytest.approx(unprobed_ms, rel=0.05)


def gap_ms(protocol, own):
    """The longest gap at a site whose probes are always served."""
    settings = replace(trial_of(protocol).settings, duration_s=10.0)
    table = joined(own, every(50, 500, 10_000, latency_ms=3, key=FIRST_PROBE_KEY, client=3))
    seen = observed(window_of(settings), 2 * 10**9, open_loop=True)
    return len(outages_of(without_hiding_probes(table, settings), seen).longest_gap) / 1e6


@pytest.mark.parametrize(
    ("protocol", "own", "expected_ms"),
    [
        ("epaxos", operations([2210], [3710], [2215]), 1500),
        ("epaxos", operations([2210], [None]), 7790),
        ("epaxos", operations([2210], [5710], [2215], attempts=2), 3500),
        ("epaxos", operations([2210], [5215], attempts=2), 50),  # it was lost, and waited for its timeout
        ("epaxos", operations([2210], [2510]), 50),
        ("raft", operations([2210], [3710], [2215]), 50),
    ],
)
def test_probes_do_not_hide_a_stalled_key(protocol, own, expected_ms):
    assert gap_ms(protocol, own) == pytest.approx(expected_ms)


@pytest.mark.slow
def test_probes_invent_no_stall_of_the_hot_key():
    """At this rate, a write is in flight at the crashed replica in about one crash of a thousand."""
    for seed in (1, 2, 3):
        row, _ = measured(trial_of("epaxos", seed=seed, workload={"rate": 1, "conflict": 100}))
        assert row["other_sites_ms"] == row["key_stall_ms"] == 0


def test_clients_start_spread_over_their_think_time():
    settings = trial_of(workload={"clients": 100, "think_ms": 10_000}).settings
    world = World(replace(settings, faults=(), duration_s=5.0))
    world.run()
    per_second = pd.Series(operations_of(world).due_ns // 10**9).value_counts()
    assert len(per_second) == 5 and per_second.between(15, 45).all()  # 30 on average


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.interpreted
def test_a_failover_and_its_study_say_that_they_probe(tmp_path):
    settings = {"protocols": ["raft"], "sites": ZONES, "runs": 1, "jobs": 1, "limits": ["other_sites_ms=500"]}
    single = consensus_bench.failover(rate=1, out=tmp_path / "failover", **settings)
    study = consensus_bench.study(kind="failover", vary={"rate": [1, 30]}, out=tmp_path / "study", **settings)

    assert single.exit_status == study.exit_status == 1
    assert "probe requests" in str(single) and "probe requests" in str(study)
    rows = study.results.query("site == 'ALL'")
    assert rows["probe_ops"].tolist() == [60, 0]
    assert rows["other_sites_ms"].iloc[0] == pytest.approx(single.downtimes()["downtime_ms"].item())
    [panel] = failover_scene(StoredTrials(single.folder, None), "raft", 1).panels
    assert f"{rows['other_sites_ms'].iloc[0]:,.0f} ms" in panel.result


@pytest.mark.slow
def test_the_writes_that_time_an_outage_of_groups_do_not_lengthen_it():
    def waits_ms(size):
        """The load is so light that no other operation comes."""
        given = {"protocols": ["raft+groups"], "workload": {"size": size, "rate": 0.001}, "seeds": 1, "duration": 9}
        [trial] = trials(prepare_failover(given))
        return [outage.longest_wait_ms for outage in run_trial(trial).impact.outages.values()]

    of_small_values = waits_ms(16)
    assert waits_ms(1_000_000) == pytest.approx(of_small_values, abs=1)
    assert min(of_small_values) > 1000
