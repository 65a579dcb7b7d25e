"""The charts of a comparison. Each function draws into the given axes; ``figures.py`` lays them out."""

from __future__ import annotations

import math
import textwrap
from typing import Any, Final

from consensus_bench.report.common.caveats import FULL_AVAILABILITY, infinite_labels
from consensus_bench.report.common.colours import Looks
from consensus_bench.report.common.faults import FAULT
from consensus_bench.report.common.formatting import Places, display_name
from consensus_bench.report.common.style import BOUND
from consensus_bench.report.compare.latency import CAUSES, breakdown_at
from consensus_bench.report.compare.significance import MIN_SAMPLES
from consensus_bench.report.compare.stale_reads import labelled
from consensus_bench.report.compare.summary import availability_label, latency_name, lower_bounds, overall, sites_of
from consensus_bench.report.frames import indexed_rows, records
from consensus_bench.report.load import Run

CAUSE_COLOURS: Final = ("#c9d1d8", "#333333", "#E69F00", "#CC79A7")


def _latency(run: Run) -> str:
    return latency_name(run).lower()


def _name(run: Run, protocol: str) -> str:
    """The panels of reads and writes share a legend, so there the title names the protocols with stale reads."""
    return display_name(protocol) if run.operation_kind else labelled(run, protocol)


def _row_y(run: Run, site: str, protocol: str) -> float:
    """Return the y coordinate of a protocol within its site's row."""
    return run.client_sites.index(site) + 0.84 * ((run.protocols.index(protocol) + 0.5) / len(run.protocols) - 0.5)


def _site_axis(axes: Any, run: Run) -> None:
    places = Places(run.recorded)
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
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        rows = sites[sites["protocol"] == protocol]
        y = [_row_y(run, site, protocol) for site in rows["site"]]
        ends = rows["p99_ms"].where(rows["count"] >= MIN_SAMPLES["p99_ms"], rows["p50_ms"])
        axes.hlines(y, rows["p50_ms"], ends, color=looks.colour(protocol), lw=2, label="_: p50 to p99")
        axes.plot(
            rows["p50_ms"],
            y,
            ls="",
            label=_name(run, protocol),
            clip_on=False,
            **looks.marks(protocol) | {"ms": 5.5},
        )
        for r, end, at in zip(records(rows), ends, y, strict=True):
            notes = [availability_label(r)] if r["in_time_share"] < FULL_AVAILABILITY else []
            if math.isinf(end):
                notes.append(f"{'p50' if math.isinf(r['p50_ms']) else 'p99'} {labels[protocol]}")
            if notes:
                _annotate(axes, ", ".join(notes), max(filter(math.isfinite, (0, r["p50_ms"], end))), at)
                axes.set_xmargin(0.5)
    if floors := lower_bounds(run):
        middles = [*map(run.client_sites.index, floors)]
        tops, bottoms = ([middle + side for middle in middles] for side in (-0.42, 0.42))
        axes.vlines([*floors.values()], tops, bottoms, color=BOUND, ls=":", label="lower bound")
    _site_axis(axes, run)
    axes.set_xlabel(f"{_latency(run)}, ms: p50 (marker) to p99")


def breakdown(axes: Any, run: Run, name: str) -> None:
    """Draw the percentile ``name`` as a stacked bar for each site and protocol."""
    rows = breakdown_at(run, name)
    y = [_row_y(run, row["site"], row["protocol"]) for row in records(rows)]
    left = 0 * rows["total_ms"]
    for (column, label), colour in zip(CAUSES.items(), CAUSE_COLOURS, strict=True):
        axes.hlines(y, left, left + rows[column], color=colour, lw=9, capstyle="butt", label=label)
        left = left + rows[column]
    for row, at in zip(records(rows), y, strict=True):
        _annotate(axes, display_name(row["protocol"]), row["total_ms"], at)
    for y_at, site in enumerate(run.client_sites):
        if site not in {*rows["site"]}:
            _annotate(axes, "too few operations, or unbounded", 0, y_at)
    _site_axis(axes, run)
    axes.set_xlim(0, 1.35 * rows["total_ms"].max() or 1)
    axes.set_xlabel(f"{name} {_latency(run)}, ms")


def distribution(axes: Any, run: Run, tail: bool = False) -> None:
    """Draw the latency CDF or, with ``tail``, its complement on a log scale.

    The CDF stays below 100 % if the run was too short to measure the latency of some operations.
    """
    import numpy as np

    totals = indexed_rows(overall(run))
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        values, slower = run.latency_survival(protocol)
        if not len(values):
            continue
        body_indexes = np.linspace(0, len(values) - 1, 400)
        tail_indexes = len(values) - np.geomspace(1, len(values), 200)
        keep = np.unique(np.concatenate([body_indexes, tail_indexes]).astype(int))
        label = _name(run, protocol)
        if totals[protocol]["in_time_share"] < FULL_AVAILABILITY:
            label += f", {availability_label(totals[protocol])}"
        shares = np.append(1.0, slower) if tail else 1 - slower
        axes.step(values[keep], shares[keep], where="post", label=label, **looks.line(protocol))
    if tail:
        axes.set_yscale("log")
        axes.minorticks_off()
    else:
        axes.set_ylim(0, 1.01)
    axes.yaxis.set_major_formatter(lambda share, _: f"{100 * share:g} %")
    axes.set_xlim(left=0)
    axes.set(xlabel=f"{_latency(run)}, ms", ylabel=f"share {'slower' if tail else 'faster'}")


