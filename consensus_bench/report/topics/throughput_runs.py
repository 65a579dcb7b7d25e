"""The rows beside a maximum throughput: latency and CPU time near it, and the single runs. None of them is ranked."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.folder.throughput import HIGH_LOAD, HIGH_LOAD_OPERATIONS, NOT_SATURATED
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.measure.probes import RESOURCES_THAT_LIMIT
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.site_names import Named, named_bottleneck
from consensus_bench.report.estimates import NOT_MEASURED, exact, of_seeds
from consensus_bench.report.formatting import number
from consensus_bench.report.frames import Frame, records, split_by
from consensus_bench.report.model import Estimate, Facts, Measure, Row, Topic
from consensus_bench.report.topics.latency import MIN_SAMPLES
from consensus_bench.report.topics.maxima import Maximum
from consensus_bench.report.topics.throughput import ESTIMATED

_LATENCIES: Final = {"p50_ms": "median", "p99_ms": "p99", "mean_ms": "mean"}
_SAME_LOAD: Final = 0.05
_MISLEADING: Final = 1.5
_ROUGH_BELOW: Final = 0.9 * HIGH_LOAD_OPERATIONS
_OFFERED: Final = Measure(key="offered_ops", name="offered", number=lambda ops: f"{round(ops, 1):,.9g}", unit="ops/s")
_ACHIEVED: Final = Measure(key="throughput_ops", name="achieved", number="{:,.0f}".format, unit="ops/s")
_UTILIZATION: Final = Measure(key="utilisation", name="utilization", number="{:.0%}".format)
_BUSIEST_CPU: Final = Measure(key="busiest_cpu_us_per_op", name="CPU per op, busiest", number=rounded, unit="µs")
_ALL_CPUS: Final = Measure(key="cpu_us_per_op", name="all replicas", number=rounded, unit="µs")


def high_load_rows(levels: Frame, all_levels: Frame, found: Mapping[str, Maximum], kind: str = "") -> Iterator[Row]:
    """Yield the latency at the share ``HIGH_LOAD`` of each maximum, if the load sweep has it for every protocol.

    ``levels`` has the latencies of one ``kind`` of operation, and ``all_levels`` counts all kinds.
    """
    share = levels["offered_ops"] / levels["protocol"].map({name: each.estimate.value for name, each in found.items()})
    runs = levels[(share - HIGH_LOAD).abs() < _SAME_LOAD]
    means = runs.groupby("protocol").mean(numeric_only=True)
    if not found or len(means) < len(found):
        return

    columns = ["p50_ms", "p99_ms"] if means["count"].min() >= MIN_SAMPLES["p99_ms"] else ["p50_ms"]
    ratios = means["p50_ms"] / means["mean_ms"]
    if ratios.max() > _MISLEADING * ratios.min():  # as if a far site sends half of the load
        columns.append("mean_ms")

    counts = all_levels.merge(runs[["protocol", "seed", "offered_ops"]]).groupby("protocol")["count"].sum()
    by_protocol = split_by(runs, "protocol")
    idle_ms = levels[share < HIGH_LOAD - _SAME_LOAD].groupby("protocol")["p50_ms"].min()
    yield Row(
        condition="near_maximum",
        label=f"{f'{kind}s' if kind else 'latency'} at {100 * HIGH_LOAD:g} % load",
        measures=tuple(
            Measure(key=prefixed(kind, column), name=_LATENCIES[column], number=rounded, unit="ms")
            for column in columns
        ),
        cells={
            name: tuple(
                _latency(by_protocol[name], column, counts[name] < _ROUGH_BELOW, idle_ms.get(name, 0.0))
                for column in columns
            )
            for name in found
        },
    )


def _latency(runs: Frame, column: str, is_short: bool, idle_ms: float) -> Estimate:
    """The median does not fall below that at a lighter load, ``idle_ms``, nor a tail below the median."""
    floor_ms = {"p50_ms": idle_ms, "p99_ms": runs["p50_ms"].min()}.get(column, 0.0)
    by_seed = dict(zip(map(int, runs["seed"]), runs[column], strict=True))
    found = of_seeds(by_seed, is_steady=False, is_tail=column != "p50_ms", floor=floor_ms)
    return replace(found, is_rough=found.is_rough or bool(is_short))


def cpu_rows(found: Mapping[str, Maximum]) -> Iterator[Row]:
    """Yield the CPU time per operation at each maximum, except at a light load, where heartbeats set it."""
    busy = {name: each for name, each in found.items() if each.cpu_us > 0 and not each.is_light_load}
    if not all(each.cost.bottleneck_us_per_op for each in busy.values()):  # otherwise the bottleneck's details have it
        cells = {name: (exact(each.busiest_cpu_us),) for name, each in busy.items()}
        yield Row(condition="configured", label="CPU per op, busiest replica", measures=(_BUSIEST_CPU,), cells=cells)
    if busy:
        cells = {name: (exact(each.cpu_us),) for name, each in busy.items()}
        yield Row(condition="configured", label="CPU per op, all replicas", measures=(_ALL_CPUS,), cells=cells)


def load_runs(levels: Frame, manifest: Manifest, kind: str = "") -> Topic:
    """List the runs of a load sweep. Each seed has its own rows, because percentiles cannot be averaged."""
    city = Places(manifest).city
    latencies = [
        Measure(key=prefixed(kind, f"{name}_ms"), name=name, number=_milliseconds, unit="ms") for name in ("p50", "p99")
    ]
    rows = []
    for level in records(levels):
        has_tail = not level["count"] < MIN_SAMPLES["p99_ms"] or math.isinf(level["p50_ms"])
        values = [level["offered_ops"], level["throughput_ops"], level["p50_ms"]]
        values += [level["p99_ms"] if has_tail else math.nan, level["utilisation"]]
        measures = (_OFFERED, _ACHIEVED, *latencies, _UTILIZATION)
        row = _run(level, "load", measures, map(exact, values), {"busiest resource": _busiest(level, city)})
        rows.append(replace(row, where={"offered_ops": level["offered_ops"], **row.where}))
    return _listed(rows)


def probe_runs(probes: Frame) -> Topic:
    """List the runs of the searches, in their order."""
    measures = (_OFFERED, _ACHIEVED, _UTILIZATION, Measure(key="slowdown", name="slowdown", number="{:.3g}".format))
    counts = Counter[tuple[str, str]]()
    rows = []
    for probe in records(probes):
        search = (probe["protocol"], probe["seed"])
        counts[search] += 1
        values = (exact(probe[measure.key]) for measure in measures)
        facts = {"saturated": "yes" if probe["saturated"] else "no"}
        rows.append(_run(probe, f"probe_{counts[search]}", measures, values, facts))
    return _listed(rows)


def search_runs(searches: Frame, manifest: Manifest) -> Topic:
    """List a comparison's estimates, each with the options and the route that it used."""
    city = Places(manifest).city
    cpu_times = (_BUSIEST_CPU, _ALL_CPUS)
    rows = []
    for search in records(searches.dropna(subset="max_throughput_ops")):
        ops = Estimate(search["max_throughput_ops"], is_least=search["bottleneck"] == NOT_SATURATED)
        values = (ops, *(exact(search[each.key]) if each.key in search else NOT_MEASURED for each in cpu_times))
        facts = {
            "options": _options(search, has_route=search["protocol"] not in manifest.counts_replies),
            "bottleneck": named_bottleneck(str(search["bottleneck"]), city),
        }
        measures = (replace(ESTIMATED, better=""), *cpu_times)
        rows.append(_run(search, f"search_{search['variant']}", measures, values, facts))
    return _listed(rows)


