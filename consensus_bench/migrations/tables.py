"""Completes stored tables. Each keeps its columns, and gets a missing one wherever that can be derived."""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.migrations.nested import setting_tables

if TYPE_CHECKING:
    from pandas import DataFrame, Series

STORED: Final = "stored_"
"""The prefix of a column that keeps the numbers which a conversion replaced. It is no measure."""
_AT_OTHER_SITES: Final = {"downtime_ms": "other_sites_ms", "longest_wait_ms": "other_sites_wait_ms"}
_SUMMARY_KEYS: Final = ["protocol", "seed", "site", "metric"]
_TRIAL_KEYS: Final = ["protocol", "seed", "fault", "site"]
_OF_A_GAP: Final = ("unavailable_ms", "usual_ms", "after_ms", "ongoing")
_WEIGHTED: Final = re.compile(r"(read_|write_)?sites_(mean|p\d+)_ms")
_LINK_FAULTS: Final = (
    "partition", "flapping", "swizzle", "slow-link", "lossy-link", "dropping-link", "duplicating-link",
    "reordering-link",
)  # fmt: skip
"""No site loses its replica in these."""


def migrate_faults(rows: DataFrame, manifest: Mapping[str, Any]) -> DataFrame:
    """Convert a comparison's ``faults.csv``. The first release called the fault ``dropping-link`` ``lossy-link``."""
    if manifest.get("definitions", {}).get("lossy_link") != "dropping":
        return rows
    return rows.replace({"kind": {"lossy-link": "dropping-link"}})


def migrate_summary(
    stored: DataFrame, columns: Sequence[str], shares: Mapping[str, float], of_operations: Callable[[], DataFrame]
) -> DataFrame:
    """Give a comparison's ``summary.csv`` today's ``columns``. ``of_operations`` computes the table anew, if it can."""
    if not len(stored.columns):  # there is no such file
        return stored
    missing = [name for name in columns if name not in stored]
    stored = stored.reindex(columns=[*columns, *(name for name in stored if name not in columns)])
    rows = _with_weighted_latencies(_completed(stored, missing, of_operations()) if missing else stored, shares)
    if not len(stored):
        return rows
    return _with_stored_values(rows, rows[_SUMMARY_KEYS].merge(stored, how="left", on=_SUMMARY_KEYS))


def _completed(stored: DataFrame, missing: list[str], computed: DataFrame) -> DataFrame:
    """Fill in the ``missing`` columns of a summary. One without availability did not censor its latencies either."""
    if not len(computed):
        return stored
    if "in_time_share" in missing:
        return computed

    computed = stored[_SUMMARY_KEYS].merge(computed, how="left", on=_SUMMARY_KEYS)
    rows = stored.assign(**{name: computed[name] for name in missing})
    if "sites_p95_ms" in missing:  # such a table weights each seed by its number of operations
        weighted = [name for name in computed.columns if _WEIGHTED.fullmatch(name)]
        is_pooled = rows["seed"].eq("ALL")
        rows.loc[is_pooled, weighted] = computed.loc[is_pooled, weighted]
    return rows


def migrate_latencies(rows: DataFrame, shares: Mapping[str, float] | None = None) -> DataFrame:
    """Make the plain latency columns, such as ``mean_ms``, the reported ones. Today's tables stay as they are."""
    return _with_stored_values(_with_weighted_latencies(rows, shares or {}), rows)


def _with_stored_values(converted: DataFrame, stored: DataFrame) -> DataFrame:
    """Add each ``stored`` column of which the conversion replaced a number, as ``stored_mean_ms``, for example."""
    numbers = stored.select_dtypes("number")
    replaced = [name for name in numbers if numbers[name].ne(converted[name])[numbers[name].notna()].any()]
    return converted.assign(**{f"{STORED}{name}": stored[name] for name in replaced})


