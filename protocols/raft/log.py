"""The Raft log, with support for compaction."""

from bisect import bisect_right
from operator import attrgetter

from consensus_bench.contract import Command, Message, State
from consensus_bench.protocols.common.flow_control import command_bytes, count_fitting


class LogEntry(Message, frozen=True, gc=False):
    """A command and the term in which a leader received it."""

    term: int
    command: Command


class Log(State):
    """Log entries, indexed from 1. ``base_index`` and ``base_term`` identify the last compacted entry (snapshots.py),
    and are 0 before the first compaction."""

    __slots__ = ("base_index", "base_term", "entries")

    def __init__(self) -> None:
        self.base_index = 0
        self.base_term = 0
        self.entries: list[LogEntry] = []

    @property
    def last_index(self) -> int:
        """Index of the last entry, even if it is compacted. It is 0 in a new log."""
        return self.base_index + len(self.entries)

    @property
    def last_term(self) -> int:
        """Term of the last entry."""
        return self.entries[-1].term if self.entries else self.base_term

    def term(self, index: int) -> int:
        """Term of the entry at ``index``, or ``base_term`` if that entry is compacted."""
        return self.entries[index - self.base_index - 1].term if index > self.base_index else self.base_term

    def holds(self, index: int, term: int) -> bool:
        """Return whether the entry at ``index`` has ``term``.

        An index below ``base_index`` always matches: its term is no longer known, but the entry is committed.
        """
        return index < self.base_index or (index <= self.last_index and self.term(index) == term)

    def last_up_to(self, index: int, term: int) -> int:
        """Return the highest index up to ``index`` whose term is at most ``term``.

        Terms below ``base_index`` are no longer known. If the result would lie there, return the upper bound
        ``min(index, base_index - 1)``.
        """
        if index < self.base_index or term < self.base_term:
            return min(index, self.base_index - 1)
        end = min(index, self.last_index) - self.base_index
        return self.base_index + bisect_right(self.entries, term, 0, end, key=attrgetter("term"))

    def slice(self, first: int, count: int) -> tuple[LogEntry, ...]:
        """Return up to ``count`` entries starting at index ``first``."""
        start = first - self.base_index - 1
        return tuple(self.entries[start : start + count])

    def count_fitting(self, first: int, count: int, budget: int) -> int:
        """Return how many of the ``count`` entries from index ``first`` on fit into ``budget`` bytes.

        The first entry counts even if it is too large. If it is compacted, return ``count``, because the leader will
        send a snapshot instead of entries.
        """
        if first <= self.base_index:
            return count
        return count_fitting([entry.command for entry in self.slice(first, count)], budget)

    def size(self, first: int, count: int) -> int:
        """Return the size in bytes of ``count`` entries from index ``first`` on, or 0 if ``first`` is compacted."""
        if first <= self.base_index:
            return 0
        return sum([command_bytes(entry.command) for entry in self.slice(first, count)])

    def truncate(self, first: int) -> range:
        """Remove the entries from ``first`` on and return their indexes."""
        removed = range(first, self.last_index + 1)
        del self.entries[first - self.base_index - 1 :]
        return removed

    def discard(self, last: int) -> range:
        """Compact the entries up to ``last`` and return their indexes."""
        removed = range(self.base_index + 1, min(last, self.last_index) + 1)
        if removed:
            self.base_term = self.term(removed[-1])
            self.base_index = removed[-1]
            del self.entries[: len(removed)]
        return removed

    def begin_after(self, index: int, term: int) -> range:
        """Empty the log so that it continues after (``index``, ``term``), and return the removed indexes."""
        removed = range(self.base_index + 1, self.last_index + 1)
        self.base_index = index
        self.base_term = term
        self.entries = []
        return removed
