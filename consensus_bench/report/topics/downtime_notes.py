"""The fixed sentences below a table of downtimes, and the warnings on a fault's trials."""

import math
from collections.abc import Collection, Iterator, Sequence
from typing import Final

import msgspec

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.lateness import AFTERMATH_S
from consensus_bench.measure.metrics.outage_causes import usual_cause
from consensus_bench.measure.metrics.periods import MIN_EXTRA_GAP_MS
from consensus_bench.measure.metrics.tails import TRIALS_FOR_P95, unequal_tails
from consensus_bench.report.common.outcomes.caveats import with_local_reads
from consensus_bench.report.common.outcomes.impact import FAULT_SITE, median_trial, worst_per_trial
from consensus_bench.report.common.outcomes.trials import (
    SATURATES,
    has_measured_causes,
    lacks_quorum,
    usually_timed_out,
)
from consensus_bench.report.common.outcomes.verdicts import MISSED, not_ranked, weaker
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.site_names import named_cause
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.notes import Note, as_notes, condition, open_question
from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.copies import copy_notes
from consensus_bench.report.topics.fault_trials import FaultTrials, by_protocol
from consensus_bench.report.topics.outage_times import surviving_row
from consensus_bench.report.topics.real_code import failover_caveats, imdea_caveats, leader_disk_caveats
from consensus_bench.simulation.faults.kinds import AdminCommand

NEARLY: Final = 0.9
"""An outage that is shorter than this share of the client timeout was not ended by it."""


def downtime_notes(trials: FaultTrials, topic: Topic) -> Iterator[str]:
    """Yield the sentences below the ``topic`` of these ``trials``."""
    manifest = trials.manifest
    medians = medians_of(surviving_row(topic))
    stalls_ms = {name: own["key_stall_ms"].max() for name, own in by_protocol(trials.whole, manifest).items()}
    if not trials.sites:
        yield condition("No client survives.")
    if trials.whole["leader_changes"].gt(0).any():
        yield from family_notes(manifest, medians)
    if with_local_reads(manifest, manifest.protocols) and manifest.workload.reads == 1:
        yield "Local reads need no quorum, and the workload has no writes."
    yield from write_notes(trials.timed_by_writes, manifest)
    yield from setting_notes(manifest, {name: ms for name, ms in medians.items() if stalls_ms.get(name) == 0})
    yield from _waits(trials)
    yield from copy_notes(trials.whole, manifest)
    if trials.fault.duration and trials.whole["latency_rise_ms"].count():
        yield (
            f"Meanwhile: the timely requests from the fault until {AFTERMATH_S} s after its end and its outages, or "
            "until the catch-up, as far as a trial lasts."
        )
    if _without_overloaded(trials)["end_state"].eq("unsettled").any():
        yield condition("Some trials ended before the latency had settled.", "raise --duration or --settle.")

    is_crash = trials.fault.kind == "crash"  # real code was measured under no other fault
    caveats = [
        *(failover_caveats(manifest, medians, stalls_ms) if is_crash else ()),
        *imdea_caveats(manifest, medians),
        *leader_disk_caveats(manifest, verdict(topic.deciding_rows).front, [msgspec.to_builtins(trials.fault)]),
    ]
    yield from as_notes(caveats, "caveat")


def medians_of(row: Row) -> dict[str, float]:
    """Return each protocol's first value."""
    return {name: cell[0].value for name, cell in row.cells.items()}


def average_notes(topic: Topic) -> Iterator[str]:
    """Say how the average user can be down for longer than any site, as under the route "any"."""
    of_gaps = (row for row in topic.rows if row.measures[0].key == "downtime_p50_ms")
    at_sites = [medians_of(row) for row in of_gaps if row.condition != "stopped_key"]
    excess_ms = (
        average_ms - max((each[name] for each in at_sites if name in each), default=math.inf)
        for name, average_ms in medians_of(topic.rows[0]).items()
    )
    if any(ms >= MIN_EXTRA_GAP_MS for ms in excess_ms):
        yield (
            "A site's downtime is its longest outage. The average user's also counts the others, and late responses."
        )


def family_notes(manifest: Manifest, medians_ms: dict[str, float]) -> Iterator[str]:
    """Say how the families differ, for the leaderless protocols that are down more briefly than any with a leader."""
    led_ms = min((ms for name, ms in medians_ms.items() if name not in manifest.leaderless), default=0)
    if names := [name for name, ms in medians_ms.items() if ms < led_ms]:
        verbs = "has no leader, so it needs" if len(names) == 1 else "have no leader, so they need"
        yield f"{display_names(names)} {verbs} no election."


def timed(column: str, by_writes: Collection[str], manifest: Manifest) -> str:
    """Name the time in ``column``, given the protocols under which only writes count."""
    measure = column.removesuffix("_ms").replace("_", " ")
    return f"{measure} of writes" if len(by_writes) == len(manifest.protocols) else measure


def write_notes(by_writes: Sequence[str], manifest: Manifest) -> Iterator[Note]:
    """Name the protocols under which only writes count, unless the heading does."""
    if 0 < len(by_writes) < len(manifest.protocols):
        yield condition(f"Under {display_names(by_writes)}, only writes end an outage, because reads are local.")


