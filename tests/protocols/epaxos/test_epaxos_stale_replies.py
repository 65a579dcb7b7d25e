"""An EPaxos proposer ignores the replies to its earlier ballots, and the invariants notice one that does not."""

from typing import Any

import epaxos_recovery_mutants as mutants
import pytest
from paxos_network import Network, put

from consensus_bench.checking.harness.invariants import InvariantChecker
from consensus_bench.checking.harness.world import Packet
from consensus_bench.contract import Message, PropertyViolated, Replica
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import Accept, AcceptOk, PreAcceptOk, PreAcceptReply, Recover
from consensus_bench.protocols.epaxos.published import TryPreAcceptReply
from consensus_bench.protocols.epaxos.recovery import ValidateOk

X = (0, 0)


def checked(protocol: type[Replica], **options: Any) -> Network:
    network = Network(protocol, 5, **options)
    InvariantChecker(network.world)
    return network


def withhold(network: Network, among: tuple[int, ...], kind: type[Message]) -> list[Packet]:
    """Exchange messages among some replicas, and return their replies of this kind instead of delivering them."""
    network.exchange(among, keep=kind)
    replies = [packet for packet in network.in_flight(kind) if packet[0] in among]
    network.world.in_flight.clear()
    assert replies
    return replies


def recover(network: Network, me: int, among: tuple[int, ...], kind: type[Message]) -> list[Packet]:
    """Let ``me`` start another recovery of X, which runs until it awaits replies of this kind."""
    while not (requests := [packet for packet in network.in_flight(Recover) if packet[2].instance == X]):
        network.fire(me, "sweep")
    network.world.in_flight[:] = requests
    return withhold(network, among, kind)


def arrive(network: Network, packets: list[Packet]) -> None:
    for packet in packets:
        network.world.in_flight[:] = [packet]
        network.deliver(packet[0], packet[1], type(packet[2]))


def orphaned(protocol: type[Replica], **options: Any) -> Network:
    """Only replica 1 has pre-accepted X."""
    network = checked(protocol, **options)
    network.submit(0, put(1))
    network.exchange(among=(0, 1))
    return network


def accept_ok_completes_the_quorum(protocol: type[Replica]) -> None:
    network = orphaned(protocol)
    stale = recover(network, 1, (1, 2, 3), AcceptOk)
    recover(network, 1, (1, 2, 3), AcceptOk)
    arrive(network, stale)


def accept_ok_precedes_a_current_one(protocol: type[Replica]) -> None:
    """Replica 2 votes at the first ballot, and only replica 3 at the second."""
    network = orphaned(protocol)
    [stale, _] = recover(network, 1, (1, 2, 3), AcceptOk)
    network.world.in_flight[:] = recover(network, 1, (1, 2, 3), Accept)
    arrive(network, [stale, *withhold(network, (1, 3), AcceptOk)])


def accept_ok_of_each_ballot_in_time(protocol: type[Replica]) -> None:
    network = orphaned(protocol)
    for voter in (2, 3):
        proposals = recover(network, 1, (1, 2, 3), Accept)
        network.world.in_flight[:] = [packet for packet in proposals if packet[1] == voter]
        network.exchange(among=(1, voter))


def validate_ok(protocol: type[Replica]) -> None:
    network = orphaned(protocol)
    stale = recover(network, 1, (1, 2, 3), ValidateOk)
    recover(network, 1, (1, 3, 4), ValidateOk)
    arrive(network, stale)


def pre_accept_ok(protocol: type[Replica]) -> None:
    network = checked(protocol, rules="sosp13")
    network.submit(0, put(1))
    stale = withhold(network, (0, 1, 2), PreAcceptOk)
    recover(network, 0, (0, 3, 4), PreAcceptOk)
    arrive(network, stale)


def pre_accept_reply(protocol: type[Replica]) -> None:
    network = checked(protocol, rules="sosp13")
    network.submit(1, put(1, client=2))
    withhold(network, (1, 2), PreAcceptOk)
    network.submit(0, put(1))
    stale = withhold(network, (0, 1, 2), PreAcceptReply)
    recover(network, 0, (0, 3, 4), PreAcceptOk)
    arrive(network, stale)


def try_pre_accept_reply(protocol: type[Replica]) -> None:
    """Replicas 3 and 4 report a conflict that replica 2 leads."""
    network = orphaned(protocol, rules="sosp13")
    network.submit(2, put(1, client=2))
    withhold(network, (2, 3, 4), PreAcceptOk)
    stale = recover(network, 1, (1, 3, 4), TryPreAcceptReply)
    recover(network, 1, (1, 3, 4), TryPreAcceptReply)
    arrive(network, stale)


SCHEDULES = [
    (accept_ok_completes_the_quorum, mutants.CountsStaleAcceptOk),
    (accept_ok_precedes_a_current_one, mutants.CountsStaleAcceptOk),
    (accept_ok_of_each_ballot_in_time, mutants.KeepsVotersOfEarlierProposal),
    (validate_ok, mutants.CountsStaleValidateOk),
    (pre_accept_ok, mutants.CountsStalePreAcceptOk),
    (pre_accept_reply, mutants.CountsStalePreAcceptReply),
    (try_pre_accept_reply, mutants.CountsStaleTryPreAcceptReply),
]


@pytest.mark.parametrize(("schedule", "mutant"), SCHEDULES, ids=[schedule.__name__ for schedule, _ in SCHEDULES])
def test_a_stale_reply_exposes_the_mutant_and_not_the_protocol(schedule: Any, mutant: type[Replica]) -> None:
    schedule(EPaxos)
    with pytest.raises(PropertyViolated, match="'current ballots'"):
        schedule(mutant)
