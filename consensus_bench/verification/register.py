"""Decides linearizability in O(n log n) for a register whose writes have distinct values.

Based on Gibbons and Korach, "Testing shared memories" (SIAM J. Comput. 26(4), 1997), section 4. With distinct values,
each read identifies its write. A write and its reads form a *cluster*, which is contiguous in any linearization. A swap
or compare-and-set also identifies the previous write, which chains clusters into a *block*.

Block A must precede block B if the earliest response in A is before the latest invocation in B. The history is
linearizable if and only if each block is internally consistent and there is no pair of blocks in which each must
precede the other. Longer cycles need no check: along a shortest such cycle, the latest invocation times would decrease
at every step, which is impossible.
"""

from bisect import bisect_left
from collections.abc import Hashable, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from consensus_bench.verification.step import ANY, DIFFERENT, EXACT, FOREVER, NONE, SET, Step


class Refutation(NamedTuple):
    """A counterexample: a small set of operations that cannot be linearized, and the reason."""

    reason: str
    steps: list[Step]


_INITIAL: Final = -1  # operation number of the implicit initial write


class NotApplicable(Exception):
    """A value is written twice, or an operation is not a read, write, swap or successful compare-and-set."""


class _Refuted(Exception):
    def __init__(self, reason: str, steps: Sequence[Step]) -> None:
        super().__init__(reason)
        unique = {s.operation: s for s in steps if s.operation != _INITIAL}
        self.refutation = Refutation(reason, list(unique.values()))


class _Block(NamedTuple):
    """A chain of clusters, represented by its earliest response and its latest invocation."""

    first_end: Step
    last_start: Step

    @property
    def begins(self) -> int:
        return self.first_end.answered

    @property
    def ends(self) -> int:
        return self.last_start.invoked


def _observed(steps: Sequence[Step]) -> set[Hashable]:
    """Return the values that the register must have held.

    These are the values in responses and, transitively, the expected value of any indeterminate compare-and-set (one
    without a response) that wrote one of them. Other indeterminate operations can be assumed to have had no effect.
    """
    expected_by_written: dict[Hashable, list[Hashable]] = {}  # of the indeterminate compare-and-sets
    worklist: list[Hashable] = []
    for step in steps:
        if step.observes == EXACT:
            if step.answered != FOREVER:
                worklist.append(step.seen)
            elif step.effect == SET:
                expected_by_written.setdefault(step.value, []).append(step.seen)

    observed = set(worklist)
    while worklist:
        written = worklist.pop()
        for expected in expected_by_written.pop(written, ()):
            observed.add(expected)
            worklist.append(expected)
    return observed


