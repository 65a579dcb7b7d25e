"""Which trials wait for a copy of the state. Its time hardly depends on the seed, so most need not simulate it."""

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.contract import Options
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.copy_time import Copying
from consensus_bench.measure.metrics.intervals import more_seeds
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.metrics.outage import DELAYED_NS
from consensus_bench.measure.outcome import FaultImpact, Finished, TimedCopy
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.run_list import rate_of
from consensus_bench.simulation.faults.kinds import ChangeMembers, Fault

_WAITING_SEEDS: Final = 3
_ALIKE: Final = 0.1
_OPERATIONS_PER_COPY_S: Final = 40
"""The chunks, heartbeats and polls of one second cost about as much to simulate as this many operations."""
_VISIBLE_STALL_S: Final = 0.2
"""Between distant regions, a shorter stall is within the usual gaps between responses, and so no outage."""


def with_copy_planned(setup: Setup, trial: Run, options: Options) -> Run:
    """Decide whether ``trial`` waits for a copy, and add that to its weight."""
    if trial.settle_s is None:
        return trial
    first_seeds = more_seeds(setup.scenario.seeds, _WAITING_SEEDS)[:_WAITING_SEEDS]
    has_limit = bool(setup.scenario.limits)  # it must hold in every trial, until the trial's end
    if not (trial.seed in first_seeds or has_limit or _may_disturb_later(setup, trial)):
        return replace(trial, waits_for_copy=False)
    return _waiting(trial, _copy_s(setup, trial, options))


def likely_repeats(setup: Setup, trials: Iterable[Run]) -> Iterator[Run]:
    """Yield the ``trials`` that will probably have to wait after all, because the copy ends in an outage."""
    options = {entry.label: entry.all_options(len(setup.sites)) for entry in setup.entries}
    for trial in (trial for trial in trials if not trial.waits_for_copy):
        copy_s = _copy_s(setup, trial, options[trial.protocol])
        if _copying(setup, trial).stall_s(trial.settings.faults[0], copy_s, setup.client_sites) >= _VISIBLE_STALL_S:
            yield _waiting(trial, copy_s)


def _copying(setup: Setup, trial: Run) -> Copying:
    settings = trial.settings
    rate = rate_of(settings)
    return Copying(setup.sites, setup.geography, setup.profile, settings.workload, rate, settings.state_bytes)


def _copy_s(setup: Setup, trial: Run, options: Options) -> float:
    """A copy for which the load leaves no capacity does not prolong a trial."""
    copy_s = _copying(setup, trial).catch_up_s(trial.settings.faults[0], options, trial.settings.first_leader)
    return copy_s if copy_s < math.inf else 0.0


def _waiting(trial: Run, copy_s: float) -> Run:
    operations = (rate_of(trial.settings) + _OPERATIONS_PER_COPY_S) * copy_s
    return replace(trial, waits_for_copy=True, weight=trial.weight + operations)


def _may_disturb_later(setup: Setup, trial: Run) -> bool:
    """Whether the downtime needs the whole copy: a fault may come during it, or the leader leaves after it."""
    fault, *background = trial.settings.faults
    leader = trial.settings.first_leader
    if isinstance(fault, ChangeMembers) and (background or leader is None or setup.sites[leader] not in fault.sites()):
        return True
    return any(_may_begin_after(each, trial.settings.duration_s) for each in background)


def _may_begin_after(fault: Fault, seconds: float) -> bool:
    return bool(fault.every or fault.when) or fault.time_ns("at") / 1e9 >= seconds


def with_needed_copies(lab: Lab, finished: Finished) -> Finished:
    """Repeat each trial that left a copy unfinished, with the wait, unless the others show how it would have ended."""
    timed: dict[tuple[str, str], list[TimedCopy]] = {}
    weights: dict[tuple[str, str], float] = {}  # with the copy
    for trial, outcome in finished:
        if copy := timed_copy(outcome.impact):
            timed.setdefault((trial.protocol, trial.fault), []).append(copy)
            weights[trial.protocol, trial.fault] = trial.weight

    needed = {
        position: replace(trial, waits_for_copy=True, weight=weights.get((trial.protocol, trial.fault), trial.weight))
        for position, (trial, outcome) in enumerate(finished)
        if must_wait(outcome.impact, timed.get((trial.protocol, trial.fault), ()))
    }
    if not needed:
        return finished
    repeated = {trial.key: (trial, outcome) for trial, outcome in lab.outcomes([*needed.values()], in_order=True)}
    return [repeated.get(needed[at].key, pair) if at in needed else pair for at, pair in enumerate(finished)]


def timed_copy(impact: FaultImpact | None) -> TimedCopy | None:
    """Return what a trial tells those that do not wait, if a replica returned and the trial did not leave its copy."""
    if impact is None or impact.leaves_copy or impact.catch_up is None:
        return None
    outages = [period for periods in impact.down_ns.values() for period in periods]
    if not impact.down_ns:  # with several groups, a long wait stands for the outage
        outages = [(start, end) for start, end in impact.gaps_ns.values() if end - start >= DELAYED_NS]
    return TimedCopy(impact.catch_up.ms, impact.catch_up.copies, max((end for _, end in outages), default=0))


def must_wait(own: FaultImpact | None, timed: Sequence[TimedCopy]) -> bool:
    """The ``timed`` trials stand in for a copy only if they had one, took equally long and had no later outage."""
    if own is None or not own.leaves_copy:
        return False
    if not any(each.copies for each in timed):
        return True
    times_ms = [each.catch_up_ms for each in timed]
    misses_outage = max(each.last_outage_ns for each in timed) > (own.duration_s or 0) * NS_PER_S
    return misses_outage or max(times_ms) > (1 + _ALIKE) * min(times_ms)
