"""Draws injected faults on a timeline, and describes their outcomes."""

from functools import partial
from itertools import pairwise
from typing import Any, Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.common.drawing.bar_labels import Bar, label_bars, name_lanes
from consensus_bench.report.common.drawing.chart_data import Mark, Series, state
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.site_names import named_target
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.formatting import display_name
from consensus_bench.report.frames import Frame, records, split_by
from consensus_bench.report.notes import condition
from consensus_bench.simulation.faults.effects import NO_EFFECT, TOOK_EFFECT
from consensus_bench.simulation.faults.kinds import KINDS, AdminCommand, Fault
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault

FAULT: Final = "#B22222"
MAX_LABELS: Final = 10
SHORTEST_SHARE: Final = 0.004
"""The minimum width of a fault's bar as a share of the axis, so that instantaneous faults are visible."""


def occurrences(faults: Frame) -> Frame:
    """Group the rows of ``faults.csv`` by kind, target, start and end.

    ``runs`` counts the runs in which the fault was injected, and ``effective`` those in which it had an effect.
    """
    columns = ["kind", "target", "start_ms", "end_ms"]
    if not len(faults):
        return faults
    same = faults.assign(effective=faults.get("outcome") == TOOK_EFFECT).groupby(columns, sort=False)["effective"]
    return same.agg(runs="size", effective="sum").reset_index().sort_values(["start_ms", "kind"])


def with_cities(faults: Frame, places: Places, with_codes: bool = False) -> Frame:
    """Return the rows of ``faults.csv`` with cities as their targets, and a space after each comma between them."""
    city = places.with_code if with_codes else places.city
    rename = partial(named_target, named=lambda word: ", " if word == "," else city(word))
    return faults.assign(target=faults["target"].map(rename, na_action="ignore")) if len(faults) else faults


def shown_faults(run: ComparisonFolder) -> Frame:
    """Like ``with_cities``, but end lasting faults with the load, because each run drains for a different time."""
    faults = with_cities(run.faults, Places(run.recorded))
    end_ms = 1000 * run.recorded.scenario.duration
    is_lasting = faults["start_ms"].lt(end_ms) & faults["end_ms"].gt(end_ms)
    return faults.assign(end_ms=faults["end_ms"].mask(is_lasting, end_ms))


def shade(axes: Any, faults: Frame) -> None:
    """Shade each fault's interval, with opacity proportional to the number of runs that had it."""
    rows = occurrences(faults)
    runs = max(1, len(faults[["protocol", "seed"]].drop_duplicates())) if len(rows) else 1
    for row in records(rows):
        axes.axvspan(row["start_ms"] / 1e3, row["end_ms"] / 1e3, color=FAULT, alpha=0.12 * row["runs"] / runs, lw=0)


def lanes(axes: Any, faults: Frame) -> None:
    """Draw a lane per fault kind and a bar per occurrence, labelled with its target if there is room."""
    rows = occurrences(faults)
    kinds = list(dict.fromkeys(rows["kind"]))
    low, high = axes.get_xlim()
    runs = max(1, len(faults[["protocol", "seed"]].drop_duplicates()))
    for row in records(rows):
        width = max((row["end_ms"] - row["start_ms"]) / 1e3, SHORTEST_SHARE * (high - low))
        lane = kinds.index(row["kind"])
        alpha = 0.15 + 0.3 * row["runs"] / runs
        axes.barh(lane, width, left=row["start_ms"] / 1e3, height=0.6, color=FAULT, alpha=alpha)
        mark = Mark(row["end_ms"] / 1e3, lane, x_start=row["start_ms"] / 1e3, row=row["kind"])
        state(axes, Series(str(row["target"]), FAULT, [mark], pick="row"))
    name_lanes(axes, kinds)
    if len(rows) <= MAX_LABELS:
        for lane, kind in enumerate(kinds):
            own = records(rows[rows["kind"] == kind])
            bars = [Bar(row["start_ms"] / 1e3, row["end_ms"] / 1e3, row["target"]) for row in own]
            if all(one.start < other.start for one, other in pairwise(bars)):  # else a label would seem to name both
                label_bars(axes, lane, bars)