def _run(
    run: Mapping[str, Any],
    condition: str,
    measures: Sequence[Measure],
    values: Iterable[Estimate],
    facts: dict[str, str],
) -> Row:
    name = run["protocol"]
    details = tuple(Facts(label, {name: text}) for label, text in ({"seed": str(run["seed"])} | facts).items())
    cells = {name: tuple(values)}
    where = {"seed": int(run["seed"])}
    return Row(condition=condition, label="", measures=tuple(measures), cells=cells, where=where, details=details)


def _listed(rows: Sequence[Row]) -> Topic:
    """Name the seeds only if there are several."""
    if len({row.where["seed"] for row in rows}) == 1:
        settings = ({name: value for name, value in row.where.items() if name != "seed"} for row in rows)
        rows = [replace(row, where=where, details=row.details[1:]) for row, where in zip(rows, settings, strict=True)]
    return Topic(metric="throughput", rows=tuple(rows), deciding=())


def _milliseconds(ms: float) -> str:
    """A latency that would round to 0.0, as that of a local read does, gets more digits."""
    return number(ms, 3 if 0 < ms < 0.05 else 1)


def _busiest(level: Mapping[str, Any], named: Named) -> str:
    if not level["utilisation"] > 0:  # the machine profile has no CPU, network or disk costs
        return "none"
    resource = level["busiest_resource"]
    return f"{RESOURCES_THAT_LIMIT.get(resource, resource)} at {named(str(level['busiest_site']))}"


def _options(search: Mapping[str, Any], *, has_route: bool) -> str:
    """Describe the options of a search, or name its variant if they are unknown."""
    if "route" not in search:
        return str(search["variant"])
    options = ["thrifty=true"] if search["thrifty"] else []
    if search["batch_size"] > 1:
        options += [f"{name}={search[name]:g}" for name in ("batch_size", "batch_ms", "window") if search[name] > 0]
    return ", ".join([*options, f"route={search['route']}"] if has_route else options) or "no batching"
