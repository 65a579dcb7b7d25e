"""How many seeds a comparison needs: for its ``precision``, and where random elections decide who is available."""

from statistics import fmean
from typing import Final, NamedTuple

import msgspec

from consensus_bench.experiments.comparison.scorecard import leader_changes
from consensus_bench.folder.latency_tables import mean_over_sites_ms, rows_of_run
from consensus_bench.measure.metrics.availability import SiteRun, in_time_share
from consensus_bench.measure.metrics.election_spread import (
    SHARE_RESOLUTION,
    election_spread_ms,
    has_few_elections,
    is_up_to_elections,
    share_after_elections,
)
from consensus_bench.measure.metrics.intervals import MIN_RUNS, difference, runs_for
from consensus_bench.measure.operations import window_of
from consensus_bench.measure.outcome import Finished
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.scenario import Scenario

_OPERATIONS_PER_SEED: Final = 7000
"""The budget for each seed that may be added, which covers a default run. It makes long runs get fewer."""
_CLEAR: Final = 1.5
"""To end early, a lead must be this many margins of error. Otherwise each look would add to the false winners."""


class _Shares(NamedTuple):
    """One protocol's shares of responses in time."""

    by_seed: dict[int, float]
    spread_ms: float | None
    """That of its election timeouts. None unless it lost availability, and changed its leader."""

    @property
    def mean(self) -> float:
        return fmean(self.by_seed.values())


def seeds_needed(setup: Setup, seeds: int, finished: Finished) -> int:
    """Return the number of seeds at which to decide again, given the ``finished`` main runs of that many ``seeds``."""
    scenario = setup.scenario
    needed = _for_precision(scenario, finished) if scenario.precision else seeds
    most = _affordable(scenario, finished) if scenario.most_seeds > seeds else seeds
    if most > seeds and not has_few_elections(most) and _is_lead_open(setup, finished):
        needed = max(needed, min(most, seeds - seeds % MIN_RUNS + MIN_RUNS))
    return needed


def _for_precision(scenario: Scenario, finished: Finished) -> int:
    samples: dict[str, list[float]] = {}
    for run, outcome in finished:
        if outcome.numbers:
            mean_ms = mean_over_sites_ms(rows_of_run(run, outcome.operations), scenario.shares)
            samples.setdefault(run.protocol, []).append(mean_ms)
    return runs_for(scenario.precision, samples.values())


def _affordable(scenario: Scenario, finished: Finished) -> int:
    """The budget counts operations and not time, so that every machine runs the same seeds."""
    first = (outcome.numbers for run, outcome in finished if run.seed in scenario.seeds)
    operations = max((numbers.commits for numbers in first if numbers), default=0)
    return scenario.most_seeds * _OPERATIONS_PER_SEED // max(operations, _OPERATIONS_PER_SEED)


def _is_lead_open(setup: Setup, finished: Finished) -> bool:
    """Whether elections leave open how the most available protocol compares with any other."""
    measured = [own for entry in setup.entries if (own := _shares(setup, entry, finished)).by_seed]
    ranked = sorted(measured, key=lambda each: -each.mean)
    measured_s = setup.scenario.duration - setup.scenario.warmup
    return not all(_is_known(ranked[0], rival, measured_s) for rival in ranked[1:])


def _shares(setup: Setup, entry: ProtocolEntry, finished: Finished) -> _Shares:
    own = [(run, outcome) for run, outcome in finished if run.protocol == entry.label and outcome.numbers]
    by_seed = {}
    for run, outcome in own:
        share = in_time_share(SiteRun(outcome.operations, window_of(run.settings), setup.workload.rate > 0))
        if share is not None:
            by_seed[run.seed] = share

    changes = sum(len(leader_changes(*pair)) for pair in own)
    if not (by_seed and is_up_to_elections(fmean(by_seed.values()), changes)):
        return _Shares(by_seed, None)
    return _Shares(by_seed, election_spread_ms([msgspec.to_builtins(entry.all_options(len(setup.sites)))]))


def _is_known(best: _Shares, rival: _Shares, measured_s: float) -> bool:
    """Whether no election matters, or ``best`` clearly leads, or their difference is known to the resolution."""
    seeds = [seed for seed in best.by_seed if seed in rival.by_seed]
    if not seeds or (best.spread_ms is None and rival.spread_ms is None):
        return True

    ours, theirs = ([each.by_seed[seed] for seed in seeds] for each in (best, rival))
    if has_few_elections(len(seeds)):
        our_range = share_after_elections(ours, best.spread_ms or 0, measured_s)
        return our_range.low > share_after_elections(theirs, rival.spread_ms or 0, measured_s).high
    lead = difference(ours, theirs)
    return lead.half <= SHARE_RESOLUTION or lead.mean > _CLEAR * lead.half
