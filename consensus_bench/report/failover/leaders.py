"""The strip of the timeline that shows who leads when."""

from typing import Any

from consensus_bench.folder.latency_tables import ALL
from consensus_bench.report.common.drawing.chart_data import Mark, Series, state
from consensus_bench.report.common.drawing.colours import Looks
from consensus_bench.report.common.outcomes.faults import CHARACTER_INCHES
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.formatting import display_name
from consensus_bench.report.frames import Frame, records, split_by


def typical_leaders(run: FailoverResults, fault: str) -> Frame:
    """Return the terms of each protocol's trial with the median time down. Times count from its fault."""
    whole = run.failover[(run.failover["fault"] == fault) & (run.failover["site"] == ALL)]
    by_protocol = split_by(whole.sort_values("total_downtime_ms", kind="stable"), "protocol")
    medians = [(name, own["seed"].iloc[(len(own) - 1) // 2]) for name, own in by_protocol.items()]

    terms = run.leaders[run.leaders["fault"] == fault]
    terms = terms[terms.set_index(["protocol", "seed"]).index.isin(medians)]
    if not len(terms):
        return terms
    fault_s = terms.join(run.fault_starts_ms(fault), on=["protocol", "seed"])["start_ms"] / 1000
    return terms.assign(time_s=terms["time_s"] - fault_s, until_s=terms["until_s"] - fault_s)


def leader_lanes(axes: Any, run: FailoverResults, terms: Frame) -> None:
    """Draw a lane per protocol and a bar per term, with the colour and the name of the leader's site."""
    protocols = [name for name in run.protocols if name in {*terms["protocol"]}]
    looks = Looks(run.recorded.sites)
    low, high = axes.get_xlim()
    characters_per_s = 0.8 * axes.figure.get_figwidth() / CHARACTER_INCHES / (high - low)
    for term in records(terms):
        start, end = max(term["time_s"], low), min(term["until_s"], high)
        if start >= end:
            continue
        lane = protocols.index(term["protocol"])
        city = run.places.city(term["site"])
        style = {"color": looks.colour(term["site"]), "alpha": 0.4, "edgecolor": "white"}
        axes.barh(lane, end - start, left=start, height=0.7, **style)
        mark = Mark(end, lane, x_start=start, row=display_name(term["protocol"]))
        state(axes, Series(f"{city} leads", style["color"], [mark], pick="row"))

        room = int((end - start) * characters_per_s)
        if room > 2:
            name = city if len(city) <= room else f"{city[: room - 1]}…"
            axes.text((start + end) / 2, lane, name, ha="center", va="center", fontsize=8, clip_on=True)
    axes.set_yticks(range(len(protocols)), [f"{display_name(name)} leader" for name in protocols])
    axes.set_ylim(len(protocols) - 0.4, -0.6)
    axes.grid(axis="y", visible=False)
