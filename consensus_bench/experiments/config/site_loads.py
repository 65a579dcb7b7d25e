"""Divides a rate among the client sites by their shares (docs/workloads.md#shares)."""

from __future__ import annotations

from collections.abc import Collection
from statistics import fmean
from typing import Final

_LEAST_LOAD: Final = 0.1
"""A smaller share is raised to this multiple of the mean, because a site without samples would leave no mean latency.
Its weight in the statistics stays exact."""


def site_loads(shares: Collection[float]) -> tuple[float, ...]:
    """Return each site's rate as a multiple of the mean, or nothing if the ``shares`` are equal."""
    if len(set(shares)) < 2:
        return ()

    least = _LEAST_LOAD * fmean(shares)
    raised = [max(share, least) for share in shares]
    mean = fmean(raised)
    return tuple(share / mean for share in raised)
