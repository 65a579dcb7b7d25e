"""CURP on a Raft log: a second design, beside SwiftRaft, whose clients count replies. curp_mutants.py breaks its rules.

CURP is by Park and Ousterhout (NSDI 2019). Every replica has a *witness*: a durable, unordered set of commands that
commute. A client sends its command to all replicas. It is complete after one round trip if the leader has executed it
speculatively and a *superquorum* of witnesses has recorded it in the leader's term. Otherwise the leader responds at
the commit. A new leader replays every command that most of its voters have recorded, and speculates only once that is
committed.

The leader replicates at once, so a client needs no sync request. Gets take the same path as writes, so no lease is
needed. The log is that of docs/examples/mini_raft.py.
"""

import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract import NOOP, ClientDelays, Cluster, Command, Context, Key, Message, Options, TimerName, ns
from consensus_bench.contract.registry import find_protocol
from consensus_bench.protocols.toolkit import majority

_MiniRaft: Any = find_protocol(f"{Path(__file__).parents[2] / 'docs/examples/mini_raft.py'}:MiniRaft")
_raft = sys.modules[_MiniRaft.__module__]
request_id: Final = attrgetter("client", "sequence")


class Vote(Message, frozen=True):
    term: int
    records: tuple[Command, ...]


class Forward(Message, frozen=True):
    commands: tuple[Command, ...]


class Recorded(Message, frozen=True):  # to a client; only the leader's has a result
    term: int
    has_result: bool


def _commute(one: Command, other: Command) -> bool:
    return one.key != other.key or one.kind == other.kind == "get"


