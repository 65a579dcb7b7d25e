"""The availability of all users, if the sites have unequal shares of them but send alike."""

from collections.abc import Sequence
from typing import Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.frames import Frame, Series

_RUN: Final = ("seed", "metric")


def availability_by_share(rows: Frame, manifest: Manifest, keys: Sequence[str] = ("protocol",)) -> Series:
    """Return ``in_time_share`` of a summary's ``rows``. In a row for all sites, each site counts by its share.

    The stored value counts all clients alike. That is right if the load already follows the shares. ``keys`` are
    the columns that tell the runs of one seed apart.
    """
    stored = rows["in_time_share"]
    shares = manifest.shares or {}
    if len({*shares.values()}) < 2 or manifest.divides_rate or manifest.workload.keys == "trace":
        return stored

    runs = [rows[key] for key in (*keys, *_RUN)]
    weights = rows["site"].map(shares).astype(float).where(stored.notna())
    weighted = (weights * stored).groupby(runs).transform("sum") / weights.groupby(runs).transform("sum")
    return stored.mask(rows["site"] == "ALL", weighted)
