"""A SwiftRaft cluster that a test drives event by event, and the schedules that kill its mutants.

Each schedule starts with replica 0 as the leader, and the first majority as the fast quorum.
"""

from collections.abc import Callable, Collection
from typing import Any

import swift_raft_mutants as mutants

from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.contract import Cluster, Command
from consensus_bench.contract.registry import make_options

A, B, C, LAST = (Command(number, 1, "swap", "x", number + 1) for number in range(4))
READ, READ2 = Command(4, 1, "get", "x"), Command(5, 1, "get", "x")
OTHER = [Command(6 + number, 1, "swap", f"y{number}", 5) for number in range(2)]
LARGE = [Command(8 + number, 1, "swap", key, 6, size=1_500_000) for number, key in enumerate("vwx")]
"""Each fills a chunk."""


class Network(ManualNetwork):
    """Delivers only the messages that a step names."""

    def __init__(self, size: int = 3, protocol: Any = mutants.SwiftRaft, **settings: Any) -> None:
        settings = {"pre_vote": False} | settings
        super().__init__(mutants.SPEC, settings, size, (A, B, C, LAST, READ, READ2, *OTHER, *LARGE), strict=True)
        options = make_options(protocol, settings, size)
        self.execution = Execution(protocol, options, Cluster(size, first_leader=0), self.commands, record_trace=False)
        self.execution.start()
        self.responded: list[Command] = []
        self.exchange(range(size))
        self.replicate(0, range(size))

    def __getitem__(self, number: int) -> Any:
        return self.replica(number)

    def send(self, me: int, *commands: Command) -> None:
        for command in commands:
            self.submit(me, command)

    def deliver_on_a_stalled_disk(self, source: int, to: int) -> None:
        """Deliver the oldest message on a link, and keep a copy in flight."""
        envelope = next(each for each in self.in_flight() if (each.source, each.to) == (source, to))
        self._take(Event("deliver", to, (source, self.execution.messages[envelope.number - 1]), durable=False))

    def completes(self, command: Command) -> bool:
        """Give the client its response if some of the replies so far suffice."""
        if next(self.execution.completions(command), None) is None:
            return False
        self.respond(command)
        self.responded.append(command)
        return True

    def elect(self, me: int, voters: Collection[int], *waiting: Command) -> bool:
        """Restart ``me``, so that it knows only its disk and ``waiting``, and let it campaign."""
        self.lose()
        self.crash(me)
        self.send(me, *waiting)
        for _ in range(2):  # its first term may be too low
            self.fire(me, "election")
            self.exchange({me, *voters}, keep={"AppendEntries"})
            self.lose()
            if self[me].leader == me:
                return True
        return False

    def replicate(self, leader: int, followers: Collection[int]) -> None:
        """Bring ``followers`` up to date, and tell them what is committed."""
        for _ in range(2):
            self.fire(leader, "heartbeat")
            self.exchange({leader, *followers})

    def send_one_chunk(self, leader: int, follower: int) -> None:
        self.fire(leader, "heartbeat")
        self.deliver(leader, follower, "AppendEntries")
        self.deliver(follower, leader, "AppendReply")
        self.deliver(leader, follower, "AppendEntries")
        self.lose()

    def hear_only(self, *followers: int) -> None:
        """Let replica 0 choose its fast quorum among ``followers``. Nobody learns of the new epoch."""
        for _ in range(2):
            self.replicate(0, followers)
            before = self[0].epoch()
            self.fire(0, "check")
            self.lose()
            if self[0].epoch() != before:
                return

    def take_over(self, *group: int) -> None:
        """Elect the first replica of ``group`` that can win there, and complete a write through it."""
        self.write_through(next(me for me in group if self.elect(me, group)), group)

    def write_through(self, leader: int, group: Collection[int]) -> None:
        self.submit(leader, LAST)
        self.replicate(leader, group)
        assert self.completes(LAST)
        assert all(self[leader].sessions.executed(command) for command in self.responded)


Schedule = Callable[[Network], None]


def fast_ack_of_an_earlier_term(net: Network) -> None:
    net.send(1, A)
    net.elect(0, {2})
    net.replicate(0, {2})
    net.send(0, A)
    net.completes(A)
    net.take_over(2, 1)


