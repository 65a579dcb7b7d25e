"""Reads served by the contacted replica, ReadIndex in Multi-Paxos, and replayed messages on every read path."""

from collections.abc import Callable
from typing import Any

import multi_paxos_mutants
import pytest
import raft_mutants
from paxos_network import put, violated
from raft_network import MS
from read_network import GET, OLD, OTHER, A, B, Readers, both_batchings, both_protocols

from consensus_bench.contract import ChangeMembers, HandOver
from consensus_bench.protocols.common.follower_reads import ReadIndexReply, ReadIndexRequest
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Accept
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import AppendEntries
from consensus_bench.protocols.raft.reads import Confirmed


@both_protocols
@both_batchings
@pytest.mark.parametrize("reader", [0, 1])
def test_the_contacted_replica_serves_a_read_without_waiting_for_a_heartbeat(protocol, batch, reader):
    network = Readers(protocol, one_read_batch=batch)
    network.read(reader, GET)
    assert (network.responses[-1], network.values[GET]) == ((reader, GET), A.value)
    assert "read" not in network.world.servers[reader].timers


@both_protocols
@pytest.mark.parametrize(("batch", "requests"), [(False, 3), (True, 2)])
def test_reads_that_arrive_during_a_batch_share_the_next_request(protocol, batch, requests):
    network = Readers(protocol, one_read_batch=batch)
    network.submit(1, OLD, GET, OTHER)
    network.exchange()
    assert sum(type(message) is ReadIndexRequest for _, _, message in network.delivered) == requests
    assert network.responses[-3:] == [(1, OLD), (1, GET), (1, OTHER)]


@both_protocols
@pytest.mark.parametrize(("elapsed_ms", "messages"), [(0, 2), (5000, 6)])
def test_a_lease_replaces_the_confirmation_until_it_expires(protocol, elapsed_ms, messages):
    network = Readers(protocol, reads="lease", check_quorum=True)
    network.now_ns += elapsed_ms * MS
    assert (len(network.read(1, GET)), network.values[GET]) == (messages, A.value)


@both_protocols
@pytest.mark.parametrize("lost", [ReadIndexRequest, ReadIndexReply])
def test_a_read_survives_a_one_way_partition(protocol, lost):
    network = Readers(protocol)
    network.submit(1, GET)
    network.exchange(keep=lost)
    network.exchange(among=())
    assert GET not in network.values
    network.fire(1, "read")
    network.exchange()
    assert network.values[GET] == A.value


@both_protocols
@pytest.mark.parametrize("follower_reads", [False, True])
def test_a_lost_confirmation_round_is_repeated(protocol, follower_reads):
    network = Readers(protocol, 5, follower_reads=follower_reads)
    network.read(1, GET, among=(0, 1))
    assert GET not in network.values
    network.heartbeat()
    assert network.responses[-1] == (int(follower_reads), GET)


@both_protocols
@both_batchings
@pytest.mark.parametrize("follower_reads", [False, True])
@pytest.mark.parametrize("reader", [0, 1, 2])
@pytest.mark.parametrize("transfer", [False, True])
def test_a_pending_read_completes_under_the_next_leader(protocol, batch, follower_reads, reader, transfer):
    network = Readers(protocol, one_read_batch=batch, follower_reads=follower_reads)
    network.read(reader, GET, among=(reader,))
    if transfer:
        network.order(0, HandOver(1))
        network.exchange()
    else:
        network.elect(1)
    assert (network.leaders(), network.values[GET]) == ([1], A.value)


@both_protocols
def test_a_snapshot_releases_a_read(protocol):
    network = Readers(protocol, snapshot_every=1)
    for sequence in range(1, 6):
        network.write(0, put(sequence), among=(0, 1))
    network.read(2, GET)
    if protocol is Raft:
        assert GET not in network.values
        network.catch_up()
    assert any("Install" in type(message).__name__ for _, _, message in network.delivered)
    assert (network.responses[-1], network.values[GET]) == ((2, GET), put(5).value)


