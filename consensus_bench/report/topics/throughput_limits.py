"""The details of a maximum throughput: its bottleneck, and what an operation costs there. All were recorded."""

import math
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.throughput import BUSY, CPU, DISK, NETWORK, NO_LOAD
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.common.places import Places
from consensus_bench.report.model import Estimate, Facts, Measure, Row
from consensus_bench.report.ranking import gap, verdict
from consensus_bench.report.topics.maxima import CPU_MISMATCH, Maximum

type _Maxima = Mapping[str, Maximum]
KEEP_UP: Final = "keep_up_ops"
_KB: Final = 1024
_COSTS: Final = {
    "messages_per_op": ("messages per {operation} there", "", 1),
    "bytes_per_op": ("{moved} per {operation} there", "KB", _KB),
    "link_bytes_per_op": ("sent per {operation} on one link", "KB", _KB),
    "bottleneck_mbps": ("its bandwidth", "Mbit/s", 1),
    "bottleneck_link_mbps": ("bandwidth per link", "Mbit/s", 1),
    "bottleneck_window_kb": ("TCP window", "KB", 1),
    "link_rtt_ms": ("RTT of that link", "ms", 1),
    "in_flight_limit": ("commands in flight, at most", "", 1),
}
"""For each field of ``Cost``: its label, its printed unit, and the size of that unit."""


def notable_ranges(row: Row) -> dict[str, Estimate]:
    """Select the maxima whose range is wide, or leaves the order unclear."""
    found = verdict([row])
    unclear = found.front if found.kind == "uncertain" else ()
    cells = {name: each for name, (each,) in row.cells.items()}
    return {name: each for name, each in cells.items() if each.is_rough or (name in unclear and each.low < each.high)}


def range_details(row: Row) -> Iterator[Row]:
    """Yield the ends of the ``notable_ranges``. A doubt is stated in words instead."""
    [measure] = row.measures
    if shown := {name: each for name, each in notable_ranges(row).items() if not each.doubt}:
        ends = tuple(replace(measure, key=f"{end}_ops", name=end, better="") for end in ("low", "high"))
        cells = {name: (Estimate(each.low), Estimate(each.high)) for name, each in shown.items()}
        yield Row(condition=row.condition, label="plausible range", measures=ends, cells=cells, form="range")


def lag_details(found: _Maxima, rate: Measure) -> list[Row]:
    """Give the load at which all replicas keep up, for each maximum that leaves one behind."""
    measure = replace(rate, key=KEEP_UP, better="", words={0: "no load"})
    lagging = {name: each for name, each in found.items() if not math.isnan(each.keep_up_ops)}
    return [_detail(lagging, "all replicas keep up at", measure, lambda each: each.keep_up_ops)] if lagging else []


def second_estimates(found: _Maxima, rate: Measure) -> list[Row]:
    """Give the loads that the CPU costs allow, if any is far from its protocol's estimate."""
    if all(gap(each.by_cpu_ops, each.estimate.value) <= CPU_MISMATCH for each in found.values()):
        return []
    measure = replace(rate, key="by_cpu_time_ops", better="")
    return [_detail(found, "estimated by CPU time", measure, lambda each: each.by_cpu_ops)]


def limit_details(found: _Maxima, manifest: Manifest, rate: Measure, *, is_brief: bool = False) -> list[Row | Facts]:
    """Return the details that apply to any of the protocols. A load is printed like the ``rate``."""
    is_even = is_brief and not manifest.loads  # chance then picks the busiest of equal replicas
    city = (lambda _: "replica") if is_even else Places(manifest).city
    operation = "operation" if manifest.workload.reads else "write"
    cpu_time = _cpu_time(found, operation, is_brief=is_brief)
    where = Facts("where", {name: _place(each, city) for name, each in found.items()}, is_minor=is_brief)
    limit: list[Row | Facts] = [Facts("limited by", {name: _bottleneck(each) for name, each in found.items()})]
    if is_brief and all(each.resource == CPU and each.cost.bottleneck_us_per_op for each in found.values()):
        limit = [replace(cpu_time, label=f"limited by CPU time per {operation}"), where]
    else:
        limit += [where, cpu_time]
    details: list[Row | Facts] = [
        *limit,
        _detail(found, "CPU busy, although it limits", _measure("bottleneck_busy_share", "%", 0.01), _busy_share),
        *(row for row in _costs(found, operation) if not (is_brief and row.measures[0].key == "messages_per_op")),
    ]
    if not is_brief:
        details += _other_loads(found, manifest, rate)
    return [own for each in details if (own := _without_blanks(each)).cells]


