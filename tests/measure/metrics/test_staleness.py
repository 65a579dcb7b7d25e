"""The latency and staleness of local reads in the simulator."""

from typing import Any

import msgspec
import numpy as np
import pandas as pd
import pytest
from checking_helpers import slow_except

import consensus_bench
from consensus_bench.folder.parquet import OperationsFile
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.staleness import staleness_cells, staleness_samples
from consensus_bench.measure.operations import Operations
from consensus_bench.measure.run import Run
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.operations import NEVER
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification.linearizability import LINEARIZABILITY
from consensus_bench.verification.local_reads import CONSISTENT_PREFIX, LINEARIZABLE_WRITES

MS = 1_000_000
DELAYS = tuple(tuple(ms * MS for ms in row) for row in ((0, 5, 40), (5, 0, 42), (40, 42, 0)))
PROTOCOLS = ["raft", "multi-paxos", "epaxos"]


def run_of(protocol: str, options: Any = None, conflict: float = 0.0, **changes: Any) -> Run:
    """Return 2 s of 300 operations per second, half of them reads, with site "a" as the leader."""
    defaults: dict[str, Any] = {
        "geography": Geography(("a", "b", "c"), DELAYS, (0, 1, 2), (0, 1, 2)),
        "workload": Workload(rate=300, reads=0.5, swaps=0.25, conflict=conflict),
        "profile": find_profile("zero"),
        "options": {"reads": "local", **(options or {})},
        "first_leader": 0,
        "duration_s": 2.0,
        "seed": 1,
    }
    return Run("main", protocol, 1, None, Settings(protocol=protocol, **defaults | changes), 1.0)


def operations(*arguments: Any, **changes: Any) -> tuple[Any, Any]:
    """Return the gets and the writes of a run that passes all checks."""
    result = measure(run_of(*arguments, **changes))
    table = result.operations
    verdicts = {check.property: check.verdict for check in result.checks}
    assert set(verdicts.values()) == {"holds"}
    assert {LINEARIZABLE_WRITES, CONSISTENT_PREFIX} <= set(verdicts) and LINEARIZABILITY not in verdicts
    is_get = table.is_read
    return table[is_get], table[~is_get]


def latency_ns(table: Any) -> Any:
    return table.latency_ns


def cells(table: Any) -> dict[str, Any]:
    return staleness_cells([staleness_samples(table)])


def at(table: Any, site: int) -> Any:
    return table.at_site(site)


@pytest.mark.parametrize(("protocol", "conflict"), [*((name, 0.0) for name in PROTOCOLS), ("raft", 100.0)])
def test_staleness_equals_the_closed_form(protocol: str, conflict: float) -> None:
    """A replica lacks a write for exactly the one-way delay from the replica that committed it."""
    reads, writes = operations(protocol, {} if protocol == "epaxos" else {"broadcast_commit": True}, conflict)
    assert not latency_ns(reads).any()
    assert (~writes.is_local_read).all()
    committed = writes.executed_ns
    origins = writes.site if protocol == "epaxos" else np.zeros(len(writes), int)
    for site in range(3):
        here, arrived = at(reads, site), committed + np.array(DELAYS)[origins, site]
        lags = [now - committed[(committed <= now) & (now < arrived)].min(initial=now) for now in here.due_ns]
        assert here.staleness_ns.tolist() == lags
        outdated = np.array(lags) > 0 if conflict else np.zeros(len(here))
        assert (here.outdated == outdated).all()
    assert 35 < cells(at(reads, 2))["staleness_p99_ms"] < 42


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize("thrifty", slow_except([False, True], False))
def test_a_learner_lags_by_the_one_way_delay(protocol: str, thrifty: bool) -> None:
    reads, writes = operations(protocol, {"learners": (2,), "thrifty": thrifty})
    committed, here = writes.executed_ns, at(reads, 2)
    here = here[here.due_ns > 500 * MS]  # Raft first has to find the end of the learner's log
    lacked = [committed[(committed <= now) & (now < committed + DELAYS[0][2])] for now in here.due_ns]
    lags = [now - each.min(initial=now) for now, each in zip(here.due_ns, lacked, strict=True)]
    assert here.staleness_ns.tolist() == lags


@pytest.mark.parametrize("route", ["direct", "nearest", "leader"])
def test_reads_go_to_the_nearest_replica_under_every_route(route: str) -> None:
    reads, writes = operations("raft", route=route)
    assert not latency_ns(reads).any()
    assert np.median(latency_ns(at(writes, 2))) == 90 * MS


@pytest.mark.slow
def test_reads_move_to_the_next_replica_while_the_nearest_is_down() -> None:
    faults = (parse_fault("crash:c@1+0.5"),)
    reads, _ = operations("multi-paxos", route="leader", faults=faults, client_timeout_ms=100.0)
    here = at(reads, 2)
    due = here.due_ns
    assert set(latency_ns(here)[(due > 1200 * MS) & (due < 1400 * MS)]) == {80 * MS}
    assert set(latency_ns(here)[due > 1700 * MS]) == {0}


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_a_partitioned_replica_falls_behind_by_the_length_of_the_partition(protocol: str) -> None:
    reads, _ = operations(protocol, faults=(parse_fault("partition:c|a,b@1+0.6"),))
    assert not latency_ns(reads).any()
    assert 550 < cells(at(reads, 2))["staleness_max_ms"] < 1500


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_reads_do_not_wait_for_the_disk(protocol: str) -> None:
    reads, _ = operations(protocol, profile=msgspec.structs.replace(find_profile("zero"), fsync_ms=20.0))
    assert not latency_ns(reads).any()


def test_the_summary_uses_nearest_ranks_and_skips_other_operations() -> None:
    ms = np.arange(100, 0, -1)
    table = Operations.from_columns(101, staleness_ns=[*(ms * MS), NEVER], outdated=[*(ms > 75), NEVER])
    assert [*cells(table).values()] == [100, 50.0, 99.0, 100.0, 0.25]
    assert [*cells(Operations.from_columns(101)).values()] == [0, None, None, None, None]


@pytest.mark.parametrize("reads", ["log", "local"])
def test_the_operations_file_has_the_staleness_of_local_reads_only(reads: str, tmp_path: Any) -> None:
    run = run_of("raft", {"reads": reads}, conflict=100.0)
    OperationsFile([(run, measure(run))], ["raft"], ["a", "b", "c"])(tmp_path / "operations.parquet")
    frame = pd.read_parquet(tmp_path / "operations.parquet")
    is_local = (frame["kind"] == "get") & (reads == "local")
    assert frame["staleness_ns"].notna().equals(is_local) and frame["outdated"].notna().equals(is_local)

    frame = frame[frame["kind"] != "swap"].rename(columns={"sent_ns": "start", "answered_ns": "end"})
    frame["value"] = frame["value"].astype("Int64").fillna(frame["result"].astype("Int64"))
    frame[["kind", "key", "value", "start", "end", "staleness_ns"]].to_csv(tmp_path / "history.csv", index=False)
    assumptions = consensus_bench.check_history(tmp_path / "history.csv").assumptions
    assert any("reads=local" in assumption for assumption in assumptions) == (reads == "local")
