"""The checkers reach a replica that lacks its state, and agree on what happens there."""

import copy_mutants as mutants
import pytest
from checking_helpers import assert_confirmed, mutant, violation_in
from paxos_network import Network, damage_disk, put, violated
from stored_seeds import first_hit

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.in_simulator import replay_in_simulator
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.checking.random_runs import Replacements, run_seeds
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import schedules
from consensus_bench.contract import ConfigError
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import Executed
from consensus_bench.protocols.epaxos.snapshots import Install

PLAIN = {"pre_vote": False, "check_quorum": False}
EVERYONE = (0, 1, 2)


def emptied(spec: str, large_state: bool = True) -> ManualNetwork:
    """Replica 0 leads and has executed a write. Replica 2 has just lost its disk."""
    network = ManualNetwork(spec, PLAIN, strict=True, large_state=large_state)
    network.fire(0, "election")
    network.submit(0, network.commands[0])
    network.exchange(EVERYONE)
    network.lose_disk(2)
    return network


@pytest.mark.parametrize(("protocol", "copy"), [("multi-paxos", "Install"), ("raft", "InstallSnapshot")])
@pytest.mark.parametrize("large_state", [False, True])
def test_an_empty_replica_gets_a_copy_only_of_a_large_state(protocol, copy, large_state):
    network = emptied(protocol, large_state)
    assert network.execution.world.context.lacks_state(2) == large_state
    for _ in range(3):
        network.exchange(EVERYONE)
        network.fire(0, "heartbeat")
        network.fire(0, "retry")
    trace = network.trace()
    assert any(message.kind == copy for message in trace.messages) == large_state
    assert network.execution.servers[2].store == {"x": 1}
    assert replay_in_simulator(trace).differences == ()


@pytest.mark.parametrize(
    ("spec", "expected"), [("multi-paxos", None), (mutant("PaxosExecutesWithoutState", "copy"), "validity")]
)
def test_the_model_checker_continues_at_an_empty_replica(spec, expected):
    """The commands that it had fetched are still in flight."""
    network = ManualNetwork(spec, PLAIN, strict=True, large_state=True)
    network.fire(0, "election")
    network.submit(0, network.commands[0])
    network.exchange((0, 1))
    network.fire(0, "heartbeat")
    network.exchange(EVERYONE, keep={"Chosen"})
    network.lose_disk(2)
    trace = network.trace()
    report = explore(spec, Bounds(proposers=1, ballots=1, timeouts=0, depth=1), after=(trace, trace.length))
    assert (report.trace and report.trace.violation.property) == expected


@pytest.mark.slow
def test_the_model_checker_delivers_a_copy_twice():
    """A copy is sent only because a peer knows that its receiver lacks the state."""
    spec = mutant("PaxosInstallsStaleCopy", "copy")
    network = emptied(spec)
    network.lose(EVERYONE, keep={"RepairQuery"})
    network.submit(0, network.commands[1])
    trace = network.trace()
    bounds = Bounds(proposers=1, ballots=1, timeouts=0, lost=("Prepare", "Promise", "RepairReply", "Fetch"), depth=7)
    found = explore(spec, bounds, after=(trace, trace.length)).trace
    delivered = [found.messages[step.message - 1].kind for step in found.steps if step.message]
    assert delivered.count("Install") == 2
    assert found.violation.property == "execution order"
    assert_confirmed(found)
    assert explore("multi-paxos", bounds, after=(trace, trace.length)).trace is None


@pytest.mark.slow
@pytest.mark.parametrize("large_state", [False, True])
def test_the_model_checker_erases_the_state_with_the_disk(large_state):
    bounds = Bounds(
        proposers=1, commands=1, ballots=1, first_leader=0, timeouts=1, crashes=1, damages=1, depth=10,
        timers=("heartbeat",), lost=("RepairQuery",), large_state=large_state,
    )  # fmt: skip
    found = explore(mutant("PaxosExecutesWithoutState", "copy"), bounds, PLAIN).trace
    assert (found is not None) == large_state
    if large_state:
        assert_confirmed(found)
        assert replay_in_simulator(found).violation.property == "validity"


