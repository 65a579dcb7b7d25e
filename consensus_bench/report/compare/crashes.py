"""Which crash trials a comparison has, and their times. A ``column`` is one of ``scorecard.csv``."""

from typing import Final

from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES, SURVIVING_WAIT
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.measure.metrics.periods import MIN_EXTRA_GAP_MS
from consensus_bench.migrations.crashes import CrashMethod, crash_method
from consensus_bench.report.common.outcomes.caveats import OUTAGE_MS, with_local_reads
from consensus_bench.report.common.outcomes.impact import times_by_seed
from consensus_bench.report.common.setup.conditions import election_timeouts
from consensus_bench.report.common.setup.groups import has_several_groups
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.frames import Frame
from consensus_bench.report.memo import remembered

INTERRUPTED_WAIT: Final = "failover_crashed_site_wait_ms"
"""The key of the longest wait at the crashed site. Only ``crash_trials.csv`` has its values."""
OWN_WORKLOAD: Final = "failover_own_workload_ms"
"""The key of the surviving sites' downtime while clients retry. Only ``crash_trials.csv`` has its values."""
_IN_TRIALS_WITH_RETRIES: Final = {INTERRUPTED_WAIT: "longest_wait_ms", OWN_WORKLOAD: "surviving_sites_ms"}


@remembered
def method_of(run: ComparisonFolder) -> CrashMethod:
    """Return how the crash was measured."""
    crash = run.recorded.crash
    return crash_method(run.scorecard, keeps_workload=crash is not None and crash.keeps_workload)


def surviving_column(run: ComparisonFolder) -> str:
    """Return the scorecard's column for the downtime at the surviving sites."""
    return method_of(run).column(SURVIVING_SITES)


def waiting_column(run: ComparisonFolder) -> str:
    """Return the scorecard's column for the longest wait at the surviving sites."""
    return method_of(run).column(SURVIVING_WAIT)


def has_surviving_sites(run: ComparisonFolder) -> bool:
    """Whether any trial has measured a site whose replica survives. An interrupted run may have none as yet."""
    metrics = run.scorecard_samples.reindex(columns=["metric"])["metric"]
    return bool(metrics.isin([surviving_column(run), waiting_column(run)]).any())


def hit_sites(run: ComparisonFolder) -> str:
    """Name the sites whose clients use the crashed replica."""
    return "all sites" if run.recorded.scenario.route == "any" else "the crashed site"


@remembered
def silenced_by_workload(run: ComparisonFolder) -> dict[str, list[float]]:
    """Return the surviving sites' downtimes under the user's workload that the trials with unshared keys do not show.

    A protocol is included if most of its trials have such a downtime, or if one is longer by a whole outage.
    """
    if not method_of(run).is_light:
        return {}
    unshared = trial_downtimes(run, RECOVERIES[0])
    silenced = {}
    for name, times in trial_downtimes(run, OWN_WORKLOAD).items():
        if not (times and unshared[name]):
            continue
        keeps_serving = not quantile(sorted(unshared[name]), 0.5)
        shown_ms = 0.0 if keeps_serving else max(unshared[name])
        longer = [ms for ms in times if ms - shown_ms >= MIN_EXTRA_GAP_MS]
        if 2 * len(longer) > len(times) or max(times) - shown_ms >= OUTAGE_MS:
            silenced[name] = longer
    return silenced


def timed_by_writes(run: ComparisonFolder) -> list[str]:
    """Return the protocols whose crash trials left out the workload's reads, because local ones need no quorum."""
    return with_local_reads(run.recorded, run.protocols) if run.recorded.workload.keys != "trace" else []


def recovery_notes(run: ComparisonFolder) -> list[str]:
    """Name the settings that the rows follow."""
    crash = run.recorded.crash
    if crash is None or not run.scorecard.reindex(columns=list(RECOVERIES)).notna().any(axis=None):
        return []
    return [election_timeouts(run.recorded), f"client timeout {crash.client_timeout_ms / 1000:g} s"]


def headline_crashes(run: ComparisonFolder) -> Frame:
    """Return the rows of ``crash_trials.csv`` for the surviving sites or, without any, for the crashed one.

    There are none without that file, or if groups make the run compare waits.
    """
    trials = run.crash_trials
    if not len(trials) or has_several_groups(run.recorded):
        return trials[:0]
    other_sites, crashed_site, _ = RECOVERIES
    if not trials["metric"].isin([other_sites, SURVIVING_SITES]).any():
        return trials[trials["metric"] == crashed_site]
    is_loaded = trials["metric"].eq(SURVIVING_SITES)
    is_replaced = trials["protocol"].isin(trials.loc[is_loaded, "protocol"])
    return trials[is_loaded | (trials["metric"].eq(other_sites) & ~is_replaced)]


def trials_with_retries(run: ComparisonFolder) -> Frame:
    """Return the rows of ``crash_trials.csv`` that are trials as in ``failover``."""
    trials = run.crash_trials
    return trials[trials["metric"] == RECOVERIES[1]] if len(trials) else trials


def detecting_trials(run: ComparisonFolder) -> Frame:
    """Return each protocol's trials in which the crash was detected: those of the hot key, if it has any of its own."""
    other_sites, crashed_site, contended = RECOVERIES
    trials = run.crash_trials.reindex(columns=["protocol", "seed", "metric", "detect_ms"]).dropna()
    preference = trials["metric"].map({contended: 0, other_sites: 1, crashed_site: 2})
    return trials[preference == preference.groupby(trials["protocol"]).transform("min")]


def times_of(run: ComparisonFolder, column: str) -> Frame:
    """Return the ``protocol``, the ``seed`` and the ``value`` of each trial behind ``column``."""
    samples = run.scorecard_samples
    if column in _IN_TRIALS_WITH_RETRIES:
        samples = run.crash_trials.rename(columns={_IN_TRIALS_WITH_RETRIES[column]: "value"})
        column = RECOVERIES[1]
    samples = samples.reindex(columns=["protocol", "seed", "metric", "value"]).dropna()
    trials = samples[(samples["metric"] == column) & (samples["seed"] != "ALL")]
    return trials[["protocol", "seed", "value"]].astype({"seed": int, "value": float})


def trial_downtimes(run: ComparisonFolder, column: str) -> dict[str, list[float]]:
    """Return each protocol's times. The number of trials differs."""
    by_seed = times_by_seed(times_of(run, column), "value", run.protocols)
    return {name: [*by_seed.get(name, {}).values()] for name in run.protocols}
