"""``soak`` and ``explore`` pass the protocols that order by all keys, and catch those that order by the first."""

import epaxos_mutants as mutants
import first_key_protocols as first_key
import pytest
from checking_helpers import slow, violation_in
from msgspec.structs import replace

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.checking.random_runs import Episodes, Splits
from consensus_bench.contract import ConfigError, interferes
from consensus_bench.contract.registry import find_protocol
from consensus_bench.verification.real_time import REAL_TIME

HINT = "command.keys"
TWO_KEYS = Bounds(keys_per_command=2, ballots=1, timeouts=0)


@pytest.mark.parametrize("protocol", [
    mutants.ConflictsOnFirstKeyOnly, mutants.WaitsOnFirstKeyOnly, first_key.FirstKeyAtlas, first_key.FirstKeyMencius,
])  # fmt: skip
def test_schedules_catch_a_protocol_that_orders_by_the_first_key(protocol):
    caught = violation_in(protocol, 1, style=Episodes, keys_per_command=3)
    assert caught and HINT in caught.first_line and "keys_per_command=3" in caught.reproduction
    assert violation_in(protocol, 1, style=Episodes) is None, "one key is enough for it"


@pytest.mark.parametrize("protocol", [mutants.IgnoresReadKeys, slow(mutants.TakesWrittenKeysForRead)])
def test_schedules_catch_a_protocol_that_mistakes_the_kind_of_a_key(protocol):
    runs = (violation_in(protocol, seed, style=Episodes, keys_per_command=3) for seed in range(9))
    caught = next(filter(None, runs), None)
    assert caught and HINT in caught.first_line


@pytest.mark.parametrize("name", ["IgnoresReadKeys", slow("TakesWrittenKeysForRead")])
def test_the_model_checker_catches_a_protocol_that_mistakes_the_kind_of_a_key(name, tmp_path):
    spec = f"{mutants.__file__}:{name}"
    write_trace(tmp_path / "found.json", explore(spec, replace(TWO_KEYS, keys_per_command=3, written_keys=2)).trace)
    trace = read_trace(tmp_path / "found.json")
    assert [command.only_read for command in trace.commands] == [1, 1]
    assert rerun(trace, find_protocol(spec)).execution.violation == trace.violation


@pytest.mark.slow
def test_only_real_time_shows_a_recovery_that_reorders_a_further_key():
    runs = (violation_in(first_key.FirstKeySwiftRaft, seed, style=Splits, keys_per_command=3) for seed in range(100))
    caught = next(filter(None, runs))
    assert caught.name == REAL_TIME and HINT in caught.first_line
    assert violation_in(first_key.SwiftRaft, caught.run.seed, style=Splits, keys_per_command=3) is None


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "settings"), [
    ("epaxos", {}), ("epaxos", {"batch_size": 3, "snapshot_every": 2}), ("epaxos", {"rules": "sosp13", "toq": True}),
    ("epaxos", {"execution_order": "published"}), ("epaxos-imdea", {}), ("atlas", {}), ("mencius", {}),
    ("mencius", {"out_of_order": False}), ("raft", {"reads": "index"}), (first_key.SwiftRaft, {}),
])  # fmt: skip
def test_schedules_pass_the_shipped_protocols(protocol, settings):
    for seed in range(4):
        assert violation_in(protocol, seed, style=Episodes, settings=settings, keys_per_command=4) is None


@pytest.mark.parametrize("keys", [2, 3])
def test_explored_commands_conflict_only_with_their_neighbours_and_never_on_both_first_keys(keys):
    a, b, c = Bounds(commands=3, keys_per_command=keys).make_commands()
    assert interferes(a, b) and interferes(b, c) and not interferes(a, c)
    assert len({a.key, b.key, c.key}) == 3 and len(set(a.keys)) == keys


@pytest.mark.parametrize(("keys", "written"), [(2, None), (2, 1), (3, 2)])
def test_the_model_checker_catches_a_stale_read_of_several_keys(keys, written):
    bounds = replace(TWO_KEYS, keys_per_command=keys, written_keys=written, reads=1)
    assert {len(set(command.keys)) for command in bounds.make_commands()} == {keys}
    assert explore(f"{first_key.__file__}:ReadsAtOnce", bounds).trace.violation.property == "linearizability"


@pytest.mark.parametrize("spec", [
    f"{mutants.__file__}:ConflictsOnFirstKeyOnly", slow(f"{mutants.__file__}:WaitsOnFirstKeyOnly"),
    slow(f"{first_key.__file__}:FirstKeyAtlas"), slow(f"{first_key.__file__}:FirstKeyMencius"),
], ids=lambda spec: spec.rpartition(":")[2])  # fmt: skip
def test_the_model_checker_catches_them_with_a_trace_that_replays(spec, tmp_path):
    write_trace(tmp_path / "found.json", explore(spec, TWO_KEYS).trace)
    trace = read_trace(tmp_path / "found.json")
    replayed = rerun(trace, find_protocol(spec))
    assert HINT in trace.violation.detail and not replayed.divergence
    assert replayed.execution.violation == trace.violation


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [pytest.param("epaxos", marks=pytest.mark.xslow), "atlas", "mencius"])
def test_two_commands_with_two_keys_are_safe_in_every_order(protocol):
    report = explore(protocol, TWO_KEYS)
    assert (report.extent, report.missing) == ("closed", []) and REAL_TIME in report.always


@pytest.mark.slow
def test_the_model_checker_catches_an_order_that_contradicts_only_real_time():
    spec = f"{first_key.__file__}:SortsBatches"
    bounds = Bounds(replicas=1, proposers=1, timeouts=2, timers=("batch",))
    assert explore(spec, bounds).extent == "closed", "one key is enough for it"

    trace = explore(spec, replace(bounds, keys_per_command=2)).trace
    assert trace.violation.property == REAL_TIME and HINT in trace.violation.detail
    assert rerun(trace, find_protocol(spec)).execution.violation == trace.violation


def test_the_model_checker_refuses_quorum_reads():
    with pytest.raises(ConfigError, match="reads=quorum"):
        explore("atlas", TWO_KEYS, {"reads": "quorum"})
