"""What a run folder records about the cluster of four_sites.py. Tables that cannot be worked out are pinned."""

import json
import math

import pyarrow.parquet as pq
import pytest
from four_sites import setup_with
from msgspec.structs import replace
from operation_tables import from_columns
from pinned_values import as_lines
from pytest import approx

from consensus_bench.experiments.comparison.run import compare
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.folder import latency_tables as tables
from consensus_bench.folder.tables import write_tables
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.manifest import manifest_of
from consensus_bench.lab.store import Store
from consensus_bench.measure.execution import NO_ERROR, measure
from consensus_bench.measure.limits import Limit, Measurements, verdicts
from consensus_bench.measure.metrics.backlog import Backlog
from consensus_bench.measure.metrics.lag import Lag
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.measure.outcome import Numbers, Outcome
from consensus_bench.measure.probes import Probe, slowed
from consensus_bench.measure.simulate import simulate
from consensus_bench.measure.steady_state import Service, service
from consensus_bench.planner.simulations.steady_state import LIMITED
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.run_list import plan
from consensus_bench.simulation.fault_free_world import Usage
from consensus_bench.simulation.operations import NEVER
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.verification import Check

MS = 1_000_000
SWEEPS = {"load_rates": "30", "load_duration": 1.5, "conflict_levels": "50", "conflict_duration": 1.5}


def written(folder, **changes):
    """Write the tables of a scenario, and return its manifest."""
    setup = setup_with(**changes)
    results = compare(setup, Lab())
    write_tables(folder, results.tables)
    return results.manifest


def cells(path, *names):
    return [tuple(row[name] for name in names) for row in tables.read_csv(path)]


def test_the_tables_of_a_steady_run(tmp_path):
    quiet = {"heartbeat": 9000, "election_timeout": "20000,30000"}
    manifest = written(tmp_path, client_sites="A=3,D=1", think_ms=140, duration=3.6, warmup=1.8, runs=2, **quiet)
    assert (manifest["leaders"], manifest["shares"]) == ({"raft": "A"}, {"A": 3, "D": 1})
    assert "leader_shares" not in manifest

    # A cycle takes 40 + 140 ms at A, and 60 + 140 ms at D.
    rows = {(row["seed"], row["site"], row["metric"]): row for row in tables.read_csv(tmp_path / "summary.csv")}
    found = [[float(rows[key][name]) for name in ("count", "throughput_ops", "mean_ms")] for key in rows]
    by_site = {"A": (10, 40), "D": (9, 60), "ALL": (19, (3 * 40 + 60) / 4)}
    for (seed, site, metric), values in zip(rows, found, strict=True):
        count, mean_ms = by_site[site]
        if metric == "execute":
            assert values == approx([count * (2 if seed == "ALL" else 1), count / 1.8, mean_ms])
    assert float(rows["ALL", "ALL", "execute"]["sites_mean_ms"]) == (3 * 40 + 60) / 4

    timeline = pq.read_table(tmp_path / "timeline.parquet").to_pandas().query("seed == 2 and site == 'D'")
    assert timeline["second"].tolist() == [0, 1, 2, 3]
    assert timeline.iloc[2][["completed_ops", "mean_ms", "max_ms"]].tolist() == [5, 60, 60]

    operations = pq.read_table(tmp_path / "operations.parquet").to_pandas().query("measured")
    assert len(operations) == 2 * 19
    assert operations[["result", "given_up_ns", "staleness_ns", "outdated"]].isna().all(axis=None)
    assert set(cells(tmp_path / "bounds.csv", "site", "bound_ms")) == {("A", "40.0"), ("D", "60.0")}


def test_the_tables_of_sweeps_and_faults(tmp_path, golden):
    fault = "hand-over:leader@0.6,to=B"
    manifest = written(tmp_path, **SWEEPS, client_sites="A=3,C=1", profile="m5-large", reads=0.4, fault=fault)
    # B is elected 60 ms after the order: one message to B, and its round trip to A.
    assert manifest["leader_shares"] == {"raft": approx({"A": 0.36 / 1.2, "B": 0.84 / 1.2}, abs=0.04)}
    assert (manifest["leaders"], manifest["load_levels"], manifest["conflict_levels"]) == ({"raft": None}, [30], [50])

    names = ("costs", "resources", "faults", "load", "conflict")
    rows = {name: tables.read_csv(tmp_path / f"{name}.csv") for name in names}
    golden("runs/tables.txt", as_lines({**rows, "leader_shares": manifest["leader_shares"]}))


