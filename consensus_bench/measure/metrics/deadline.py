"""When a request is late after a fault (docs/guide/measures.md#downtime)."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from consensus_bench.measure.metrics.availability import SLO_NS
from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.simulation.faults.kinds import Fault, ReorderingLink, SlowLink
from consensus_bench.simulation.world_state import Settings

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Mask


class Observation(NamedTuple):
    """What the requests of a run do not show about it."""

    window: Window
    fault_ns: int
    open_loop: bool
    rtt_ms: float
    """The longest round trip between a replica and any site, with the delays that the faults add."""
    timeout_ms: float
    """The client timeout."""

    @property
    def before(self) -> Window:
        """The measured time before the fault."""
        return Window(self.window.start_ns, self.fault_ns)

    @property
    def after(self) -> Window:
        """The time from the fault until the load ends."""
        return Window(self.fault_ns, self.window.end_ns)


def observation_of(settings: Settings, window: Window, fault_ns: int) -> Observation:
    """Describe a run whose first fault began at ``fault_ns``."""
    rtt_ms = slowed_rtt_ms(longest_rtt_ms(settings), settings.faults)
    return Observation(window, fault_ns, settings.workload.rate > 0, rtt_ms, settings.client_timeout_ms)


def longest_rtt_ms(settings: Settings) -> float:
    """Return the longest fault-free round trip between a replica and any site."""
    return 2 * max(map(max, settings.geography.one_way_ns)) / NS_PER_MS


def slowed_rtt_ms(rtt_ms: float, faults: Iterable[Fault]) -> float:
    """Return how long a round trip can take if each of ``faults`` delays both of its messages."""
    for fault in faults:
        if isinstance(fault, SlowLink | ReorderingLink):
            rtt_ms = rtt_ms * getattr(fault, "factor", 1.0) + 2 * fault.time_ns("delay") / NS_PER_MS
    return rtt_ms


def longer_path_ms(requests: Operations, before: Window, rtt_ms: float) -> float:
    """Return the latency that a longer path can explain, as to another replica, a new leader and its quorum.

    That is twice the mean latency ``before`` a fault, plus three round trips. Without a response in that time, the
    quickest later one stands in for the mean.
    """
    answered = requests[requests.is_answered]
    earlier = answered[before.covers(answered.due_ns) & (answered.answered_ns < before.end_ns)]
    usual_ns = 0.0
    if len(answered):
        usual_ns = float(earlier.latency_ns.mean() if len(earlier) else answered.latency_ns.min())
    return 2 * usual_ns / NS_PER_MS + 3 * rtt_ms


def ordinary_ns(requests: Operations, before: Window) -> int:
    """Return twice the longest latency ``before`` a fault."""
    earlier = requests[(requests.due_ns >= before.start_ns) & (requests.ending_ns < before.end_ns)]
    return 2 * int((earlier.ending_ns - earlier.due_ns).max(initial=0))


def deadline_ns(requests: Operations, seen: Observation) -> int:
    """Return the longest latency that is in time at the site of these ``requests``."""
    path_ms = min(longer_path_ms(requests, seen.before, seen.rtt_ms), seen.timeout_ms)
    return max(SLO_NS, ordinary_ns(requests, seen.before), round(path_ms * NS_PER_MS))


def are_late(requests: Operations, seen: Observation) -> Mask:
    """Mark those of one site's ``requests`` that miss the deadline or fail, and end after the fault's start."""
    return requests.outlasts(deadline_ns(requests, seen)) & (requests.ending_ns > seen.fault_ns)
