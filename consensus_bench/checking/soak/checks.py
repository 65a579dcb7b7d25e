"""The liveness checks that apply once the faults of a soak run are over.

The *heal* is the time at which all temporary faults have ended and all permanent ones have begun. From then on a
majority is up and connected, and these properties must hold:

- *Liveness*: every operation completes within ``BOUND_S`` simulated seconds of the heal or of its scheduled start,
  whichever is later. Operations of crashed clients are exempt, and so are those that ran out of retries, which the last
  ones never do. If the protocol limits the entries in flight (``window``), the deadline is extended by the time needed
  to replicate all operations at one window per round trip.
- *Convergence*: all live replicas execute the same commands. A lagging replica may take longer than ``BOUND_S``, but
  must not stall for that long. Not required under a permanent partition.
- *Repair*: a damaged disk is repaired under load within ``REPAIR_TIMEOUTS`` election timeouts (or retry intervals, if
  longer) of the heal, with the same extension for ``window``. Required only without a permanent partition, and if all
  members are up, or with ``repairs_with_quorum`` a quorum of intact ones.
- *Leadership*: with roles, a full voter leads in the end, namely the first preferred leader that is a healthy member.
  Not required under a permanent partition.
- *Steady state*: once crashes have been detected, at least some operations complete without a retransmission timeout.
"""

from typing import Final

from consensus_bench.checking.soak.world import BOUND_S, SoakWorld
from consensus_bench.contract import ns
from consensus_bench.contract.replica import exemption_hint
from consensus_bench.contract.text import explain
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.measure.operations import Operations
from consensus_bench.simulation.faults.kinds import Crash
from consensus_bench.verification import Check
from consensus_bench.verification.online import CONVERGENCE, counts_by_replica

LIVENESS: Final = "liveness"
LEADERSHIP: Final = "leadership"
REPAIR: Final = "repair"
STEADY_STATE: Final = "steady state"
SETTLE_TIMEOUTS: Final = 3
"""The number of election timeouts from the heal to the steady state."""
SLOW_RETRY_RTTS: Final = 10
"""The steady-state check applies only if the retry interval is at least this many round trips. An operation that needs
no retry takes far less time than that."""
MIN_STEADY: Final = 5
"""The minimum number of operations for the steady-state check."""


def check_liveness(world: SoakWorld, operations: Operations) -> tuple[Check, int]:
    """Check liveness, and return the highest latency after the heal in ns."""
    import numpy as np

    heal = world.heal_ns()
    missing = int((operations.is_lost & ~operations.has_failed).sum())
    if missing:
        detail = (
            f"{missing} of {len(operations)} operations are still incomplete "
            f"{rounded((world.env.now - heal) / 1e9)} s after the faults ended"
        )
        pending = [request for client in world.population.clients for request in client.pending.values()]
        since = max(heal, min((request.due_ns for request in pending), default=heal))
        return Check(LIVENESS, "violated", len(operations), detail), world.env.now - since
    latencies = (operations.answered_ns - np.maximum(operations.due_ns, heal))[operations.is_answered]
    longest = max(0, int(latencies.max())) if len(latencies) else 0
    bound = world.bound_ns()
    if longest > bound:
        detail = (
            f"an operation took {rounded(longest / 1e9)} s after the faults ended (limit: {rounded(bound / 1e9)} s)"
        )
        return Check(LIVENESS, "violated", len(operations), detail), longest
    return Check(
        LIVENESS, "holds", len(operations), f"latency after the faults is at most {rounded(bound / 1e9)} s"
    ), longest


def check_repair(world: SoakWorld) -> Check:
    """Check that every required repair met its deadline."""
    if not world.unrepaired:
        return Check(REPAIR, "holds", world.facts["repaired"], "repairs finished under load")
    replicas = explain(", ".join("{:replica}" for _ in world.unrepaired), *world.unrepaired)
    seconds = rounded((world.stop_ns - world.heal_ns()) / 1e9)
    detail = replicas + f": disk not repaired {seconds} s after the faults ended, although enough members are up"
    return Check(REPAIR, "violated", len(world.unrepaired), detail)


def check_leadership(world: SoakWorld) -> Check:
    """Check that the leadership came to agree with the roles."""
    if not world.wrong_leader:
        return Check(LEADERSHIP, "holds", len(world.elections), "no role rules out the last leader")
    seconds = rounded((world.env.now - world.heal_ns()) / 1e9)
    return Check(LEADERSHIP, "violated", len(world.elections), f"{seconds} s after the faults, " + world.wrong_leader)


def check_steady_state(world: SoakWorld, operations: Operations) -> Check:
    """Check that operations do not all wait for the retry timer.

    To rule out other causes of such latency, the check applies only if the load is a closed loop that was fast before
    the first fault, all faults are crashes, and the retry interval is far above the round trip.
    """
    operations = operations[~(operations.is_local_read | operations.has_failed)]  # these would hide the waits
    retry = ns(world.options.retry_ms)
    due = operations.due_ns
    latency = operations.latency_ns
    before = latency[due + latency < min((fault.start_ns for fault in world.fault_log), default=0)]
    after = latency[due >= world.heal_ns() + SETTLE_TIMEOUTS * ns(world.options.longest_timeout_ms())]
    only_crashes = all(isinstance(fault, Crash) for fault in world.settings.faults)
    applies = only_crashes and not world.workload.rate and retry >= SLOW_RETRY_RTTS * world.rtt_ns()
    applies = applies and STEADY_STATE not in world.protocol.exempt_from
    if applies and len(before) and len(after) >= MIN_STEADY and 2 * before.mean() < retry <= after.min():
        detail = (
            f"with {len(world.live())} of {len(world.machines)} replicas up, every operation waits for the retry timer "
            f"({rounded(retry / 1e6)} ms): the lowest latency is {rounded(after.min() / 1e6)} ms"
        )
        return Check(STEADY_STATE, "violated", len(after), detail + exemption_hint(STEADY_STATE))
    return Check(STEADY_STATE, "holds", len(after), "no dependence on the retry timer was found")


def check_convergence(world: SoakWorld) -> Check:
    """Check that the live replicas executed the same commands."""
    if world.is_partitioned():
        return Check(CONVERGENCE, "holds", 0, "not required under a permanent partition")
    executed = {replica: world.verifier.executions(replica) for replica in world.in_use()}
    if world.converged_ns is not None:
        return Check(CONVERGENCE, "holds", len(executed), "all live replicas executed the same commands")
    detail = f"no progress for {BOUND_S:g} s; commands executed: " + counts_by_replica(executed)
    return Check(CONVERGENCE, "violated", len(executed), detail)
