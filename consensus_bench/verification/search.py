"""Searches for a linearization of arbitrary operations on one key.

This is Wing and Gong's algorithm (J. Parallel Distrib. Comput. 17, 1993) with just-in-time linearization and
memoization (G. Lowe, "Testing for linearizability", Concurrency Computat. Pract. Exper. 29(4), 2017). Responses are
processed in time order. An operation is linearized at its response, together with any that must precede it. A
configuration is (responses processed, pending operations already linearized, state), and is memoized so that the search
does not repeat work.

An *indeterminate* operation is one without a response. These reductions preserve the verdict:

- A read-only operation is linearized as soon as the state allows, since it cannot affect later operations.
- Identical pending operations are interchangeable, so the one with the earliest response goes first.
- A configuration is pruned if an earlier visit had linearized only a subset of the indeterminate operations that are
  linearized now. Indeterminate operations need not take effect, so the earlier visit had every option that remains.
- An indeterminate operation is applied only if a pending or indeterminate operation may need the resulting state.
- States that no operation ever reads are treated as a single state.
- A first, relaxed pass lets indeterminate operations take effect repeatedly. It is much cheaper than the exact pass and
  finds most violations.
"""

from bisect import insort
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any, NamedTuple

from consensus_bench.verification.step import ANY, APPEND, DIFFERENT, EXACT, FOREVER, HIDDEN, NONE, SET, Step


class _Pending(NamedTuple):
    """An operation that is in flight at this point of the search and gets a response later.

    ``rank`` is its index in response order.
    """

    rank: int
    bit: int  # its bit in the mask of linearized operations
    group: int  # shared by operations with the same precondition and effect
    step: Step


def concatenate(state: Any, value: Any) -> Hashable:
    """Append ``value`` to a string, or as one element to a tuple. None counts as empty."""
    if state is None:
        return value if isinstance(value, str) else (value,)
    if isinstance(state, str) and isinstance(value, str):
        return state + value
    return (*state, value) if isinstance(state, tuple) else (state, value)


def _allowed(step: Step, state: Hashable) -> bool:
    if step.observes == EXACT:
        return bool(state == step.seen)
    return step.observes != DIFFERENT or bool(state != step.seen)


