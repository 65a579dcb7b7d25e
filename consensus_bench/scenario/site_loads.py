"""Divides a rate among the client sites by their shares (docs/workloads.md#shares)."""

from __future__ import annotations

import math
from collections.abc import Collection
from statistics import fmean
from typing import Final

_LEAST_LOAD: Final = 0.1
"""To give a quiet site samples, its share is raised to at most this multiple of the mean. Its weight stays exact."""


def site_loads(shares: Collection[float], enough: float = math.inf) -> tuple[float, ...]:
    """Return each site's rate as a multiple of the mean, or nothing if the ``shares`` are equal.

    ``enough`` is the fraction of all operations that gives a site its samples.
    """
    if len(set(shares)) < 2:
        return ()

    highest = _LEAST_LOAD * fmean(shares)
    least = min(highest, enough * sum(max(share, highest) for share in shares))
    raised = [max(share, least) for share in shares]
    mean = fmean(raised)
    return tuple(share / mean for share in raised)
