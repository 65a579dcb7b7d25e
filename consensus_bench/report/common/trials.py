"""What keeps a protocol's failover trials from being ranked, in ``failover`` and in a study."""

from __future__ import annotations

import math
from typing import Final

from consensus_bench.experiments.failover.downtime import RESUMED_WITHIN_MS
from consensus_bench.report.common.impact import median_trial
from consensus_bench.report.frames import Frame, Series, split_by

SATURATES: Final = "even before the fault, the load saturates"


def ended_by_timeout(trials: Frame, column: str, timeout_ms: float) -> Series:
    """For each row, whether a client timeout ended the outage in ``column``, and not an election or a repair.

    It did if the outage lasted long after the election, or ended with a first retry that could have come earlier.
    Without an election, only the clients of the faulty replica need to retry. Responses that were on their way at the
    fault can make the gap one latency shorter than the timeout, but not the wait.
    """
    rows = trials.reindex(columns=["elect_ms", "retried", "crashed", "until_healed", "longest_wait_ms", "before_ms"])
    is_late = (trials[column] - rows["elect_ms"]).between(RESUMED_WITHIN_MS, math.inf, inclusive="left")

    is_just_short = trials[column].between(timeout_ms - rows["before_ms"], timeout_ms, inclusive="left")
    retry_ms = trials[column].mask(is_just_short, rows["longest_wait_ms"]) - timeout_ms
    needs_no_election = rows["elect_ms"].isna() & rows["crashed"].eq(True)
    was_ready = needs_no_election | (rows["elect_ms"] + retry_ms < timeout_ms)
    is_first_retry = retry_ms.between(0, RESUMED_WITHIN_MS) & was_ready
    return (is_late | is_first_retry) & (rows["retried"] > 0) & rows["until_healed"].ne(1)


def usually_timed_out(trials: Frame, column: str, timeout_ms: float) -> list[str]:
    """Return the protocols for which ``ended_by_timeout`` holds in most ``trials``, or in the median one."""
    rows = trials.assign(by_timeout=ended_by_timeout(trials, column, timeout_ms))
    return [
        name
        for name, own in split_by(rows, "protocol").items()
        if own["by_timeout"].mean() > 0.5 or own.loc[own[column] == median_trial(own[column]), "by_timeout"].any()
    ]


def waited_for_timeout(trials: Frame, column: str) -> Series:
    """Retired: use ``ended_by_timeout``.

    For each row, whether the outage lasted long after the election.
    """
    return ended_by_timeout(trials, column, math.nan)


def median_elections_ms(trials: Frame) -> dict[str, float]:
    """Return the median time to a new leader of each protocol that elected one."""
    by_protocol = split_by(trials.dropna(subset="elect_ms"), "protocol")
    return {name: median_trial(own["elect_ms"]) for name, own in by_protocol.items()}


def ready_when_elected(trials: Frame) -> Frame:
    """Replace the first commit under a new leader by its election, for ``trials`` whose requests all go to the old one.

    The new leader then has nothing to commit until a client retries.
    """
    is_idle = trials["elect_ms"].notna() & trials["last_leader_ms"].notna() & (trials["retried"] > 0)
    return trials.assign(elect_ms=trials["elect_ms"].mask(is_idle, trials["last_leader_ms"]))
