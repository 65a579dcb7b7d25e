"""Detects a closed loop whose operations take no simulated time, and which would therefore never end."""

from __future__ import annotations

from consensus_bench.scenario.entries import ProtocolEntry
from consensus_bench.scenario.resolve import Setup
from consensus_bench.simulation.workload import Workload


def takes_no_time(setup: Setup, entry: ProtocolEntry, workload: Workload) -> bool:
    """Whether some closed-loop client gets every response at once."""
    if workload.rate or workload.think_ms:
        return False
    geography = setup.geography
    for site, place in enumerate(geography.clients):
        nearest = geography.replicas[geography.contacts(site)[0]]
        if not geography.one_way_ns[place][nearest] and _answer_alone(setup, entry, workload, _free(setup, nearest)):
            return True
    return False


def _free(setup: Setup, place: int) -> set[int]:
    """Return the replicas at no distance from ``place`` whose messages cost nothing."""
    geography = setup.geography
    free = set()
    for replica, other in enumerate(geography.replicas):
        if other == place or not geography.one_way_ns[place][other]:
            profile = setup.profile.at(setup.sites[replica])
            if not (profile.receive_us or profile.send_us or profile.command_us() or profile.bandwidth_mbps):
                free.add(replica)
    return free


def _answer_alone(setup: Setup, entry: ProtocolEntry, workload: Workload, replicas: set[int]) -> bool:
    """Whether ``replicas`` answer every operation without waiting for another replica, a disk or a timer."""
    if not replicas:
        return False
    size = len(setup.sites)
    options = entry.all_options(size)
    mode = getattr(options, "reads", "log") if workload.reads == 1 else "log"
    if mode == "local":
        return True

    layout = setup.layout(entry)
    leaders = [setup.for_protocol(entry.label).settled_leader] if layout is None else layout.homes
    if entry.protocol.has_leader and None not in leaders and replicas.isdisjoint(leaders):
        return False
    if mode == "lease":
        return True

    disks = [setup.profile.at(setup.sites[replica]) for replica in replicas]
    if mode == "log" and (getattr(options, "batch_ms", 0) or any(disk.fsync_ms or disk.disk_mbps for disk in disks)):
        return False
    voters = set(range(size)).difference(entry.initial_roles(size).learners)
    quorums = entry.protocol.quorum_sizes(len(voters), options)
    return len(replicas & voters) >= (quorums.phase1 if mode == "quorum" else quorums.fast or quorums.phase2)