def test_a_learner_serves_reads_also_across_a_membership_change():
    network = Readers(Raft, 4, first_members=3)
    network.read(3, OLD)
    assert network.responses[-1] == (3, OLD)
    network.read(3, GET, among=(0, 3))
    assert GET not in network.values, "a learner's confirmation does not count"
    network.order(0, ChangeMembers((1, 2, 3)))
    network.exchange()
    [leader] = network.leaders()
    network.catch_up(leader)
    network.read(0, OTHER)
    assert leader != 0 and {(3, GET), (0, OTHER)} <= set(network.responses)
    assert network.values[GET] == network.values[OTHER] == A.value


@both_protocols
def test_reads_without_a_leader_are_limited(protocol):
    network = Readers(protocol, queue_limit=2)
    network.restart(1, lose_disk=False)
    network.submit(1, OLD, GET, OTHER)
    network.catch_up()
    assert [read in network.values for read in (OLD, GET, OTHER)] == [True, True, False]


# --- replayed messages ------------------------------------------------------------------------------------------------

READ_PATHS = [
    *[
        (protocol, {"reads": reads, "check_quorum": reads == "lease", "follower_reads": local, "one_read_batch": batch})
        for protocol in (Raft, MultiPaxos)
        for reads in ("index", "lease")
        for local, batch in ((False, False), (True, False), (True, True))
    ],
    (MultiPaxos, {"reads": "quorum"}),
]


def replayed_to_a_deposed_leader(protocol, reader=1, restart=None, **settings):
    """Replicas 0 and 1 are cut off while the others elect 2 and write. They then receive duplicates of all messages of
    an earlier read and heartbeat. This is the stale read of etcd-io/raft before pull request 397."""
    network = Readers(protocol, 5, **settings)
    network.read(reader, OLD)
    network.heartbeat()
    old = network.delivered[:]
    if restart is not None:
        network.restart(reader, lose_disk=restart == "lose")
        network.catch_up()
    network.elect(2, among=(2, 3, 4))
    network.write(2, B, among=(2, 3, 4))
    network.submit(reader, GET)
    for packet in [*network.world.in_flight, *old, *old]:
        if packet[1] in (0, 1):
            network.world.in_flight[:] = [packet]
            network._deliver_at(0)
            network.exchange(among=(0, 1))
    network.require_fresh()
    return network


@pytest.mark.parametrize(("protocol", "settings"), READ_PATHS)
@pytest.mark.parametrize(("reader", "restart"), [(0, None), (1, None), (1, "keep"), (1, "lose")])
def test_replayed_messages_release_no_read(protocol, settings, reader, restart):
    network = replayed_to_a_deposed_leader(protocol, reader, restart, **settings)
    assert GET not in network.values
    network.catch_up(2)
    assert network.values[GET] == B.value


@both_protocols
@pytest.mark.parametrize("skew_ms", [-10_000, 10_000])
@pytest.mark.parametrize("follower_reads", [False, True])
def test_read_index_ignores_clocks(protocol, skew_ms, follower_reads):
    network = Readers(protocol, 5, follower_reads=follower_reads)
    network.world.clock = lambda replica: network.now_ns + (skew_ms * MS if replica < 2 else 0)
    network.heartbeat()
    network.elect(2, among=(2, 3, 4))
    network.write(2, B, among=(2, 3, 4))
    network.read(1, GET, among=(0, 1))
    assert GET not in network.values


def reply_from_before_a_restart(protocol):
    replayed_to_a_deposed_leader(protocol, restart="keep")


def confirmation_predates_the_request(protocol):
    """Server 2 confirms a round of 0. Before that arrives, 1 is elected and writes, and 0 requests a read index."""
    network = Readers(protocol, one_read_batch=True)
    network.submit(1, OLD)
    network.exchange(keep=Confirmed)
    late = network.in_flight(Confirmed)
    network.exchange(among=())
    network.elect(1, among=(1, 2))
    network.write(1, B, among=(1, 2))
    network.read(0, GET, among=(0,))
    network.world.in_flight += late
    network.exchange(among=(0, 2))
    network.require_fresh()


