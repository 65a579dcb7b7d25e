"""The sections of a comparison's report, in order."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Any, Final, Literal

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES, WAITS
from consensus_bench.report.common.checks import verification
from consensus_bench.report.common.downtime_phases import BY_PHASE
from consensus_bench.report.common.faults import effects, kind_descriptions, rows_of, with_cities
from consensus_bench.report.common.formatting import Places, display_name, joined, under_each
from consensus_bench.report.common.groups import LONGEST_WAIT, has_several_groups, machine_tables
from consensus_bench.report.common.impact import DOWNTIME, crash_table
from consensus_bench.report.common.members import membership_changes
from consensus_bench.report.common.page import Section, Table, collapsed, latency_cell, number
from consensus_bench.report.common.roles import counting_notes
from consensus_bench.report.common.settings import settings
from consensus_bench.report.compare.best import latency_leaders
from consensus_bench.report.compare.capacity import RESOURCES, throughput_section
from consensus_bench.report.compare.causes_section import causes_section, has_causes
from consensus_bench.report.compare.conclusions import sweep_sentences, throughput_verdict
from consensus_bench.report.compare.distributions import contended_median_ms, has_two_kinds_of_key, trial_times
from consensus_bench.report.compare.latency import conflict_levels, has_commits, latency_section
from consensus_bench.report.compare.metrics import metrics_section
from consensus_bench.report.compare.opening import TIMELINES, opening
from consensus_bench.report.compare.over_time import before_and_after
from consensus_bench.report.compare.recovery import crash_causes, has_recoveries, longer_tails, recovery_notes
from consensus_bench.report.compare.rows import score_rows
from consensus_bench.report.compare.significance import MIN_SAMPLES, percentile
from consensus_bench.report.compare.step_by_step import step_by_step
from consensus_bench.report.compare.summary import kinds_of, with_kind
from consensus_bench.report.compare.verdicts import without_too_fast
from consensus_bench.report.frames import indexed_rows, records
from consensus_bench.report.live import live_sections
from consensus_bench.report.load import ComparisonFolder

_CONFLICTS: Final = (
    "The conflict rate is the share of operations on one hot key. For the rest, each closed-loop client uses its "
    "own key. Without a leader, a conflict may cost a second round trip (the slow path) or a wait for other commands. "
    "Where the scorecard has a longer measurement of a rate, it replaces that of conflict.csv."
)
_SAMPLES_BY_KEY: Final = {"p50": 20, "p90": 100, "p99": MIN_SAMPLES["p99_ms"]}
_OWN_ORDER: Final = (
    "The default order of dependencies is this project's own; no published measurement validates it. The original one "
    "(--set execution_order=published) executes a dependency cycle as a whole, which can starve a hot key."
)


def sections(run: ComparisonFolder) -> list[Section]:
    """Build the report of one comparison, without the sections for which it has no results.

    Runs that failed a check are excluded from the results.
    """
    has_results = len(run.summary) > 0
    is_shown = {
        opening: True,
        causes_section: has_causes(run),
        step_by_step: has_results,
        metrics_section: len(run.metrics) > 0,
        _over_time: has_results and bool(len(run.faults) or run.recorded.scenario.faults or len(run.leader_changes)),
        _conflict: len(run.conflict) > 0,
        latency_section: has_results,
        _keys: has_two_kinds_of_key(run),
        _throughput: len(run.load) > 0 or len(run.capacity) > 0,
        _failover: len(run.crash) > 0,
        _resources: has_results,
        verification: True,
        settings: True,
    }
    scorecard, *others = (build(run) for build in is_shown if is_shown[build])

    for section in others:
        # A figure that the scorecard shows is not repeated.
        section.figures = [(name, caption) for name, caption in section.figures if name not in scorecard.figure_names]
        is_passed_check = section.key == "checks" and not run.recorded.violations
        has_only_tables_left = section.key == "causes" and not section.figures
        if section.key == "settings" or is_passed_check or has_only_tables_left:
            section.collapsed = True
    return [*live_sections(run.folder, run.recorded), scorecard, *others]


def _over_time(run: ComparisonFolder) -> Section:
    outcomes = " ".join(f"{line[0].upper()}{line[1:]}." for line in effects(run))
    has_faults = len(run.faults) > 0 or bool(run.recorded.scenario.faults)
    section = Section("faults", "Faults" if has_faults else "Leader changes", result=outcomes or _elections(run))
    section.figures = [*TIMELINES.items()]
    if len(run.operations) and len(changes := membership_changes(run)):
        section.tables.append(before_and_after(run, changes))
    elif len(run.operations) and len(run.faults):
        section.tables.append(collapsed(before_and_after(run, run.faults), "Latency before and after"))
    if len(run.faults):
        columns = ["fault", "target", "from s", "to s", "runs", "runs affected"]
        rows = rows_of(with_cities(run.faults, Places(run.recorded)))
        section.tables.append(Table("", columns, rows, texts=2, collapsed="Injected faults"))
        section.notes += kind_descriptions(run.faults, run.recorded)
    if len(run.leader_changes):
        city = Places(run.recorded).city
        elections = records(run.in_order(run.leader_changes))
        rows = [[each["protocol"], each["seed"], city(each["site"]), f"{each['time_s']:.3f}"] for each in elections]
        columns = ["protocol", "seed", "new leader", "at s"]
        section.tables.append(Table("", columns, rows, texts=3, grouped=True, collapsed="Leader changes"))
    return section


def _elections(run: ComparisonFolder) -> str:
    if not len(run.leader_changes):
        return ""
    counts = run.leader_changes["protocol"].value_counts()
    by_protocol = {protocol: str(counts.get(protocol, "none")) for protocol in run.protocols}
    return f"Leader changes in all runs together: {under_each(by_protocol)}."


def _throughput(run: ComparisonFolder) -> Section:
    section = throughput_section(run)
    maxima = [row for row in score_rows(run) if row.topic == "throughput"]
    sentences = [each.text for each in throughput_verdict(run)]
    sentences += [f"{row.label.strip().capitalize()}: {under_each(row.cells)}." for row in maxima]
    section.result = " ".join(sentences)
    section.text = _standing(run, "load")
    return section


def _standing(run: ComparisonFolder, sweep: Literal["conflict", "load"]) -> list[str]:
    if not (sentences := sweep_sentences(run, sweep)):
        return []
    rivals = joined(display_name(name) for name in without_too_fast(run).protocols if name not in latency_leaders(run))
    return [f"Against {rivals}, {' '.join(sentences)}"]


def _outages(run: ComparisonFolder) -> Iterator[tuple[str, str, str]]:
    """Yield the name of each kind of trial, and the protocols' medians and numbers of trials."""
    names = dict(
        zip(
            RECOVERIES,
            ("on private keys", "for an operation that the crash interrupted", "on the hot key"),
            strict=True,
        )
    )
    names |= dict(zip(WAITS, ("on private keys", "on the hot key"), strict=True))
    for row in score_rows(run):
        if row.key in names and len(trials := trial_times(run, row.key)):
            counts = {name: str((trials["protocol"] == name).sum()) for name in run.protocols}
            yield names[row.key], under_each(row.cells), under_each(counts)


