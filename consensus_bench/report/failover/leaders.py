"""The strip of the timeline that shows who leads when."""

from typing import Any

from consensus_bench.folder.latency_tables import ALL
from consensus_bench.report.common.drawing.bar_labels import Bar, label_bars, name_lanes
from consensus_bench.report.common.drawing.chart_data import Mark, Series, state
from consensus_bench.report.common.drawing.colours import Looks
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
    axes.set_title("Leader", loc="left", fontsize="medium", pad=2)
    name_lanes(axes, [*map(display_name, protocols)])
    for lane, protocol in enumerate(protocols):
        bars = []
        for term in records(terms[terms["protocol"] == protocol]):
            bar = Bar(max(term["time_s"], low), min(term["until_s"], high), run.places.city(term["site"]))
            if bar.start >= bar.end:
                continue
            style = {"color": looks.colour(term["site"]), "alpha": 0.4, "edgecolor": "white"}
            axes.barh(lane, bar.end - bar.start, left=bar.start, height=0.7, **style)
            mark = Mark(bar.end, lane, x_start=bar.start, row=display_name(protocol))
            state(axes, Series(f"{bar.label} leads", style["color"], [mark], pick="row"))
            bars.append(bar)
        label_bars(axes, lane, sorted(bars), only_inside=True)  # a name in a gap would deny that nobody leads