def setting_notes(manifest: Manifest, medians_ms: dict[str, float]) -> Iterator[str]:
    """Name the settings that cause an outage or risk one. ``medians_ms`` must not be those of a stopped key."""
    down = [name for name, ms in medians_ms.items() if 0 < ms < math.inf and name in manifest.leaderless]
    if thrifty := [name for name in down if manifest.options_of(name).get("thrifty")]:
        names = display_names(thrifty)
        yield f"Under {names}, a request first goes to only as many replicas as it needs (thrifty quorums)."
    if fewer := weaker(manifest.tolerates):
        verb = "tolerates" if len(fewer) == 1 else "tolerate"
        yield condition(f"{display_names(fewer)} {verb} fewer failures than the rest.")


def with_open_question(topic: Topic, tail_flag: str = f"--runs {TRIALS_FOR_P95}") -> Topic:
    """Add a note on the protocols whose trials were too few for their medians or, in a tie, for their tails."""
    undecided, names = _undecided(topic)
    if not undecided:
        return topic
    question = f"{'rank' if undecided == 'order' else 'compare the tails of'} {display_names(names)}"
    note = open_question("trials", question, tail_flag if undecided == "tail" else "")
    return msgspec.structs.replace(topic, notes=(note, *topic.notes), data={**topic.data, "undecided": undecided})


def _undecided(topic: Topic) -> tuple[str, list[str]]:
    """More trials settle no median between two outcomes, and show no tail where every trial takes equally long."""
    cells = {name: cell for name, cell in surviving_row(topic).cells.items() if name not in topic.data["outcomes"]}
    times = {name: [*cell[0].by_seed.values()] or [0] for name, cell in cells.items()}
    duels = verdict(topic.deciding_rows).duels

    def those_in(kind: str, among: Sequence[str]) -> list[str]:
        return [name for name in among if any(duels[name, rival].kind == kind for rival in among if rival != name)]

    if unclear := those_in("uncertain", [*times]):
        return "order", unclear
    varying = [
        name for name, own in times.items() if MIN_EXTRA_GAP_MS < min(own) + MIN_EXTRA_GAP_MS < max(own) < math.inf
    ]
    tied = those_in("tie", varying)
    tails = [*unequal_tails({name: times[name] for name in tied})]
    if not tied or any(tail.is_significant for tail in tails):
        return "", []
    if min(len(times[name]) for name in tied) < TRIALS_FOR_P95:
        return "tail", tied
    return "long outages" if tails else "", tied


def _waits(trials: FaultTrials) -> Iterator[Note]:
    """Say whose clients have no reachable quorum, and whose requests time out."""
    manifest = trials.manifest
    timeout_ms = manifest.scenario.client_timeout_ms
    own = by_protocol(trials.worst, manifest)
    if names := [name for name, rows in own.items() if lacks_quorum(rows, trials.column).mean() > 0.5]:
        clients = f"At {next(iter(trials.groups))}, clients{_under(names, own)}"
        yield condition(f"{clients} wait for the fault to end, because no majority can serve them.")

    whole = trials.whole if isinstance(trials.fault, AdminCommand) else trials.worst
    is_lost = whole["retried"].gt(0) & whole["longest_wait_ms"].between(timeout_ms, math.inf, "left")
    shares = (is_lost & (whole["downtime_ms"] < NEARLY * timeout_ms)).groupby(whole["protocol"]).mean()
    least = 0 if isinstance(trials.fault, AdminCommand) else 0.5
    if names := [name for name in own if shares.get(name, 0) > least]:
        yield condition(f"Some requests{_under(names, own)} outlast the client timeout of {timeout_ms / 1000:g} s.")

    retries_at_once = getattr(trials.fault, "connections", "") == "close" and not has_measured_causes(trials.rows)
    if FAULT_SITE in trials.groups and not retries_at_once:
        worst = worst_per_trial(trials.groups[FAULT_SITE], trials.column)
        if names := [name for name in own if name in usually_timed_out(worst, trials.column, timeout_ms)]:
            shortest_ms = min(median_trial(worst.loc[worst["protocol"] == name, trials.column]) for name in names)
            effect = f"wait for the client timeout of {timeout_ms / 1000:g} s"
            if has_measured_causes(worst) and shortest_ms < NEARLY * timeout_ms:  # as when the replica restarts
                effect = "recover sooner with a shorter client timeout"
            yield condition(f"Clients of the faulty replica{_under(names, own)} {effect}.")


def overloaded(trials: FaultTrials) -> list[str]:
    """Return the protocols under which requests mostly pile up even before the fault."""
    own = by_protocol(trials.rows, trials.manifest)
    return [name for name, rows in own.items() if rows["overloaded"].mean() >= 0.5]


def _without_overloaded(trials: FaultTrials) -> Frame:
    """An overload does not settle, however long its trial is."""
    return trials.whole[~trials.whole["protocol"].isin(overloaded(trials))]


def unranked_warnings(trials: FaultTrials, where: str = "") -> list[str]:
    """Name the protocols whose trials say nothing about the fault. ``where`` is a phrase such as " with crash"."""
    missed = [name for name in trials.manifest.protocols if name in trials.missed]
    saturated = [name for name in overloaded(trials) if name not in missed]
    return [*not_ranked(saturated, SATURATES, where), *not_ranked(missed, MISSED, where)]


def recorded_causes(trials: FaultTrials) -> dict[str, str]:
    """Return each protocol's most frequent cause of a lasting outage. Live runs record none."""
    own = by_protocol(trials.rows.dropna(subset="cause"), trials.manifest)
    return {name: named_cause(usual_cause(rows["cause"]), Places(trials.manifest).city) for name, rows in own.items()}


def _under(protocols: Sequence[str], among: Collection[str]) -> str:
    return "" if len(protocols) == len(among) else f" under {display_names(protocols)}"
