"""Measures how much of an outage is the wait for a retry, by repeating the trial with a short client timeout.

The timeout changes only at the fault. Both runs are identical until then, so their election timers are too. From
then on, the repeat's clients neither back off nor run out of retries.
"""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from consensus_bench.contract import ns
from consensus_bench.measure.execution import run_and_check, violation_in_repeat
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.outcome import FaultImpact, Outcome
from consensus_bench.measure.run import Run
from consensus_bench.measure.trial import as_prolonged, site_gaps, world_of

if TYPE_CHECKING:
    from consensus_bench.simulation.clock import ProcessGenerator
    from consensus_bench.simulation.world import World

_USUAL_MS: Final = 200.0
"""The usual client timeout of a repeated trial. Slow operations get a longer one."""
_DRAIN_S: Final = 1.0
"""The repeat's load ends with the trial's outage. Its last requests get this long to show that it is over."""


def with_retry_waits(trial: Run, outcome: Outcome, stop: Callable[[], bool] = bool) -> Outcome:
    """Add how much sooner each site recovers in the repeat. A violation in the repeat becomes the trial's outcome."""
    impact = outcome.impact
    if impact is None or _adds_nothing(trial, impact):
        return outcome
    timeout_ms = _short_timeout_ms(trial, impact)
    sites = [site for site in trial.sites if timeout_ms < _downtime_ms(trial, impact, site) < math.inf]
    if not sites or timeout_ms >= trial.settings.client_timeout_ms:
        return outcome

    world = world_of(as_prolonged(trial, impact.duration_s))
    world.stop_ns = _end_ns(trial, impact, sites)
    world.settings = replace(world.settings, duration_s=world.stop_ns / NS_PER_S, drain_s=_DRAIN_S)
    world.env.spawn(_shorten_timeout(world, impact.fault_ns, timeout_ms))
    repeat = run_and_check(world, stop)
    if repeat.violated:
        return violation_in_repeat(repeat, f"a client timeout of {timeout_ms:.0f} ms")

    gaps = site_gaps(trial, world, repeat.operations, impact.fault_ns)
    world.release()
    waits_ms = {}
    for site in sites:
        saved_ms = (len(range(*impact.gaps_ns[site])) - len(gaps[site])) / NS_PER_MS
        has_ended = gaps[site].stop < world.stop_ns
        waits_ms[site] = saved_ms if has_ended else min(saved_ms, 0.0)
    return replace(outcome, impact=replace(impact, retry_wait_ms=waits_ms))


def _adds_nothing(trial: Run, impact: FaultImpact) -> bool:
    """Earlier retries can only add to a backlog. Otherwise the first trials show the usual wait, and a later one
    matters only if a client at a surviving site had to retry."""
    if impact.overloaded or impact.had_backlog:
        return True
    surviving = [site for site in trial.sites if site not in impact.fault_sites]
    return trial.is_extra and not any(impact.outages[site].retried for site in surviving or trial.sites)


def _short_timeout_ms(trial: Run, impact: FaultImpact) -> float:
    """Return a timeout that ordinary operations do not reach, unless it would be too close to the trial's own."""
    latency_ms = max(outage.write_before_ms or outage.before_ms or 0.0 for outage in impact.outages.values())
    low_ms, high_ms = sorted((2 * latency_ms, trial.settings.client_timeout_ms / 3))
    return min(max(_USUAL_MS, low_ms), high_ms)


def _downtime_ms(trial: Run, impact: FaultImpact, site: str) -> float:
    outage = impact.outages[site]
    return (trial.only_writes and outage.write_downtime_ms) or downtime_of(outage)


def _end_ns(trial: Run, impact: FaultImpact, sites: list[str]) -> int:
    """A single crash or pause has one outage. Under other faults, the repeat's longest outage may come at any time."""
    settings = trial.settings
    end_ns = round((impact.duration_s or settings.duration_s) * NS_PER_S)
    fault, *background = settings.faults
    if background or fault.every or not fault.stops:
        return end_ns
    return min(end_ns, max(impact.gaps_ns[site][1] for site in sites))


def _shorten_timeout(world: World, at_ns: int, timeout_ms: float) -> ProcessGenerator:
    yield world.env.at(at_ns + 1)  # 1 ns later, so that the injector acts first
    world.population.persist()
    world.population.shorten_timeout(ns(timeout_ms))
