"""The charts of a comparison. Each function draws into the given axes; ``figures.py`` lays them out."""

from __future__ import annotations

import math
import textwrap
from typing import Any, Final

from consensus_bench.report.common.caveats import FULL_AVAILABILITY, infinite_labels
from consensus_bench.report.common.faults import FAULT
from consensus_bench.report.common.formatting import Places, display_name
from consensus_bench.report.common.style import BOUND, line, look
from consensus_bench.report.compare.latency import CAUSES, breakdown_at
from consensus_bench.report.compare.significance import MIN_SAMPLES
from consensus_bench.report.compare.summary import availability_label, overall, sites_of
from consensus_bench.report.load import Run

CAUSE_COLOURS: Final = ("#c9d1d8", "#333333", "#E69F00", "#CC79A7")


def _marks(number: int) -> dict[str, Any]:
    """Return a protocol's marker style. The first protocol's marker is larger, so that others do not hide it."""
    return {**look(number), "ms": 7 if number == 0 else 4.5}


def _row_y(run: Run, site: str, protocol: str) -> float:
    """Return the y coordinate of a protocol within its site's row."""
    return run.client_sites.index(site) + 0.84 * ((run.protocols.index(protocol) + 0.5) / len(run.protocols) - 0.5)


def _site_axis(axes: Any, run: Run) -> None:
    places = Places(run.manifest)
    axes.set_yticks(range(len(run.client_sites)), [textwrap.fill(places.city(site), 14) for site in run.client_sites])
    axes.set_ylim(len(run.client_sites) - 0.5, -0.5)
    axes.set_xlim(left=0)
    axes.grid(axis="y", visible=False)


def _annotate(axes: Any, text: str, x: float, y: float) -> None:
    axes.annotate(text, (x, y), (4, 0), textcoords="offset points", va="center", fontsize="small")


def _throughput_axis(axes: Any) -> None:
    axes.set_xlim(left=0)
    axes.locator_params(axis="x", nbins=5)
    axes.xaxis.set_major_formatter(lambda ops, _: f"{ops / 1000:g}k" if ops >= 1000 else f"{ops:g}")
    axes.set_xlabel("throughput, ops/s")


def latency_by_site(axes: Any, run: Run) -> None:
    """Draw p50 (marker), p99 (end of the line, given enough samples) and the lower bound by site and protocol."""
    sites, labels = sites_of(run), infinite_labels(run)
    for number, protocol in enumerate(run.protocols):
        rows = sites[sites["protocol"] == protocol]
        y = [_row_y(run, site, protocol) for site in rows["site"]]
        ends = rows["p99_ms"].where(rows["count"] >= MIN_SAMPLES["p99_ms"], rows["p50_ms"])
        axes.hlines(y, rows["p50_ms"], ends, color=look(number)["color"], lw=2)
        axes.plot(rows["p50_ms"], y, ls="", ms=5.5, label=display_name(protocol), **look(number))
        for (_, r), end, at in zip(rows.iterrows(), ends, y, strict=True):
            notes = [availability_label(r)] if r["in_time_share"] < FULL_AVAILABILITY else []
            notes += [f"{'p50' if math.isinf(r['p50_ms']) else 'p99'} {labels[protocol]}"] if math.isinf(end) else []
            if notes:
                _annotate(axes, ", ".join(notes), max(filter(math.isfinite, (0, r["p50_ms"], end))), at)
                axes.set_xmargin(0.5)
    if len(run.bounds):
        floors = run.bounds.groupby("site")["floor_ms"].min().reindex(run.client_sites).reset_index(drop=True)
        axes.vlines(floors, floors.index - 0.42, floors.index + 0.42, color=BOUND, ls=":", label="lower bound")
    _site_axis(axes, run)
    axes.set_xlabel("execution latency, ms: p50 (marker) to p99")


def breakdown(axes: Any, run: Run, name: str) -> None:
    """Draw the percentile ``name`` as a stacked bar for each site and protocol."""
    rows = breakdown_at(run, name)
    y = [_row_y(run, row.site, row.protocol) for row in rows.itertuples()]
    left = 0 * rows["total_ms"]
    for (column, label), colour in zip(CAUSES.items(), CAUSE_COLOURS, strict=True):
        axes.hlines(y, left, left + rows[column], color=colour, lw=9, capstyle="butt", label=label)
        left = left + rows[column]
    for row, at in zip(rows.itertuples(), y, strict=True):
        _annotate(axes, display_name(row.protocol), row.total_ms, at)
    _site_axis(axes, run)
    axes.set_xlim(0, 1.35 * rows["total_ms"].max() or 1)
    axes.set_xlabel(f"{name} execution latency, ms")


def distribution(axes: Any, run: Run, tail: bool = False) -> None:
    """Draw the latency CDF or, with ``tail``, its complement on a log scale.

    The CDF stays below 100 % if the run was too short to measure the latency of some operations.
    """
    import numpy as np

    table = overall(run)
    for number, protocol in enumerate(run.protocols):
        values, slower = run.latency_survival(protocol)
        if not len(values):
            continue
        body_indexes = np.linspace(0, len(values) - 1, 400)
        tail_indexes = len(values) - np.geomspace(1, len(values), 200)
        keep = np.unique(np.concatenate([body_indexes, tail_indexes]).astype(int))
        row = table.loc[protocol]
        label = display_name(protocol) + (
            f", {availability_label(row)}" if row["in_time_share"] < FULL_AVAILABILITY else ""
        )
        shares = np.append(1.0, slower) if tail else 1 - slower
        axes.step(values[keep], shares[keep], where="post", label=label, **line(number))
    if tail:
        axes.set_yscale("log")
        axes.minorticks_off()
    else:
        axes.set_ylim(0, 1.01)
    axes.yaxis.set_major_formatter(lambda share, _: f"{100 * share:g} %")
    axes.set_xlim(left=0)
    axes.set(xlabel="execution latency, ms", ylabel=f"share {'slower' if tail else 'faster'}")


