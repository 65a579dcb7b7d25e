"""Joins the rows of a trace that belong to one command, such as the statements of a transaction.

See docs/guide/workloads.md.
"""

from array import array
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.numbers import rounding_error
from consensus_bench.inputs.workloads.trace_layout import NONE, flag
from consensus_bench.simulation.operations import KIND_CODES
from consensus_bench.simulation.workload import MAX_KEYS_PER_COMMAND, MAX_SIZE
from consensus_bench.simulation.workload_trace import NO_SIZE

if TYPE_CHECKING:
    from numpy.typing import NDArray

NO_ID: Final = frozenset(("", "-", "null", "none", "nan", "na", "n/a", "#n/a", "\\n"))
"""How tools write a missing value, in lower case."""


class Joined(NamedTuple):
    """For each row, its command: the kind, size and first key, the further keys, and how many it only reads."""

    rows: NDArray[Any]
    more_keys: NDArray[Any]
    only_read: NDArray[Any]


class Commands:
    """The command of each row of a trace. ``where`` gives the file and line of a row."""

    def __init__(self, where: Callable[[int], str]) -> None:
        self._where = where
        self._first_rows: dict[tuple[str, ...], tuple[int, str, int]] = {}  # each with its site and count
        self._of_row = array("I")  # a command is known by its first row
        self._unnamed = 0
        self.notes: list[str] = []

    def add(self, cells: tuple[str, ...], site: str, count: int) -> None:
        """Add a row with these ``cells`` in the command's columns. Raises ``ValueError`` if it cannot join them."""
        row = len(self._of_row)
        if any(cell.casefold() in NO_ID for cell in cells):
            self._unnamed += 1
            self._of_row.append(row)
            return
        for error in filter(None, map(rounding_error, cells)):
            raise ValueError(f"command {error}")

        first, first_site, first_count = self._first_rows.setdefault(cells, (row, site, count))
        if (site, count) != (first_site, first_count):
            role = "site" if site != first_site else "count"
            raise ValueError(
                f"the command {' '.join(cells)[:60]!r} has another {role} in {self._where(first)}; if its ID is not "
                f"unique, join columns as in {flag('command_column', 'A+B')}, or add {flag(f'{role}_column', NONE)}"
            )
        self._of_row.append(first)

    def add_alone(self) -> None:
        """Add a row that starts a command of its own."""
        self._of_row.append(len(self._of_row))

    def add_to_previous(self) -> None:
        """Add a row that stands for a further key of the previous one."""
        self._of_row.append(self._of_row[-1])

    def earliest(self, order: NDArray[Any]) -> NDArray[Any]:
        """Keep only the first row of each command among the row numbers ``order``."""
        import numpy as np

        _, positions = np.unique(np.array(self._of_row)[order], return_index=True)
        kept: NDArray[Any] = order[np.sort(positions)]
        return kept

    def joined(self, rows: NDArray[Any], key_names: Sequence[str], mean_size: int | None) -> Joined:
        """Give each of ``rows`` its command, whose written keys come first, and of them the most popular one."""
        import numpy as np

        firsts, command = np.unique(np.array(self._of_row), return_inverse=True)
        pairs = command.astype(np.int64) * len(key_names) + rows["key"]
        is_get = rows["kind"] == KIND_CODES["get"]
        is_written = np.isin(pairs, pairs[~is_get])
        kinds = _kinds(command, is_written, is_written & (rows["kind"] != KIND_CODES["put"]))

        sizes = rows["size"].astype(np.int64)
        if mean_size is not None:
            sizes[sizes == NO_SIZE] = mean_size
        sizes[is_get] = 0

        kept = _distinct_in_order(command, rows["key"], sizes, is_written, key_names)
        starts = np.searchsorted(command[kept], np.arange(len(firsts) + 1))
        self._check(firsts, np.diff(starts), MAX_KEYS_PER_COMMAND, "keys")
        totals = np.add.reduceat(sizes[kept], starts[:-1])
        if mean_size is None:
            totals = totals.clip(max=NO_SIZE)  # it stays 0 for deletes
        else:
            self._check(firsts, totals, MAX_SIZE, "bytes")

        keys = rows["key"][kept].tolist()
        more_keys = np.fromiter((tuple(keys[a + 1 : b]) for a, b in pairwise(starts.tolist())), object, len(firsts))
        only_read = np.where(kinds == KIND_CODES["get"], 0, np.add.reduceat(~is_written[kept], starts[:-1], dtype=int))
        self._note_keys(np.diff(starts), only_read)

        joined = rows.copy()
        joined["kind"] = kinds[command]
        joined["size"] = totals[command]
        first_rows: NDArray[Any] = kept[starts[:-1]]  # mypy needs minutes for this inside another index
        first_keys: NDArray[Any] = rows["key"][first_rows]
        joined["key"] = first_keys[command]
        return Joined(joined, more_keys[command], only_read[command].astype(np.uint16))

    def _check(self, firsts: NDArray[Any], amounts: NDArray[Any], limit: int, unit: str) -> None:
        if amounts.max() > limit:
            raise ConfigError(
                f"{self._where(int(firsts[amounts.argmax()]))}: this row's command has {amounts.max():,} {unit}, but "
                f"the limit is {limit:,}; check that workload.command_column identifies one command"
            )

    def _note_keys(self, counts: NDArray[Any], only_read: NDArray[Any]) -> None:
        self.notes.insert(0, f"keys per command: {counts.mean():.3g} on average and at most {counts.max():,}")
        if only_read.any():
            mixed = only_read[only_read > 0]
            self.notes.append(f"keys that a write only reads: {mixed.mean():.3g} on average in {len(mixed):,} commands")
        if self._unnamed:
            self.notes.append(f"rows that name no command ({self._unnamed:,}) are commands of their own")


def _kinds(command: NDArray[Any], is_written: NDArray[Any], is_swapped: NDArray[Any]) -> NDArray[Any]:
    """Return the kind of each command. One that reads a key which it also writes is a swap."""
    import numpy as np

    swaps, puts = (np.bincount(command, rows) > 0 for rows in (is_swapped, is_written))
    return np.select([swaps, puts], [KIND_CODES["swap"], KIND_CODES["put"]], KIND_CODES["get"])


def _distinct_in_order(
    command: NDArray[Any], key: NDArray[Any], sizes: NDArray[Any], is_written: NDArray[Any], key_names: Sequence[str]
) -> NDArray[Any]:
    """Select the largest row for each key of each command. Order them by command, written keys first, by popularity.

    Ties go by the key's name, so that the order of the file's rows does not matter.
    """
    import numpy as np

    largest_first = np.argsort(-sizes, kind="stable")
    pairs = command.astype(np.int64) * len(key_names) + key
    _, positions = np.unique(pairs[largest_first], return_index=True)
    kept = largest_first[positions]

    uses = np.bincount(key[kept])
    by_name = np.argsort(sorted(range(len(key_names)), key=key_names.__getitem__))
    ordered: NDArray[Any] = kept[np.lexsort((by_name[key[kept]], -uses[key[kept]], ~is_written[kept], command[kept]))]
    return ordered
