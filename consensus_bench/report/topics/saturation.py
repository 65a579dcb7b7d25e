"""Names the resources that the offered work fills. A short run's latency can hide a slight overload."""

from collections.abc import Mapping, Sequence
from typing import Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.outcomes.caveats import FULL_UTILISATION
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame
from consensus_bench.report.notes import Note, condition

RESOURCE_NAMES: Final = {
    "cpu": "a CPU",
    "network_card": "a network card",
    "link": "a link",
    "tcp_window": "a TCP window",
    "disk_bandwidth": "a disk",
}
_MOST_SHORTFALL: Final = 1.1
"""Work is scaled by at most this factor, because some of it, such as heartbeats, does not grow with the load."""


def full_resources(manifest: Manifest, usage: Frame) -> dict[str, list[str]]:
    """Return the protocols that fill each resource. ``usage`` has rows by protocol, seed and site.

    Chance may give a short run fewer operations than its rate, so their work is scaled up to that rate. No resource
    counts for more than the ``utilisation``, which in a study leaves out the replicas that no commit waits for.
    """
    rows = usage.reindex(columns=usage.columns.union(["count", "busiest_resource", "utilisation", *RESOURCE_NAMES]))
    scenario = manifest.scenario
    expected = 0 if scenario.faults else manifest.workload.rate * (scenario.duration - scenario.warmup)
    offered = rows["utilisation"] * (expected / rows["count"]).clip(1, _MOST_SHORTFALL)

    found: dict[str, list[str]] = {}
    for resource in RESOURCE_NAMES:
        rows["used"] = offered.where(
            rows["busiest_resource"].eq(resource), rows[resource].clip(upper=rows["utilisation"])
        )
        by_site = rows.groupby(["protocol", "site"], sort=False)["used"].mean()
        if protocols := [*dict.fromkeys(name for name, _ in by_site.index[by_site >= FULL_UTILISATION])]:
            found[resource] = protocols
    return found


def saturation_notes(full: Mapping[str, Sequence[str]]) -> list[Note]:
    """Say whose latency is that of a queue. It is no warning, because batches can keep a full resource stable."""
    notes = []
    for resource, protocols in full.items():
        who = f"{display_names(protocols)} {'saturates' if len(protocols) == 1 else 'saturate'}"
        notes.append(condition(f"{who} {RESOURCE_NAMES[resource]} at this load, so operations queue."))
    return notes