def fast_ack_of_an_earlier_epoch(net: Network) -> None:
    net.send(1, A)
    net.hear_only(2)
    net.hear_only(1, 2)
    net.replicate(0, {2})
    net.send(0, A)
    net.completes(A)
    net.take_over(2, 1)


def majority_of_fast_and_slow_acks(net: Network) -> None:
    net.send(2, *OTHER)
    net.send(1, A)
    net.send(0, A)
    net.exchange({0, 3})
    net.completes(A)
    net.take_over(4, 1, 2)


def same_last_write_after_another(net: Network) -> None:
    net.send(1, B, A, C)
    net.send(0, A)
    net.deliver(0, 2, "AppendEntries")
    net.send(0, C)
    net.completes(C)
    net.take_over(2, 1)


def same_writes_in_another_order(net: Network) -> None:
    net.send(0, A, B, C)
    net.send(1, B, A, C)
    net.completes(C)
    net.take_over(1, 2)


def read_of_a_write_that_only_the_leader_has(net: Network) -> None:
    net.send(0, A, READ)
    net.send(1, READ)
    net.completes(READ)
    net.take_over(2, 1)


def proposal_on_a_stalled_disk(net: Network) -> None:
    net.send(0, A)
    net._take(Event("request", 1, A, durable=False))
    net.completes(A)
    net.crash(1)
    net.take_over(2, 1)


def request_after_the_vote(net: Network) -> None:
    net.elect(2, {1})
    net.send(0, A)
    net.send(1, A)
    net.completes(A)
    net.lose()
    net.write_through(2, {1})


def retry_at_a_deposed_leader(net: Network) -> None:
    net.send(0, A)
    net.elect(2, {0, 1})
    net.replicate(2, {1})
    net.send(2, B, A)
    net.send(0, A)
    net.completes(A)
    net.take_over(1, 0)


def _former_member_votes(net: Network, informed: set[int]) -> None:
    net.send(1, *OTHER)
    net.hear_only(2, 3, 4)
    net.replicate(0, informed)
    for member in (0, 2, 3):
        net.send(member, A)
    assert net.completes(A)
    net.crash(1)
    net.take_over(4, 1, 2)


def former_member_votes_in_the_new_epoch(net: Network) -> None:
    _former_member_votes(net, {1, 2, 3, 4})


def former_member_votes_in_the_old_epoch(net: Network) -> None:
    _former_member_votes(net, {2, 3, 4})


def member_of_an_earlier_term_votes(net: Network) -> None:
    net.send(2, *OTHER)
    net.elect(3, {0, 1})
    net.replicate(3, {0, 1, 4})
    for member in (3, 0, 1):
        net.send(member, A)
    assert net.completes(A)
    net.take_over(4, 1, 2)


def later_request_waits_at_the_candidate(net: Network) -> None:
    net.send(0, A)
    net.send(1, A)
    assert net.completes(A)
    net.elect(2, {1}, B)
    net.write_through(2, {1})


def crash_between_two_recovered_entries(net: Network) -> None:
    for command in LARGE[1:]:
        net.send(0, command)
        net.send(1, command)
        assert net.completes(command)
    net.elect(1, {2})
    net.send_one_chunk(1, 2)
    net.take_over(2, 0)


def crash_after_overwriting_a_recovery(net: Network) -> None:
    net.send(0, *LARGE[:2], A)
    net.send(1, A)
    assert net.completes(A)
    net.elect(1, {2})
    net.elect(0, {2})
    net.send_one_chunk(0, 1)
    net.take_over(1, 2)


def entry_on_the_stalled_disk_of_the_leader(net: Network) -> None:
    net._take(Event("request", 0, A, durable=False))
    net.send(1, A)
    net.completes(A)
    net.take_over(0, 2)


def entry_on_the_stalled_disk_of_a_follower(net: Network) -> None:
    net.send(0, A)
    net.deliver_on_a_stalled_disk(0, 2)
    net.completes(A)
    net.take_over(2, 1)


def vote_on_a_stalled_disk(net: Network) -> None:
    net.crash(2)
    net.fire(2, "election")
    net.deliver_on_a_stalled_disk(2, 1)
    net.crash(1)
    net.send(0, A)
    net.send(1, A)
    assert net.completes(A)
    net.exchange({1, 2})
    net.write_through(2, {1})


