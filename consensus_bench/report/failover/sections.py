"""The report of a failover experiment: downtime, recovery, and latency before and after the fault."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.runs.tables import ALL
from consensus_bench.report.common.caveats import coordinated_omission, local_reads_note, with_local_reads
from consensus_bench.report.common.checks import VERDICTS, check_label
from consensus_bench.report.common.faults import kind_descriptions, outcomes
from consensus_bench.report.common.folder import Folder
from consensus_bench.report.common.formatting import display_name, plural
from consensus_bench.report.common.impact import DOWNTIME, overview
from consensus_bench.report.common.page import Section, Table, print_lines, print_section, print_table
from consensus_bench.report.common.roles import leader_notes, new_leader_tables, role_lines
from consensus_bench.report.common.scenario_rows import scenario_rows
from consensus_bench.report.common.settings import preamble
from consensus_bench.report.common.style import PANEL, drawing, save
from consensus_bench.report.common.variants import variants
from consensus_bench.report.common.write import write_run_report
from consensus_bench.report.failover.charts import draw_outage, draw_phases, draw_timeline
from consensus_bench.report.failover.etcd_differences import etcd_caveats
from consensus_bench.report.failover.fault_names import describe_fault
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.failover.tables import (
    AFTER,
    METRICS,
    delayed_table,
    impact_tables,
    phases_table,
    sites_table,
)
from consensus_bench.report.live import live_sections

if TYPE_CHECKING:
    from rich.console import Console

_TIMELINE: Final = (
    "Throughput (median and range of the trials) and latency (median operation, shaded up to the slowest) by the time "
    "of the response. Solid vertical lines mark the start of a fault, and dotted ones its end."
)
_HIDDEN_OUTAGE: Final = "They need no quorum, so they count as responses while writes are down."


class FailoverReport(FailoverResults, Folder):
    """Failover results that display their scorecard in a notebook or a REPL."""

    def summary_section(self) -> Section:
        return summary(self)


def write_failover_report(folder: Path) -> Path:
    """Write ``report.html``, ``report.md`` and ``figures/``, and return the HTML's path."""
    run = FailoverResults(folder)
    first, details = summary(run), [_fault(run, fault) for fault in run.faults]
    figures = (
        ("timeline", draw_timeline, _TIMELINE),
        ("outage", draw_outage, "Distribution of the longest gap between responses."),
        ("phases", draw_phases, "Distribution of detection and election time."),
    )

    @drawing(PANEL)
    def draw_all(stage: Path) -> dict[str, str]:
        drawn = {}
        for position, (fault, section) in enumerate(zip(run.faults, details, strict=True), 1):
            for kind, draw, caption in figures:
                name = f"{kind}-{position}"
                drawn[name] = save(draw(run, fault), stage / "figures", name)
                (first if len(details) == 1 else section).figures.append((name, caption))
        return drawn

    sections = [*live_sections(folder, run.recorded), first, *details, _checks(run), _settings(run)]
    return write_run_report(run, _title(run), sections, draw_all)


def _title(run: FailoverResults) -> str:
    name = run.recorded.name
    return "Failover" + ("" if name == Failover().name else f": {name}")


def summary_text(run: FailoverResults) -> list[str]:
    """Return the verdict and the caveats."""
    violated = len(run.recorded.violations)
    text = [
        f"VIOLATED: {plural(violated, 'check')} failed; the affected trials are excluded."
        if violated
        else f"No safety violation found in {plural(run.recorded.runs, 'trial')}."
    ]
    text += role_lines(run.recorded)
    if stale := with_local_reads(run.recorded, run.protocols):
        text += [f"{note} {_HIDDEN_OUTAGE}" for note in local_reads_note(stale, run.protocols)]
    all_sites = run.trials[run.trials["site"] == ALL]
    failed = all_sites.groupby("protocol", sort=False)["failed"].sum()
    if failed.any():
        counted = (f"{display_name(str(name))} {count:,}" for name, count in failed.items() if count)
        text.append(f"Operations without a response: {', '.join(counted)}.")
    if short := int(all_sites["after_ops"].isna().sum()):
        text.append(
            f"In {short} of {len(all_sites)} trials the run was too short to measure latency after recovery at some "
            "sites. Increase --duration."
        )
    text += [f"{run.places.with_cities(line, capitalize=False)}." for line in outcomes(run.injected)]
    text += [f"{line}." for line in run.no_effect_messages]
    text += etcd_caveats(run.recorded.options, run.injected, run.failover)
    done, planned = run.recorded.runs, run.recorded.planned_runs
    if done < planned:
        text.append(f"Interrupted: the results cover {done} of {planned} trials.")
    return text


