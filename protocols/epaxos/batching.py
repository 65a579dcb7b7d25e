"""EPaxos: batching (options ``batch_size``, ``batch_ms``) and the limit on commands in flight (``window``).

As in the original EPaxos (SOSP'13), a batch has one set of dependencies, gets one vote from each replica and takes the
fast or the slow path as a whole. If one command needs the slow path, all of them take it, so larger batches take it
more often.

Unlike in SOSP'13, each command keeps its own instance. A batch occupies consecutive instances, and a batch message is
equivalent to one ordinary message per instance, with the dependencies and sequence number that ``member`` computes.
These dependencies contain every conflict that an unbatched vote would, and also instances that do not
conflict. These are harmless because an instance never changes its command (attributes.py). Retransmission, recovery and
execution are therefore independent of batching.

Figure and line numbers refer to the EPaxos* paper (see core.py).
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Command, Context, Message, State, ns
from consensus_bench.protocols.common.batching import BATCH_BYTES, full_batch
from consensus_bench.protocols.common.fifo import Fifo
from consensus_bench.protocols.common.flow_control import count_fitting
from consensus_bench.protocols.epaxos.attributes import Attributes, Dependencies, InstanceId, including
from consensus_bench.protocols.epaxos.messages import Accept, AcceptOk, Commit, Leading, PreAccept, pre_accepted
from consensus_bench.protocols.epaxos.payloads import AcceptShort, CommitShort, split

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos


class PreAcceptBatch(Message, frozen=True):
    """``PreAccept`` for ``commands`` in consecutive instances, starting at ``first``."""

    first: InstanceId
    ballot: Ballot
    commands: tuple[Command, ...]
    deps: Dependencies
    seq: int
    quorum: int


class PreAcceptBatchReply(Message, frozen=True):
    """The vote for a whole batch. ``deps`` is empty if the attributes are unchanged."""

    first: InstanceId
    ballot: Ballot
    count: int
    deps: Dependencies = ()
    seq: int = 0


class AcceptBatch(Message, frozen=True):
    """``AcceptShort`` for ``count`` instances."""

    first: InstanceId
    ballot: Ballot
    count: int
    deps: Dependencies
    seq: int


class AcceptBatchOk(Message, frozen=True):
    """``AcceptOk`` for ``count`` instances."""

    first: InstanceId
    ballot: Ballot
    count: int


class CommitBatch(Message, frozen=True):
    """``Commit`` for ``count`` instances. ``commands`` is empty if the recipient was sent the PreAccept."""

    first: InstanceId
    count: int
    deps: Dependencies
    seq: int
    commands: tuple[Command, ...] = ()


def member(first: InstanceId, deps: Dependencies, seq: int, offset: int) -> tuple[InstanceId, Dependencies, int]:
    """Return the (instance, deps, seq) of the command at ``offset`` in a batch.

    The command has the batch's dependencies and also depends on the commands before it in the batch.
    """
    row, number = first
    return (row, number + offset), including(deps, row, number + offset - 1) if offset else deps, seq + offset


class Batching(State):
    """Queues requests into batches and merges the Accept and Commit messages of a batch."""

    __slots__ = ("accepts", "armed", "commits", "merging", "queue", "synced")

    def __init__(self) -> None:
        self.queue = Fifo()
        self.armed = False
        """Whether the timer "batch" is set."""
        self.merging = False
        """Whether the current handler collects its ``accepts`` and ``commits`` instead of sending them."""
        self.accepts: list[Accept] = []
        self.commits: list[Commit] = []
        self.synced = False
        """Whether one of ``commits`` must be durable before it is sent."""

    # --- the command leader -------------------------------------------------------------------------------------------

    def enqueue(self, epaxos: EPaxos, ctx: Context, command: Command) -> None:
        """Queue a command. Full batches are proposed immediately, and a partial one when the timer fires."""
        self.queue.append(command)
        self.flush(epaxos, ctx, full_batch(epaxos.options.batch_size, command))
        self.arm(epaxos, ctx)

    def arm(self, epaxos: EPaxos, ctx: Context) -> None:
        """Set the batch timer if commands are queued and the window has room."""
        if self.queue.items and not self.armed and len(epaxos.leading) < epaxos.options.window:
            self.armed = True
            ctx.set_timer("batch", ns(epaxos.options.batch_ms) if epaxos.options.batch_size > 1 else 0)

    def on_timer(self, epaxos: EPaxos, ctx: Context) -> None:
        """Propose as many queued commands as the window allows."""
        self.armed = False
        self.flush(epaxos, ctx, 1)

    def flush(self, epaxos: EPaxos, ctx: Context, minimum: int) -> None:
        """Propose batches as long as at least ``minimum`` commands are queued and fit into the window."""
        queue = self.queue
        options = epaxos.options
        while (size := min(len(queue), options.batch_size, options.window - len(epaxos.leading))) >= minimum:
            size = count_fitting(queue.items[queue.taken : queue.taken + size], BATCH_BYTES)
            if size > 1 and epaxos.majority > 1:
                self.propose(epaxos, ctx, queue.take(size))
            else:
                epaxos._submit_unbatched(ctx, queue.take(1)[0])

    def propose(self, epaxos: EPaxos, ctx: Context, commands: tuple[Command, ...]) -> None:
        """Submit a batch (Figure 3, lines 8-10)."""
        first = (epaxos.me, epaxos.next_number)
        vote = self.extend(epaxos, Attributes(epaxos.no_deps, epaxos._initial_seq(ctx)), commands)
        batch = PreAcceptBatch(first, epaxos._initial_ballot(first), commands, vote.deps, vote.seq, epaxos.quorum)
        for proposal in _proposals(batch):
            instance_id = epaxos._new_instance(ctx)
            epaxos.live[instance_id] = proposal
            ctx.persist(instance_id, proposal)
            epaxos.leading[instance_id] = Leading(proposal, 1 << epaxos.me)
            epaxos._record_command(ctx, instance_id, proposal.command, proposal.seq)
        targets = epaxos.targets
        if epaxos.options.thrifty:
            targets = epaxos._thrifty_voters(commands, vote.deps)
            epaxos._add_recipients(first, len(commands), targets)
        ctx.broadcast(ctx.keeping_up(targets, batch), batch)

    def extend(self, epaxos: EPaxos, attributes: Attributes, commands: Sequence[Command]) -> Attributes:
        """Return ``attributes`` extended by the known conflicts of all ``commands``."""
        for command in commands:
            attributes = epaxos.index.extend(attributes, command)
        return attributes

    def on_reply(self, epaxos: EPaxos, ctx: Context, source: int, message: PreAcceptBatchReply) -> None:
        """Count the vote for each instance that is still in phase 1 (Figure 3, lines 19-25)."""
        epaxos.overdue &= ~(1 << source)
        row, number = message.first
        self.merging = True
        for offset in range(message.count):
            leading = epaxos.leading.get((row, number + offset))
            if leading is not None and not leading.accepting and leading.ballot == message.ballot:
                vote = leading.proposed
                if message.deps:
                    _, deps, seq = member(message.first, message.deps, message.seq, offset)
                    vote = Attributes(deps, seq)
                epaxos._count_vote(ctx, source, leading, vote)
        self.send_merged(epaxos, ctx)

    def on_accept_ok(self, epaxos: EPaxos, ctx: Context, source: int, message: AcceptBatchOk) -> None:
        """Count the acknowledgement for each instance (Figure 3, lines 34-36)."""
        row, number = message.first
        self.merging = True
        for offset in range(message.count):
            epaxos.on_accept_ok(ctx, source, AcceptOk((row, number + offset), message.ballot))
        self.send_merged(epaxos, ctx)

    def send_merged(self, epaxos: EPaxos, ctx: Context) -> None:
        """Send the collected Accepts and Commits, merging each run of consecutive batch members into one message."""
        accepts = self.accepts
        commits = self.commits
        synced = self.synced
        self.accepts = []
        self.commits = []
        self.synced = False
        self.merging = False

        for start, count in _runs(accepts):
            if count == 1:
                epaxos._send_accept(ctx, accepts[start])
            else:
                _send_accepts(epaxos, ctx, accepts[start : start + count])

        for start, count in _runs(commits):
            if count == 1:
                epaxos._send_commit(ctx, commits[start], synced)
            else:
                _send_commits(epaxos, ctx, commits[start : start + count], synced)

    # --- the acceptor -------------------------------------------------------------------------------------------------

    def on_pre_accept(self, epaxos: EPaxos, ctx: Context, source: int, message: PreAcceptBatch) -> None:
        """Cast one vote for the whole batch (Figure 3, lines 11-18).

        Handle the instances individually if one is already known, or if its PreAccept is below a fence, a promise made
        in a disk repair (repair/fences.py).
        """
        if epaxos.isolation.peers >> source & 1:
            return

        proposals = _proposals(message)
        first = message.first
        if epaxos.filters_pre_accepts:
            epaxos.repair.skip_gaps_below(epaxos, ctx, first)
        rejected = epaxos.filters_pre_accepts and any(map(epaxos.repair.rejects, proposals))
        if rejected or not _are_new(epaxos, first, len(proposals)):
            for proposal in proposals:
                epaxos.on_pre_accept(ctx, source, proposal)
            return

        epaxos._save_decisions(ctx)
        proposed = Attributes(message.deps, message.seq)
        vote = self.extend(epaxos, proposed, message.commands)
        for offset, proposal in enumerate(proposals):
            epaxos._record_command(ctx, proposal.instance, proposal.command, vote.seq + offset)
            if vote is proposed:
                epaxos.live[proposal.instance] = proposal
                epaxos._save_vote(ctx, proposal.instance, proposal)
            else:
                instance_id, deps, seq = member(first, vote.deps, vote.seq, offset)
                instance = pre_accepted(proposal)
                epaxos.live[instance_id] = instance
                instance.attributes = Attributes(deps, seq)
                epaxos._save_vote(ctx, instance_id, instance.record())

        changed_deps = () if vote is proposed else vote.deps
        ctx.send(source, PreAcceptBatchReply(first, message.ballot, len(proposals), changed_deps, vote.seq))

    def on_accept(self, epaxos: EPaxos, ctx: Context, source: int, message: AcceptBatch) -> None:
        """Accept the batch if all its commands are known at this ballot (Figure 3, lines 26-33).

        Otherwise, handle the instances individually.
        """
        members = [member(message.first, message.deps, message.seq, offset) for offset in range(message.count)]
        accepts: list[Accept] = []
        for instance_id, deps, seq in members:
            stored = epaxos.live.get(instance_id)
            if stored is not None and stored.command is not None and stored.ballot == message.ballot:
                accepts.append(Accept(instance_id, message.ballot, stored.command, deps, seq))
        if len(accepts) == message.count and not any(epaxos._abstains(epaxos.me, a.instance) for a in accepts):
            for accept in accepts:
                epaxos._accept(ctx, accept, epaxos._ensure_instance(accept.instance))
            ctx.send(source, AcceptBatchOk(message.first, message.ballot, message.count))
        else:
            for instance_id, deps, seq in members:
                epaxos.on_accept_short(ctx, source, AcceptShort(instance_id, message.ballot, deps, seq))

    def on_commit(self, epaxos: EPaxos, ctx: Context, source: int, message: CommitBatch) -> None:
        """Learn each decision (Figure 3, lines 37-42)."""
        for offset in range(message.count):
            instance_id, deps, seq = member(message.first, message.deps, message.seq, offset)
            if message.commands:
                epaxos.on_commit(ctx, source, Commit(instance_id, message.commands[offset], deps, seq))
            else:
                epaxos.on_commit_short(ctx, source, CommitShort(instance_id, deps, seq))


def _send_accepts(epaxos: EPaxos, ctx: Context, accepts: Sequence[Accept]) -> None:
    """Send one message for a run of Accepts. An acceptor that lacks their commands gets each Accept in full."""
    head = accepts[0]
    count = len(accepts)
    have_payload, others = split(epaxos, epaxos._acceptors(), head.instance, count)
    if others:
        acceptors = _prefer_recipients(epaxos, head.instance, count)
        have_payload, others = split(epaxos, acceptors, head.instance, count)
    merged = AcceptBatch(head.instance, head.ballot, count, head.deps, head.seq)
    ctx.broadcast(ctx.keeping_up(have_payload, merged), merged)
    if others:
        epaxos._add_recipients(head.instance, count, others)
        for accept in accepts:
            ctx.broadcast(ctx.keeping_up(others, accept), accept)


def _send_commits(epaxos: EPaxos, ctx: Context, commits: list[Commit], synced: bool) -> None:
    """Send one message for a run of Commits. It includes their commands only for the peers that lack them."""
    head = commits[0]
    count = len(commits)
    broadcast = ctx.broadcast if synced else ctx.broadcast_unsynced
    have_payload, others = split(epaxos, epaxos.others, head.instance, count)

    short = CommitBatch(head.instance, count, head.deps, head.seq)
    broadcast(ctx.keeping_up(have_payload, short), short)
    if others:
        commands = tuple(commit.command for commit in commits)
        full = CommitBatch(head.instance, count, head.deps, head.seq, commands)
        broadcast(ctx.keeping_up(others, full), full)


def _prefer_recipients(epaxos: EPaxos, first: InstanceId, count: int) -> list[int]:
    """Return the acceptors of a batch after a change of the thrifty quorum: its recipients, unless they have failed."""
    usable = epaxos._recipients(first, count) & ~(epaxos.suspected | epaxos.overdue)
    usable_first = sorted(epaxos._nearest()[1:], key=lambda peer: not usable >> peer & 1)
    return usable_first[: epaxos.majority - 1]


def _proposals(batch: PreAcceptBatch) -> list[PreAccept]:
    proposals = []
    for offset, command in enumerate(batch.commands):
        instance_id, deps, seq = member(batch.first, batch.deps, batch.seq, offset)
        proposals.append(PreAccept(instance_id, batch.ballot, command, deps, seq, batch.quorum))
    return proposals


def _are_new(epaxos: EPaxos, first: InstanceId, count: int) -> bool:
    row, start = first
    return not any((row, n) in epaxos.live or epaxos._is_committed((row, n)) for n in range(start, start + count))


def _runs(messages: Sequence[Accept | Commit]) -> list[tuple[int, int]]:
    """Return the (start, length) of each maximal run of ``messages`` that can be merged into one batch message."""
    runs: list[tuple[int, int]] = []
    for index, message in enumerate(messages):
        if runs:
            start, length = runs[-1]
            if _continues(messages[start], length, message):
                runs[-1] = (start, length + 1)
                continue
        runs.append((index, 1))
    return runs


def _continues(head: Accept | Commit, offset: int, message: Accept | Commit) -> bool:
    """Whether ``message`` can be the entry at ``offset`` of a batch message that starts with ``head``."""
    if head.command.kind == "noop" or message.command.kind == "noop":
        return False
    if isinstance(head, Accept) and isinstance(message, Accept) and head.ballot != message.ballot:
        return False
    return (message.instance, message.deps, message.seq) == member(head.instance, head.deps, head.seq, offset)