def maximum(axes: Any, run: Run) -> None:
    """Draw each protocol's maximum throughput as a bar."""
    ops = run.by_protocol(run.throughput)["max_throughput_ops"]
    bars = axes.barh(range(len(ops)), ops, 0.6, color=[*map(Looks(run.protocols).colour, ops.index)])
    axes.bar_label(bars, fmt="{:,.0f}", padding=3)
    axes.set_yticks(range(len(ops)), [textwrap.fill(labelled(run, name), 14) for name in ops.index])
    axes.invert_yaxis()
    axes.set_xmargin(0.25)
    axes.grid(axis="y", visible=False)
    _throughput_axis(axes)


def load(axes: Any, run: Run, name: str) -> None:
    """Draw the percentile ``name`` against achieved throughput, with one line per seed.

    Unbounded latency is drawn as a dotted line to an open marker at the top.
    """
    levels = run.load.sort_values("offered_ops", kind="stable")
    ms = levels[f"{name}_ms"].mask(levels["count"] < MIN_SAMPLES.get(f"{name}_ms", 0))
    levels = levels.assign(ms=ms.mask(levels["saturated"].eq(1), math.inf) if "saturated" in levels else ms)
    top = 1.5 * max(filter(math.isfinite, levels["ms"]), default=1) or 1
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        style = looks.marks(protocol)
        for i, (_, rows) in enumerate(levels[levels["protocol"] == protocol].groupby("seed", sort=False)):
            ops, unbounded = rows["throughput_ops"], rows["ms"].eq(math.inf)
            axes.plot(ops, rows["ms"], label="_" if i else _name(run, protocol), **style)
            if unbounded.any():
                axes.plot(ops, rows["ms"].clip(upper=top), ls=":", lw=1, color=style["color"], label="_guide")
                axes.plot(
                    ops[unbounded], [top] * unbounded.sum(), ls="", mfc="none", clip_on=False, label="_guide", **style
                )
    axes.set(ylim=(0, top), ylabel=f"{name} {_latency(run)}, ms")
    if not levels["ms"].map(math.isfinite).any():
        axes.set_yticks([])
        if levels["ms"].isna().all():
            axes.text(0.5, 0.5, "too few operations", ha="center", transform=axes.transAxes)
            axes.set_xlim(right=levels["throughput_ops"].max() or 1)
    _throughput_axis(axes)


def crash(axes: Any, run: Run) -> None:
    """Draw total throughput around the leader crash, averaged over trials."""
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        if len(rows := run.crash_timeline[run.crash_timeline["protocol"] == protocol]):
            axes.step(
                rows["time_s"],
                rows["throughput_ops"],
                where="post",
                label=display_name(protocol),
                **looks.line(protocol),
            )
    axes.axvline(0, color=FAULT, lw=1)
    axes.set_ylim(bottom=0)
    axes.set(xlabel="time since the crash, s", ylabel="throughput, ops/s")


def conflict(axes: Any, run: Run) -> None:
    """Draw mean execution latency (solid) and commit latency (dotted) by conflict rate."""
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        name, style = _name(run, protocol), looks.marks(protocol)
        curves = [(run.conflict, "execute", name, style), (run.conflict, "commit", "_: commit", style | {"ls": ":"})]
        if len(published := run.conflict_published) and protocol in {*published["protocol"]}:
            other = {"ls": (0, (3, 1.5)), "color": _darker(style["color"]), "marker": "x", "ms": 6}
            curves.append((published, "execute", f"{name}, published order", style | other))
        for sweep, metric, label, look in curves:
            rows = sweep[(sweep["protocol"] == protocol) & (sweep["metric"] == metric)]
            mean = rows.groupby("conflict_percent")["mean_ms"].mean()
            axes.plot(mean.index, mean, label=label, **look)
    axes.plot([], [], ls=":", color=BOUND, label="commit")
    axes.set_ylim(bottom=0)
    axes.set(
        xlabel="operations on the hot key, %",
        ylabel=" ".join(filter(None, ("mean", run.operation_kind, "latency, ms"))),
    )


def _darker(colour: str) -> str:
    from matplotlib.colors import to_hex, to_rgb

    red, green, blue = (0.4 * channel for channel in to_rgb(colour))
    return to_hex((red, green, blue))


def fast_path(axes: Any, run: Run) -> None:
    """Draw the share of commands on the fast path by conflict rate."""
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        rows = run.conflict[run.conflict["protocol"] == protocol]
        if len(fast := rows.groupby("conflict_percent")["fast_share"].mean().dropna()):
            axes.plot(fast.index, fast * 100, label=display_name(protocol), **looks.marks(protocol))
    axes.set(xlabel="operations on the hot key, %", ylabel="commands on the fast path, %", ylim=(-3, 103))


def timeline(axes: Any, run: Run) -> None:
    """Draw total throughput for each full second under load, averaged over seeds."""
    data = run.timeline[run.timeline["second"] < max(1, int(run.recorded.scenario.duration))]
    looks = Looks(run.protocols)
    for protocol in run.protocols:
        rows = data[data["protocol"] == protocol]
        total = rows.groupby(["seed", "second"], observed=True)["completed_ops"].sum().groupby("second").mean()
        if len(total):
            total = total.reindex(range(int(total.index.max()) + 1), fill_value=0)
            axes.stairs(
                total, range(len(total) + 1), baseline=None, label=display_name(protocol), **looks.line(protocol)
            )
    axes.set_ylim(bottom=0)
    if len(data):
        axes.set_xlim(0, int(data["second"].max()) + 1)
    axes.set_ylabel("throughput, ops/s")