def outcomes(faults: Frame) -> list[str]:
    """Describe the outcome of each admin command (such as a leadership transfer), and each fault that had no effect.

    Occurrences with the same kind, outcome and protocol share one line. It gives the first occurrence's target and
    start time and, for admin commands that took effect, their median duration. The list is empty if the table has no
    outcomes.
    """
    if "outcome" not in faults or not faults["outcome"].notna().any():
        return []

    is_admin = faults["kind"].map(lambda kind: issubclass(KINDS.get(kind, Fault), AdminCommand))
    has_outcome = faults["outcome"].notna()
    had_no_effect = faults["outcome"] == NO_EFFECT
    notable = faults[has_outcome & (is_admin | had_no_effect)]

    lines = []
    for (kind, outcome, protocol), rows in split_by(notable, ["kind", "outcome", "protocol"]).items():
        first = rows.iloc[0]
        preposition = "by" if is_admin[rows.index[0]] else "on"  # an admin command is executed by its target
        what = f"{kind} {preposition} {first['target']} at {first['start_ms'] / 1e3:.3f} s"
        line = f"{display_name(protocol)}: {what} {_outcome_text(outcome, rows)}"
        lines.append(condition(line) if outcome == TOOK_EFFECT else line)
    return lines


def _outcome_text(outcome: str, rows: Frame) -> str:
    """Describe the ``outcome`` that the occurrences in ``rows`` share, with their median duration and their number."""
    text = f"had {NO_EFFECT}" if outcome == NO_EFFECT else outcome
    durations_ms = (rows["end_ms"] - rows["start_ms"]).sort_values()
    if outcome == TOOK_EFFECT and durations_ms.iloc[-1] > 0:
        median_ms = durations_ms.iloc[len(durations_ms) // 2]
        text += f" after {rounded(median_ms)} ms"
    if len(rows) > 1:
        text += f" ({len(rows)} occurrences)"
    return text


def without_target(run: ComparisonFolder) -> list[str]:
    """Describe the scenario's faults that were never injected, by protocol.

    A fault is not injected if its trigger never fires, its target is down, or it is an admin command that the protocol
    does not support. If the table has only each fault's kind, the faults are matched by that.
    """
    lines = []
    rows = run.faults
    by_kind = len(rows) > 0 and rows["fault"].isna().any()
    for fault in run.recorded.scenario.faults:
        key, value = ("kind", fault["kind"]) if by_kind else ("fault", fault_line(parse_fault(fault)))
        injected = set(rows[rows[key] == value]["protocol"]) if len(rows) else set()
        by_reason: dict[str, list[str]] = {}
        for protocol in (protocol for protocol in run.protocols if protocol not in injected):
            reason = run.recorded.not_injected.get(protocol, {}).get(value)
            by_reason.setdefault(f": {reason}" if reason else "", []).append(display_name(protocol))
        for why, names in by_reason.items():
            lines.append(f"{fault['kind']}:{fault['target']} was never injected under {', '.join(names)}{why}")
    return lines


def effects(run: ComparisonFolder) -> list[str]:
    """Summarize which faults had no effect, and the outcomes of admin commands."""
    notable = outcomes(with_cities(run.faults, Places(run.recorded)))
    return notable + without_target(run)


def kind_descriptions(faults: Frame, manifest: Manifest) -> list[str]:
    """Return the manifest's description of each injected fault kind."""
    known = manifest.fault_kinds
    return [f"{kind}: {known[kind]}" for kind in dict.fromkeys(faults["kind"]) if kind in known]


def rows_of(faults: Frame) -> list[list[str]]:
    """Format ``occurrences`` as table rows. The last column is empty if the outcomes are unknown."""
    known = "outcome" in faults and faults["outcome"].notna().all()
    rows = []
    for row in records(occurrences(faults)):
        start = f"{row['start_ms'] / 1e3:.3f}"
        end = f"{row['end_ms'] / 1e3:.3f}"
        rows.append([row["kind"], row["target"], start, end, str(row["runs"]), str(row["effective"]) if known else ""])
    return rows
