"""SwiftPaxos' client protocol on a Raft log: an example of responses before the commit.

See docs/guide/adding-a-protocol.md.

This is a variant of SwiftPaxos (Ryabinin, Gotsman and Sutra, NSDI 2024). It omits the paper's dependency graph and its
recovery, so the paper's proof does not cover it. It has no snapshots, disk repair or membership changes.

A client sends its command to every replica. The leader appends it to its log, and replies with a speculative result and
a *path*: a hash of the conflicting commands before it on each key, in order. The other members of the *fast
quorum* store the command as a *proposal*, and reply with the path that their own order of arrival gives. Equal paths
complete the command after two message delays. Each follower also tells the client when the command is in its log, and a
majority completes it after three (the paper's Figure 3).

Departures from the paper:

- The leader's order is a log, and Raft elects the leader. Followers acknowledge to the leader, not to each other, and
  commit when it tells them. They execute later than in the paper, and only clients use the fast path.
- The leader sends the commands themselves. Proposals are durable, so replicas may restart.
- A path is one hash per key, and is never trimmed. Two different histories collide with probability 2^-64. A path
  does not extend to the other keys of earlier commands, because no value that is written depends on another key.
- There is one fast quorum at a time (the paper's C2), but it can change within a term. A no-op in the log names it and
  opens an *epoch*. A replica that appends a no-op discards its proposals.
- Recovery: a voter whose log ends in the candidate's epoch sends its proposals. The winner appends those of one such
  voter, in that voter's order, and then its no-op.

Why recovery is safe. If a majority acknowledges a command from its logs in one term, it is committed in Raft's sense.
Otherwise, let c complete through the fast quorum of epoch e. By induction on terms, each later leader has c before its
own no-op, after exactly the conflicting commands of c's path. Then c's result stands, and later commands follow it.
The steps hold for each key of c.

1. The fast quorum is a majority, and held the no-op of e in that no-op's term. So every later leader holds it too.
2. If the winner's log has a later no-op, then c precedes that one: its author either had replied to c or recovered it.
3. Otherwise no earlier leader has committed a later no-op, or a recovered entry. A leader writes its recovered entries
   and its no-op atomically. A follower stores only entries that reach that no-op, or committed ones, which here are
   not after e and overwrite nothing after e. So a log that leaves e keeps a later no-op, and stays more up to date
   than the winner's. The logs of the winner and of the members that vote thus end in e, and their proposals are of e.
4. Some member votes, and each has acknowledged c, fast or slow, before it votes. Only members make proposals. Each has
   c after its path in its log followed by its proposals. Appending e's entries preserves that, as the paths match.
5. The winner's log is a prefix of that of e's leader, and includes each voting member's. So it has c already, or else
   it has the start of c's path, and the proposals of any voting member supply the rest and then c.
"""

from collections.abc import Mapping  # noqa: I001
from functools import lru_cache, reduce
from hashlib import blake2b
from itertools import combinations
from operator import attrgetter
from typing import Any, ClassVar, Final, TypeAlias

from consensus_bench.contract import (
    NOOP, ClientDelays, Cluster, Command, ConfigError, Context, Entry, Key, Message, Options, Replica, TimerName,
    View, ns,
)  # fmt: skip
from consensus_bench.protocols.toolkit import Sessions, chunk_bytes, command_bytes, count_fitting, majority

EntryId: TypeAlias = tuple[int, int]  # term and index; an epoch has the ID of its no-op
History: TypeAlias = tuple[int, int]  # of one key: the path of the last write, and a hash of the set of later reads
Quorum: TypeAlias = tuple[int, ...]

FOLLOWER, PRE_CANDIDATE, CANDIDATE, LEADER = "follower", "pre-candidate", "candidate", "leader"
SPARE_CANDIDATES: Final = 4  # limits the search for a fast quorum, which is complete for up to nine replicas
request_id: Final = attrgetter("client", "sequence")