def maximum(axes: Any, run: Run) -> None:
    """Draw each protocol's maximum throughput as a bar."""
    ops = run.by_protocol(run.throughput)["max_throughput_ops"]
    bars = axes.barh(range(len(ops)), ops, 0.6, color=[look(number)["color"] for number in range(len(ops))])
    axes.bar_label(bars, fmt="{:,.0f}", padding=3)
    axes.set_yticks(range(len(ops)), [textwrap.fill(display_name(name), 14) for name in ops.index])
    axes.invert_yaxis()
    axes.set_xmargin(0.25)
    axes.grid(axis="y", visible=False)
    _throughput_axis(axes)


def load(axes: Any, run: Run, name: str) -> None:
    """Draw the percentile ``name`` against achieved throughput, with one line per seed.

    Unbounded latency is drawn as a dotted line to an open marker at the top.
    """
    levels = run.load.sort_values("offered_ops", kind="stable")
    ms = levels[f"{name}_ms"]
    levels = levels.assign(ms=ms.mask(levels["saturated"].eq(1), math.inf) if "saturated" in levels else ms)
    top = 1.5 * max(filter(math.isfinite, levels["ms"]), default=1) or 1
    for number, protocol in enumerate(run.protocols):
        style = _marks(number)
        for i, (_, rows) in enumerate(levels[levels["protocol"] == protocol].groupby("seed", sort=False)):
            ops, unbounded = rows["throughput_ops"], rows["ms"].eq(math.inf)
            axes.plot(ops, rows["ms"], label="_" if i else display_name(protocol), **style)
            if unbounded.any():
                axes.plot(ops, rows["ms"].clip(upper=top), ls=":", lw=1, color=style["color"])
                axes.plot(ops[unbounded], [top] * unbounded.sum(), ls="", mfc="none", clip_on=False, **style)
    axes.set(ylim=(0, top), ylabel=f"{name} execution latency, ms")
    _throughput_axis(axes)


def crash(axes: Any, run: Run) -> None:
    """Draw total throughput around the leader crash, averaged over trials."""
    for number, protocol in enumerate(run.protocols):
        if len(rows := run.crash_timeline[run.crash_timeline["protocol"] == protocol]):
            axes.step(
                rows["time_s"], rows["throughput_ops"], where="post", label=display_name(protocol), **line(number)
            )
    axes.axvline(0, color=FAULT, lw=1)
    axes.set_ylim(bottom=0)
    axes.set(xlabel="time since the crash, s", ylabel="throughput, ops/s")


def conflict(axes: Any, run: Run) -> None:
    """Draw mean execution latency (solid) and commit latency (dotted) by conflict rate."""
    for number, protocol in enumerate(run.protocols):
        name = display_name(protocol)
        curves = [(run.conflict, "execute", "-", name), (run.conflict, "commit", ":", "_")]
        if len(published := run.conflict_published) and protocol in {*published["protocol"]}:
            curves.append((published, "execute", "--", f"{name}, published order"))
        for sweep, metric, dash, label in curves:
            rows = sweep[(sweep["protocol"] == protocol) & (sweep["metric"] == metric)]
            mean = rows.groupby("conflict_percent")["mean_ms"].mean()
            axes.plot(mean.index, mean, ls=dash, label=label, **_marks(number))
    axes.plot([], [], ls=":", color=BOUND, label="commit")
    axes.set_ylim(bottom=0)
    axes.set(xlabel="operations on the hot key, %", ylabel="mean latency, ms")


def fast_path(axes: Any, run: Run) -> None:
    """Draw the share of commands on the fast path by conflict rate."""
    for number, protocol in enumerate(run.protocols):
        rows = run.conflict[run.conflict["protocol"] == protocol]
        if len(fast := rows.groupby("conflict_percent")["fast_share"].mean().dropna()):
            axes.plot(fast.index, fast * 100, label=display_name(protocol), **_marks(number))
    axes.set(xlabel="operations on the hot key, %", ylabel="commands on the fast path, %", ylim=(-3, 103))


def timeline(axes: Any, run: Run) -> None:
    """Draw total throughput for each full second under load, averaged over seeds."""
    data = run.timeline[run.timeline["second"] < max(1, int(run.manifest["scenario"].get("duration", 86_400)))]
    for number, protocol in enumerate(run.protocols):
        rows = data[data["protocol"] == protocol]
        total = rows.groupby(["seed", "second"], observed=True)["completed_ops"].sum().groupby("second").mean()
        if len(total):
            total = total.reindex(range(int(total.index.max()) + 1), fill_value=0)
            axes.stairs(total, range(len(total) + 1), baseline=None, label=display_name(protocol), **line(number))
    axes.set_ylim(bottom=0)
    if len(data):
        axes.set_xlim(0, int(data["second"].max()) + 1)
    axes.set_ylabel("throughput, ops/s")