def limit_reasons(found: _Maxima) -> dict[str, tuple[str, str]]:
    """Name each bottleneck that is a resource of a machine, for ``Row.reasons``."""
    resources = {name: each.resource for name, each in found.items() if each.resource in (CPU, NETWORK, DISK)}
    return {name: (f"is limited by the {each}", f"are limited by the {each}") for name, each in resources.items()}


def _bottleneck(found: Maximum) -> str:
    if found.resource == NETWORK and found.cost.fills_tcp_window:
        return f"{NETWORK}, TCP window"
    return "" if found.resource == NO_LOAD else found.resource


def _place(found: Maximum, named: Callable[[str], str]) -> str:
    if found.cost.at_leader:
        return "leader"
    return named(found.site) if found.site else ""


def _cpu_time(found: _Maxima, operation: str, *, is_brief: bool) -> Row:
    total = _measure("bottleneck_us_per_op", "µs")
    row = _detail(found, f"CPU time per {operation} there", total, lambda each: each.cost.bottleneck_us_per_op)
    parts: dict[str, tuple[str, Callable[[Maximum], float | None]]] = {
        "message_us_per_op": ("for messages", lambda each: each.cost.message_us_per_op),
        "other_us_per_op": ("for the rest", _other_us),
    }
    rows = (_detail(found, label, replace(total, key=key), value) for key, (label, value) in parts.items())
    split = [replace(own, is_part=True) for each in rows if (own := _without_blanks(each)).cells]
    return replace(row, is_minor=True) if is_brief else replace(row, details=tuple(split))


def _other_us(found: Maximum) -> float | None:
    total_us, message_us = found.cost.bottleneck_us_per_op, found.cost.message_us_per_op
    return None if total_us is None or message_us is None else total_us - message_us


def _busy_share(found: Maximum) -> float | None:
    """Replicas that mostly execute commands stall each other, and so saturate before their CPU is full."""
    share = found.estimate.value * (found.cost.bottleneck_us_per_op or 0) / 1e6
    return share if found.resource == CPU and 0 < share < BUSY else None


def _costs(found: _Maxima, operation: str) -> Iterator[Row]:
    resources = {each.resource == DISK for each in found.values() if each.cost.bytes_per_op}
    moved = " or ".join("stored" if is_disk else "sent" for is_disk in sorted(resources))
    for key, (label, unit, size) in _COSTS.items():
        cells = {name: (Estimate(getattr(each.cost, key) or math.nan),) for name, each in found.items()}
        text = label.format(operation=operation, moved=moved)
        yield Row(condition="", label=text, measures=(_measure(key, unit, size),), cells=cells)


def _other_loads(found: _Maxima, manifest: Manifest, rate: Measure) -> Iterator[Row]:
    load = replace(rate, better="", words={0: "no load"})
    paced = replace(load, key="paced_ops")
    yield _detail(found, "with evenly spaced requests", paced, lambda each: each.paced_ops)
    if manifest.scenario.slo:
        unlimited = replace(load, key="saturation_ops")
        yield _detail(found, "without the target", unlimited, lambda each: each.saturation_ops)


def _measure(key: str, unit: str, size: float = 1) -> Measure:
    return Measure(key=key, name="", number=lambda value: rounded(value / size), unit=unit)


def _detail(found: _Maxima, label: str, measure: Measure, value: Callable[[Maximum], float | None]) -> Row:
    values = {name: value(each) for name, each in found.items()}
    cells = {name: (Estimate(each),) for name, each in values.items() if each is not None}
    return Row(condition="", label=label, measures=(measure,), cells=cells)


def _without_blanks(detail: Row | Facts) -> Row | Facts:
    if isinstance(detail, Facts):
        return replace(detail, cells={name: text for name, text in detail.cells.items() if text})
    return replace(detail, cells={name: cell for name, cell in detail.cells.items() if not math.isnan(cell[0].value)})
