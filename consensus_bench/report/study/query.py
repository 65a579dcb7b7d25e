"""Selects and aggregates rows from the results table of a study (a parameter sweep)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.experiments.config.resolve import topology_of
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.metrics.by_kind import prefixed, split_kind, variants
from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.experiments.study.spec import KIND
from consensus_bench.experiments.study.store import read_results
from consensus_bench.report.common.caveats import (
    FULL_AVAILABILITY,
    TOO_SHORT,
    coordinated_omission,
    has_outage,
    too_short,
)
from consensus_bench.report.common.estimates import mean_by_share
from consensus_bench.report.common.formatting import joined, percent
from consensus_bench.report.load import Frame
from consensus_bench.report.study.curves import AVERAGED, Curves, Lines, PlotSpec, line_name, value_text

_LOAD_SETTINGS: Final = ("rate", "clients", "workload.rate", "workload.clients")
_MAX_CHOICES: Final = 12


def curves(folder: str | Path, spec: PlotSpec) -> Curves:
    """Read the curves that ``spec`` selects from the study in ``folder``."""
    path = Path(folder)
    manifest = read_manifest(path) or {}
    if manifest.get("kind") != KIND:
        raise ConfigError(f"{folder}: holds no study; give the output folder of `consensus-bench study`")
    frame = read_results(path)
    keys = list(frame.columns[: frame.columns.get_loc("protocol")])
    keys += ["fault"] if "fault" in frame and "fault" not in keys else []
    _validate(frame, keys, spec)
    if spec.site:
        spec = replace(spec, site=_site(spec.site, frame, manifest))
    if "metric" in frame:
        frame = frame[frame["metric"] == spec.metric]
    for key, value in spec.where.items():
        texts = frame[key].map(value_text)
        if value_text(value) not in {*texts}:
            known = [*texts.unique()]
            choices = ", ".join(known[:_MAX_CHOICES]) + ", ..." * (len(known) > _MAX_CHOICES)
            raise ConfigError(f"--where {key}={value}: no run has this value; choose from {choices}")
        frame = frame[texts == value_text(value)]
    if spec.x in keys:
        return _curves(folder, manifest, frame, keys, spec)
    free = [key for key in keys if key != spec.by]
    if not free:
        raise ConfigError(f"--by {spec.by}: with --x {spec.x}, the points of a line are the values of {spec.by}")
    along = max(free, key=lambda key: (frame[key].nunique() > 1, key in _LOAD_SETTINGS, frame[key].nunique()))
    found, across = (_curves(folder, manifest, frame, keys, replace(spec, x=along, y=y)) for y in (spec.y, spec.x))
    xs = across.intervals()
    drawn = {(line, x) for line, points in xs.items() for x, at in points.items() if math.isfinite(at.mean)}
    omitted = [
        f"{line_name(line)} at {along} = {joined(values)}"
        for line, points in found.intervals().items()
        if (values := [value_text(x) for x, y in points.items() if (line, x) not in drawn or math.isinf(y.mean)])
    ]
    notes = [f"the points of a line are the values of {along}", *found.notes, *across.notes]
    notes += [f"not drawn, because a value is unbounded or missing: {'; '.join(omitted)}"] * bool(omitted)
    return found._replace(across=across, notes=tuple(dict.fromkeys(notes)))


def _site(name: str, frame: Frame, manifest: Mapping[str, Any]) -> str:
    """Return the client site that ``name`` stands for. As in other commands, it may be a city."""
    sites = [*dict.fromkeys(frame.get("site", ()))]
    if not sites:
        raise ConfigError(f"--site {name}: this study has no results by site")
    matching = [name]
    with suppress(ConfigError):  # the topology's file may be gone
        scenario = manifest.get("scenario", {})
        cluster = Scenario.of({key: scenario[key] for key in ("topology", "table", "sites") if key in scenario})
        matching += topology_of(cluster).find(name)
    if found := next((site for site in matching if site in sites), None):
        return found
    choices = ", ".join(site for site in sites if site != "ALL")
    raise ConfigError(f"--site {name}: no run has clients there; choose from {choices}")


def _curves(
    folder: str | Path, manifest: Mapping[str, Any], frame: Frame, keys: Sequence[str], spec: PlotSpec
) -> Curves:
    """Aggregate ``frame``, which holds the selected runs, along the varied setting ``spec.x``."""
    outages = has_outage(frame)
    frame = frame.fillna({"recovered_ms": math.inf, "recovered90_ms": math.inf})  # never recovered
    averaged = "site" in frame and not spec.site and split_kind(spec.y)[1] == AVERAGED
    if "site" in frame:
        frame = frame[(frame["site"] != "ALL") if averaged else (frame["site"] == (spec.site or "ALL"))]
    if not len(frame):
        raise ConfigError(f"{folder}: no run matches site '{spec.site or 'ALL'}' and {dict(spec.where)}")
    unfixed = [key for key in keys if key not in (spec.x, spec.by) and frame[key].nunique() > 1]
    if unfixed:
        example = f"--where {unfixed[0]}={value_text(frame[unfixed[0]].iloc[0])}"
        raise ConfigError(f"{unfixed[0]} varies too: select a value, as in {example}, or use --by {unfixed[0]}")
    lines: Lines = {}
    names = ["protocol", *([spec.by] if spec.by else []), spec.x, "seed"]
    share = frame["site"].map(_shares(manifest)).fillna(1.0) if averaged else 1.0
    means = mean_by_share(frame, spec.y, share, names)
    index: Any  # protocol, the value of ``by`` if there is one, x, seed
    for index, measured in means.sort_index(level=spec.x, sort_remaining=False).items():
        if not math.isnan(measured):
            line = ", ".join([index[0], *(f"{spec.by} {value_text(each)}" for each in index[1:-2])])
            lines.setdefault(line, {}).setdefault(index[-2], {})[index[-1]] = float(measured)
    order = list(dict.fromkeys(frame["protocol"]))
    lines = dict(sorted(lines.items(), key=lambda line: order.index(line[0].split(", ")[0])))
    values, base = _paired(lines, spec.ratio_to) if spec.ratio_to else (lines, {})
    notes = coordinated_omission(manifest.get("scenario", {})) if "metric" in frame else []
    short = frame.loc[short_runs(frame, manifest) & frame[spec.y].eq(math.inf), spec.x].unique()
    if len(short):
        notes.append(f"{TOO_SHORT} at {spec.x} = {joined(map(value_text, short))}: increase the duration")
    return Curves(spec, values, base, outages, tuple(notes))


def short_runs(rows: Frame, manifest: Mapping[str, Any]) -> Frame:
    """For each row, whether its latency is infinite only because the run was too short.

    The duration and warm-up come from the row if the study varies them, and otherwise from the manifest.
    """
    scenario = manifest.get("scenario", {})
    duration, warmup = (rows.get(key, scenario.get(key, getattr(Scenario(), key))) for key in ("duration", "warmup"))
    return too_short(rows, duration - warmup) if "stuck_share" in rows else False


def mean_latencies(folder: Path, kind: str = "") -> Frame:
    """Tabulate mean latency in ms as text, with a row per combination of settings and a column per protocol.

    Means are over client sites and runs. If availability is reduced, the cell includes it: "171.2 (95.0% within 1 s)".
    Returns None if the study did not measure latency, or if it varies the weights of the client sites.
    ``kind`` selects reads or writes, and gives None unless the study has both.
    """
    frame = read_results(folder)
    if kind:
        if not frame.reindex(columns=variants(["count"])).gt(0).any().all():
            return None
        frame = frame.assign(**{AVERAGED: frame[prefixed(kind, AVERAGED)]})
        frame = frame[frame[AVERAGED].notna()]
    manifest = read_manifest(folder) or {}
    shares = manifest.get("shares", {})
    if shares is None or not {AVERAGED, "metric"} <= {*frame.columns}:
        return None
    keys = [*frame.columns[: frame.columns.get_loc("protocol")], "protocol"]
    rows = frame[(frame["metric"] == "execute") & (frame["site"] != "ALL")]
    if not len(rows):
        return None
    share = rows["site"].map(shares).fillna(1.0)
    cells = mean_by_share(rows, AVERAGED, share, keys).map(lambda ms: f"{ms:.1f}" if math.isfinite(ms) else "unbounded")
    availability = mean_by_share(rows, "in_time_share", share, keys)
    cells = cells.where(~(availability < FULL_AVAILABILITY), cells + " (" + availability.map(percent) + " within 1 s)")
    unbounded = rows.assign(short=short_runs(rows, manifest))[rows[AVERAGED].eq(math.inf)]
    cells = cells.mask(unbounded.groupby(keys)["short"].all().reindex(cells.index, fill_value=False), TOO_SHORT)
    return cells.unstack(sort=False).reset_index()


def _shares(manifest: Mapping[str, Any]) -> dict[str, float]:
    """Return the weight of each client site."""
    shares: dict[str, float] | None = manifest.get("shares", {})
    if shares is None:
        raise ConfigError(f"--y {AVERAGED}: this study varies the client sites' weights; select a site with --site")
    return shares


def _paired(lines: Lines, to: str) -> tuple[Lines, Lines]:
    """Pair each curve with the curve of the baseline protocol ``to`` that has the same settings.

    Returns the curves and their baselines under the same keys. Only seeds with a finite value in both are kept.
    """
    if to not in (protocols := list(dict.fromkeys(line.partition(", ")[0] for line in lines))):
        raise ConfigError(f"--ratio-to {to}: no such protocol in this study{did_you_mean(to, protocols)}")
    values: Lines = {}
    base: Lines = {}
    for line, points in lines.items():
        protocol, comma, rest = line.partition(", ")
        baseline = lines.get(f"{to}{comma}{rest}", {})
        if protocol == to:
            continue
        for x, runs in points.items():
            others = baseline.get(x, {})
            if seeds := [seed for seed in runs if math.isfinite(runs[seed] + others.get(seed, math.inf))]:
                values.setdefault(line, {})[x] = {seed: runs[seed] for seed in seeds}
                base.setdefault(line, {})[x] = {seed: others[seed] for seed in seeds}
    return values, base


def _validate(frame: Frame, keys: Sequence[str], spec: PlotSpec) -> None:
    measures = [name for name in frame if name not in keys and _is_number(frame[name]) and name != "seed"]
    if spec.x not in (*keys, *measures):
        choices = f": choose from {', '.join(keys)}, or a metric"
        raise ConfigError(
            f"--x {spec.x}: does not vary in this study{did_you_mean(spec.x, [*keys, *measures], choices)}"
        )
    for flag, key in (("--by", spec.by), *(("--where", key) for key in spec.where)):
        if key and key not in keys:
            raise ConfigError(f"{flag} {key}: does not vary in this study{did_you_mean(key, keys)}")
    if spec.by == spec.x:
        raise ConfigError(f"--by {spec.by}: is already on the x axis")
    if spec.y not in measures:
        if split_kind(spec.y)[1] in measures and "metric" in frame and "read_count" not in frame:
            raise ConfigError(f"--y {spec.y}: this study predates the metric; repeat it")
        raise ConfigError(f"--y {spec.y}: unknown metric{did_you_mean(spec.y, measures)}")
    for flag, name in (("--x", spec.x), ("--y", spec.y)):
        if len(frame) and not name.startswith("recovered") and frame[name].isna().all():
            raise ConfigError(f"{flag} {name}: no run of this study measured it")
    if spec.ratio_to and spec.x not in keys:
        raise ConfigError(f"--ratio-to: needs a varied setting as --x, because each protocol has its own {spec.x}")


def _is_number(column: Frame) -> bool:
    from pandas.api.types import is_numeric_dtype

    return bool(is_numeric_dtype(column))