class Search:
    """A resumable search for a linearization of the operations on one key.

    ``grow`` returns the state after an append, and ``show`` formats a state. In the methods, ``position`` is the number
    of responses processed. ``mask`` and ``used`` are bit masks of the pending and the indeterminate operations that are
    already linearized.
    """

    def __init__(
        self,
        steps: Sequence[Step],
        initial: Hashable,
        grow: Callable[[Hashable, Hashable], Hashable] = concatenate,
        show: Callable[[Hashable], str] = repr,
    ) -> None:
        steps = _merge_hidden(_without_irrelevant(steps))
        self._grow = grow
        self.show = show
        answered = sorted((s for s in steps if s.answered != FOREVER), key=lambda s: (s.answered, s.invoked))
        self._responses = answered
        self._rank = {s.operation: i for i, s in enumerate(answered)}
        self._invocations = sorted(steps, key=lambda s: s.invoked)
        self._invoked = 0  # the number of invocations processed into ``_pending``
        # For each response: the pending readers, the pending writers and the number of indeterminate operations.
        self._pending: list[tuple[list[_Pending], list[_Pending], int]] = []
        self._bits: list[int] = [0] * len(answered)
        self._free_bits: list[int] = []
        self._slots = 0
        # indeterminate operations in invocation order; the index is the bit number
        self._indeterminate: list[Step] = []
        self._indeterminate_by_group: dict[int, int] = {}  # group -> bit mask of its indeterminate operations
        self._groups: dict[tuple[int, Hashable, int, Hashable], int] = {}
        self._states: dict[Hashable, Hashable] = {}
        self._visited: dict[tuple[int, int, Hashable], list[int]] = {}
        self._start: tuple[int, int, Hashable, int] = (0, 0, initial, 0)
        self._stack = [self._start]
        # Repeated appends would make the relaxed pass infinite, unless a custom ``grow`` keeps the set of states
        # finite.
        endless = grow is concatenate and any(s.effect == APPEND for s in steps)
        self._relaxed = not endless and any(s.answered == FOREVER for s in steps)
        self.configurations = 0
        self.furthest = -1
        self.states: set[Hashable] = set()  # up to 20 of the states reached at the furthest response

    def run(self, budget: int) -> bool | None:
        """Return whether a linearization exists, or None if undecided after ``budget`` more configurations."""
        limit = self.configurations + budget
        while self._stack:
            if self.configurations >= limit:
                return None
            position, mask, state, used = self._stack.pop()
            position, mask = self._advance(position, mask, state)
            if position == len(self._responses):
                if not self._relaxed:
                    return True
                self._start_exact_pass()
                continue
            if self._check_visited(position, mask, state, used):
                continue
            self.configurations += 1
            if position >= self.furthest:
                if position > self.furthest:
                    self.furthest = position
                    self.states.clear()
                if len(self.states) < 20:
                    self.states.add(state)
            self._expand(position, mask, state, used)
        return False

    def _start_exact_pass(self) -> None:
        """Restart the search with each operation taking effect at most once."""
        self._relaxed = False
        self._stack = [self._start]
        self._visited.clear()
        self.furthest = -1

    def counterexample(self) -> tuple[Step, list[Step], set[Hashable]]:
        """Return the first operation that cannot be linearized, the operations pending then, and possible states."""
        readers, writers, indeterminate = self._pending_at(self.furthest)
        pending = [p.step for p in (*readers, *writers)] + self._indeterminate[:indeterminate]
        return self._responses[self.furthest], pending, self.states

    def _check_visited(self, position: int, mask: int, state: Hashable, used: int) -> bool:
        key = (position, mask, state)
        visited = self._visited.get(key)
        if visited is None:
            self._visited[key] = [used]
            return False
        for other in visited:
            if other & used == other:
                return True
        self.configurations += len(visited) // 32  # charge the scan to the budget
        visited.append(used)
        return False

    def _advance(self, position: int, mask: int, state: Hashable) -> tuple[int, int]:
        """Linearize the pending reads that ``state`` satisfies, and advance past the responses of linearized
        operations."""
        while position < len(self._responses):
            for pending in self._pending_at(position)[0]:
                if not mask & pending.bit and _allowed(pending.step, state):
                    mask |= pending.bit
            if not mask & self._bits[position]:
                break
            mask ^= self._bits[position]
            position += 1
        return position, mask

    def _expand(self, position: int, mask: int, state: Hashable, used: int) -> None:
        """Push the successor configurations, so that the operation with the next response is tried first."""
        tried = set()
        _, writers, indeterminate = self._pending_at(position)
        successors = []
        for pending in writers:
            if mask & pending.bit or pending.group in tried:
                continue
            tried.add(pending.group)
            if _allowed(pending.step, state):
                successors.append((position, mask | pending.bit, self._after(pending.step, state), used))
        if indeterminate:
            required, any_state = self._required_states(position, mask)
            for group, bit, step in self._unused_indeterminate(indeterminate, used):
                if group not in tried and _allowed(step, state):
                    after = self._after(step, state)
                    if after != state and (any_state or after in required):
                        successors.append((position, mask, after, used if self._relaxed else used | bit))
        self._stack.extend(reversed(successors))

    def _after(self, step: Step, state: Hashable) -> Hashable:
        """Return the interned state after ``step``."""
        after = step.value if step.effect == SET else self._grow(state, step.value)
        return self._states.setdefault(after, after)

    def _required_states(self, position: int, mask: int) -> tuple[set[Hashable], bool]:
        """Return the exact states that pending or indeterminate operations must observe, and whether other states might
        also be needed."""
        required = set()
        readers, writers, indeterminate = self._pending_at(position)
        due = [pending.step for pending in (*readers, *writers) if not mask & pending.bit]
        for step in (*due, *(step for _, _, step in self._unused_indeterminate(indeterminate, 0))):
            if step.observes == EXACT:
                required.add(step.seen)
            elif step.observes == DIFFERENT or step.effect == APPEND:
                return required, True
        return required, False

    def _unused_indeterminate(self, count: int, used: int) -> Iterator[tuple[int, int, Step]]:
        """Yield (group, bit, step) for the first unused operation in each group of identical indeterminate operations.

        Only the first ``count`` indeterminate operations, in invocation order, are considered.
        """
        unused = ((1 << count) - 1) & ~used
        for group, members in self._indeterminate_by_group.items():
            left = members & unused
            if left:
                bit = left & -left
                yield group, bit, self._indeterminate[bit.bit_length() - 1]

    def _pending_at(self, position: int) -> tuple[list[_Pending], list[_Pending], int]:
        """Return the readers and the writers that are pending at response ``position``, each in response order, and the
        number of indeterminate operations invoked by then."""
        while len(self._pending) <= position:
            now = len(self._pending)
            readers, writers, _ = self._pending[-1] if self._pending else ([], [], 0)
            readers = [p for p in readers if p.rank >= now]
            writers = [p for p in writers if p.rank >= now]
            if now:
                self._free_bits.append(self._bits[now - 1])
            while self._invoked < len(self._invocations):
                step = self._invocations[self._invoked]
                # A response and an invocation at the same time are concurrent.
                if step.invoked > self._responses[now].answered:
                    break
                self._invoked += 1
                group = self._groups.setdefault((step.observes, step.seen, step.effect, step.value), len(self._groups))
                if step.answered == FOREVER:
                    self._indeterminate_by_group[group] = self._indeterminate_by_group.get(group, 0) | 1 << len(
                        self._indeterminate
                    )
                    self._indeterminate.append(step)
                else:
                    insort(readers if step.effect == NONE else writers, self._begin(step, group))
            self._pending.append((readers, writers, len(self._indeterminate)))
        return self._pending[position]

    def _begin(self, step: Step, group: int) -> _Pending:
        if not self._free_bits:
            self._free_bits.append(1 << self._slots)
            self._slots += 1
        rank = self._rank[step.operation]
        self._bits[rank] = self._free_bits.pop()
        return _Pending(rank, self._bits[rank], group, step)


def _without_irrelevant(steps: Sequence[Step]) -> list[Step]:
    """Drop indeterminate reads, and indeterminate writes that cannot affect any response."""
    observed = {s.seen for s in steps if s.observes == EXACT}
    any_write_helps = any(s.observes == DIFFERENT or s.effect == APPEND for s in steps)
    return [
        s for s in steps if s.answered != FOREVER or (s.effect != NONE and (any_write_helps or s.value in observed))
    ]


def _merge_hidden(steps: Sequence[Step]) -> Sequence[Step]:
    """Replace the written values that no operation observes with ``HIDDEN``.

    If the history has appends, only values that already start with ``HIDDEN`` are replaced.
    """
    observed = {s.seen for s in steps if s.observes != ANY}
    appends = any(s.effect == APPEND for s in steps)

    def hidden(value: Hashable) -> bool:
        if appends:  # a value may be observed as the prefix of a longer one
            return isinstance(value, tuple) and value[:1] == HIDDEN
        return value not in observed

    return [s._replace(value=HIDDEN) if s.effect == SET and hidden(s.value) else s for s in steps]
