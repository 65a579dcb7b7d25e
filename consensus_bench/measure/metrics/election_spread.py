"""How far chance alone moves a downtime: the width of the range from which election timeouts are drawn."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from consensus_bench.contract.options import option_value

SPREAD_COLUMN: Final = "election_spread_ms"
USUAL_SPREAD_MS: Final = 1000.0
"""That of the default timeouts, for folders that record none."""


def election_spread_ms(options: Iterable[Mapping[str, Any]]) -> float:
    """Return the width of the widest range in the ``options`` of some protocols."""
    widths: list[float] = []
    for own in options:
        limits = option_value(own, "replica_timeouts_ms", ()) or own.get("election_timeout_ms", ())
        widths += [high - low for low, high in zip(limits[::2], limits[1::2], strict=False)]
    return max(widths, default=USUAL_SPREAD_MS)
