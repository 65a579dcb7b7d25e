"""What a folder records about the conditions under which its requests count as late."""

import math
from collections.abc import Iterable

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.deadline import Observation, slowed_rtt_ms
from consensus_bench.measure.operations import Window
from consensus_bench.simulation.faults.kinds import Fault


def recorded_observation(manifest: Manifest, faults: Iterable[Fault], window: Window, fault_ns: int) -> Observation:
    """Describe a run with these ``faults``, as ``observation_of`` does from its settings."""
    rtt_ms = slowed_rtt_ms(_longest_rtt_ms(manifest), faults)
    return Observation(window, fault_ns, manifest.workload.rate > 0, rtt_ms, manifest.scenario.client_timeout_ms)


def _longest_rtt_ms(manifest: Manifest) -> float:
    topology = manifest.topology
    known = topology.rtt_ms.sites
    pairs = [(replica, site) for replica in manifest.sites if replica in known for site in known if site != replica]
    rtts_ms = [ms for a, b in pairs for ms in (topology.rtt(a, b), topology.rtt(b, a)) if not math.isnan(ms)]
    return max([manifest.scenario.local_rtt_ms, *rtts_ms])