def reader_lags(protocol):
    """Replica 2 gets a read index for a write that it lacks."""
    network = Readers(protocol)
    network.write(0, B, among=(0, 1))
    network.read(2, GET)
    network.require_fresh()


def reader_holds_an_overwritten_entry(protocol):
    """Server 0 has two unreplicated entries where the next leader commits its no-op and B."""
    network = Readers(protocol)
    network.submit(0, put(1), put(2))
    network.exchange(among=(0,))
    network.elect(1, among=(1, 2))
    network.write(1, B, among=(1, 2))
    network.fire(1, "heartbeat")
    network.deliver(1, 0, AppendEntries)
    network.exchange(among=())
    network.submit(0, GET)
    network.exchange(keep=AppendEntries)
    network.require_fresh()


def followers_have_a_newer_leader(protocol):
    """Replica 0 asks 2 for a confirmation after 2 has elected 1."""
    network = Readers(protocol)
    network.elect(1, among=(1, 2))
    network.write(1, B, among=(1, 2))
    network.read(0, GET, among=(0, 2))
    network.require_fresh()


def confirmation_of_an_earlier_ballot(protocol):
    """Replica 0 is elected again, so its rounds start over. Once deposed, it gets duplicates of its first round."""
    network = Readers(protocol)
    old = [packet for packet in network.read(0, OLD) if packet[1] == 0]
    for leader in (1, 0):
        network.elect(leader)
    network.elect(1, among=(1, 2))
    network.write(1, B, among=(1, 2))
    network.read(0, GET, among=(0,))
    network.world.in_flight += old
    network.exchange()
    network.require_fresh()


def small_phase_1_quorum(protocol):
    """A majority confirms replica 0, but the other two are a phase-1 quorum."""
    network = Readers(protocol, 5, phase1_quorum=2, phase2_quorum=4)
    network.elect(3, among=(3, 4))
    network.read(1, GET, among=(0, 1, 2))
    assert GET not in network.values


def new_leader_lacks_a_chosen_slot(protocol):
    """Replica 1 is confirmed before it has chosen B again."""
    network = Readers(protocol)
    network.write(0, B, among=(0, 1))
    network.elect(1, among=(1, 2), keep=Accept)
    network.submit(2, GET)
    network.exchange(among=(1, 2), keep=Accept)
    network.require_fresh()
    network.exchange(among=(1, 2))
    assert network.values[GET] == B.value


def test_confirmations_intersect_every_phase_1_quorum():
    small_phase_1_quorum(MultiPaxos)
    network = Readers(MultiPaxos, phase1_quorum=3, phase2_quorum=1)
    network.read(0, GET, among=(0,))
    assert network.values[GET] == A.value


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (replayed_to_a_deposed_leader, raft_mutants.AcceptsEarlierReadIndex),
        (confirmation_predates_the_request, raft_mutants.SendsReadIndexUnconfirmed),
        (reply_from_before_a_restart, raft_mutants.AcceptsReadIndexFromBeforeRestart),
        (reader_lags, raft_mutants.ReadsBeforeReadIndex),
        (reader_holds_an_overwritten_entry, raft_mutants.CommitsReadIndexUnchecked),
        (followers_have_a_newer_leader, multi_paxos_mutants.ConfirmsDeposedLeader),
        (replayed_to_a_deposed_leader, multi_paxos_mutants.NeedsOneConfirmationLess),
        (confirmation_of_an_earlier_ballot, multi_paxos_mutants.CountsOldConfirmations),
        (new_leader_lacks_a_chosen_slot, multi_paxos_mutants.SendsReadIndexBeforeRecovery),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], Any], mutant: Any):
    assert violated(schedule, Raft if issubclass(mutant, Raft) else MultiPaxos) is None
    assert violated(schedule, mutant) is not None