def _failover(run: ComparisonFolder) -> Section:
    section = Section("failover", "Failover", collapsed=True)
    has_groups = has_several_groups(run.recorded)
    outages = [*_outages(run)]

    measure = "longest wait" if has_groups else "downtime"
    sentences = [f"Median {measure} {where}: {times}." for where, times, _ in outages]
    if has_recoveries(run) and len(run.scorecard_samples):
        tails = longer_tails(run)
        if tails:
            slow, quick = tails[0]
            sentences.append(f"{display_name(slow)} has more long outages than {display_name(quick)}.")
    section.result = " ".join(sentences)

    notes = recovery_notes(run)
    setup = [f"{', '.join(notes).capitalize()}."] if notes else []
    setup += [f"Trials {where}: {counts}." for where, _, counts in outages]
    section.text = [" ".join(each) for each in (crash_causes(run), setup) if each]

    section.figures = [
        ("downtime_by_phase", BY_PHASE),
        ("downtime_contended", "Writes to the hot key, at the worst of the other sites."),
    ]
    section.tables.append(collapsed(_crashes_by_site(run), "By site"))

    definition = LONGEST_WAIT if has_groups else DOWNTIME
    section.notes += [
        definition,
        "In a leaderless protocol, the replica at the site of --leader crashes. The command "
        "'consensus-bench failover' runs other faults.",
    ]
    return section


def _crashes_by_site(run: ComparisonFolder) -> Table:
    cities = {site: Places(run.recorded).city(site) for site in run.client_sites}
    table = crash_table(run.in_order(run.crash), cities)
    if not has_recoveries(run) and not has_several_groups(run.recorded):
        return table

    def without_gap(cells: Sequence[str]) -> list[str]:  # the gaps of these few trials would be a second downtime
        gap_column = 2
        return [cell for column, cell in enumerate(cells) if column != gap_column]

    caption = "Mean latency before the crash and after the recovery."
    rows = [without_gap(row) for row in table.rows]
    return Table(caption, without_gap(table.columns), rows, texts=2, grouped=True)


def _conflict(run: ComparisonFolder) -> Section:
    section = Section("conflict", "Conflicts", notes=[_CONFLICTS], result=" ".join(_standing(run, "conflict")))
    section.figures = [
        ("conflict", "Mean latency by conflict rate."),
        ("conflict_p99", "Tail latency by conflict rate."),
    ]
    if any(options.get("execution_order") == "pairwise" for options in run.recorded.options.values()):
        section.notes.append(_OWN_ORDER)
    section.notes += counting_notes(run.recorded)
    section.tables += map(_conflict_table, (run, *kinds_of(run, "conflict")))
    return section


