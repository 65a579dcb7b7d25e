"""The values that the runs of one protocol have at one combination, and the value that stands for them all."""

from collections.abc import Mapping
from statistics import fmean

from consensus_bench.folder.study import FAULT_LATENCIES


class Seeds(dict[int, float]):
    """The values of single runs by seed. ``pooled`` is that of all their operations together, if it is known.

    No value below ``floor`` is possible. With ``is_least``, the value for them all is only a lower bound.
    """

    def __init__(
        self, by_seed: Mapping[int, float], pooled: float | None, floor: float = 0.0, *, is_least: bool = False
    ) -> None:
        super().__init__(by_seed)
        self.pooled = pooled
        self.floor = floor
        self.is_least = is_least


def uses_medians(column: str, outages: bool) -> bool:
    """Whether the median combines a stored ``column`` of the runs, as it does in trials of ``outages``.

    Counts, such as failed operations, always use the mean, because a median would hide rare failures. So do
    the latencies around a fault, as in ``failover``.
    """
    return outages and column.endswith(("_ms", "_ops", "_share")) and column not in FAULT_LATENCIES


def floor_of(runs: Mapping[int, float]) -> float:
    """Return the lowest possible value."""
    return runs.floor if isinstance(runs, Seeds) else 0.0


def is_lower_bound(runs: Mapping[int, float]) -> bool:
    """Whether the true value may lie any distance above that of the ``runs``."""
    return isinstance(runs, Seeds) and runs.is_least


def pooled_of(runs: Mapping[int, float]) -> float | None:
    """Return the value of all operations together, or None."""
    return runs.pooled if isinstance(runs, Seeds) else None


def centre_of(runs: Mapping[int, float]) -> float:
    """Return the value of all operations together, or else the mean of the runs."""
    pooled = pooled_of(runs)
    return fmean(runs.values()) if pooled is None else pooled


def centred(runs: Mapping[int, float]) -> dict[int, float]:
    """Shift the finite values of ``runs`` so that their mean is the plotted one. Their spread stays."""
    shift = centre_of(runs) - fmean(runs.values())
    return {seed: value + shift for seed, value in runs.items()}
