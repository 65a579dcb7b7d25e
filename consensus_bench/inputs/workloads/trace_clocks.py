"""Times that a wall clock wrote. Their jumps are refused, unless the user states their format or their zone."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.trace_layout import flag

if TYPE_CHECKING:
    from numpy.typing import NDArray

_SECOND: Final = 10**9
_HOUR: Final = 3600 * _SECOND
_NIGHT_HOURS: Final = (23, 0, 1, 2, 3, 4)
"""The hours that a clock shows right after a change of daylight saving."""
_DISORDER: Final = 300 * _SECOND
"""Concurrent requests may be logged out of order by this much."""


def refuse_clock_digits(times: NDArray[Any], file: str) -> None:
    """Refuse numbers that were read as seconds if they would also be valid, and closer together, as HHMMSS."""
    import numpy as np

    for scale, form in ((1, "%H%M%S"), (1000, "%H%M%S%f")):
        digits = np.unique(times // scale // _SECOND)
        is_valid = ((digits >= 0) & (digits < 240_000) & (digits % 100 < 60) & (digits // 100 % 100 < 60)).all()
        has_hours = digits[-1] >= 10_000
        if is_valid and digits[0] // 100 < digits[-1] // 100 and (has_hours or len(np.unique(digits % 100)) >= 20):
            raise ConfigError(
                f"{file}: the times may be a clock's digits, as in HHMMSS; describe them as in "
                f"{flag('time_format', form if has_hours else '%H%M')}, or state their unit, as in "
                f"{flag('time_unit', 's')}"
            )


def refuse_changed_clock(times: NDArray[Any], where: Callable[[int], str], has_dates: bool, may_pause: bool) -> None:
    """Refuse local ``times``, in file order, that skip or repeat an hour at night. ``where`` locates a row.

    If they ``may_pause``, a skipped hour is one more pause.
    """
    import numpy as np

    gaps = np.diff(np.unique(times))
    usual = np.percentile(gaps, 90, method="lower") if len(gaps) > 1 else _HOUR
    if usual > _HOUR // 2:  # an hour would not stand out
        return

    rows = _oldest_first(times)
    steps = np.diff(times[rows])
    slack = max(_DISORDER, 2 * usual)
    is_ordered = 10 * (steps < -_DISORDER).sum() <= max(10, len(steps))
    repeats = (steps >= -_HOUR - _DISORDER) & (steps <= min(slack - _HOUR, -_DISORDER)) & is_ordered
    skips = (steps > _HOUR) & (steps <= _HOUR + slack) & np.isin(steps, gaps) & (not may_pause)
    at_night = np.isin(times[rows[1:]] // _HOUR % 24, _NIGHT_HOURS)
    for at in np.flatnonzero((repeats | skips) & at_night)[:1]:
        raise ConfigError(
            f"{where(int(rows[at + 1]))}: the times {'skip' if skips[at] else 'repeat'} an hour, as when daylight "
            f"saving changes; {'' if has_dates else 'add dates with years, and '}state their zone, as in "
            f"{flag('time_zone', 'Europe/Paris')}, or if they are right, add {flag('time_zone', 'UTC')}"
        )


def in_utc(times: NDArray[Any], zone: str, where: Callable[[int], str]) -> NDArray[Any]:
    """Convert local ``times`` since 1970, in file order. That order tells the two passes of a repeated hour apart."""
    import numpy as np
    import pandas as pd

    rows = _oldest_first(times)
    local = pd.DatetimeIndex(times[rows].astype("datetime64[ns]"))
    first, second = (local.tz_localize(zone, np.full(len(rows), is_first), "NaT") for is_first in (True, False))
    for at in np.flatnonzero(first.isna())[:1]:
        raise ConfigError(f"{where(int(rows[at]))}: {zone} skips this time; correct workload.time_zone")

    repeated = np.flatnonzero(first != second)
    is_second = np.zeros(len(rows), bool)
    for run in np.split(repeated, np.flatnonzero(np.diff(repeated) > 1) + 1) if len(repeated) else ():
        set_back = np.flatnonzero(np.diff(times[rows[run]]) < -_DISORDER) + 1
        has_rows_before, has_rows_after = run[0] > 0, run[-1] < len(rows) - 1
        if len(set_back) > 1 or (has_rows_before and has_rows_after and not len(set_back)):
            raise ConfigError(
                f"{where(int(rows[run[0]]))}: {zone} repeats this hour, but the order of the rows does not separate "
                "the two; keep the log's order, or write the times with their offset from UTC"
            )
        is_second[run] = has_rows_after and not len(set_back)
        for at in set_back:
            is_second[run[at:]] = True

    converted: NDArray[Any] = np.empty_like(times)
    converted[rows] = first.where(~is_second, second).to_numpy("datetime64[ns]").view(np.int64)
    return converted


def _oldest_first(times: NDArray[Any]) -> NDArray[Any]:
    """The numbers of the rows, reversed if the file has the newest first."""
    import numpy as np

    steps = np.diff(times)
    return np.arange(len(times))[:: -1 if (steps < 0).sum() > (steps > 0).sum() else 1]