def _keys(run: ComparisonFolder) -> Section:
    section = Section("keys", "Keys", collapsed=True)
    section.figures = [("keys", f"Latency by key, with {run.recorded.workload.conflict:g} % on the hot key.")]
    if (by_key := _by_key(run)).rows:
        section.tables.append(by_key)
    else:
        medians = {protocol: latency_cell(contended_median_ms(run, protocol)) for protocol in run.protocols}
        section.result = f"Median latency on the hot key: {under_each(medians)}."
    return section


def _by_key(run: ComparisonFolder) -> Table:
    """Tabulate the percentiles on private keys and on the hot key for which every protocol has enough samples."""
    rows = []
    for keys, label in (("private", "Private keys"), ("contended", "Hot key")):
        if f"{keys}_count" in run.scorecard:
            card = run.by_protocol(run.scorecard)
            for name, least in _SAMPLES_BY_KEY.items():
                if card[f"{keys}_count"].min() >= least:
                    rows.append([f"{label}, {name}", *map(latency_cell, card[f"{keys}_{name}_ms"])])
    return Table("", ["Latency at the client", *map(display_name, run.protocols)], rows)


def _conflict_table(run: ComparisonFolder) -> Table:
    metrics = ("commit", "execute") if has_commits(run) else ("execute",)
    wide: dict[tuple[str, str, float], dict[str, Any]] = {}
    for r in records(conflict_levels(run)):
        cell = wide.setdefault((str(r["protocol"]), str(r["seed"]), float(r["conflict_percent"])), {})
        cell[str(r["metric"])] = r
    seeds = run.conflict["seed"].unique()
    rows = []
    for (protocol, seed, level), cell in wide.items():
        fast = cell["commit"]["fast_share"]
        row = [protocol, seed] if len(seeds) > 1 else [protocol]
        row += [f"{level:g}", "" if math.isnan(fast) else f"{fast:.1%}"]
        for metric in metrics:
            row += [percentile(cell[metric], "mean_ms"), percentile(cell[metric], "p99_ms")]
        rows.append(row)
    columns = ["protocol", *(["seed"] if len(seeds) > 1 else []), "conflict rate %", "fast path"]
    columns += [f"{metric} {name} ms" for metric in metrics for name in ("mean", "p99")]
    rows = _merged(rows, columns.index("conflict rate %"))
    return Table("", columns, rows, grouped=True, collapsed=with_kind(run, "Latency by conflict rate"))


def _merged(rows: list[list[str]], level: int) -> list[list[str]]:
    """Merge adjacent rows that differ only in column ``level`` into one row with a range, such as "0 to 100"."""
    groups: list[list[list[str]]] = []
    for row in rows:
        same = groups and [cell for i, cell in enumerate(groups[-1][0]) if i != level] == row[:level] + row[level + 1 :]
        if same:
            groups[-1].append(row)
        else:
            groups.append([row])
    for group in groups:
        if len(group) > 1:
            group[0][level] = f"{group[0][level]} to {group[-1][level]}"
    return [group[0] for group in groups]


def _resources(run: ComparisonFolder) -> Section:
    section = Section("resources", "Resource use", collapsed=True)
    if len(run.costs):
        _add_costs(section, run)
    if len(run.resources):
        _add_utilization(section, run)
    return section


def _add_costs(section: Section, run: ComparisonFolder) -> None:
    costs = run.costs.groupby("protocol").mean(numeric_only=True).reindex(run.protocols)
    decimals = {"messages": 2, "bytes": 0, "fsyncs": 2, "leader_messages": 2}
    rows = []
    for protocol, means in indexed_rows(costs).items():
        cells = [number(means[f"{name}_per_commit"], digits) for name, digits in decimals.items()]
        rows.append([protocol, *cells])
    columns = ["protocol", "messages sent", "bytes sent", "fsyncs", "messages in and out, busiest replica"]
    section.tables.append(Table("Per committed command; means over seeds.", columns, rows, collapsed="Costs"))

    busiest = {str(name): f"{count:.1f}" for name, count in costs["leader_messages_per_commit"].dropna().items()}
    if busiest:
        section.result = f"Messages per command at the busiest replica: {under_each(busiest)}."
    section.figures.append(("messages", "Replication, responses and heartbeats."))
    section.notes.append(
        "Messages, bytes and fsyncs are summed over all replicas, including client responses and heartbeats."
    )


def _add_utilization(section: Section, run: ComparisonFolder) -> None:
    used = run.in_order(run.resources).groupby(["protocol", "site"], sort=False).mean(numeric_only=True)
    rows = []
    for (protocol, site), shares in indexed_rows(used).items():
        cells = [f"{shares[name]:.1%}" for name in RESOURCES]
        rows.append([protocol, Places(run.recorded).city(site), *cells])
    caption = "Utilization while measuring latency."
    columns = ["protocol", "replica", *RESOURCES.values()]
    section.tables.append(Table(caption, columns, rows, texts=2, grouped=True, collapsed="Utilization by replica"))

    section.tables += machine_tables(run.recorded, run.resources, "Groups led at the end of a latency run.")
    section.figures.append(("utilization", "CPU utilization while measuring latency."))