class Curp(_MiniRaft):
    """One replica with its witness. ``completes`` is the client."""

    __slots__ = ("overdue", "unsynced", "waiting", "witness")
    name = "curp"
    messages = (_raft.RequestVote, Vote, Forward, _raft.Append, _raft.AppendReply)
    durable = ("term", "voted_for", "log", "witness")
    counts_replies = True

    def __init__(self, me: int, cluster: Cluster, options: Options) -> None:
        super().__init__(me, cluster, options)
        self.votes: dict[int, tuple[Command, ...]] = {}  # the records of each voter
        self.witness: dict[Key, tuple[Command, ...]] = {}
        self.unsynced: dict[Key, list[Command]] = {}  # at the leader, the uncommitted commands of its log
        self.waiting: set[Command] = set()  # received and not executed
        self.overdue: set[Command] = set()  # already waiting when the forward timer last fired

    # --- the client ---------------------------------------------------------------------------------------------------

    @classmethod
    def superquorum(cls, size: int) -> int:
        """Return f + ceil(f/2) + 1 of 2f + 1: so many that they outnumber the others in every majority."""
        return size - (majority(size) + 1) // 2 + 1

    @classmethod
    def completes(cls, replies: Mapping[int, Any], cluster: Cluster, options: Options) -> int | None:
        for replica, reply in replies.items():
            witnesses = sum(other.term == reply.term for other in replies.values())
            if reply.has_result and witnesses >= cls.superquorum(cluster.size):
                return replica
        return None

    @classmethod
    def client_closed_form_ns(cls, client: ClientDelays, cluster: Cluster, options: Options) -> int | None:
        leader = cluster.first_leader
        if leader is None:
            return None
        trips = [there + back for there, back in zip(client.to_ns, client.from_ns, strict=True)]
        fast = max(trips[leader], sorted(trips)[cls.superquorum(cluster.size) - 1])
        slow = trips[leader] + cluster.round_trip_ns(leader, majority(cluster.size))
        return min(fast, slow)

    # --- startup and timers -------------------------------------------------------------------------------------------

    def on_start(self, ctx: Context) -> None:
        self.recover(ctx, disk={})
        if self.me == self.cluster.first_leader:
            self.become_candidate(ctx)

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, disk)
        self.witness = {name[1]: disk[name] for name in disk if isinstance(name, tuple)}
        self.waiting = set(self.all_records())
        ctx.set_timer("forward", ns(self.options.retry_ms))

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        if name == "forward":
            self.forward_overdue(ctx)
        else:
            super().on_timer(ctx, name)

    # --- requests -----------------------------------------------------------------------------------------------------

    def on_request(self, ctx: Context, command: Command) -> None:
        if self.sessions.executed(command):
            ctx.answer(command)
            return
        self.waiting.add(command)
        is_leader = self.leader == self.me
        if is_leader:
            self.order(ctx, command)
        if self.record(ctx, command):
            has_result = is_leader and self.may_speculate(command)
            ctx.reply(command, Recorded(self.term, has_result), after=() if has_result else None)

    def has_recovered(self) -> bool:
        """Whether an entry of this term is committed, so that no later leader can have an older, diverging log."""
        return self.log[self.commit_index][0] == self.term

    def may_speculate(self, command: Command) -> bool:
        others = (other for other in self.unsynced[command.key] if other != command)
        return self.has_recovered() and all(_commute(command, other) for other in others)

    def forward_overdue(self, ctx: Context) -> None:
        """Forward what the leader seems to have missed, because such a record would block its key for good."""
        missed = tuple(sorted(self.overdue & self.waiting, key=request_id))
        if missed and self.leader not in (None, self.me):
            ctx.send_unsynced(self.leader, Forward(missed))
        self.overdue = set(self.waiting)
        ctx.set_timer("forward", ns(self.options.retry_ms))

    def on_forward(self, ctx: Context, source: int, message: Forward) -> None:
        if self.leader == self.me:
            for command in message.commands:
                self.order(ctx, command)

    # --- the witness --------------------------------------------------------------------------------------------------

    def record(self, ctx: Context, command: Command) -> bool:
        """Record ``command`` if the witness accepts it, and return whether the witness has it."""
        records = self.witness.get(command.key, ())
        if command in records:
            return True
        if not self.witness_accepts(command, records):
            return False
        self.save_records(ctx, command.key, (*records, command))
        return True

    def witness_accepts(self, command: Command, records: Iterable[Command]) -> bool:
        return all(_commute(command, other) for other in records)

    def drop_record(self, ctx: Context, command: Command) -> None:
        records = self.witness.get(command.key, ())
        if command in records:
            self.save_records(ctx, command.key, tuple(other for other in records if other != command))

    def save_records(self, ctx: Context, key: Key, records: tuple[Command, ...]) -> None:
        if records:
            self.witness[key] = records
            ctx.persist(("witness", key), records)
        else:
            del self.witness[key]
            ctx.forget(("witness", key))

    def all_records(self) -> tuple[Command, ...]:
        return tuple(sorted((command for records in self.witness.values() for command in records), key=request_id))

    # --- the log ------------------------------------------------------------------------------------------------------

    def order(self, ctx: Context, command: Command) -> None:
        if self.append_once(ctx, command):
            self.replicate_new(ctx)

    def append_once(self, ctx: Context, command: Command) -> bool:
        """Append ``command`` unless the log has it, and return whether it is new."""
        if self.sessions.executed(command) or command in self.unsynced.get(command.key, ()):
            return False
        self.unsynced.setdefault(command.key, []).append(command)
        self.write(ctx, len(self.log), (self.term, command))
        return True

    def replicate_new(self, ctx: Context) -> None:
        self.replicate(ctx)
        ctx.send(self.me, _raft.AppendReply(self.term, True, len(self.log) - 1))  # arrives once the entries are durable

    def commit(self, ctx: Context, index: int) -> None:
        while self.commit_index < index:
            self.commit_index += 1
            _, command = self.log[self.commit_index]
            ctx.commit(self.commit_index, command)
            if command != NOOP:
                self.execute(ctx, command)

    def execute(self, ctx: Context, command: Command) -> None:
        if self.sessions.add(command):
            ctx.execute(command)
        self.waiting.discard(command)
        self.drop_record(ctx, command)
        if self.leader == self.me:
            self.unsynced[command.key].remove(command)
            if not self.unsynced[command.key]:
                del self.unsynced[command.key]
            ctx.answer(command)

    # --- elections and recovery ---------------------------------------------------------------------------------------

    def update_term(self, ctx: Context, term: int) -> bool:
        is_newer = term > self.term
        is_current = super().update_term(ctx, term)
        if is_newer:
            self.votes = {}
            self.unsynced = {}
        return is_current

    def become_candidate(self, ctx: Context) -> None:
        self.leader = None
        self.votes = {}
        self.save_vote(ctx, self.term + 1, self.me)
        ctx.note("suspected")
        ctx.broadcast(self.others, _raft.RequestVote(self.term, self.entry_id(len(self.log) - 1)))
        ctx.send(self.me, Vote(self.term, self.all_records()))

    def on_request_vote(self, ctx: Context, source: int, message: Any) -> None:
        is_up_to_date = message.last >= self.entry_id(len(self.log) - 1)
        if self.update_term(ctx, message.term) and is_up_to_date and self.voted_for in (None, source):
            self.save_vote(ctx, self.term, source)
            ctx.send(source, Vote(self.term, self.all_records()))
            self.reset_timer(ctx)

    def on_vote(self, ctx: Context, source: int, message: Vote) -> None:
        has_led_this_term = self.log[-1][0] >= self.term
        if message.term == self.term and self.leader is None and not has_led_this_term:
            self.votes[source] = message.records
            if len(self.votes) >= majority(self.cluster.size):
                self.become_leader(ctx)

    def become_leader(self, ctx: Context) -> None:
        self.leader = self.me
        self.next_index = [len(self.log)] * self.cluster.size
        self.match_index = [0] * self.cluster.size
        ctx.note("elected")
        self.unsynced = {}
        for _, command in self.log[self.commit_index + 1 :]:
            if command != NOOP:
                self.unsynced.setdefault(command.key, []).append(command)

        for command in self.to_replay():
            self.append_once(ctx, command)
        self.write(ctx, len(self.log), (self.term, NOOP))
        for command in sorted(self.waiting, key=request_id):
            self.append_once(ctx, command)
        self.replicate_new(ctx)
        self.reset_timer(ctx)

    def to_replay(self) -> list[Command]:
        """Return the commands that most voters have recorded. They commute, and include all that may be complete."""
        counts = Counter(command for records in self.votes.values() for command in records)
        return sorted((command for command, count in counts.items() if 2 * count > len(self.votes)), key=request_id)
