"""Reduces a history with appends to a register history.

If the written values form a prefix code (no value is a prefix of another), the result of a read splits into written
values in at most one way. The observed states then form a tree, and each append is translated as follows:

- If its value is unique and observed, it becomes a compare-and-swap from the parent state to the child state.
- If its value is never observed, it becomes a write of an unobserved value.
- If several operations write its value, it remains an append and follows the matching edge of the tree.

All states outside the tree are unobserved and are merged into ``HIDDEN``.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from itertools import pairwise

from consensus_bench.verification.step import ANY, APPEND, EXACT, HIDDEN, NONE, SET, Step


class NotSplittable(Exception):
    """The written values are not strings, or do not form a prefix code."""


class Tree:
    """Numbers the observed states. State 0 is the empty string; appending leads to ``children[state, value]``."""

    __slots__ = ("_code", "_longest", "_names", "children", "parents")

    def __init__(self, values: Iterable[str]) -> None:
        self._code = sorted({value for value in values if value})
        self._longest = max(map(len, self._code), default=0)
        if any(later.startswith(earlier) for earlier, later in pairwise(self._code)):
            raise NotSplittable
        self._names = [""]
        self.children: dict[tuple[Hashable, str], int] = {}
        self.parents: dict[str, set[int]] = {}  # value -> the states it was seen appended to

    def observe(self, text: str) -> int | None:
        """Add the state ``text`` and its ancestors. Return None if it is not a concatenation of written values."""
        state = at = 0
        while at < len(text):
            # In a prefix code, only the greatest value that sorts at or before the remaining text can be its prefix.
            index = bisect_right(self._code, text[at : at + self._longest])
            if not index or not text.startswith(self._code[index - 1], at):
                return None
            value = self._code[index - 1]
            at += len(value)
            child = self.children.get((state, value))
            if child is None:
                child = self.children[state, value] = len(self._names)
                self._names.append(text[:at])
                self.parents.setdefault(value, set()).add(state)
            state = child
        return state

    def grow(self, state: Hashable, value: Hashable) -> Hashable:
        """The state after appending ``value``."""
        return self.children.get((state, str(value)), HIDDEN)

    def show(self, state: Hashable) -> str:
        """The text of a state."""
        return repr(self._names[state]) if isinstance(state, int) else "an unobserved value"


def _text(value: Hashable) -> str:
    if value is None:
        return ""
    if not isinstance(value, str):
        raise NotSplittable
    return value


def as_register(steps: Sequence[Step], initial: Hashable) -> tuple[list[Step], Hashable, Tree]:
    """Return the translated steps, the initial state and the state tree, or raise ``NotSplittable``."""
    written = Counter(_text(step.value) for step in steps if step.effect != NONE)
    start = _text(initial)
    written[start] += 1
    tree = Tree(written)
    initial_state = tree.observe(start)
    seen = {step.seen: tree.observe(_text(step.seen)) for step in steps if step.observes == EXACT}
    translated = []
    for step in steps:
        if step.observes == EXACT:
            state = seen[step.seen]
            step = step._replace(seen=("never written", step.seen) if state is None else state)
        if step.effect == SET:
            text = _text(step.value)
            known = tree.children.get((0, text)) if text else 0
            step = step._replace(value=(*HIDDEN, step.operation) if known is None else known)
        elif step.effect == APPEND:
            step = _translate_append(step, written, tree)
        translated.append(step)
    return translated, initial_state, tree


def _translate_append(step: Step, written: Counter[str], tree: Tree) -> Step:
    value = _text(step.value)
    if not value:
        return step._replace(observes=ANY, effect=NONE, value=None)
    parents = tree.parents.get(value)
    if not parents:
        return step._replace(effect=SET, value=(*HIDDEN, step.operation))
    if written[value] > 1:
        return step
    # A unique append has only one parent state. If reads show two, the state after the other parent is left without a
    # writer, and the register check reports it as a violation.
    parent = min(parents)
    return step._replace(observes=EXACT, seen=parent, effect=SET, value=tree.children[parent, value])
