"""A Raft cluster that a test drives event by event, and event schedules that expose deliberate bugs (mutants)."""

from collections.abc import Sequence
from typing import Any

from paxos_network import PLAIN as PLAIN
from paxos_network import Network, put
from paxos_network import violated as violated

from consensus_bench.contract import Command, PropertyViolated, Replica
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries
from consensus_bench.protocols.raft.log import LogEntry

MS = 1_000_000
A, B, C, D = (put(1, client=client) for client in range(1, 5))


def entries(terms: Sequence[int]) -> tuple[LogEntry, ...]:
    """Build entries with these terms. Index and term determine the command."""
    return tuple(LogEntry(term, Command(term, index, "put", "x", index)) for index, term in enumerate(terms, 1))


def disk(terms: Sequence[int], current_term: int | None = None, voted_for: int | None = None) -> dict[Any, Any]:
    """Build the disk of a server whose log has these terms."""
    vote = (max(terms, default=0) if current_term is None else current_term, voted_for)
    return {"vote": vote, **dict(enumerate(entries(terms), 1))}


class RaftNetwork(Network):
    """A ``Network`` with PreVote and CheckQuorum."""

    def __init__(self, protocol: type[Replica] = Raft, size: int = 3, first_leader: int | None = None, **settings: Any):
        super().__init__(protocol, size, first_leader, **{"pre_vote": True, "check_quorum": True, **settings})

    def restart_with_logs(self, logs: Sequence[Sequence[int]], current_term: int | None = None) -> None:
        """Restart all servers with logs of these terms."""
        for me, terms in enumerate(logs):
            self.world.crash(me)
            self.world.servers[me].disk = disk(terms, current_term)
        for me in range(len(logs)):
            self.world.restart(me)
        self.world.in_flight.clear()

    def elect(self, me: int, among: Sequence[int] | None = None, keep: Any = None) -> None:
        """Fire the election timer of ``me`` and deliver messages only within ``among``."""
        self.now_ns += 3000 * MS
        self.fire(me, "election")
        self.exchange(among, keep)

    def run_heartbeats(self, me: int, among: Sequence[int] | None = None) -> None:
        """Run enough heartbeats for the leader ``me`` to detect unresponsive followers."""
        for _ in range(self.replica(me).transfer.election_timeout_heartbeats + 1):
            if self.replica(me).role == "leader":
                self.fire(me, "heartbeat")
                self.exchange(among)

    def terms(self, me: int) -> list[int]:
        """Return the term of each log entry."""
        return [entry.term for entry in self.replica(me).log.entries]

    def leaders(self) -> list[int]:
        """Return the servers that consider themselves leader, in any term."""
        return [me for me in range(len(self.world.servers)) if self.replica(me).role == "leader"]


# --- schedules that the correct protocol passes and a mutant fails ----------------------------------------------------


def figure_8(protocol: type[Raft]) -> None:
    """Figure 8 of the Raft paper with three servers. In term 3, server 0 replicates an entry of term 1. Server 1 is
    elected in term 4 with an entry of term 2 and overwrites it. Each message holds one entry, so no entry of term 3 is
    replicated."""
    network = RaftNetwork(protocol, 3, **PLAIN, window=1)
    network.elect(0)
    network.submit(0, A)
    network.exchange(among=(0,))
    network.elect(1, keep=AppendEntries)  # elected by 2 in term 2; its no-op is not replicated
    network.exchange(among=())
    network.elect(0, keep=AppendEntries)  # elected by 2 in term 3
    network.deliver(0, 2, AppendEntries)  # rejected, because 2 lacks A
    network.exchange(among=(0, 2), keep=AppendEntries)
    network.deliver(0, 2, AppendEntries)  # A
    network.exchange(among=(0, 2), keep=AppendEntries)
    network.exchange(among=())
    network.elect(1, among=(1, 2))  # elected by 2 in term 4, because its last term is higher
    assert network.terms(2) == [1, 2, 4]


def vote_given_twice(protocol: type[Raft]) -> None:
    """Server 1 votes for 0, restarts, and 2 asks it for its vote in the same term (section 5.2)."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(0, among=(0, 1), keep=AppendEntries)
    network.exchange(among=())
    network.crash(1)
    network.elect(2, among=(1, 2))
    network.submit(2, B)
    network.exchange(among=(1, 2))
    network.submit(0, A)
    network.fire(0, "retry")
    network.exchange(among=(0, 1))
    network.fire(0, "retry")
    network.exchange(among=(0, 1))


def vote_for_oneself_forgotten(protocol: type[Raft]) -> None:
    """Server 0 becomes leader before its own vote is durable, crashes, and votes for 2 in the same term. The two
    leaders then write different entries with the same index and term."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.stalled_disks.add(0)
    network.elect(0, among=(0, 1))
    network.submit(0, A)
    network.exchange(among=(0, 1))
    network.crash(0)
    network.elect(2, among=(0, 2))
    network.submit(2, B)
    network.exchange(among=(0, 2))
    network.elect(1, among=(0, 1))


