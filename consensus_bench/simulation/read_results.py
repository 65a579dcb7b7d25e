"""A replica's cache of state machine results, used to respond to retries."""

from collections.abc import Callable


class ReadResults:
    """Results by client and sequence number.

    ``oldest_open`` returns the sequence number of a client's oldest outstanding request. The results of earlier
    requests can be evicted.
    """

    __slots__ = ("_limits", "_oldest_open", "_results")

    def __init__(self, oldest_open: Callable[[int], int]) -> None:
        self._oldest_open = oldest_open
        self._results: dict[int, dict[int, int | None]] = {}
        self._limits: dict[int, int] = {}  # by client, the size that triggers the next eviction

    def add(self, client: int, sequence: int, result: int | None) -> None:
        """Store a result. None means that a read which bypassed the log found no value."""
        results = self._results.get(client)
        if results is None:
            results = self._results[client] = {}
            self._limits[client] = 64
        results[sequence] = result
        if len(results) >= self._limits[client]:
            oldest = self._oldest_open(client)
            for old in [s for s in results if s < oldest]:
                del results[old]
            self._limits[client] = max(64, 2 * len(results))

    def of(self, client: int) -> dict[int, int | None]:
        """Return a client's cached results by sequence number."""
        return self._results.get(client, {})

    def found(self) -> tuple[tuple[int, int, int], ...]:
        """Return (client, sequence, result) for every result other than None, for inclusion in a snapshot."""
        return tuple(
            (client, sequence, result)
            for client, results in sorted(self._results.items())
            for sequence, result in sorted(results.items())
            if result is not None
        )

    def clear(self) -> None:
        """Drop all results, as a crash does."""
        self._results.clear()
