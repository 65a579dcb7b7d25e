"""The fences that a running EPaxos replica keeps for its peers' disk repairs (repair.py) and its own.

A *fence* is a promise for all instances of a row from some number onwards: their initial ballot is the fence's, so the
proposals that the row's leader sent before it lost its disk are stale. The safety argument of repair.py has two
premises, which ``Fences.check`` asserts under every rule set:

- *No vote below a fence.* A replica sets a fence only above every instance for which it has state, and it creates state
  at the initial ballot. Its promise in an uncommitted instance is thus never below the fence, and neither is a vote.
- *No command in a gap* (numbering.py). Nobody had voted there when the fence was set, and nobody can afterwards.
"""

from typing import TYPE_CHECKING, Final, TypeAlias

from consensus_bench.contract import NOOP, Ballot, Context, Message, State
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId
from consensus_bench.protocols.epaxos.messages import Commit, PreAccept
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

FENCE_STRIDE: Final = 1 << 32
"""The gap in ballot rounds between successive fences. It exceeds any realistic number of recoveries of one instance."""

Fence: TypeAlias = tuple[int, Ballot]
"""(start, ballot): the initial ballot of a row's instances from number ``start`` onwards."""


class RepairQuery(Message, frozen=True):
    """Disk repair: requests the repair bounds and a fence at (``start``, ``ballot``) in the sender's row.

    The receiver sets the fence only if it has seen no instance of that row from ``start`` onwards and has no fence
    above ``known``, the highest earlier fence ballot that the sender knows of. The second condition rejects queries
    from earlier incarnations. The reply echoes ``process``.
    """

    process: int
    start: int
    ballot: Ballot
    known: Ballot


class RepairReply(Message, frozen=True):
    """Disk repair: reports the highest instance number that the sender has seen or allocated in each row (``heard``),
    and the fences of the receiver's row (``fences``) and of the sender's row (``own_fences``)."""

    process: int
    heard: Dependencies
    fences: tuple[Fence, ...]
    own_fences: tuple[Fence, ...]


def fence_key(row: int) -> tuple[str, int]:
    """Return the storage key of a row's fences."""
    return ("fences", row)


def epoch_of(ballot: Ballot) -> int:
    """Return the epoch of instance numbers that the fence with this ballot opens."""
    return ballot[0] // FENCE_STRIDE


class Fences(State):
    """The fences of all rows, and the gaps that they leave."""

    __slots__ = ("fences",)

    def __init__(self) -> None:
        self.fences: dict[int, tuple[Fence, ...]] = {}
        """The fences of each row, in ascending order."""

    def initial_ballot(self, instance_id: InstanceId) -> Ballot:
        """Return the ballot of the last fence that covers the instance, or (0, leader) if there is none."""
        row, number = instance_id
        for start, ballot in reversed(self.fences.get(row, ())):
            if number >= start:
                return ballot
        return (0, row)

    def rejects(self, message: PreAccept) -> bool:
        """Whether the PreAccept is below a fence."""
        return message.ballot < self.initial_ballot(message.instance)

    def update_filter(self, epaxos: EPaxos) -> None:
        """Recompute what depends on the fences: the possible gaps in the rows, and whether PreAccepts need checks."""
        epaxos.graph.numbering.fenced = {
            (row, epoch_of(ballot)): start for row, fences in self.fences.items() for start, ballot in fences
        }
        epaxos.filters_pre_accepts = bool(self.fences) or epaxos.options.toq

    def on_repair_query(self, epaxos: EPaxos, ctx: Context, source: int, message: RepairQuery) -> None:
        """Set the requested fence if it is allowed (see ``RepairQuery``), and reply."""
        seen = tuple(self.highest_seen(epaxos, row) for row in range(epaxos.cluster.size))
        fences = self.fences.get(source, ())
        last = fences[-1][1] if fences else (0, source)
        if seen[source] < message.start and last <= message.known < message.ballot:
            self.fences[source] = (*fences, (message.start, message.ballot))
            self.update_filter(epaxos)
            ctx.persist(fence_key(source), self.fences[source])
        own = self.fences.get(epaxos.me, ())
        ctx.send(source, RepairReply(message.process, seen, self.fences.get(source, ()), own))

    def highest_seen(self, epaxos: EPaxos, row: int) -> int:
        """Return the highest instance number of ``row`` for which this replica has any state."""
        graph = epaxos.graph
        known = [epaxos.compacted_upto[row], graph.known_upto[row], *graph.known_ahead[row], *epaxos.log[row]]
        if row == epaxos.me:
            known.append(epaxos.next_number - 1)
        queued = [instance_id for _, instance_id, _, _ in epaxos.queueing.queue]
        return max([*known, *[number for r, number in (*epaxos.live, *queued) if r == row]])

    # --- the gaps that repairs leave in the rows (numbering.py) -------------------------------------------------------

    def first_number(self, epaxos: EPaxos) -> int:
        """Return the instance number at which this replica's row resumes: the first in the epoch of its last fence."""
        return epoch_of(self.fences[epaxos.me][-1][1]) * EPOCH_SIZE + 1

    def skip_used_numbers(self, epaxos: EPaxos) -> None:
        """Advance ``next_number`` past the epochs that this replica used before its last disk loss."""
        epaxos.next_number = max(epaxos.next_number, self.first_number(epaxos))

    def skip_gaps(self, epaxos: EPaxos, ctx: Context) -> None:
        """Skip the gaps below the highest number that this replica knows in each row. Called on every tick."""
        for row in sorted(self.fences):
            own = epaxos.next_number - 1 if row == epaxos.me else -1
            highest = max(own, epaxos.graph.highest(row), epaxos._highest_reported(row))
            self.skip_gaps_below(epaxos, ctx, (row, highest))

    def skip_gaps_below(self, epaxos: EPaxos, ctx: Context, instance_id: InstanceId) -> None:
        """Skip the gaps that the existence of an instance proves. Like any no-op, they conflict with every command."""
        row, number = instance_id
        numbering = epaxos.graph.numbering
        gaps = numbering.gaps(row, number)
        skipped = numbering.skipped.get(row)
        if gaps and (skipped is None or skipped[-1][1] < gaps[-1][1]):
            numbering.skipped[row] = gaps
            last = (row, gaps[-1][1])
            epaxos.index.commit_noop(last)
            ctx.note("skipped", Commit(last, NOOP, epaxos.no_deps, 0))
            epaxos._execute(ctx, epaxos.graph.skip_gaps(row))

    def drop_skipped(self, epaxos: EPaxos) -> None:
        """Drop the compacted instances of the gaps. Their recoveries may be unfinished, and would get no reply."""
        for row in epaxos.graph.numbering.skipped:
            epaxos.snapshots.drop_compacted(epaxos, row)

    def check(self, epaxos: EPaxos) -> None:
        """Assert the two premises of the module docstring."""
        if not self.fences:
            return
        for instance_id, stored in epaxos.live.items():
            fence = self.initial_ballot(instance_id)
            assert stored.ballot >= fence, f"{instance_id}: at ballot {stored.ballot}, below the fence {fence}"
        for row, gaps in epaxos.graph.numbering.skipped.items():
            commands = [(number, commit.command) for number, commit in epaxos.log[row].items()]
            for (r, number), stored in epaxos.live.items():
                if r == row and stored.command is not None:
                    commands.append((number, stored.command))
            for number, command in commands:
                in_gap = any(first <= number <= last for first, last in gaps)
                assert command.kind == "noop" or not in_gap, f"{(row, number)}: {command} is in a gap"