def test_a_failed_run_leaves_its_traceback_and_its_command(tmp_path):
    setup = setup_with(**SWEEPS, runs=2)
    runs = with_sweeps(setup)
    finished = [
        (runs[1], Outcome([Check("agreement", "not decided", 0, "why")], None)),
        (runs[2], Outcome([Check(NO_ERROR, "violated", 0, "KeyError")], None, "Traceback of the load")),
        (runs[3], Outcome([Check(NO_ERROR, "violated", 0, "KeyError")], None, "Traceback of the conflicts")),
    ]
    write_tables(tmp_path, tables.check_tables(finished))
    assert (tmp_path / "failures" / "load-30-raft-seed1.txt").read_text() == "Traceback of the load"
    assert len(list((tmp_path / "failures").iterdir())) == 2
    assert [row["level"] for row in json.loads((tmp_path / "checks.json").read_text())] == [None, 30, 50]

    manifest = manifest_of(setup, finished, command_line)
    assert manifest["undecided"] == ["raft, seed 2, main: agreement: why"]
    assert [each.purpose for each in manifest["violations"]] == ["load 30", "conflict 50"]
    assert "--rate 30 " in manifest["violations"][0].replay


def test_a_run_without_operations_keeps_its_empty_table(tmp_path):
    run = plan(setup_with())[0]
    idle = replace(measure(run), source=Operations.from_columns())
    Store(tmp_path, simulator=lambda *_: idle).outcome(run)
    assert Store(tmp_path).closed().outcome(run).operations == Operations.from_columns()


@pytest.mark.parametrize(("purpose", "writes_at_the_fault"), [("trial", True), ("main", False)])
def test_only_a_crash_trial_writes_to_the_groups_at_its_fault(purpose, writes_at_the_fault):
    setup = setup_with(protocols="raft+groups", groups=2, fault="crash:B@0.5")
    (run,) = plan(setup)
    table = simulate(replace(run, purpose=purpose, sites=setup.client_sites, replicas=setup.sites)).operations
    assert table.client.max() == writes_at_the_fault


@pytest.mark.parametrize(
    ("changes", "bound_ms", "floor_ms"),
    [
        ({"client_sites": "C"}, 70 + 40, 70),
        ({"client_sites": "C", "leader": "none"}, None, 70),
        ({"client_sites": "C", "leader": "best", "preferred_leaders": "B"}, 100 + 40, 70),
        ({"client_sites": "D", "protocols": "epaxos"}, 20 + 40, 10 + 20 + 25),
        ({"protocols": "raft+groups", "groups": 3}, (40 + (70 + 70) + (40 + 40)) / 3, 40),
        ({"protocols": "raft+groups", "groups": 3, "keys": "zipf"}, None, 40),
        # The hot key's home is A.
        ({"protocols": "raft+groups", "groups": 3, "leaders": "home", "client_sites": "A,B,C", "locality": 80,
          "conflict": 10}, 0.1 * 40 + 0.9 * (0.8 * 40 + 0.1 * (40 + 40) + 0.1 * (70 + 70)), 40),
    ],
)  # fmt: skip
def test_the_closed_form_and_the_lower_bound(changes, bound_ms, floor_ms):
    first = bounds(setup_with(**changes))[0]
    assert (first.bound_ms, first.floor_ms) == approx((bound_ms, floor_ms))


def operations_at(site, latencies_ms):
    answered_ns = [NEVER if ms is None else ms * MS for ms in latencies_ms]
    return from_columns(len(latencies_ms), site=site, answered_ns=answered_ns, given_up_ns=0)


def test_a_site_is_served_if_it_loses_at_most_one_operation_in_twenty():
    sites = {0: [*range(1, 96), *[None] * 5], 2: [*[1] * 15, None]}
    table = Operations.joined([operations_at(*each) for each in sites.items()])
    assert service(table, Window(0, 1000 * MS)) == Service((0,), (2,), 90)  # the 105th of 110
    assert service(operations_at(1, [None]), Window(0, 1000 * MS)) == Service((), (1,))


