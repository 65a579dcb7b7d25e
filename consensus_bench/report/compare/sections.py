"""The sections of a comparison's report, in order."""

from __future__ import annotations

import math
from typing import Any, Final

from consensus_bench.report.common.checks import verification
from consensus_bench.report.common.faults import effects, kind_descriptions, rows_of, with_cities
from consensus_bench.report.common.formatting import Places
from consensus_bench.report.common.impact import DOWNTIME, crash_table
from consensus_bench.report.common.page import Section, Table, number
from consensus_bench.report.common.settings import settings
from consensus_bench.report.compare.capacity import RESOURCES, throughput_section
from consensus_bench.report.compare.latency import latency_section
from consensus_bench.report.compare.metrics import metrics_section
from consensus_bench.report.compare.recovery import has_recoveries
from consensus_bench.report.compare.scorecard import summary
from consensus_bench.report.compare.significance import percentile
from consensus_bench.report.compare.step_by_step import step_by_step
from consensus_bench.report.compare.summary import conflict_sweeps, kinds_of, with_kind
from consensus_bench.report.frames import indexed_rows, records
from consensus_bench.report.live import live_sections
from consensus_bench.report.load import Run

_RECOVERY: Final = (
    "The scorecard gives the downtime of each trial's worst site. The crashed site's is from these trials. The other "
    "two rows come from trials in which the sites send writes in an open loop and never retry, to private keys or to "
    "one key. They cover the sites whose nearest replica survives; n/a means that a row has no site."
)
_OWN_ORDER: Final = (
    "EPaxos' default execution order is this project's own; no published measurement validates it. The papers' order "
    "(--set epaxos.execution_order=published) executes a dependency cycle as a whole, which can starve a hot key."
)


def sections(run: Run) -> list[Section]:
    """Build the report of one comparison. Runs that failed a check are excluded from the results."""
    builders = [summary]
    if len(run.metrics):
        builders.append(metrics_section)
    if len(run.summary):
        builders += [latency_section, step_by_step, throughput_section, _failover, _conflict, _resources]
    builders += [verification, settings]
    return live_sections(run.folder, run.recorded) + [build(run) for build in builders]


def _failover(run: Run) -> Section:
    section = Section("failover", "Failover", [f"{line}." for line in effects(run)])
    places, setup = Places(run.recorded), run.recorded.crash
    if len(run.crash) and setup:
        section.tables.append(crash_table(run.in_order(run.crash), {s: places.city(s) for s in run.client_sites}))
        section.notes += [
            "Longest gap: the longest time without a response at the site. Gaps of about one round trip also occur "
            "without a fault. In a leaderless protocol, the replica at the other protocols' leader site crashes.",
            *([_RECOVERY, DOWNTIME] if has_recoveries(run) else []),
            f"Clients per site: {setup.clients}. They retry after {setup.client_timeout_ms:g} ms. "
            "The command 'consensus-bench failover' runs more trials and other faults.",
        ]
    if len(run.faults):
        columns = ["fault", "target", "from s", "to s", "runs", "runs affected"]
        section.tables.append(Table("Injected faults.", columns, rows_of(with_cities(run.faults, places)), texts=2))
        section.notes += kind_descriptions(run.faults, run.recorded)
    if not section.tables:
        section.text.append("This run had no leader crash.")
    return section


def _conflict(run: Run) -> Section:
    section = Section("conflict", "Conflicts")
    if not len(run.conflict):
        section.text.append("This run had no conflict sweep.")
        return section
    section.notes.append(
        "The conflict rate is the share of operations on one hot key. For the rest, each closed-loop client uses its "
        "own key. In EPaxos a conflict may cost a second round trip (the slow path), and execution may have to wait "
        "for dependencies."
    )
    if any(options.get("execution_order") == "pairwise" for options in run.recorded.options.values()):
        section.text.append(_OWN_ORDER)
    section.tables += map(_conflict_table, (run, *kinds_of(run, "conflict")))
    means = "" if run.conflict["seed"].nunique() == 1 else " Means over seeds."
    section.figures = [
        ("conflict", f"Execution latency (solid) and commit latency (dotted).{means}"),
        ("fast_path", "Share of commands on the fast path."),
    ]
    return section


def _conflict_table(run: Run) -> Table:
    wide: dict[tuple[str, str, float], dict[str, Any]] = {}
    for r in records(conflict_sweeps(run)):
        cell = wide.setdefault((str(r["protocol"]), str(r["seed"]), float(r["conflict_percent"])), {})
        cell[str(r["metric"])] = r
    seeds = run.conflict["seed"].unique()
    rows = []
    for (protocol, seed, level), cell in wide.items():
        fast = cell["commit"]["fast_share"]
        row = [protocol, seed] if len(seeds) > 1 else [protocol]
        row += [f"{level:g}", "" if math.isnan(fast) else f"{fast:.1%}"]
        for metric in ("commit", "execute"):
            row += [percentile(cell[metric], "mean_ms"), percentile(cell[metric], "p99_ms")]
        rows.append(row)
    columns = ["protocol", *(["seed"] if len(seeds) > 1 else []), "conflict rate %", "fast path"]
    columns += ["commit mean ms", "commit p99 ms", "execute mean ms", "execute p99 ms"]
    title = with_kind(run, "Latency by conflict rate")
    caption, rows = f"{title}. Each mean is taken over operations.", _merged(rows, columns.index("conflict rate %"))
    return Table(caption, columns, rows, grouped=True, collapsed=title if run.operation_kind else "")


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


def _resources(run: Run) -> Section:
    section = Section("resources", "Resource use")
    if len(run.costs):
        digits = {"messages": 2, "bytes": 0, "fsyncs": 2, "leader_messages": 2}
        costs = run.costs.groupby("protocol").mean(numeric_only=True).reindex(run.protocols)
        rows = []
        for protocol, r in indexed_rows(costs).items():
            rows.append([protocol, *(number(r[f"{name}_per_commit"], n) for name, n in digits.items())])
        columns = ["protocol", "messages sent", "bytes sent", "fsyncs", "messages in and out, busiest replica"]
        section.tables.append(Table("Per committed command; means over seeds.", columns, rows))
        section.notes.append(
            "Messages, bytes and fsyncs are summed over all replicas, including client responses and heartbeats."
        )
    if len(run.resources):
        used = run.in_order(run.resources).groupby(["protocol", "site"], sort=False).mean(numeric_only=True)
        rows = [
            [protocol, Places(run.recorded).city(site), *(f"{r[name]:.1%}" for name in RESOURCES)]
            for (protocol, site), r in indexed_rows(used).items()
        ]
        caption, columns = "Utilization while measuring latency.", ["protocol", "replica", *RESOURCES.values()]
        section.tables.append(Table(caption, columns, rows, 2, grouped=True, collapsed="Utilization by replica"))
    if not len(run.faults) and not len(run.crash_timeline):
        section.figures.append(("timeline", "Throughput over time in the runs that measure latency."))
    return section