def _with_weighted_latencies(rows: DataFrame, shares: Mapping[str, float]) -> DataFrame:
    """Weight the sites and seeds in the plain latency columns.

    Up to 0.17.0, they counted each operation once, and only the ``sites_`` columns weighted the sites and seeds. Where
    those are missing, the mean over all sites follows from the sites' own rows and ``shares``.
    """
    weighted = {name.replace("sites_", ""): name for name in rows.columns if _WEIGHTED.fullmatch(name)}
    pairs = {plain: name for plain, name in weighted.items() if plain in rows}
    reported = rows.assign(**{plain: rows[name].astype(float).fillna(rows[plain]) for plain, name in pairs.items()})
    if not {"site", "metric", "mean_ms"} <= {*rows}:
        return reported

    for mean in [name for name in ("mean_ms", "read_mean_ms", "write_mean_ms") if name in rows]:
        stored = rows.reindex(columns=[mean.replace("mean", "sites_mean"), mean.replace("mean", "sites_p50")])
        lacks_mean = rows["site"].eq("ALL") & stored.iloc[:, 0].isna() & rows[mean].notna()
        if lacks_mean.any():  # a weighted median without a mean says that a site was not served
            over_sites = _mean_over_sites(reported, mean, shares).where(stored.iloc[:, 1].isna())
            reported[mean] = reported[mean].mask(lacks_mean & rows[mean].ne(math.inf), over_sites)
    return reported


def _mean_over_sites(rows: DataFrame, column: str, shares: Mapping[str, float]) -> Series[float]:
    """Return for each row the mean of its run's sites. There is none if a tenth of the users lack a value."""
    columns = list(rows.columns)
    run = [rows[key] for key in dict.fromkeys([*columns[: columns.index("protocol") + 1], "seed", "metric"])]
    share = rows["site"].map(shares).astype(float).fillna(1.0).where(rows["site"].ne("ALL"), 0.0)
    counted = share.where(rows[column].notna(), 0.0)

    def total(values: Series[float]) -> Series[float]:
        return values.groupby(run, dropna=False).transform("sum")

    means = total(counted * rows[column].astype(float)) / total(counted)
    return means.where(total(counted) > 0.9 * total(share)).where(total(share) > 0, rows[column])


def migrate_capacity(rows: DataFrame) -> DataFrame:
    """Convert ``capacity.csv``. Before it marked the search with the scenario's options, only "batched" had others."""
    if "as_configured" in rows or "variant" not in rows:
        return rows
    return rows.assign(as_configured=rows["variant"].ne("batched").astype(int))


def migrate_trials(rows: DataFrame) -> DataFrame:
    """Derive the downtimes in the joined ``failover.csv`` and ``outages.csv`` up to 0.7.0, which have no end states.

    A site's longest gap counts in full if it is 0.1 s above its usual gap, and above any later latency below 1 s.
    """
    if rows["end_state"].count():
        return rows

    def downtimes(prefix: str) -> Series[float]:
        gap, usual, after, ongoing = (rows[prefix + name] for name in _OF_A_GAP)
        ordinary = usual.clip(lower=after.where(after < 1000, 0))
        times = gap.where(gap - ordinary >= 100, 0.0)
        never_responded = ongoing.isna() & rows["after_ops"].eq(0) & (times > 0)
        return times.mask(ongoing.eq(True) | never_responded, math.inf).mask(gap.isna())

    return rows.assign(downtime_ms=downtimes(""), write_downtime_ms=downtimes("write_"))


def migrate_failover(rows: DataFrame, of_surviving_sites: Callable[[], DataFrame]) -> DataFrame:
    """Add the times at the surviving sites to a ``failover.csv`` that does not say which site lost its replica.

    ``of_surviving_sites`` returns the trials of the sites that kept theirs. The longest times of a trial are its own.
    """
    if not len(rows) or rows["lost_replica"].count() or not len(kept := of_surviving_sites()):
        return rows
    import pandas as pd

    sites = kept[[*_TRIAL_KEYS, *_AT_OTHER_SITES]].rename(columns=_AT_OTHER_SITES)
    whole = sites.assign(site="ALL").groupby(_TRIAL_KEYS, as_index=False).max()
    return rows.fillna(rows[_TRIAL_KEYS].merge(pd.concat([sites, whole]), how="left"))


