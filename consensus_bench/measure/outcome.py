"""What a run yields: its checks, its numbers, the impact of its fault, and its operations."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from consensus_bench.measure.catch_up import CatchUp
from consensus_bench.measure.ending import Ending
from consensus_bench.measure.lateness import Lateness
from consensus_bench.measure.metrics.backlog import Backlog
from consensus_bench.measure.metrics.lag import Lag
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.measure.metrics.outage import Outage
from consensus_bench.measure.metrics.periods import Periods
from consensus_bench.measure.operations import Operations
from consensus_bench.measure.repeats import Term
from consensus_bench.measure.run import Run
from consensus_bench.measure.steady_state import Service
from consensus_bench.measure.windows import FullestWindows
from consensus_bench.simulation.fault_free_world import Usage
from consensus_bench.simulation.faults.effects import Diagnosis, Injected
from consensus_bench.verification import Check

CLOSED_LOOP: Final = Backlog(0.0, 0.0, grows=False)


class Numbers(msgspec.Struct, frozen=True):
    """The measurements of one run over all sites. ``commits`` counts responses within the measurement window."""

    commits: int
    throughput_ops: float
    commit: Latencies
    execute: Latencies
    fast_share: float | None
    usage: list[Usage]
    facts: dict[str, int]
    """How often replicas reported each kind of event, such as "elected", with ``ctx.note``."""
    elections: list[tuple[int, int]]
    """The time in ns and the winning replica of each election."""
    faults: list[Injected] = []
    backlog: Backlog = CLOSED_LOOP
    metrics: list[tuple[int, str, str, float]] = []
    """The samples that user processes recorded: time in ns, name, site and value."""
    suspicions: list[tuple[int, int]] = []
    """The time in ns at which a replica suspected a failure, and that replica."""
    by_kind: dict[str, Latencies] = {}
    """The latencies of reads and of writes, under names such as "read_commit"."""
    lags: list[Lag] = []
    """By replica. Only the simulator measures them."""
    by_share: dict[str, dict[str, float]] = {}
    """If the run has ``shares``, the "commit" and "execute" latencies with the sites weighted by their shares."""
    duration_s: float | None = None
    """When the load ended. A trial may end early after a recovery, or late for a catch-up or a backlog."""
    group_elections: list[tuple[int, int, int]] = []
    """With groups, the time in ns, group and winner of each election. ``elections`` are the reference group's."""
    diagnosis: Diagnosis = Diagnosis()
    service: Service = Service()
    """Only a run with a lead-in records this."""
    must_keep_up: list[int] = []
    """The replicas whose clients stall if they lag. Empty under transient faults, which cause lag at any load."""
    fullest_windows: list[FullestWindows] = []
    """By replica. Only the simulator measures them."""
    unelected_leaders: list[int] = []
    """If no election was reported and no fault injected, the replicas that consider themselves leader at the end."""
    retried: int = 0
    """How many measured operations their clients sent again."""
    catch_ups: dict[int, CatchUp] = {}
    """By replica that returned from a fault, or joined. Only the simulator's main runs have them."""


class FaultImpact(msgspec.Struct, frozen=True):
    """The measurements of one trial. Times in ms are relative to the fault.

    ``detect_ms`` is when a replica first suspected a failure, and ``elect_ms`` is the first commit under a new leader.
    If the fault repeats, these and ``last_leader_ms`` belong to the repetition that caused the longest outage.
    ``outages`` is keyed by client site and ``ALL``. ``timeline`` counts each site's completed operations per second.
    ``new_leader`` is the last replica that was elected after the fault, if any.
    """

    fault_ns: int
    detect_ms: float | None
    elect_ms: float | None
    outages: dict[str, Outage]
    timeline: dict[str, list[int]]
    new_leader: int | None
    false_alarms: int
    """The number of failure suspicions between the end of the warm-up and the fault."""
    false_elections: int
    """The number of leaders elected in that interval."""
    leader_changes: int = 0
    """The number of elections after the fault."""
    duration_s: float | None = None
    """When the load ended."""
    last_leader_ms: float | None = None
    """When every group that held an election after the fault had a new leader."""
    stopped: tuple[str, ...] = ()
    """The logged targets of the faults that kept a replica from running until the trial ended."""
    diagnosis: Diagnosis = Diagnosis()
    overloaded: bool = False
    """Whether the backlog was already growing before the fault."""
    injected: tuple[str, ...] = ()
    fault_sites: tuple[str, ...] = ()
    """The client sites whose nearest replica had the fault. See the function ``fault_sites``."""
    election_rounds: int | None = None
    ending: Ending = Ending()
    election_start_ms: float | None = None
    gaps_ns: dict[str, tuple[int, int]] = {}
    """The start and end of each site's outage. A live run has neither these nor the following parts of them."""
    no_quorum_ms: dict[str, float] = {}
    retry_wait_ms: dict[str, float] = {}
    served_until_ms: dict[str, float] = {}
    down_ns: dict[str, Periods] = {}
    """All outages of each client site. Several groups have neither these nor ``terms``."""
    repeating: tuple[str, ...] = ()
    """The client sites whose outages repeat."""
    terms: Sequence[Term] = ()
    lateness: dict[str, Lateness] = {}
    """By client site."""
    fastest_ms: dict[str, float] = {}
    """The lowest latency at each client site that got a response."""
    catch_up: CatchUp | None = None
    """Set if a replica returned from the fault, or joined. A live run does not measure it."""
    had_backlog: bool = False
    """Whether requests queued for a second at a replica that had no fault at the time."""
    key_waits_ms: dict[str, float] = {}
    """By client site, the longest wait for a key that awaited a recovery, or 0."""
    leaves_copy: bool = False
    """Whether the trial did not wait for the end of a copy of the state, so that its ``catch_up`` has no time."""


class TimedCopy(msgspec.Struct, frozen=True):
    """What decides whether a trial that has waited for a replica can stand in for those that do not."""

    catch_up_ms: float
    copies: int
    last_outage_ns: int
    """When the trial's last outage ended, or 0."""


class Outcome(msgspec.Struct, frozen=True):
    """The outcome of one run."""

    checks: list[Check]
    numbers: Numbers | None
    """None after a violation or an exception."""
    error: str = ""
    """The traceback of an exception."""
    impact: FaultImpact | None = None
    """Only a trial has this, and only if it passed its checks and its fault had an effect."""
    host: dict[str, Any] = {}
    """How busy the machine was during a live run, and which requests failed."""
    source: Any = None
    """The operations, or the file that holds them. A store keeps them only if the run ``keeps_operations``."""

    @property
    def violated(self) -> bool:
        """Whether any check found a violation."""
        return any(check.verdict == "violated" for check in self.checks)

    @property
    def operations(self) -> Operations:
        """The client operations. Stored ones are read at each use, so that only those in use take memory."""
        import numpy as np

        return Operations(np.load(self.source)) if isinstance(self.source, Path) else self.source


Finished: TypeAlias = Sequence[tuple[Run, Outcome]]
"""Runs with their outcomes, in planned order."""


def passed(finished: Finished) -> list[tuple[Run, Numbers]]:
    """Return the runs that have numbers, each with these."""
    return [(run, outcome.numbers) for run, outcome in finished if outcome.numbers]