def counts(run: FailoverResults) -> str:
    """Summarize the failed, abandoned and retried operations of all trials."""
    all_sites = run.failover[run.failover["site"] == ALL]
    failed, given_up, retried = (int(all_sites[name].sum()) for name in ("failed", "given_up", "retried"))
    abandoned = f"; abandoned: {given_up:,}" if given_up else ""
    return f"Operations without a response: {failed:,}{abandoned}; retried: {retried:,}."


def summary(run: FailoverResults) -> Section:
    """Build the opening section, with a scorecard per fault."""
    tables = []
    for fault in run.faults:
        caption = run.places.with_cities(describe_fault(fault, run.recorded.sites))
        footnote = f"0: no gap longer than usual; {_retries(run, fault)}"
        tables.append(overview(caption, run.trials_of(fault), run.surviving_sites(fault), footnote))
    return Section("answer", "Scorecard", summary_text(run), headline=tables)


def _retries(run: FailoverResults, fault: str) -> str:
    """Say when clients retry after ``fault``."""
    if getattr(run.definition(fault), "connections", "") == "close":
        return "the crashed replica's clients retry at once (connections=close)"
    timeout_ms = run.recorded.scenario.client_timeout_ms
    return f"clients retry after {timeout_ms / 1000:g} s (--client-timeout)"


def _notes(run: FailoverResults, fault: str) -> list[str]:
    manifest = run.recorded
    return [
        f"{DOWNTIME} For a group of sites, each trial counts with its worst site.",
        "≥ marks an outage that outlasted the run. Latencies are means that exclude the outage.",
        *(f"{name}: {meaning}." for name, meaning in METRICS.items()),
        f"{AFTER}: throughput after recovery, as a share of throughput before the fault."
        + ("" if manifest.workload.rate else " In a closed loop it falls as latency rises."),
        *coordinated_omission(manifest.settings),
        *kind_descriptions(run.injected[run.injected["fault"] == fault], manifest),
    ]


def _fault(run: FailoverResults, fault: str) -> Section:
    outages = run.outages[run.outages["fault"] == fault]
    tables = [
        *impact_tables(run, fault),
        *new_leader_tables(run.recorded, run.trials_of(fault)),
        phases_table(run, fault),
        sites_table(run, fault),
        delayed_table(run, outages[outages["site"] == ALL]),
    ]
    title = "Failover" if len(run.faults) == 1 else f"Failover: {fault}"
    return Section(fault, title, tables=tables, notes=_notes(run, fault))


def _checks(run: FailoverResults) -> Section:
    checks = json.loads((run.folder / "checks.json").read_text(encoding="utf-8"))
    counted: dict[tuple[str, str], list[int]] = {}
    for check in checks:
        entry = counted.setdefault((check_label(check["property"]), check["verdict"]), [0, 0])
        entry[0] += 1
        entry[1] += check["checked"]
    rows = [[name, VERDICTS[verdict], f"{runs:,}", f"{items:,}"] for (name, verdict), (runs, items) in counted.items()]
    table = Table("", ["property", "verdict", "trials", "items checked"], rows, 2)
    return Section("checks", "Verification", [counts(run)], [table])


def _settings(run: FailoverResults) -> Section:
    rows = [["command", run.recorded.command], *scenario_rows(run.recorded.settings, places=run.places)]
    for protocol, options in run.recorded.options.items():
        timers: dict[str, Any] = {
            k: options[k] for k in ("heartbeat_ms", "election_timeout_ms", "retry_ms") if k in options
        }
        rows += scenario_rows(timers, f"{display_name(protocol)}: ")
    tables = [variants(run.recorded), Table("", ["setting", "value"], rows, 2, collapsed="All settings")]
    return Section("settings", "Configuration", preamble(run.recorded), tables, notes=leader_notes(run.recorded))


def print_failover(folder: Path, console: Console) -> None:
    """Print the scorecard and the tables by site."""
    run = FailoverResults(folder)
    print_section(summary(run), console)
    for fault in run.faults:
        leaders = new_leader_tables(run.recorded, run.trials_of(fault))
        for table in (*impact_tables(run, fault), *leaders, phases_table(run, fault)):
            print_table(table, console)
    print_lines([counts(run), *coordinated_omission(run.recorded.settings)], console)
    for section in live_sections(folder, run.recorded):
        print_section(section, console)
