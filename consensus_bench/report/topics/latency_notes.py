"""The warnings and conditions that go with the rows on latency. Each is a test and a fixed text."""

import math
from collections.abc import Iterator, Sequence
from typing import Final

from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.intervals import MIN_RUNS
from consensus_bench.measure.metrics.latency import HANDFUL, rounded
from consensus_bench.measure.metrics.queue_trend import TOLERANCE
from consensus_bench.report.common.outcomes.verdicts import has_steady_rate
from consensus_bench.report.formatting import display_names
from consensus_bench.report.model import Row
from consensus_bench.report.notes import Note, as_notes, condition, open_question
from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.availability import AVAILABILITY, IN_TIME, has_stuck_site
from consensus_bench.report.topics.copies import copy_notes
from consensus_bench.report.topics.latency_doubts import (
    LEAST_OPERATIONS,
    TOO_SHORT,
    is_partly_growing,
    overloads_itself,
    rests_on_few_elections,
    waits_for_timeout,
)
from consensus_bench.report.topics.latency_runs import LatencyRuns, is_drawn
from consensus_bench.scenario.run_list import two_digits

_ONE_SEED: Final = Note("The latency verdict rests on one seed, too few to rank the tail.")
_ONE_DRAW: Final = Note("Chance picks the faults or the leader, so one seed cannot rank the latency.", "raise --runs.")
_ONE_ELECTION: Final = Note("One seed ranks neither the tail nor protocols that both change leaders.", "raise --runs.")
_FEW_ELECTIONS: Final = Note("So few seeds cannot average out the random elections.", f"use --runs {MIN_RUNS} or more.")


def latency_notes(runs: LatencyRuns, deciding: Sequence[Row]) -> list[Note]:
    """Return the notes on ``runs``, whose verdict rests on the ``deciding`` rows."""
    notes = [*unfair_or_missing(runs), *_overloads(runs), *_waits(runs), *_too_little_data(runs, deciding)]
    return as_notes(notes, metric="latency")


def unfair_or_missing(runs: LatencyRuns) -> list[Note]:
    """Say which protocols have no finite mean, and which ones a fault missed."""
    notes = [*_without_mean(runs)]
    if served_ops := not_keeping_up(runs):
        notes.append(_lower_rate(runs, served_ops))
    if spared := [name for name in runs.protocols if name in runs.spared]:
        pronoun = "them" if spared[1:] else "it"
        notes.append(Note(f"{display_names(spared)} cannot win: a fault did not strike {pronoun}."))
    return [*notes, *map(Note, copy_notes(runs.rows, runs.manifest))]


def operations_flag(manifest: Manifest) -> str:
    """Return the flag that adds operations. A longer run would dilute a fault, and a trace has a fixed end."""
    has_faults = any(key.startswith("fault") for key in manifest.scenario.vary) or manifest.settings.get("faults")
    return "--runs" if has_faults or manifest.workload.keys == "trace" else "--duration"


def not_keeping_up(runs: LatencyRuns) -> dict[str, float]:
    """Return the throughput of each protocol whose latency grows under a steady rate."""
    if not has_steady_rate(runs.manifest):
        return {}
    growing = [name for name in runs.protocols if runs.value(name, "mean_ms") == math.inf]
    excused = [*runs.too_short, *_with_failures(runs)]
    return {name: runs.value(name, "throughput_ops") for name in growing if name not in excused}


def _with_failures(runs: LatencyRuns) -> list[str]:
    """Return the protocols under which requests ran out of retries."""
    is_limited = runs.manifest.scenario.retries != "unlimited"
    return [name for name in runs.protocols if is_limited and runs.total(name, "unanswered") > 0]


def _without_mean(runs: LatencyRuns) -> Iterator[Note]:
    """Say why protocols have no finite mean, in one sentence per cause."""
    explained = not_keeping_up(runs)
    by_cause: dict[str, list[str]] = {}
    for name in runs.manifest.protocols or runs.protocols:
        mean_ms = runs.value(name, "mean_ms")
        if name not in runs.protocols:
            cause = "no run finished and passed its checks"
        elif name in runs.too_short and not math.isfinite(mean_ms):
            cause = TOO_SHORT.why
        elif math.isinf(mean_ms) and name in _with_failures(runs):
            cause = "some requests ran out of retries"
        elif math.isnan(mean_ms):
            cause = "a site has no measured operation"
        elif math.isinf(mean_ms) and name not in explained and not has_stuck_site(runs, name):
            cause = "latency grows with the run length"
        else:
            continue
        by_cause.setdefault(cause, []).append(name)

    for cause, names in by_cause.items():
        advice = "increase --duration." if cause == TOO_SHORT.why else ""
        yield Note(f"No mean latency for {display_names(names)}: {cause}.", advice)