def migrate_harms(rows: DataFrame, of_operations: Callable[[], DataFrame]) -> DataFrame:
    """Give one fault's trials up to 0.18.0 the numbers of the average user, if ``of_operations`` can compute them."""
    if rows["average_downtime_ms"].count() or not len(computed := of_operations()):
        return rows
    aligned = rows[_TRIAL_KEYS].merge(computed, how="left").set_axis(rows.index)
    return rows.assign(**{name: aligned[name].astype(float) for name in computed.columns.drop(_TRIAL_KEYS)})


def migrate_timeline(rows: DataFrame, faults: Sequence[str]) -> DataFrame:
    """Convert a failover experiment's ``timeline.csv``. While there was only one fault, it did not name it."""
    return rows if "fault" in rows else rows.assign(fault=next(iter(faults), ""))


def migrate_study_trials(rows: DataFrame) -> DataFrame:
    """Give the rows of a failover study the downtime that is reported, and an end state if they have none.

    Unlike a failover experiment, a study lacks the columns from which its downtimes could be derived again.
    """
    stored = rows.reindex(columns=["reported_downtime_ms", "other_sites_ms"]).astype(float)
    oldest = rows["downtime_ms" if "downtime_ms" in rows else "unavailable_ms"]
    reported = stored["reported_downtime_ms"].fillna(stored["other_sites_ms"]).fillna(oldest)
    states = rows.get("end_state", reported.eq(math.inf).map({True: "down", False: "recovered"}))
    return rows.assign(reported_downtime_ms=reported, end_state=states)


def migrate_study_results(rows: DataFrame, scenario: Mapping[str, Any]) -> DataFrame:
    """Derive the times at the surviving sites of a failover study up to 0.7.0, if they are known for every trial.

    Such a study did not store which site lost its replica. That site's clients must retry in every trial, though, which
    identifies it if no other site's do.
    """
    if "other_sites_ms" in rows or not {"fault", *_AT_OTHER_SITES} <= {*rows}:
        return rows
    if _has_local_reads(scenario) or rows["downtime_ms"].isna().any():  # these need the writes' or the groups' times
        return rows

    columns = list(rows.columns)
    case = [*dict.fromkeys([*columns[: columns.index("protocol")], "fault"])]
    is_site = rows["site"] != "ALL"
    always_retries = rows.groupby([*case, "site"])["retried"].transform("min") > 0
    is_lost = is_site & always_retries & rows["fault"].eq("crash-leader") & _has_fixed_leader_with_clients(scenario)

    trial = [rows[key] for key in (*case, "protocol", "seed")]
    is_link_fault = rows["fault"].map(lambda fault: fault.partition(":")[0]).isin(_LINK_FAULTS)
    if not (is_lost.groupby(trial).transform("sum").eq(1) | is_link_fault).all():
        return rows

    derived = {"lost_replica": is_lost.astype(float)}
    for column, name in _AT_OTHER_SITES.items():
        kept = rows[column].where(is_site & ~is_lost & rows["given_up"].eq(0))
        derived[name] = kept.where(is_site, kept.groupby(trial).transform("max"))
    return rows.assign(**derived)


def _has_local_reads(scenario: Mapping[str, Any]) -> bool:
    tables = [*setting_tables(scenario), *scenario.get("options", {}).values()]
    settings = (pair for table in tables if isinstance(table, Mapping) for pair in table.items())
    return any(key.rpartition(".")[2] in ("reads", "read_by") and "local" in str(value) for key, value in settings)


def _has_fixed_leader_with_clients(scenario: Mapping[str, Any]) -> bool:
    return not any(
        table.get("client_sites") or table.get("background") or "none" in str(table.get("leader", ""))
        for table in setting_tables(scenario)
    )
