"""The recorded parts of a latency, from ``causes.csv``, as details that add up to their row."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.folder.comparison import ALL_OPERATIONS, GIVEN, HEAVY_LOAD, Split
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS
from consensus_bench.report.estimates import exact
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.model import Measure, Row
from consensus_bench.report.topics.latency import OWN

TRIP: Final = "trip to leader"
_WAITS: Final = {"conflicts": "conflicts", "fsyncs": "fsyncs", "execution": "wait to execute"}
_AGREEMENT: Final = 0.02
"""A split describes a row's value if its total is within this share of it."""
_NOTABLE: Final = 0.03
"""A wait has its own part if it is this share of some protocol's latency. Otherwise it belongs to the rest."""
_LARGE: Final = 0.1


class Causes:
    """The splits of a comparison's latencies. A run with faults has none."""

    def __init__(self, table: Frame, manifest: Manifest) -> None:
        self._manifest = manifest
        rows = records(table) if {*Split._fields} <= {*table.columns} else []
        self._splits = {(row["protocol"], row["workload"], row["operations"], row["statistic"]): row for row in rows}

    def given(self, protocol: str) -> Mapping[str, Any]:
        """Return the split of the mean under the scenario's own workload. It is empty if there is none."""
        return self._splits.get((protocol, GIVEN, ALL_OPERATIONS, "mean"), {})

    def parts(self, row: Row) -> tuple[Row, ...]:
        """Return the parts of the first measure of ``row``, for the protocols that have a split of it.

        Their keys end in trip_ms, path_ms, conflicts_ms, fsyncs_ms, execution_ms and, for the rest, other_ms.
        """
        splits = self._splits_of(row, 0)
        if not splits:
            return ()
        totals = {name: row.cells[name][0].value for name in splits}
        measured = {name: _measured_parts(split) for name, split in splits.items()}

        def is_notable(part: str) -> bool:
            return any(own[part] >= _NOTABLE * totals[name] for name, own in measured.items())

        names = {"trip": TRIP} if any(own["trip"] for own in measured.values()) else {}
        names["path"] = path_name(self._manifest, row.condition)
        waits = {part: name for part, name in _WAITS.items() if is_notable(part)}
        names |= waits | {"other": "other waits"}
        for name, own in measured.items():
            own["other"] = totals[name] - sum(own[part] for part in names if part != "other")

        whole = row.measures[0]
        rows = [
            Row(
                condition=row.condition,
                label=name,
                measures=(_part_of(whole, part, name),),
                cells={protocol: (exact(own[part]),) for protocol, own in measured.items()},
                is_part=True,
            )
            for part, name in names.items()
        ]
        opening = f"{whole.name}: "
        return tuple(
            replace(each, label=(" " * len(opening) if index else opening) + each.label)
            for index, each in enumerate(rows)
        )

    def conflicts(self, row: Row) -> tuple[Row, ...]:
        """Return how much of each measure of ``row`` is due to conflicts, if that is much under some protocol."""
        splits = [self._splits_of(row, position) for position in range(len(row.measures))]
        known = [name for name in row.cells if all(name in each for each in splits)]
        ms = {name: [_measured_parts(each[name])["conflicts"] for each in splits] for name in known}
        pairs = (pair for name in known for pair in zip(ms[name], row.cells[name], strict=True))
        if not any(part >= _LARGE * whole.value for part, whole in pairs):
            return ()

        measures = tuple(replace(_part_of(each, "conflicts", each.name), number=_whole_ms) for each in row.measures)
        if min(row.cells[name][0].value for name in known) < 10:
            measures = tuple(replace(each, number="{:.1f}".format) for each in measures)
        cells = {name: tuple(map(exact, own)) for name, own in ms.items()}
        return (Row(condition=row.condition, label="due to conflicts", measures=measures, cells=cells, is_minor=True),)

    def _splits_of(self, row: Row, position: int) -> dict[str, Mapping[str, Any]]:
        is_kind = row.condition in OPERATION_KINDS
        workload = GIVEN if is_kind or row.condition == OWN else row.condition
        key = (workload, row.condition if is_kind else ALL_OPERATIONS, row.measures[position].name)
        splits = {name: self._splits.get((name, *key)) for name in row.cells}
        return {
            name: split
            for name, split in splits.items()
            if split and math.isclose(split["total_ms"], row.cells[name][position].value, rel_tol=_AGREEMENT)
        }


def path_name(manifest: Manifest, condition: str = OWN) -> str:
    """Name the propagation delay besides the trip to a leader.

    It is more than a quorum for a remote client or under Mencius, and may be less for a read.
    """
    has_only_writes = not manifest.workload.reads and condition in (OWN, "hot_key", HEAVY_LOAD)
    await_quorum = all(manifest.leaders.get(name) or tracks_conflicts(manifest, name) for name in manifest.protocols)
    is_quorum = has_only_writes and await_quorum and {*manifest.client_sites} <= {*manifest.sites}
    return "quorum" if is_quorum else "network"


def tracks_conflicts(manifest: Manifest, protocol: str) -> bool:
    """Whether commands wait for the conflicting ones, as in EPaxos and Atlas."""
    return "execution_order" in manifest.options_of(protocol)


def _measured_parts(split: Mapping[str, Any]) -> dict[str, float]:
    """Fsyncs can also delay the execution, so the two together get no more than the other waits.

    Conflicts are a difference of two samples. A negative one is noise.
    """
    other_ms = max(0.0, split["other_ms"])
    fsyncs_ms = min(other_ms, _or_zero(split.get("fsync_ms")))
    return {
        "trip": split["detour_ms"],
        "path": split["distance_ms"] - split["detour_ms"],
        "conflicts": max(0.0, split["conflicts_ms"] + split["own_conflicts_ms"]),
        "fsyncs": fsyncs_ms,
        "execution": min(other_ms - fsyncs_ms, _or_zero(split.get("execution_ms"))),
    }


def _or_zero(ms: float | None) -> float:
    return ms if ms and ms > 0 else 0.0


def _part_of(whole: Measure, part: str, name: str) -> Measure:
    return replace(whole, key=f"{whole.name}_{part}_ms", name=name, better="")


def _whole_ms(ms: float) -> str:
    return f"{ms:,.0f}"
