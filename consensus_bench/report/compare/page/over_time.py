"""The section of a comparison's report on its faults and leader changes."""

from collections.abc import Iterator
from typing import Final

from consensus_bench.report.common.outcomes.faults import effects, kind_descriptions, rows_of, shown_faults
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.setup.members import membership_changes
from consensus_bench.report.compare.plots.over_time import before_and_after
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.document.blocks import Block, Figure, Fold, Part, Table, Text, method
from consensus_bench.report.formatting import under_each
from consensus_bench.report.frames import records

TIMELINES: Final = ("timeline", "latency_timeline")


def timeline_figure(run: ComparisonFolder, name: str) -> Figure:
    """Return one of the ``TIMELINES``. Its caption explains only the marks that it has."""
    has_faults = len(run.faults) > 0
    if name == "timeline":
        return Figure(name, "Throughput over time." + " Faults are shaded." * has_faults)
    marks = " Red: a fault." * has_faults + " Triangle: a new leader." * (len(run.leader_changes) > 0)
    return Figure(name, f"Latency over time.{marks}")


def over_time_section(run: ComparisonFolder) -> Part:
    """Build the section. The run must have faults or leader changes."""
    outcomes = " ".join(f"{line[0].upper()}{line[1:]}." for line in effects(run))
    has_faults = len(run.faults) > 0 or bool(run.recorded.scenario.faults)
    figures = (timeline_figure(run, name) for name in TIMELINES)
    blocks = [Text(outcomes or _elections(run), "lead"), *figures, *_before_and_after(run), *_logs(run)]
    return Part("faults", "Faults" if has_faults else "Leader changes", blocks)


def _before_and_after(run: ComparisonFolder) -> Iterator[Block]:
    if len(run.operations) and len(changes := membership_changes(run)):
        yield before_and_after(run, changes)
    elif len(run.operations) and len(run.faults):
        table = before_and_after(run, run.faults)
        if periods := table.columns[table.texts :]:
            yield Fold(f"Latency {' and '.join(periods)}", [table])


def _logs(run: ComparisonFolder) -> Iterator[Block]:
    if len(run.faults):
        columns = ["fault", "target", "from s", "to s", "runs", "runs affected"]
        yield Fold("Injected faults", [Table("", columns, rows_of(shown_faults(run)), texts=2)])
    if len(run.leader_changes):
        city = Places(run.recorded).city
        elections = records(run.in_order(run.leader_changes))
        rows = [[each["protocol"], each["seed"], city(each["site"]), f"{each['time_s']:.3f}"] for each in elections]
        yield Fold("Leader changes", [Table("", ["protocol", "seed", "new leader", "at s"], rows, 3, grouped=True)])
    if len(run.faults):
        yield method(kind_descriptions(run.faults, run.recorded))


def _elections(run: ComparisonFolder) -> str:
    if not len(run.leader_changes):
        return ""
    counts = run.leader_changes["protocol"].value_counts()
    by_protocol = {protocol: str(counts.get(protocol, "none")) for protocol in run.protocols}
    return f"Leader changes in all runs together: {under_each(by_protocol)}."