@pytest.mark.parametrize(
    ("spec", "expected"), [("raft", None), (mutant("RaftSpareGetsOnlyTheLog", "copy"), "validity")]
)
def test_the_model_checker_has_empty_new_members(spec, expected):
    network = ManualNetwork(spec, {**PLAIN, "first_members": 3}, 4, strict=True, large_state=True)
    network.fire(0, "election")
    network.submit(0, network.commands[0])
    network.exchange(EVERYONE)
    trace = network.trace()
    bounds = Bounds(replicas=4, proposers=1, ballots=1, timeouts=1, orders=("members:0,1,3",), depth=4)
    report = explore(spec, bounds, after=(trace, trace.length))
    assert (report.trace and report.trace.violation.property) == expected


def test_a_protocol_without_copies_has_no_large_state():
    with pytest.raises(ConfigError, match="copies_state"):
        explore("mencius", Bounds(large_state=True))


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", [pytest.param("PaxosExecutesWithoutState", marks=pytest.mark.xslow), "SessionSkipsAWrite"]
)
def test_a_failed_schedule_is_shrunk_stored_and_replayed(name, tmp_path):
    broken = getattr(mutants, name)
    caught = first_hit(
        f"shrunk {name}",
        lambda seed: violation_in(broken, seed, settings=broken.settings, style=Replacements),
        range(50),
    )
    found = execution_of(caught)
    write_trace(tmp_path / "trace.json", found.trace(mutant(name, "copy")))
    trace = read_trace(tmp_path / "trace.json")
    assert trace.large_state is True and trace.length < found.taken / 2
    assert_confirmed(trace)
    replayed = replay_in_simulator(trace)
    assert (replayed.violation.property, replayed.differences) == ("validity", ())


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
def test_random_replacements_install_copies(protocol):
    summary = run_seeds(protocol, range(4), style=Replacements)
    assert summary.notes["repaired"] and any(kind.startswith("Install") for kind in summary.messages)


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "expected"), [("multi-paxos", 4), ("raft", 4), ("epaxos", 4), ("mencius", 0)])
def test_a_soak_has_replacements_if_the_protocol_copies_its_state(protocol, expected):
    fixed = Fixed(3)
    styles = [type(run) for run in schedules(draw(protocol, 1, fixed), fixed)]
    assert styles.count(Replacements) == expected


def run_epaxos(network: Network, among: set[int], rounds: int, until=bool) -> list:
    """Fire the periodic timers and deliver messages, except copies. Return those."""
    for _ in range(rounds):
        for me in among:
            network.fire(me, "tick")
        network.exchange(among, keep=Install)
        if until():
            break
    return network.in_flight(Install)


def earlier_copy_arrives_again(protocol) -> None:
    """Replica 2 of EPaxos is replaced, and executes further commands. Then it falls so far behind that it waits for
    another copy, and gets a duplicate of the first."""
    network = Network(protocol, large_state=True, snapshot_every=1)
    damage_disk(network, 2)
    first = run_epaxos(network, {0, 1, 2}, 20, lambda: network.in_flight(Install))
    network.exchange()
    run_epaxos(network, {0, 1, 2}, 3)
    network.submit(0, put(1))
    run_epaxos(network, {0, 1, 2}, 20)
    assert network.world.servers[2].executed == 1

    for sequence in range(2, 10):
        network.submit(0, put(sequence))
        run_epaxos(network, {0, 1}, 1)
    for _ in range(40):
        for me in EVERYONE:
            network.fire(me, "tick")
        network.world.in_flight[:] = network.in_flight(Executed)
        network.exchange()
    assert network.replica(2).copies.source is not None
    network.world.in_flight += first
    network.exchange()
    run_epaxos(network, {0, 1, 2}, 3)


def test_epaxos_ignores_a_stale_copy():
    assert violated(earlier_copy_arrives_again, EPaxos) is None
    assert violated(earlier_copy_arrives_again, mutants.EPaxosInstallsStaleCopy) == "execution order"
