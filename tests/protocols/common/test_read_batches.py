"""With batching, reads outside the log share a round, but only one that began after they arrived."""

from typing import Any

import epaxos_mutants
import multi_paxos_mutants
import pytest
import raft_mutants
from paxos_network import Network, damage_disk, put, violated

from consensus_bench.contract import OPERATOR, ChangeMembers, Command, PropertyViolated
from consensus_bench.contract.context import SET_TIMER
from consensus_bench.contract.steps import Request, step
from consensus_bench.protocols.common.follower_reads import FollowerReads
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft

A, B = put(1, client=1), put(1, client=2)
BATCH_SIZE = 4
BATCH_TIMERS = ("batch", "index", "round")
HOUR_NS = 3600 * 10**9
INDEX, QUORUM = {"reads": "index"}, {"reads": "quorum"}
AT_FOLLOWER = {**INDEX, "follower_reads": True}
PATHS = {
    "raft": (Raft, INDEX),
    "raft at a follower": (Raft, AT_FOLLOWER),
    "multi-paxos": (MultiPaxos, INDEX),
    "multi-paxos at a follower": (MultiPaxos, AT_FOLLOWER),
    "multi-paxos from a quorum": (MultiPaxos, QUORUM),
    "epaxos": (EPaxos, QUORUM),
}
every_path = pytest.mark.parametrize(("protocol", "settings"), PATHS.values(), ids=PATHS)


def gets(keys: str, first_client: int = 10) -> list[Command]:
    return [Command(client, 1, "get", key) for client, key in enumerate(keys, first_client)]


class Batched(Network):
    """Three replicas that have executed A. Replica 0 gets the reads, and leads unless they are follower reads."""

    def __init__(self, protocol: Any, settings: dict[str, Any]) -> None:
        self.values: dict[Command, int | None] = {}
        self.deliveries = 0
        self.leader = 1 if settings.get("follower_reads") else 0
        self.has_leader = protocol.has_leader
        super().__init__(protocol, 3, self.leader, **{**settings, "batch_size": BATCH_SIZE})
        self.world.answered = lambda _, command, value: self.values.setdefault(command, value)
        self.exchange()
        self.submit(self.leader, A)
        self.settle()
        self.deliveries = 0

    def _deliver_at(self, position: int) -> None:
        self.deliveries += not isinstance(self.world.in_flight[position][2], Command)
        super()._deliver_at(position)

    def expire(self, names: tuple[str, ...], among: tuple[int, ...] = (0, 1, 2)) -> None:
        for me in among:
            for name in names:
                if name in self.world.servers[me].timers:
                    self.fire(me, name)

    def flush(self, among: tuple[int, ...] = (0, 1, 2)) -> None:
        """End the partial batches, first at a follower and then at the leader."""
        for _ in range(2):
            self.expire(BATCH_TIMERS, among)
            self.exchange(among)

    def settle(self, among: tuple[int, ...] = (0, 1, 2)) -> None:
        self.flush(among)
        self.expire(("heartbeat", "tick", "retry", "ask", "read", "votes"), among)
        self.exchange(among)

    def delay_replies(self) -> list[Any]:
        """Run a round over a one-way partition, and return the messages that have not reached replica 0."""
        for _ in range(2):
            self.expire(BATCH_TIMERS)
            while passing := [packet for packet in self.world.in_flight if packet[1] != 0]:
                self._deliver_at(self.world.in_flight.index(passing[0]))
        delayed = self.world.in_flight[:]
        self.world.in_flight.clear()
        return delayed

    def write_without_the_reader(self) -> None:
        if self.has_leader and self.leader == 0:
            self.fire(1, "election")
            self.exchange((1, 2))
        self.submit(1, B)
        self.settle((1, 2))
        assert B in self.values

    def require_fresh(self, read: Command) -> None:
        if self.values.get(read, B.value) != B.value:
            raise PropertyViolated("linearizability", f"a stale read of {self.values[read]}")


@every_path
@pytest.mark.parametrize(("keys", "rounds"), [("x", 1), ("xxx", 1), ("yxz", 1), ("xyxz", 1), ("xyxzuvwxy", 3)])
def test_a_batch_costs_the_messages_of_one_read(protocol: Any, settings: Any, keys: str, rounds: int) -> None:
    network = Batched(protocol, {**settings, "batch_ms": 5.0})
    network.submit(0, *gets(keys))
    network.exchange()
    assert sum(read in network.values for read in gets(keys)) == len(keys) - len(keys) % BATCH_SIZE

    network.flush()
    assert [network.values[read] for read in gets(keys)] == [A.value if key == "x" else None for key in keys]
    round_trips = 3 if settings is AT_FOLLOWER else 2  # one for each peer, and one from a follower to the leader
    assert network.deliveries == rounds * 2 * round_trips


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
@pytest.mark.parametrize(("options", "rounds"), [({}, 1), ({"batch_ms": 5.0}, 2), ({"one_read_batch": True}, 2)])
def test_requests_share_a_round_unless_they_have_waited_already(protocol: Any, options: Any, rounds: int) -> None:
    network = Batched(protocol, {**AT_FOLLOWER, **options})
    first, second = gets("xx")
    network.submit(0, first)
    network.submit(2, second)
    network.flush()
    assert network.values[first] == network.values[second] == A.value
    assert network.deliveries == 2 * 2 + rounds * 4


