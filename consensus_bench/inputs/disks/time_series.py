"""The values of one Prometheus metric over time, stored compactly because a week has over a million."""

import math
from array import array
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

UNTIMED: Final = -math.inf
"""The time of a value that has no timestamp."""
_LATEST_S: Final = 1e11


@dataclass
class TimeSeries:
    """``name`` is empty if a query computed the series. ``times`` are in seconds, in the order of the file."""

    name: str
    labels: dict[str, str]
    times: array[float] = field(default_factory=lambda: array("d"))
    values: array[float] = field(default_factory=lambda: array("d"))

    def add(self, time: float, value: float) -> None:
        """Append a value, unless it is the NaN with which Prometheus marks a target that went away."""
        if time == UNTIMED or not math.isnan(value):
            self.times.append(time)
            self.values.append(value)

    def copies(self) -> list[dict[float, float]]:
        """The values by time. A time that is repeated comes from concatenated files, which each give one copy."""
        first = dict(zip(self.times, self.values, strict=True))
        if len(first) == len(self.times):
            return [first]

        found: list[dict[float, float]] = []
        seen: Counter[float] = Counter()
        for time, value in zip(self.times, self.values, strict=True):
            if seen[time] == len(found):
                found.append({})
            found[seen[time]][time] = value
            seen[time] += 1
        return found


def in_seconds(timestamp: float) -> float:
    """Text and exports count ms, whereas OpenMetrics and query results count seconds. The size tells them apart."""
    if not math.isfinite(timestamp):
        raise ValueError(f"{timestamp} is not a time")
    return timestamp / 1000 if timestamp >= _LATEST_S else timestamp


def joined(parts: Iterable[TimeSeries]) -> list[TimeSeries]:
    """Join the parts of each series. If all values that share a timestamp agree, the parts merely overlap."""
    found: dict[tuple[str, frozenset[tuple[str, str]]], TimeSeries] = {}
    for part in parts:
        whole = found.setdefault((part.name, frozenset(part.labels.items())), part)
        if whole is not part:
            whole.times.extend(part.times)
            whole.values.extend(part.values)

    repeating = [each for each in found.values() if UNTIMED not in each.times and len({*each.times}) < len(each.times)]
    if all(map(_agrees_with_itself, repeating)):
        for each in repeating:
            first = each.copies()[0]
            each.times = array("d", first)
            each.values = array("d", first.values())
    return [each for each in found.values() if each.values]


def _agrees_with_itself(series: TimeSeries) -> bool:
    first, *others = series.copies()
    return all(other.items() <= first.items() for other in others)
