"""What the studies and searches of earlier releases did not measure. Their columns tell, and nothing can supply it."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pandas import DataFrame


def study_caveats(kind: str, rows: DataFrame, *, has_shares: bool, is_pooled: bool) -> Iterator[str]:
    """Say how a study's latencies differ from today's. ``is_pooled`` if it stores those over all seeds."""
    if kind != "study" or "p99_ms" not in rows:
        return
    if "sites_p99_ms" not in rows:
        yield f"The {'percentiles' if has_shares else 'means and percentiles'} of this folder ignore site weights."
    if not is_pooled and rows["seed"].nunique() > 1:
        yield "This folder's percentiles are means over its runs, unlike those of compare."


def study_warnings(kind: str, rows: DataFrame) -> Iterator[str]:
    """Say what a study's verdicts lack."""
    if kind == "throughput" and rows["protocol"].nunique() > 1 and not _has_ranges(rows):
        yield "This folder stores no ranges, so its ranking ignores the uncertainty of the fitted costs."
    if kind == "failover" and not names_surviving_sites(rows):
        yield "This folder names no surviving sites, so its downtime includes the client timeout at a crashed site."


def names_surviving_sites(trials: DataFrame) -> bool:
    """Whether a failover study has the times at the surviving sites, stored or derived."""
    return "other_sites_ms" in trials


def implied_causes(trials: DataFrame) -> dict[str, str]:
    """Return why protocols do not recover, if a failover study stores no causes. It knew only one."""
    if "cause" in trials or "majority_lost" not in trials:
        return {}
    shares = trials.groupby("protocol")["majority_lost"].mean()
    return dict.fromkeys(shares.index[shares >= 0.5], "the fault leaves no majority of the voters running")


def predates_operation_kinds(rows: DataFrame) -> bool:
    """Whether a study of latency does not tell reads from writes."""
    return "metric" in rows and "read_count" not in rows


def has_batching_presets(searches: DataFrame) -> bool:
    """Whether the presets batched in these searches. They have done so since there is a column ``at_leader``."""
    return "at_leader" in searches


def tried_other_options(searches: DataFrame, settings: Mapping[str, Any]) -> bool:
    """Whether a comparison with the saved ``settings`` looked for better options than the given ones."""
    return _has_ranges(searches) and settings.get("method") != 1


def _has_ranges(searches: DataFrame) -> bool:
    return "low_ops" in searches