def _overloads(runs: LatencyRuns) -> Iterator[Note]:
    if overloaded := [name for name in runs.protocols if overloads_itself(runs, name)]:
        loads = (runs.value(name, "throughput_ops") for name in runs.protocols)
        least_ops = min((ops for ops in loads if ops > 0), default=0)
        names = display_names(overloaded)
        fact = f"The closed loop causes an overload of {names}, and gives each protocol another load."
        yield Note(fact, f"for equal loads, use --rate {float(f'{least_ops:.3g}'):.9g}." if least_ops else "")

    partly = [name for name in runs.protocols if is_partly_growing(runs, name) and not runs.total(name, "unanswered")]
    if partly:
        yield Note(f"Under {display_names(partly)}, some latencies grow with the run length, and so does the mean.")


def _lower_rate(runs: LatencyRuns, served_ops: dict[str, float]) -> Note:
    """Suggest a rate that is well below what each has served. A handful of operations gives no throughput."""
    rate = runs.manifest.workload.rate
    names = [*served_ops]
    fact = f"{display_names(names)} {'does' if len(names) == 1 else 'do'} not keep up with {rate:,g} ops/s"
    is_measured = all(
        runs.total(name, "count") + runs.total(name, "unanswered") > HANDFUL * runs.seeds(name) for name in names
    )
    if is_measured and max(served_ops.values()) < (1 - TOLERANCE) * rate:
        fact += f", but {'serves' if len(names) == 1 else 'serve'} {joined(map(rounded, served_ops.values()))}"
    least_ops = min(served_ops.values())
    return Note(f"{fact}.", f"try --rate {two_digits(least_ops / 2):.9g}." if least_ops > 0 else "")


def _waits(runs: LatencyRuns) -> Iterator[Note]:
    if waiting := [name for name in runs.protocols if waits_for_timeout(runs, name)]:
        yield timeout_note(runs.manifest, waiting if len(waiting) < len(runs.protocols) else ())


def timeout_note(manifest: Manifest, only: Sequence[str] = ()) -> Note:
    """Name the setting that causes the longest waits, of all protocols or ``only`` of some."""
    whose = f" under {display_names(only)}" if only else ""
    timeout_s = manifest.scenario.client_timeout_ms / 1000
    return condition(f"Some requests wait for the client timeout of {timeout_s:g} s{whose}.")


def _too_little_data(runs: LatencyRuns, deciding: Sequence[Row]) -> Iterator[Note]:
    if len(runs.protocols) < 2:
        return
    bounded = [name for name in runs.protocols if math.isfinite(runs.value(name, "mean_ms"))]
    is_sparse = any(runs.total(name, "count") < LEAST_OPERATIONS for name in bounded)
    if is_sparse:
        yield open_question("operations", "rank the latency", operations_flag(runs.manifest))
    if bounded and min(map(runs.seeds, runs.protocols)) == 1:
        yield _one_seed(runs)
    elif any(rests_on_few_elections(runs, name) for name in runs.protocols) and not verdict(deciding).winners:
        yield _FEW_ELECTIONS
    elif not is_sparse:
        yield from seed_questions(deciding)


def _one_seed(runs: LatencyRuns) -> Note:
    if any(is_drawn(runs.manifest, name) for name in runs.protocols):
        return _ONE_DRAW
    reelected = [name for name in runs.protocols if runs.most(name, "leader_changes") > 0]
    return _ONE_ELECTION if len(reelected) > 1 else _ONE_SEED


def _least_certain(row: Row) -> str:
    """Name the protocol with the widest range, which explains why the worst value may yet be unranked."""
    widths = {name: first.high - first.low for name, (first, *_) in row.cells.items()}
    widest = [name for name, width in widths.items() if width == max(widths.values()) < math.inf]
    return f", which is least certain for {display_names(widest)}" if len(widest) == 1 else ""


def seed_questions(rows: Sequence[Row], where: str = "") -> Iterator[Note]:
    """Say if more seeds may decide: the verdict on ``rows`` is unclear, or one side of a trade-off is."""
    found = verdict(rows)
    duels = [duel for (one, other), duel in found.duels.items() if one in found.front and other in found.front]
    if found.kind == "uncertain":
        shares = [cell[0].value for row in rows if row.condition == AVAILABILITY for cell in row.cells.values()]
        do_differ = shares and max(shares) - min(shares) >= IN_TIME.resolution
        subject = rows[-1].measures[0].noun if do_differ else "latency"
        question = f"rank the {subject} {where}".strip()
        yield open_question("seeds", question + (_least_certain(rows[-1]) if do_differ else ""))
    elif found.kind == "trade-off" and any(duel.kind == "trade-off" and not duel.leads for duel in duels):
        yield open_question("seeds", f"confirm the trade-off {where}".strip())
