"""Turns the times of a trace's rows into arrival times, and checks that they are plausible."""

import math
from collections.abc import Callable
from datetime import date
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.trace_cells import LEAP_YEAR
from consensus_bench.inputs.workloads.trace_layout import flag

if TYPE_CHECKING:
    from numpy.typing import NDArray

_MS: Final = 10**6
_SECOND: Final = 10**9
_DAY: Final = 86_400 * _SECOND
_LEAP_DAY: Final = 31 + 28
_GAP_FACTOR: Final = 100
_MIN_GAP: Final = 600 * _SECOND
"""A gap is implausible if it exceeds both this and ``_GAP_FACTOR`` times the rest of the trace."""
_MAX_OUTLIERS: Final = 10


def format_ns(ns: float) -> str:
    """Format a duration in a unit that suits its magnitude."""
    units = (("years", 365.25 * _DAY), ("days", _DAY), ("h", _DAY / 24), ("s", _SECOND), ("ms", _MS))
    name, size = next(((name, size) for name, size in units if ns >= size), ("ms", _MS))
    return f"{ns / size:.4g} {name}"


def across_midnight(times: NDArray[Any]) -> NDArray[Any]:
    """Add days to times of day, in file order, if that puts them in order or brings them much closer together."""
    import numpy as np

    steps = np.diff(times, prepend=times[0])
    if times.max() >= _DAY or steps.min() >= 0:
        return times
    dated: NDArray[Any] = times + _DAY * np.cumsum((steps < -_DAY // 2).astype(int) - (steps > _DAY // 2))
    steps = np.diff(dated)
    is_ordered = len(steps) > 2 and 10 * (steps < 0).sum() <= len(steps) and np.median(np.abs(steps)) < _DAY // 24
    return dated if is_ordered or 2 * np.ptp(dated) < np.ptp(times) else times


def across_new_year(times: NDArray[Any]) -> NDArray[Any]:
    """Correct dates without a year, which were read as those of ``LEAP_YEAR``.

    The year has a 29 February only if a row says so. The trace starts after its longest pause, perhaps in December.
    """
    import numpy as np

    since_new_year = times - (date(LEAP_YEAR, 1, 1) - date(1970, 1, 1)).days * _DAY
    day = since_new_year // _DAY
    is_leap = bool((day == _LEAP_DAY).any())
    since_new_year -= _DAY * ((day > _LEAP_DAY) & (not is_leap))
    year = (365 + is_leap) * _DAY

    ordered = np.sort(since_new_year)
    pauses = np.diff(ordered, prepend=ordered[-1] - year)
    corrected: NDArray[Any] = since_new_year + year * (since_new_year < ordered[pauses.argmax()])
    return corrected


def check_gaps(times: NDArray[Any], lines: NDArray[Any], where: Callable[[int], str]) -> None:
    """Reject sorted ``times`` if a few gaps dwarf the rest of the trace. ``lines`` holds each row's line."""
    import numpy as np

    gaps = np.diff(times)
    rest = int(times[-1] - times[0])
    for gap in np.sort(gaps)[::-1][: min(_MAX_OUTLIERS, max(1, int(np.count_nonzero(gaps)) // 2))].tolist():
        rest -= gap
        if gap > max(_MIN_GAP, _GAP_FACTOR * rest):
            at = int(gaps.argmax()) + 1
            odd = min(lines[:at], lines[at:], key=lambda side: (len(side), -int(side.min())))
            raise ConfigError(
                f"{where(int(odd.min()))}: this time is {format_ns(gaps.max())} away from the rest of the trace, which "
                f"lasts {format_ns(rest)}; correct the row, or if it is right, limit pauses with "
                f"{flag('max_gap', '1s')}"
            )


def resolution(times: NDArray[Any], operations: int, unit_ns: int) -> int:
    """The tick of the clock behind sorted ``times``, or 0 unless it is so coarse that it makes rows simultaneous."""
    import numpy as np

    steps = np.diff(np.unique(times))
    tick = int(np.gcd.reduce(steps))
    if len(steps) < 2:  # too few to show a period
        tick = math.gcd(tick, unit_ns, int(times[0]))
    elif tick < _MS <= steps.min():  # a tick such as 1/64 s, rounded to fewer digits
        multiples = steps / np.median(steps[steps < 1.5 * steps.min()])
        tick = int(steps.min()) if np.abs(multiples - multiples.round()).max() < 0.1 else tick
    if operations > 2 * (len(steps) + 1):
        return tick if tick >= _MS else 0
    # A few equal times are likely to be intended, unless the clock has only whole seconds.
    return _SECOND if operations > len(steps) + 1 and tick % _SECOND == 0 else 0


def spread(times: NDArray[Any], counts: NDArray[Any], tick: int) -> tuple[NDArray[Any], NDArray[Any]]:
    """Repeat each of the sorted ``times`` by its count, and space equal ones evenly over ``tick``.

    Returns the row and the time of each operation, in time order. Repetitions alternate with the other rows of a tick.
    """
    import numpy as np

    rows = np.repeat(np.arange(len(times)), counts)
    if not tick:
        return rows, times[rows]
    if len(rows) > len(times):
        rows = rows[np.lexsort((_positions(rows) + _positions(times)[rows] / counts[rows], times[rows]))]
    arrivals = times[rows] + np.rint(_positions(times[rows]) * tick).astype(np.int64)
    order = np.argsort(arrivals, kind="stable")  # a tick that the user gave may be longer than a step of the clock
    return rows[order], arrivals[order]


def _positions(values: NDArray[Any]) -> NDArray[Any]:
    """The position of each of the sorted ``values`` among those equal to it, as a fraction from 0 to below 1."""
    import numpy as np

    _, starts, lengths = np.unique(values, return_index=True, return_counts=True)
    positions: NDArray[Any] = (np.arange(len(values)) - starts.repeat(lengths)) / lengths.repeat(lengths)
    return positions
