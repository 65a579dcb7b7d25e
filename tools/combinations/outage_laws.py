"""Laws that relate the times of a trial to its requests. They are also asserted on every trial of the tests."""

import math
from contextlib import contextmanager
from itertools import groupby
from unittest.mock import patch

from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.measure import trial as trial_module
from consensus_bench.measure.impact import is_timed_by_writes
from consensus_bench.measure.light_load import without_hiding_probes
from consensus_bench.measure.metrics.deadline import are_late, deadline_ns, observation_of
from consensus_bench.measure.metrics.end_state import are_probes
from consensus_bench.measure.operations import Window

S = 10**9
MS = 10**6


@contextmanager
def checking_trials(alarm):
    """Within the block, call ``alarm`` with each law that a trial of this process breaks."""
    measured_trial = trial_module.measured_trial

    def checked(trial, *arguments, **keywords):
        outcome = measured_trial(trial, *arguments, **keywords)
        for law in broken_laws(trial, outcome):
            alarm(f"{trial.name}: {law}")
        return outcome

    with patch.object(trial_module, "measured_trial", checked):
        yield


def broken_laws(trial, outcome):
    """Name each law that a site breaks. Several groups have no list of outages."""
    impact = outcome.impact
    if impact is None or not impact.down_ns:
        return []
    window = Window(round(trial.settings.warmup_s * S), round(impact.duration_s * S))
    seen = observation_of(trial.settings, window, impact.fault_ns)
    by_site = outcome.operations.by_site(trial.sites)
    by_writes = is_timed_by_writes(trial.settings)

    broken = []
    for row in (row for row in rows_of_trial(trial, impact) if row.site in by_site):
        outage = impact.outages[row.site]
        requests = without_hiding_probes(by_site[row.site], trial.settings)
        timed = requests.of_kind("write") if by_writes else requests
        downtime_ms = outage.write_downtime_ms if by_writes else outage.downtime_ms
        last_ns = max(window.end_ns, int(requests.answered_ns.max(initial=0)))
        first_ns = min([seen.fault_ns, *(start for start, _ in impact.down_ns[row.site])])  # it may be down already
        laws = {
            **_of_times(row, outage, downtime_ms, deadline_ns(timed, seen) / MS, (last_ns - first_ns) / MS),
            **_of_late_requests(timed.by_arrival(), seen, downtime_ms),
            **_of_the_end(outage, requests, seen, row.site in impact.repeating, impact.had_backlog),
        }
        broken += [f"{row.site}: {name}" for name, holds in laws.items() if not holds]
    return broken


def _of_times(row, outage, downtime_ms, deadline_ms, observed_ms):
    average_ms = row.average_downtime_ms
    is_bounded = average_ms is not None and row.total_downtime_ms < math.inf
    is_finite = max(outage.downtime_ms, outage.write_downtime_ms) < math.inf
    return {
        "the longest outage is within the total": downtime_ms <= row.total_downtime_ms + 1e-6,
        "the total is within the user's downtime": not is_bounded or row.total_downtime_ms <= average_ms + deadline_ms,
        "the user's downtime is within the trial": average_ms is None or average_ms <= observed_ms + deadline_ms,
        "a steady state has a finite downtime": is_finite or row.end_state not in ("recovered", "slower"),
        "a site that is down has none": not is_finite or row.end_state != "down",
    }


def _of_late_requests(requests, seen, downtime_ms):
    limit_ns = deadline_ns(requests, seen)
    is_late = are_late(requests, seen) & ~requests.is_given_up
    pairs = zip(is_late.tolist(), requests.due_ns.tolist(), strict=True)
    runs_ns = [[due_ns for _, due_ns in run] for late, run in groupby(pairs, lambda pair: pair[0]) if late]
    timely = requests[~is_late & requests.is_answered]
    # An outage begins with the last timely response, which on a slow path follows the first late request.
    starts_ns = [timely.answered_ns[timely.due_ns <= run[0]].max(initial=run[0]) for run in runs_ns]
    longest_ns = max((run[-1] - start_ns for run, start_ns in zip(runs_ns, starts_ns, strict=True)), default=0)

    is_last = requests.due_ns >= seen.window.end_ns - 2 * limit_ns
    stays_late = seen.open_loop and is_last.sum() >= 10 and is_late[is_last].all()
    return {
        "a site whose last requests are all late does not recover": not stays_late or downtime_ms == math.inf,
        "no run of late requests outlasts the downtime": longest_ns - limit_ns <= downtime_ms * MS,
    }


def _of_the_end(outage, requests, seen, is_unstable, had_backlog):
    end_ns = seen.window.end_ns
    own = requests[~are_probes(requests)]
    last_s = 5 if had_backlog else 2  # near saturation, the mean of 2 s can be half the steady one by chance
    last_ms = own.measured(Window(end_ns - last_s * S, end_ns)).latency_ns / MS
    has_level = outage.after_ms is not None and len(last_ms) >= 20
    recent = requests.due_in(Window(end_ns - 15 * S, end_ns))
    return {
        "the latency afterwards is that of the end": (
            not has_level or outage.after_ms <= 1.25 * _highest_mean(last_ms) + 10
        ),
        "an unstable site lately had a slow request": not is_unstable or recent.outlasts(100 * MS).any(),
    }


def _highest_mean(sample):
    """Two seconds can lack the slow path by chance."""
    return sample.mean() + 3 * sample.std() / math.sqrt(len(sample))