@pytest.mark.parametrize(("batch_ms", "timers"), [(0.0, 3), (5.0, 1)])
def test_later_reads_prolong_the_wait_for_the_cpu_but_not_a_timeout(batch_ms: float, timers: int) -> None:
    epaxos = Batched(EPaxos, {**QUORUM, "batch_ms": batch_ms}).replica(0)
    effects = [effect for read in gets("xyz") for effect in step(epaxos, Request(read))]
    assert effects == [(SET_TIMER, "round", (batch_ms * 1e6,) * 2)] * timers


def late_read(protocol: Any, settings: Any, event: str = "nothing", flushes: bool = False) -> tuple[Batched, Command]:
    """The replies to a round are delayed while B completes. A read that arrives afterwards must not use them."""
    network = Batched(protocol, {**settings, "snapshot_every": int(event == "snapshot")})
    network.submit(0, *gets("yx"))
    delayed = network.delay_replies()
    network.write_without_the_reader()

    if event in ("restart", "snapshot"):
        network.crash(0)
    elif event == "disk loss":
        damage_disk(network, 0)
    elif event == "peer's disk loss":
        damage_disk(network, 2)
    elif event == "clock step":
        network.now_ns -= HOUR_NS

    other, read = gets("yx", first_client=20)
    network.submit(0, other, read)
    if flushes:
        network.expire(BATCH_TIMERS)
    network.world.in_flight[:] = delayed * 2
    for _ in delayed * 2:
        network._deliver_at(0)
    network.require_fresh(read)

    network.flush()
    network.require_fresh(read)
    return network, read


@every_path
@pytest.mark.parametrize("event", ["nothing", "restart", "snapshot", "disk loss", "peer's disk loss", "clock step"])
@pytest.mark.parametrize("flushes", [False, True])
def test_a_read_does_not_use_an_earlier_round(protocol: Any, settings: Any, event: str, flushes: bool) -> None:
    network, read = late_read(protocol, settings, event, flushes)
    for _ in range(30):
        if read not in network.values:
            network.settle()
            if event == "disk loss":  # a replica under repair may drop requests
                network.submit(0, read)
    assert network.values[read] == B.value


@pytest.mark.parametrize(
    ("mutant", "settings"),
    [
        (raft_mutants.JoinsRoundInFlight, INDEX),
        (multi_paxos_mutants.JoinsRoundInFlight, INDEX),
        (multi_paxos_mutants.JoinsQueryInFlight, QUORUM),
        (epaxos_mutants.JoinsQueryInFlight, QUORUM),
        (epaxos_mutants.RepliesForFirstKeyOnly, QUORUM),
    ],
)
def test_a_mutant_returns_a_stale_value(mutant: Any, settings: Any) -> None:
    assert violated(lambda protocol: late_read(protocol, settings), mutant) == "linearizability"


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_the_open_batch_of_a_deposed_leader_goes_to_its_successor(protocol: Any) -> None:
    network = Batched(protocol, INDEX)
    network.write_without_the_reader()
    network.submit(0, *gets("xx"))
    network.fire(1, "heartbeat")
    network.exchange()
    network.fire(0, "round")
    assert not network.world.in_flight

    network.flush()
    assert [network.values[read] for read in gets("xx")] == [B.value] * 2


def test_a_batch_is_confirmed_by_the_members_at_the_time_of_its_round() -> None:
    network = Batched(Raft, INDEX)
    (read,) = gets("x")
    network.submit(0, read)
    network.world.in_flight.append((OPERATOR, 0, ChangeMembers((0, 1))))
    network.exchange()
    network.flush(among=(0, 2))
    assert read not in network.values

    network.settle(among=(0, 1))
    assert network.values[read] == A.value


def test_an_epaxos_read_does_not_wait_for_the_other_keys_of_its_batch() -> None:
    network = Batched(EPaxos, QUORUM)
    network.write_without_the_reader()
    network.submit(0, *gets("xy"))
    network.flush()
    assert [read in network.values for read in gets("xy")] == [False, True]


@pytest.mark.parametrize(("keys", "is_served"), [("yz", True), ("yx", False)])
def test_an_epaxos_reply_waits_for_the_disk_only_if_it_names_an_own_proposal(keys: str, is_served: bool) -> None:
    network = Batched(EPaxos, QUORUM)
    network.stalled_disks.add(1)
    network.submit(1, B)
    network.submit(0, *gets(keys))
    network.flush(among=(0, 1))
    assert (gets(keys)[0] in network.values) == is_served


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_a_part_with_its_own_constructor_shares_requests_too(protocol: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    class OwnReads(FollowerReads):
        __slots__ = ()

        def __init__(self, one_batch: bool, retry_ns: int) -> None:
            super().__init__(one_batch, 2 * retry_ns)

    monkeypatch.setattr(protocol, "follower_reads_type", OwnReads)
    network = Batched(protocol, AT_FOLLOWER)
    reads = gets("xxx")
    network.submit(0, *reads)
    network.flush()
    assert [network.values[read] for read in reads] == [A.value] * 3
    assert network.replica(0).follower_reads.number == 1