def vote_for_another_forgotten(protocol: type[Raft]) -> None:
    """Server 1 votes for 0 before that is on disk, forgets it, and votes for 2 in the same term."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.stalled_disks.add(1)
    network.elect(0, among=(0, 1), keep=AppendEntries)
    network.exchange(among=())
    network.crash(1)
    network.elect(2, among=(1, 2))
    network.submit(2, B)
    network.exchange(among=(1, 2))
    network.submit(0, A)
    for me in network.leaders():
        network.fire(me, "retry")
        network.fire(me, "retry")
    network.exchange(among=(0, 1))


def acknowledged_in_another_term(protocol: type[Raft]) -> None:
    """Server 1 acknowledges four entries of term 1, and 2 overwrites the last three in term 2. The acknowledgement
    arrives when 0 leads term 3 with four entries, of which 1 has only two."""
    network = RaftNetwork(protocol, 5, **PLAIN)
    network.elect(0)
    network.submit(0, A, B, C)
    for _ in range(3):
        network.deliver(0, 1, AppendEntries)
    late = [packet for packet in network.in_flight(Appended) if packet[0] == 1][-1]
    assert late[2] == Appended(1, 4)
    network.crash(0)
    network.exchange(among=())
    network.elect(2, among=(2, 3, 4))
    for _ in range(2):
        network.fire(2, "retry")
    network.exchange()
    assert [network.terms(me) for me in range(5)] == [[1, 2]] * 5
    network.elect(0, keep=AppendEntries)
    network.submit(0, A)
    network.exchange(among=(0, 2))
    network.world.in_flight.append(late)
    network.exchange(among=(0, 1))
    network.elect(3, among=(1, 3, 4))
    network.submit(3, B)
    network.exchange(among=(1, 3, 4))


def own_copy_forgotten(protocol: type[Raft]) -> None:
    """Server 0 counts its copy of A before it is durable, and 1 learns that A is committed. Then 0 restarts without A
    and votes for 2, which never had it."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(0)
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.exchange(among=(0, 1))
    network.fire(0, "heartbeat")
    network.fire(0, "heartbeat")
    network.exchange(among=(0, 1))
    network.crash(0)
    network.elect(2, among=(0, 2))


def longest_log_loses(protocol: type[Raft]) -> None:
    """Server 0 has three unreplicated entries of term 1, while 1 and 2 commit one of term 2. Server 0 must lose the
    next election despite its longer log (section 5.4.1)."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(0)
    network.submit(0, A, B, C)
    network.exchange(among=(0,))
    network.elect(1, keep=AppendEntries)
    for source, to, message in network.in_flight(AppendEntries):
        if to == 0:
            network.drop(source, to, type(message))
    network.exchange(among=(1, 2))
    assert network.replica(1).commit_index == 2
    network.elect(0, among=(0, 2))


def returns_from_isolation(protocol: type[Raft]) -> None:
    """Server 2 returns after a partition of three timeouts and must not depose the leader (thesis section 9.6)."""
    network = RaftNetwork(protocol, 3)
    network.elect(0)
    for _ in range(3):
        network.elect(2, among=(2,))
    network.fire(0, "heartbeat")
    network.exchange()
    if network.leaders() != [0] or network.replica(0).current_term != 1:
        raise PropertyViolated("leader stability", f"leaders {network.leaders()}")


def link_to_the_leader_cut(protocol: type[Raft]) -> None:
    """Server 2 cannot reach leader 0, while 1 reaches both (Cloudflare's outage of November 2020). 0 must stay
    leader."""
    network = RaftNetwork(protocol, 3)
    network.elect(0)
    for _ in range(3):
        network.now_ns += 1000 * MS
        network.run_heartbeats(0, among=(0, 1))
        network.fire(2, "election")
        network.exchange(among=(1, 2))
        if network.leaders() != [0]:
            raise PropertyViolated("leader stability", f"leaders {network.leaders()}")


def leader_with_one_follower(protocol: type[Raft]) -> None:
    """One of five servers is down, and leader 3 reaches only 1. The majority {0, 1, 2} needs the vote of 1, so the
    leader must step down (thesis section 6.2)."""
    network = RaftNetwork(protocol, 5)
    network.elect(3)

    def drop_partitioned_messages() -> None:
        world = network.world
        mesh = ({0, 1, 2}, {1, 3})
        world.in_flight[:] = [p for p in world.in_flight if any({p[0], p[1]} <= links for links in mesh)]

    for _ in range(3):
        network.now_ns += 1000 * MS
        network.run_heartbeats(3, among=(1, 3))
        for me in (0, 2):
            if "election" in network.world.servers[me].timers:
                network.fire(me, "election")
            for _ in range(40):
                drop_partitioned_messages()
                if network.world.in_flight:
                    source, to, message = network.world.in_flight[0]
                    network.deliver(source, to, type(message))
    if not {0, 1, 2} & set(network.leaders()):
        raise PropertyViolated("progress", f"a connected majority has no leader: {network.leaders()}")