class SwiftOptions(Options, frozen=True, kw_only=True, forbid_unknown_fields=True):
    fast_path: bool = True
    """Without it, this is Raft whose followers acknowledge to the client."""
    fast_quorum: Quorum = ()
    """While these replicas are up, they and the leader are the fast quorum. By default it is chosen for the clients."""
    pre_vote: bool = True
    """Start an election only if a majority has lost its leader and would grant the vote."""
    check_quorum: bool = True
    """A leader steps down if no majority has responded for the minimum election timeout."""
    batch_size: int = 1
    """Maximum number of commands in one batch."""
    batch_ms: float = 0.0
    """Maximum time that a command waits for its batch to fill. With 0 it waits only while the CPU is busy."""

    def validate(self, size: int) -> None:
        super().validate(size)
        members = set(self.fast_quorum)
        if members and (len(members) < majority(size) or not members <= set(range(size))):
            raise ConfigError(f"fast_quorum = {self.fast_quorum}: must be a majority of the replicas 0 to {size - 1}")
        if self.batch_size < 1 or self.batch_ms < 0:
            raise ConfigError("batch_size must be at least 1, and batch_ms must not be negative")


class LogEntry(Message, frozen=True):
    term: int
    command: Command
    fast_quorum: Quorum = ()  # only in a no-op


class RequestVote(Message, frozen=True):
    term: int
    last: EntryId
    epoch: EntryId
    is_pre_vote: bool = False  # if so, ``term`` is the one before the election


class Vote(Message, frozen=True):
    term: int
    proposals: tuple[Command, ...]
    is_pre_vote: bool = False


class AppendEntries(Message, frozen=True):
    term: int
    previous: EntryId
    entries: tuple[LogEntry, ...]
    commit_index: int

    def last(self) -> EntryId:
        return (self.entries[-1].term, self.previous[1] + len(self.entries)) if self.entries else self.previous


class AppendReply(Message, frozen=True):
    term: int
    match_index: int  # the sender's log matches the leader's at least up to here
    resume_after: EntryId | None = None  # if the message was not stored, the last entry that the sender has received


class Forward(Message, frozen=True):
    is_request: ClassVar[bool] = True
    commands: tuple[Command, ...]


class Reply(Message, frozen=True):  # from the leader to a client, with the speculative result
    epoch: EntryId
    path: int
    fast_quorum: Quorum


class FastAck(Message, frozen=True):  # to a client: the sender has stored the command as a proposal
    epoch: EntryId
    path: int


class SlowAck(Message, frozen=True):  # to a client: the sender's log has the command, and a no-op of this term
    term: int


def digest(*numbers: int) -> int:
    """Return a 64-bit hash that, unlike Python's ``hash``, is the same on every platform."""
    return int.from_bytes(blake2b(repr(numbers).encode(), digest_size=8).digest(), "big")


def latency_ns(client: ClientDelays, cluster: Cluster, leader: int, fast_quorum: Quorum) -> int:
    """Return the latency of a lone command: the earlier of the slow and the fast path."""
    direct = [there + back for there, back in zip(client.to_ns, client.from_ns, strict=True)]
    slow = [client.to_ns[leader] + cluster.delay_ns[leader][r] + client.from_ns[r] for r in range(cluster.size)]
    slow[leader] = direct[leader]
    slow_ns = max(direct[leader], sorted(slow)[majority(cluster.size) - 1])
    fast_ns = max([min(direct[member], slow[member]) for member in fast_quorum], default=slow_ns)
    return min(slow_ns, fast_ns)


@lru_cache(maxsize=64)
def choose_fast_quorum(cluster: Cluster, options: SwiftOptions, leader: int, down: Quorum = ()) -> Quorum:
    """Return the majority with ``leader``, and without ``down``, that gives the clients the lowest mean latency."""
    if not options.fast_path:
        return ()
    if options.fast_quorum and set(down).isdisjoint(options.fast_quorum):
        return tuple(sorted({leader, *options.fast_quorum}))
    needed = majority(cluster.size) - 1
    followers = [replica for replica in cluster.nearest(leader)[1:] if replica not in down]
    totals = {}
    for members in combinations(followers[: needed + SPARE_CANDIDATES], needed):
        quorum = tuple(sorted((leader, *members)))
        totals[quorum] = sum(latency_ns(client, cluster, leader, quorum) for client in cluster.clients)
    return min(totals, key=totals.__getitem__)