def restart_between_two_candidates(net: Network) -> None:
    for candidate, command in ((1, A), (2, B)):
        net.crash(0)
        net.crash(candidate)
        net.fire(candidate, "election")
        net.send(candidate, command)
        net.deliver(candidate, 0, "RequestVote")
    net.settle(lambda each: 0 in (each.source, each.to))


def acknowledgement_of_entries_that_the_leader_lost(net: Network) -> None:
    net._take(Event("request", 0, A, durable=False))
    net._take(Event("request", 0, B, durable=False))
    net.deliver_all(0, 1)
    late = net.execution.messages[-1]
    net.elect(0, {2})
    net.send(0, C)
    net._take(Event("deliver", 0, (1, late)))
    net.take_over(1, 2)


def first_chunk_arrives_again(net: Network) -> None:
    first, second, third = LARGE[0], LARGE[2], LARGE[1]  # the last write will show whether the second is lost
    net.send(0, first, second, third)
    net.send(1, first, second)
    assert net.completes(second)
    net.elect(0, {2})
    net.fire(0, "heartbeat")
    chunks = []
    for _ in range(3):
        net.deliver(0, 2, "AppendEntries")
        net.deliver(2, 0, "AppendReply")
        chunks.append(net.execution.messages[-1])
    net._take(Event("deliver", 2, (0, chunks[0])))
    net.deliver(0, 2, "AppendEntries")
    net.take_over(2, 1)


def chunk_ends_before_an_overwritten_entry(net: Network) -> None:
    net.send(0, *LARGE[:2])
    net.replicate(0, {1, 2})
    net.send(0, A)
    net.elect(1, {2})
    net.replicate(1, {2})
    net.crash(0)
    net.write_through(1, {0})


def kills() -> list[tuple[Any, Schedule, int]]:
    """Return each mutant with its schedule and cluster size."""
    return [
        (mutants.CountsFastAcksOfAnyTerm, fast_ack_of_an_earlier_term, 3),
        (mutants.CountsFastAcksOfAnyEpoch, fast_ack_of_an_earlier_epoch, 3),
        (mutants.MixesTheQuorums, majority_of_fast_and_slow_acks, 5),
        (mutants.ComparesOnlyTheLastWrite, same_last_write_after_another, 3),
        (mutants.PathIgnoresOrder, same_writes_in_another_order, 3),
        (mutants.ReadsHaveNoPath, read_of_a_write_that_only_the_leader_has, 3),
        (mutants.AcksBeforeTheDisk, proposal_on_a_stalled_disk, 3),
        (mutants.ProposesAfterVoting, request_after_the_vote, 3),
        (mutants.AcksAnUncheckedLog, retry_at_a_deposed_leader, 3),
        (mutants.KeepsOldProposals, former_member_votes_in_the_new_epoch, 5),
        (mutants.RecoversFromAnyEpoch, former_member_votes_in_the_old_epoch, 5),
        (mutants.RecoversFromAnyTerm, member_of_an_earlier_term_votes, 5),
        (mutants.OrdersWaitingRequestsFirst, later_request_waits_at_the_candidate, 3),
        (mutants.StoresAPartOfTheRecovery, crash_between_two_recovered_entries, 3),
        (mutants.OverwritesWithOlderEntries, crash_after_overwriting_a_recovery, 3),
        (mutants.RestoresDiscardedProposals, former_member_votes_in_the_new_epoch, 5),
        (mutants.RepliesBeforeTheDisk, entry_on_the_stalled_disk_of_the_leader, 3),
        (mutants.SlowAcksBeforeTheDisk, entry_on_the_stalled_disk_of_a_follower, 3),
        (mutants.VotesBeforeTheDisk, vote_on_a_stalled_disk, 3),
        (mutants.ForgetsItsVote, restart_between_two_candidates, 3),
        (mutants.CountsAppendRepliesOfAnEarlierTerm, acknowledgement_of_entries_that_the_leader_lost, 3),
        (mutants.JoinsChunksAcrossAGap, first_chunk_arrives_again, 3),
        (mutants.CommitsUncheckedEntries, chunk_ends_before_an_overwritten_entry, 3),
    ]
