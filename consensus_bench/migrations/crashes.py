"""How earlier releases measured the leader crash of a comparison. No conversion can supply today's numbers."""

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pandas import DataFrame

GAPS: Final = ("failover_ms", "failover_worst_site_ms")
"""The median of the longest gap between responses at all sites at once, and at the worst-hit one."""
_UNDER_LIGHT_LOAD: Final = {
    "failover_surviving_sites_ms": "failover_other_sites_ms",
    "failover_surviving_sites_wait_ms": "failover_longest_wait_ms",
}
_AFTER_GAPS: Final = (
    *_UNDER_LIGHT_LOAD.values(), "failover_crashed_site_ms", "failover_contended_ms", "failover_contended_wait_ms"
)  # fmt: skip
"""The columns that replaced ``GAPS``."""


class CrashMethod(NamedTuple):
    """How a comparison's crash trials differ from today's, which have the defaults."""

    gaps: tuple[str, ...] = ()
    """The scorecard's columns that stand in for all downtimes. Such trials have no phases."""
    is_light: bool = False
    """Whether the surviving sites had a light load on unshared keys, instead of the user's workload."""

    def column(self, name: str) -> str:
        """Return the scorecard's column that stands for today's column ``name``."""
        return _UNDER_LIGHT_LOAD.get(name, name) if self.is_light else name


def crash_method(scorecard: DataFrame, *, keeps_workload: bool) -> CrashMethod:
    """Identify the method. ``keeps_workload`` is that key of the manifest's ``crash``, or false without it."""
    measured = scorecard.dropna(axis="columns", how="all")
    has_only_gaps = GAPS[0] in measured and not any(name in measured for name in _AFTER_GAPS)
    return CrashMethod(GAPS if has_only_gaps else (), is_light=not keeps_workload)