def test_a_run_below_its_lower_bound_passes_no_limit():
    rows = [{"protocol": name, "mean_ms": 5, "below_lower_bound": below} for name, below in (("a", 0), ("b", 1))]
    found = verdicts(None, [Limit("", "mean_ms", 9)], [Measurements(LIMITED, lambda _: rows)])
    assert [each.verdict for each in found] == ["passed", "inconclusive"]


def probe(served=100, grows=False, lags=False, **used):
    idle = Usage(0.1, 0.1, 1.0, 0, 0, 0, 0)
    numbers = Numbers(1, 0, None, None, None, [idle, replace(idle, **used)], {}, [], lags=[Lag(0, lags)])
    return Probe(10, replace(numbers, backlog=Backlog(100, served, grows=grows)))


@pytest.mark.parametrize(
    ("found", "busiest", "saturated", "inconclusive"),
    [
        (probe(cpu=1.03), (1.03, 1, "CPU"), False, False),
        (probe(disk_bandwidth=1.031), (1.031, 1, "disk"), True, False),
        (probe(tcp_window=2, for_quorum={"tcp_window": 0.3}), (0.3, 1, "TCP window"), False, False),
        (probe(99, grows=True, link=0.97), (0.97, 1, "network"), True, True),
        (probe(99, grows=True, link=0.98), (0.98, 1, "network"), True, False),
        (probe(50, grows=True, link=0.97), (0.97, 1, "network"), True, False),
        (probe(lags=True, network_card=0.91), (0.91, 1, "network"), False, False),
        (probe(lags=True, network_card=0.9), (0.9, 1, "network"), False, False),
        (probe(network_card=0.91), (0.91, 1, "network"), False, False),
    ],
)
def test_the_verdict_on_a_probe(found, busiest, saturated, inconclusive):
    assert (found.busiest, found.saturated, found.inconclusive) == (busiest, saturated, inconclusive)


def test_the_rates_and_costs_of_a_probe():
    found = probe(80, cpu=0.8, message_cpu=0.6, dependency_cpu=0.2)
    assert [found.speedup_if(dependency_factor=factor) for factor in (0, 2)] == approx([0.8 / 0.6, 0.8 / 1.0])
    assert (found.offered_ops, found.served_ops, found.cpu_us_per_op) == (1000, 800, approx([100, 800]))
    assert found.speedup_if(0.5) == approx(0.8 / (0.2 + 0.3))
    shed = [probe(network_card=0.5, link=link, for_quorum={"link": 0}).sheds_replicas for link in (0.5, 0.6)]
    assert shed == [False, True]


@pytest.mark.parametrize(("protocol", "longer"), [("multi-paxos", 4), ("multi-paxos+groups", 40)])
def test_a_slowed_run_keeps_its_utilization(protocol, longer):
    options = ["window=400", "batch_size=9", "batch_ms=2", "lease_ms=700", "reads=lease", "retry_ms=300"]
    (run,) = plan(setup_with(protocols=protocol, profile="m5-large", rate=8000, records=2000, set=options))
    slow = slowed(run.settings, 40)
    assert (slow.workload.rate, slow.workload.records) == (200, 50)
    assert (slow.profile.receive_us, slow.profile.disk_mbps, slow.profile.fsync_ms) == (40 * 6.5, 2000 / 40, 1)
    timers = {"heartbeat_ms": 100 * longer, "retry_ms": 300 * longer, "lease_ms": 700 * longer}
    expected = {**timers, "election_timeout_ms": [1000 * longer, 2000 * longer], "window": 10, "batch_ms": 80}
    assert slow.options == run.settings.options | expected


@pytest.mark.parametrize(("backlog_ms", "factor", "expected"), [(20, 2, 40), (20, 10, 50), (80, 10, 80), (0, 10, 0)])
def test_slowing_raises_the_backlog_limit_to_at_most_50_ms(backlog_ms, factor, expected):
    assert replace(find_profile("zero"), backlog_ms=backlog_ms).scaled(factor).backlog_ms == expected


def test_the_mean_over_sites_has_their_shares():
    def row(site, metric, mean_ms):
        return [{"site": site, "metric": metric, "mean_ms": mean_ms}.get(name) for name in tables.SUMMARY]

    rows = [row("A", "execute", 10), row("B", "execute", 50), row("B", "commit", 7), row("ALL", "execute", 30)]
    assert tables.mean_over_sites_ms(rows, {"A": 3, "B": 1}) == 20
    assert math.isnan(tables.mean_over_sites_ms([*rows, row("C", "execute", None)], {}))