class _Clusters:
    """The operations on one key, grouped by the value that they write or read."""

    __slots__ = ("first_end", "initial", "last_start", "successors", "writers")

    def __init__(self, steps: Sequence[Step], initial: Hashable) -> None:
        self.initial = initial
        initial_write = Step(-FOREVER, -FOREVER, ANY, None, SET, initial, _INITIAL)
        self.writers: dict[Hashable, Step] = {initial: initial_write}
        self.successors: dict[Hashable, Step] = {}  # value -> the read-modify-write that replaced it
        self._add_writers(steps)

        # For each value, the step of its cluster that was answered first, and the one that was invoked last.
        self.first_end = dict(self.writers)
        self.last_start = dict(self.writers)
        for step in steps:
            if step.observes != EXACT:
                continue
            if step.effect == SET:
                self._add_successor(step)
            elif step.answered != FOREVER:
                self._add_read(step)

    def _add_writers(self, steps: Sequence[Step]) -> None:
        """Record the write of each value, except indeterminate writes that nobody observed."""
        observed = _observed(steps)
        for step in steps:
            if step.effect == NONE:
                if step.observes == DIFFERENT:
                    raise NotApplicable
            elif step.effect != SET or step.observes not in (ANY, EXACT):
                raise NotApplicable
            elif step.answered != FOREVER or step.value in observed:
                if step.value in self.writers:
                    raise NotApplicable
                self.writers[step.value] = step

    def _add_successor(self, step: Step) -> None:
        """Record a read-modify-write as the successor of the value that it replaced."""
        if self.writers.get(step.value) is not step:
            return  # indeterminate and unobserved: assume that it had no effect
        if step.seen not in self.writers:
            raise _Refuted("an observed value was never written", [step])

        other = self.successors.setdefault(step.seen, step)
        if other is not step:
            raise _Refuted("two operations replaced the same value", [self.writers[step.seen], other, step])

    def _add_read(self, step: Step) -> None:
        """Add a read to the cluster of the value that it returned."""
        seen = step.seen
        writer = self.writers.get(seen)
        if writer is None:
            raise _Refuted("an observed value was never written", [step])
        if step.answered < writer.invoked:
            raise _Refuted("a value is observed before its write began", [step, writer])

        if step.answered < self.first_end[seen].answered:
            self.first_end[seen] = step
        if step.invoked > self.last_start[seen].invoked:
            self.last_start[seen] = step

    def blocks(self) -> list[_Block]:
        """Chain clusters into blocks along read-modify-writes, and check the order within each block."""
        found = []
        clusters = 0
        for value, writer in self.writers.items():
            if writer.observes == EXACT:
                continue  # not the head of its block

            clusters += 1
            first_end = self.first_end[value]
            last_start = self.last_start[value]
            while value in self.successors:
                clusters += 1
                successor = self.successors[value]
                value = successor.value
                if self.first_end[value].answered < last_start.invoked:
                    reason = "a value was replaced before it was last observed"
                    before = self.writer_for(last_start)
                    raise _Refuted(reason, [before, last_start, successor, self.writers[value], self.first_end[value]])

                if self.first_end[value].answered < first_end.answered:
                    first_end = self.first_end[value]
                if self.last_start[value].invoked > last_start.invoked:
                    last_start = self.last_start[value]
            found.append(_Block(first_end, last_start))

        if clusters < len(self.writers):  # a cluster that no head leads to lies on a cycle
            self._explain_cycle()
        return found

    def writer_for(self, step: Step) -> Step:
        """Return the write of the cluster that ``step`` belongs to."""
        value = step.value if step.effect == SET else step.seen
        return self.writers[value]

    def _explain_cycle(self) -> None:
        """Report a cycle of read-modify-writes that observed each other's values."""
        reached = set()
        for value, writer in self.writers.items():
            if writer.observes != EXACT:
                reached.add(value)
                while value in self.successors:
                    value = self.successors[value].value
                    reached.add(value)
        value = next(v for v in self.writers if v not in reached)
        cycle = [self.writers[value]]
        while cycle[-1].seen != value:
            cycle.append(self.writers[cycle[-1].seen])
        raise _Refuted("operations observed each other's values in a cycle", cycle)


def refute_register(steps: Sequence[Step], initial: Hashable) -> Refutation | None:
    """Return a counterexample, or None if the operations on one key are linearizable from ``initial``.

    Raises ``NotApplicable`` if a value is written twice, or the history has an append or a failed compare-and-set.
    """
    try:
        clusters = _Clusters(steps, initial)
        _check_order(clusters)
    except _Refuted as refuted:
        return refuted.refutation
    return None


def refute_origin(steps: Sequence[Step], initial: Hashable) -> Refutation | None:
    """Return a counterexample if a value is observed before any write of it is invoked.

    Values need not be distinct. A result of None is inconclusive.
    """
    begins: dict[Hashable, int] = {initial: -FOREVER}
    for step in steps:
        if step.effect == SET:
            begins[step.value] = min(step.invoked, begins.get(step.value, FOREVER))
        elif step.effect != NONE:
            return None
    for step in steps:
        if step.observes == EXACT and step.answered < begins.get(step.seen, FOREVER):
            return Refutation("a value is observed before any write of it began", [step])
    return None


def _check_order(clusters: _Clusters) -> None:
    """Check that there is no pair of blocks in which each must precede the other."""
    blocks = clusters.blocks()
    # If a block's earliest response precedes its latest invocation, the block spans the whole interval between them (a
    # "forward zone" in the paper). No other block can take effect in that interval.
    forward = sorted((b for b in blocks if b.begins < b.ends), key=lambda b: b.begins)
    for earlier, later in pairwise(forward):
        if later.begins < earlier.ends:
            _conflict(clusters, earlier, later)
    begins = [block.begins for block in forward]
    for block in blocks:
        if block.begins >= block.ends:
            at = bisect_left(begins, block.ends) - 1
            if at >= 0 and block.begins < forward[at].ends:
                _conflict(clusters, forward[at], block)


def _conflict(clusters: _Clusters, a: _Block, b: _Block) -> None:
    steps = []
    for step in (a.first_end, a.last_start, b.first_end, b.last_start):
        steps += [clusters.writer_for(step), step]
    reason = "in every possible order, a value is observed after it was overwritten"
    raise _Refuted(reason, sorted(steps, key=lambda s: s.invoked))
