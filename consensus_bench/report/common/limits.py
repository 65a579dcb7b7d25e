"""The section that lists each ``--limit`` with its verdict."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError, readable_error
from consensus_bench.experiments.runs.limits import LimitVerdict
from consensus_bench.report.common.formatting import Places, display_name
from consensus_bench.report.common.page import MISSING, Section, Table


def limit_sections(manifest: Mapping[str, Any]) -> list[Section]:
    """Return the section, or no section if the run had no limits."""
    try:
        found = msgspec.convert(manifest.get("limits", []), list[LimitVerdict])
    except msgspec.ValidationError as error:
        raise ConfigError(f"manifest.json: limits: {readable_error(error)}; repeat the run") from error
    if not found:
        return []
    cities = {site: Places(manifest).city(site) for site in manifest.get("client_sites", ())}
    rows = [
        [
            "EXCEEDED" if each.verdict == "exceeded" else each.verdict,
            f"{each.measure} {'≤' if each.bound == 'maximum' else '≥'} {each.limit:,.6g}",
            f"{each.value:,.6g} {each.unit}".strip() if isinstance(each.value, float) else each.value or MISSING,
            ", ".join(filter(None, (display_name(each.protocol), cities.get(each.where, each.where))))
            + (each.reason and f" ({each.reason})"),
        ]
        for each in found
    ]
    counts = ", ".join(
        f"{count} {verdict}" for verdict, count in sorted(Counter(each.verdict for each in found).items())
    )
    table = Table(f"Limits: {counts}.", ["verdict", "limit", "value", "worst at"], rows, texts=4)
    return [Section("limits", "Limits", headline=[table])]