class SwiftRaft(Replica):
    """One replica, with Raft's names. ``completes`` is the client."""

    __slots__ = (
        "checked_index", "chunk_end", "commit_index", "current_term", "epochs", "heard", "histories", "leader", "log",
        "match_index", "next_index", "opening_index", "overdue", "proposals", "role", "sent_index", "sessions",
        "staged", "uncommitted", "voted_for", "votes", "waiting",
    )  # fmt: skip
    name = "swift-raft"
    options_type = SwiftOptions
    messages = (RequestVote, Vote, AppendEntries, AppendReply, Forward)
    durable = ("current_term", "voted_for", "log", "proposals")
    adopts = "log"
    counts_replies = True

    def __init__(self, me: int, cluster: Cluster, options: SwiftOptions) -> None:
        super().__init__(me, cluster, options)
        self.current_term = self.commit_index = 0
        self.voted_for: int | None = None
        self.log = [LogEntry(0, NOOP)]  # index 0 is a sentinel
        self.proposals: dict[Key, dict[Command, int]] = {}  # not in the log; numbered in the order of arrival
        self.role = FOLLOWER
        self.leader: int | None = None
        self.votes: dict[int, tuple[Command, ...]] = {}  # the proposals of each voter
        self.sessions = Sessions()
        self.epochs = [0]  # the indexes of the no-ops
        self.histories: dict[Key, History] = {}  # of the committed commands
        self.uncommitted: dict[Key, list[Command]] = {}  # the rest of the log
        self.waiting: set[Command] = set()  # received and not executed
        self.overdue: set[Command] = set()  # already waiting when the forward timer last fired
        self.staged: AppendEntries | None = None  # received, but not yet safe to store
        self.reset_leader_state()

    def reset_leader_state(self) -> None:
        self.opening_index = self.checked_index = 0  # the term's first no-op; the log's end at the last check
        self.sent_index = len(self.log) - 1  # later entries wait for their batch
        self.next_index = [len(self.log)] * self.cluster.size
        self.match_index = [0] * self.cluster.size
        self.chunk_end = [0] * self.cluster.size  # of each follower's last catch-up message
        self.heard: set[int] = set()  # the followers that have responded since the last check

    # --- the client ---------------------------------------------------------------------------------------------------

    @classmethod
    def completes(cls, replies: Mapping[int, Message], cluster: Cluster, options: Any) -> int | None:
        for leader, reply in replies.items():
            if isinstance(reply, Reply):
                term, _ = reply.epoch
                slow = {leader} | {replica for replica, ack in replies.items() if ack == SlowAck(term)}
                fast = {replica for replica, ack in replies.items() if ack == FastAck(reply.epoch, reply.path)}
                has_fast_quorum = reply.fast_quorum and (slow | fast).issuperset(reply.fast_quorum)
                if has_fast_quorum or len(slow) >= majority(cluster.size):
                    return leader
        return None

    @classmethod
    def client_closed_form_ns(cls, client: ClientDelays, cluster: Cluster, options: Any) -> int | None:
        if (leader := cluster.first_leader) is None:
            return None
        return latency_ns(client, cluster, leader, choose_fast_quorum(cluster, options, leader))

    # --- startup and timers -------------------------------------------------------------------------------------------

    def on_start(self, ctx: Context) -> None:
        self.recover(ctx, disk={})
        if self.me == self.cluster.first_leader:
            self.campaign(ctx, is_pre_vote=False)

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        self.current_term, self.voted_for = disk.get("vote", (0, None))
        while len(self.log) in disk:
            self.extend_log(disk[len(self.log)])
        for number, _, command in sorted(disk[key] for key in disk if isinstance(key, tuple)):
            self.add_proposal(command, number)
            self.waiting.add(command)
        self.reset_election_timer(ctx)
        ctx.set_timer("forward", ns(self.options.retry_ms))

    def reset_election_timer(self, ctx: Context) -> None:
        ctx.set_timer("election", *map(ns, self.options.election_timeout_ms))

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        if name == "election":
            self.on_election_timeout(ctx)
        elif name == "heartbeat":
            ctx.broadcast_unsynced(self.others, self.entries_after(self.sent_index, self.sent_index))
            ctx.set_timer("heartbeat", ns(self.options.heartbeat_ms))
        elif name == "check":
            self.check_followers(ctx)
        elif name == "batch" and self.sent_index < len(self.log) - 1:
            self.replicate(ctx)
        elif name == "forward":
            self.forward_overdue(ctx)

    # --- requests -----------------------------------------------------------------------------------------------------

    def on_request(self, ctx: Context, command: Command) -> None:
        if self.sessions.executed(command):
            ctx.answer(command)  # also at a follower, because the leader's replies may not reach this client
            return
        self.waiting.add(command)
        if self.role == LEADER:
            self.order(ctx, command)
        elif self.is_in_current_epoch():
            if self.is_in_log(command):
                ctx.reply(command, SlowAck(self.current_term), after=None)
            elif self.me in self.fast_quorum() and not self.has_backlog(ctx, command):
                self.propose(ctx, command)

    def is_in_current_epoch(self) -> bool:
        """Whether this replica has the leader's recovered entries, and has not moved on to a later term."""
        return self.log[self.epochs[-1]].term == self.current_term

    def has_backlog(self, ctx: Context, command: Command) -> bool:
        """Limit the proposals to about one chunk, because a recovery must send them within an election timeout."""
        return (len(self.waiting) - 1) * command_bytes(command) > chunk_bytes(ctx)

    def order(self, ctx: Context, command: Command) -> None:
        """At the leader, give ``command`` a place in the log, and send the client the result that it has there."""
        if not self.is_in_log(command):
            self.append(ctx, LogEntry(self.current_term, command))
            unsent = len(self.log) - 1 - self.sent_index
            if unsent >= self.options.batch_size:
                self.replicate(ctx)
            elif unsent == 1:
                ctx.set_timer("batch", ns(self.options.batch_ms))
        reply = Reply(self.epoch(), self.path(command), self.fast_quorum())
        ctx.reply(command, reply, after=self.predecessors(command, command.key))

    def propose(self, ctx: Context, command: Command) -> None:
        """At a follower in the fast quorum, place ``command`` after the log and after the earlier proposals."""
        if command not in self.proposals.get(command.key, ()):
            number = 1 + max((n for key in command.keys for n in self.proposals.get(key, {}).values()), default=0)
            self.add_proposal(command, number)
            ctx.persist(request_id(command), (number, request_id(command), command))
        ctx.reply(command, FastAck(self.epoch(), self.path(command)), after=None)

    def add_proposal(self, command: Command, number: int) -> None:
        for key in command.keys:
            self.proposals.setdefault(key, {})[command] = number

    def withdraw(self, ctx: Context, command: Command) -> None:
        if command in self.proposals.get(command.key, ()):
            ctx.forget(request_id(command))
            for key in command.keys:
                del self.proposals[key][command]
                if not self.proposals[key]:
                    del self.proposals[key]

    def all_proposals(self) -> tuple[Command, ...]:
        """Return the proposals in the order of arrival on each key: key by key, unless some link several keys."""
        numbers = {each: n for key in sorted(self.proposals, key=repr) for each, n in self.proposals[key].items()}
        return tuple(sorted(numbers, key=numbers.__getitem__) if any(each.more_keys for each in numbers) else numbers)

    def predecessors(self, command: Command, key: Key) -> list[Command]:
        """Return the uncommitted commands that this replica has placed before ``command`` on ``key``."""
        order = [*self.uncommitted.get(key, ()), *self.proposals.get(key, ())]
        return order[: order.index(command)]

    def path(self, command: Command) -> int:
        return reduce(digest, [self.path_on(command, key) for key in command.keys])

    def path_on(self, command: Command, key: Key) -> int:
        history = self.histories.get(key, (0, 0))
        for each in [*self.predecessors(command, key), command]:
            history = self.extend_history(history, each)
        return history[0]

    def extend_history(self, history: History, command: Command) -> History:
        write, reads = history
        if command.kind == "get":
            return write, reads ^ digest(*request_id(command))  # the order of reads does not matter
        return digest(write, reads, *request_id(command)), 0

    def handle_waiting(self, ctx: Context) -> None:
        """Handle the open requests again in a new epoch, so that their clients need not retry."""
        for command in ctx.throttle(sorted(self.waiting, key=request_id)):
            self.on_request(ctx, command)

    def forward_overdue(self, ctx: Context) -> None:
        """Forward what the leader seems to have missed. Until it orders a proposal, no path on that key matches."""
        missed = sorted((each for each in self.overdue & self.waiting if not self.is_in_log(each)), key=request_id)
        if missed and self.role == FOLLOWER and self.leader is not None:
            ctx.send_unsynced(self.leader, Forward(tuple(missed[: count_fitting(missed, chunk_bytes(ctx))])))
        self.overdue = set(self.waiting)
        ctx.set_timer("forward", ns(self.options.retry_ms))

    def on_forward(self, ctx: Context, source: int, message: Forward) -> None:
        for command in message.commands:
            if self.role == LEADER and not self.is_in_log(command):
                self.on_request(ctx, command)

    # --- the log ------------------------------------------------------------------------------------------------------

    def entry_id(self, index: int) -> EntryId:
        return self.log[index].term, index

    def last(self) -> EntryId:
        return self.entry_id(len(self.log) - 1)

    def epoch(self) -> EntryId:
        return self.entry_id(self.epochs[-1])

    def fast_quorum(self) -> Quorum:
        return self.log[self.epochs[-1]].fast_quorum

    def holds(self, term: int, index: int) -> bool:
        return index < len(self.log) and self.log[index].term == term

    def is_in_log(self, command: Command) -> bool:
        return self.sessions.executed(command) or command in self.uncommitted.get(command.key, ())

    def append(self, ctx: Context, entry: LogEntry) -> None:
        """Store ``entry``, and in the same atomic write discard the proposals that it replaces."""
        ctx.persist(len(self.log), entry)
        self.extend_log(entry)
        replaced = self.all_proposals() if entry.command == NOOP else (entry.command,)
        for command in replaced:
            self.withdraw(ctx, command)

    def extend_log(self, entry: LogEntry) -> None:
        if entry.command == NOOP:
            self.epochs.append(len(self.log))
        else:
            for key in entry.command.keys:
                self.uncommitted.setdefault(key, []).append(entry.command)
        self.log.append(entry)

    def truncate(self, ctx: Context, first: int) -> None:
        while len(self.log) > first:
            command = self.log.pop().command
            ctx.forget(len(self.log))
            if command == NOOP:
                self.epochs.pop()
            else:
                self.remove_uncommitted(command)

    def remove_uncommitted(self, command: Command) -> None:
        for key in command.keys:
            self.uncommitted[key].remove(command)
            if not self.uncommitted[key]:
                del self.uncommitted[key]

    def commit(self, ctx: Context, index: int) -> None:
        while self.commit_index < index:
            self.commit_index += 1
            command = self.log[self.commit_index].command
            ctx.commit(self.commit_index, command)
            if command != NOOP:
                ctx.execute(command)
                self.sessions.add(command)
                for key in command.keys:
                    self.histories[key] = self.extend_history(self.histories.get(key, (0, 0)), command)
                self.remove_uncommitted(command)
                self.waiting.discard(command)
                if self.commit_index < self.opening_index:  # its client may hold replies of different terms
                    ctx.answer(command)

    # --- replication --------------------------------------------------------------------------------------------------

    def entries_after(self, previous: int, last: int) -> AppendEntries:
        entries = tuple(self.log[previous + 1 : last + 1])
        return AppendEntries(self.current_term, self.entry_id(previous), entries, self.commit_index)

    def up_to_date_followers(self) -> tuple[int, ...]:
        return tuple(follower for follower in self.others if self.next_index[follower] > self.sent_index)

    def replicate(self, ctx: Context) -> None:
        """Send the new entries to the followers that were sent all earlier ones."""
        message = self.entries_after(self.sent_index, len(self.log) - 1)
        followers = ctx.keeping_up(self.up_to_date_followers(), message)
        ctx.broadcast_unsynced(followers, message)
        self.sent_index = len(self.log) - 1
        for follower in followers:
            self.next_index[follower] = len(self.log)
        ctx.send(self.me, AppendReply(self.current_term, self.sent_index))  # arrives once the entries are durable

    def can_commit_with(self, peers: int) -> bool:
        followers = [follower for follower in self.up_to_date_followers() if peers >> follower & 1]
        return self.role == LEADER and 1 + len(followers) >= majority(self.cluster.size)

    def send_chunk(self, ctx: Context, follower: int, previous: int) -> None:
        commands = (self.log[index].command for index in range(previous + 1, self.sent_index + 1))
        last = previous + count_fitting(commands, chunk_bytes(ctx))
        ctx.send_catch_up(follower, self.entries_after(previous, last))
        self.chunk_end[follower], self.next_index[follower] = last, last + 1

    def on_append_entries(self, ctx: Context, source: int, message: AppendEntries) -> None:
        if self.update_term(ctx, message.term):
            self.role, self.leader = FOLLOWER, source
            ctx.set_timer("election", ns(self.options.election_timeout_ms[0]))
            if self.staged and self.staged.last() == message.previous:
                entries = self.staged.entries + message.entries
                message = AppendEntries(message.term, self.staged.previous, entries, message.commit_index)
            if self.holds(*message.previous):
                if self.is_safe_to_store(message):
                    self.store(ctx, source, message)
                    return
                self.staged = message
        received = self.staged.last() if self.staged else self.last()
        ctx.send(source, AppendReply(self.current_term, self.commit_index, resume_after=received))

    def is_safe_to_store(self, message: AppendEntries) -> bool:
        """Whether the entries reach the leader's first no-op, or end at a committed entry (step 3 of the argument)."""
        has_no_op = any(entry.term == message.term and entry.command == NOOP for entry in message.entries)
        return self.is_in_current_epoch() or has_no_op or message.last()[1] <= message.commit_index

    def store(self, ctx: Context, leader: int, message: AppendEntries) -> None:
        self.staged = None
        epoch, (_, index) = self.epoch(), message.previous
        unacknowledged = []
        for entry in message.entries:
            index += 1
            if not self.holds(entry.term, index):
                self.truncate(ctx, index)
                self.append(ctx, entry)
                if index > message.commit_index and entry.command != NOOP:
                    unacknowledged.append(entry.command)
        for command in unacknowledged:
            ctx.reply(command, SlowAck(self.current_term), after=None)
        ctx.send(leader, AppendReply(self.current_term, index))
        self.commit(ctx, min(message.commit_index, index))
        if self.epoch() != epoch:
            self.handle_waiting(ctx)

    def on_append_reply(self, ctx: Context, source: int, message: AppendReply) -> None:
        if not self.update_term(ctx, message.term) or self.role != LEADER:
            return
        self.heard.add(source)
        self.match_index[source] = max(self.match_index[source], message.match_index)
        self.commit(ctx, self.committable_index())
        can_resume = message.resume_after and self.holds(*message.resume_after)
        received = message.resume_after[1] if can_resume else self.match_index[source]
        is_left_behind = self.next_index[source] <= self.sent_index and received == self.next_index[source] - 1
        if is_left_behind or (message.resume_after and received >= self.chunk_end[source]):
            self.send_chunk(ctx, source, received)

    def committable_index(self) -> int:
        """Wait for the own disk too: the reply has then left, so no crash can leave a committed command without one."""
        index = min(sorted(self.match_index)[-majority(self.cluster.size)], self.match_index[self.me])
        return index if index >= self.opening_index else 0

    def check_followers(self, ctx: Context) -> None:
        """Step down without a majority. Otherwise choose the fast quorum among the replicas that keep up."""
        if self.options.check_quorum and len(self.heard | {self.me}) < majority(self.cluster.size):
            ctx.note("suspected")
            self.become_follower(ctx)
            return
        down = tuple(r for r in self.others if r not in self.heard or self.match_index[r] < self.checked_index)
        if self.cluster.size - len(down) >= majority(self.cluster.size):
            fast_quorum = choose_fast_quorum(self.cluster, self.options, self.me, down)
            if fast_quorum != self.fast_quorum():
                self.open_epoch(ctx, fast_quorum)
        self.heard, self.checked_index = set(), self.sent_index
        self.chunk_end = [0] * self.cluster.size  # a chunk may be lost
        ctx.set_timer("check", ns(self.options.election_timeout_ms[0]))

    def open_epoch(self, ctx: Context, fast_quorum: Quorum) -> None:
        self.append(ctx, LogEntry(self.current_term, NOOP, fast_quorum))
        self.replicate(ctx)

    # --- elections and recovery ---------------------------------------------------------------------------------------

    def save_vote(self, ctx: Context, term: int, voted_for: int | None) -> None:
        self.current_term, self.voted_for = term, voted_for
        ctx.persist("vote", (term, voted_for))

    def update_term(self, ctx: Context, term: int) -> bool:
        """Step down if ``term`` is newer. Return whether it is the current term."""
        if term > self.current_term:
            self.save_vote(ctx, term, None)
            self.become_follower(ctx)
        return term == self.current_term

    def become_follower(self, ctx: Context) -> None:
        if self.role == LEADER:
            for timer in ("heartbeat", "check", "batch"):
                ctx.cancel_timer(timer)
            self.reset_leader_state()
        if self.leader is not None:
            self.reset_election_timer(ctx)
        self.role, self.leader, self.votes, self.staged = FOLLOWER, None, {}, None

    def on_election_timeout(self, ctx: Context) -> None:
        """Give up on the leader after the minimum timeout, and campaign after the random rest."""
        if self.leader is not None:
            self.leader = None
            low, high = map(ns, self.options.election_timeout_ms)
            ctx.set_timer("election", 0, high - low)
        else:
            ctx.note("suspected")
            self.campaign(ctx, self.options.pre_vote)

    def campaign(self, ctx: Context, is_pre_vote: bool) -> None:
        self.role, self.votes = PRE_CANDIDATE if is_pre_vote else CANDIDATE, {}
        if not is_pre_vote:
            self.save_vote(ctx, self.current_term + 1, self.me)
        ctx.broadcast(range(self.cluster.size), RequestVote(self.current_term, self.last(), self.epoch(), is_pre_vote))
        self.reset_election_timer(ctx)

    def on_request_vote(self, ctx: Context, source: int, message: RequestVote) -> None:
        if not self.update_term(ctx, message.term) or self.leader is not None or message.last < self.last():
            return
        if message.is_pre_vote:
            ctx.send(source, Vote(self.current_term, (), is_pre_vote=True))
        elif self.voted_for in (None, source):
            self.save_vote(ctx, self.current_term, source)
            ctx.send(source, Vote(self.current_term, self.all_proposals() if message.epoch == self.epoch() else ()))
            self.reset_election_timer(ctx)

    def on_vote(self, ctx: Context, source: int, message: Vote) -> None:
        if message.term != self.current_term or self.role != (PRE_CANDIDATE if message.is_pre_vote else CANDIDATE):
            return
        self.votes[source] = message.proposals
        if len(self.votes) >= majority(self.cluster.size):
            if message.is_pre_vote:
                self.campaign(ctx, is_pre_vote=False)
            else:
                self.become_leader(ctx)

    def become_leader(self, ctx: Context) -> None:
        self.role, self.leader = LEADER, self.me
        self.reset_leader_state()
        ctx.note("elected")
        for command in self.possibly_complete():
            if not self.is_in_log(command):
                self.append(ctx, LogEntry(self.current_term, command))
        self.opening_index = self.checked_index = len(self.log)
        self.open_epoch(ctx, choose_fast_quorum(self.cluster, self.options, self.me))
        self.handle_waiting(ctx)
        ctx.cancel_timer("election")
        ctx.set_timer("heartbeat", ns(self.options.heartbeat_ms))
        ctx.set_timer("check", ns(self.options.election_timeout_ms[0]))

    def possibly_complete(self) -> tuple[Command, ...]:
        """Return the proposals of one voter. Any that has some will do, as it is in the last fast quorum."""
        return max((self.votes[voter] for voter in sorted(self.votes)), key=len)

    def view(self) -> View:
        entries = {
            index: Entry("executed" if index <= self.commit_index else "accepted", entry.command, (entry.term, 0))
            for index, entry in enumerate(self.log[1:], 1)
        }
        return View(entries, ballot=(self.current_term, 0), leader=self.leader)
