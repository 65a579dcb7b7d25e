"""The links with the fullest TCP windows. A link carries one window per round trip."""

from collections.abc import Iterable

import msgspec

from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.simulation.world import World


class LinkWindow(msgspec.Struct, frozen=True):
    """The TCP window of a link and its RTT. Both include the effects of faults, but the RTT has no jitter."""

    kb: float
    rtt_ms: float


class FullestWindows(msgspec.Struct, frozen=True):
    """A replica's fullest window among the links that commits wait for, and among all its links."""

    of_quorum: LinkWindow
    of_all: LinkWindow


def fullest_windows(world: World) -> list[FullestWindows]:
    """Return them by replica, after a run."""
    everyone = range(len(world.machines))
    must_keep_up = world.must_keep_up()
    found = []
    for me, machine in enumerate(world.machines):
        quorum = machine.context.send_queues.fastest_quorum()
        needed = everyone if quorum is None else [me, *quorum, *must_keep_up]
        found.append(FullestWindows(_fullest(world, me, needed), _fullest(world, me, everyone)))
    return found


def _fullest(world: World, me: int, peers: Iterable[int]) -> LinkWindow:
    links = world.machines[me].links
    peer = max(peers, key=lambda each: links[each].window_ns)
    largest = world.machines[me].window_bytes
    window = links[peer].window_bytes(largest)
    kb = world.profile_of(me).tcp_window_kb if window == largest else round(window / 1024, 1)

    delays_ns = world.settings.geography.replica_delays()
    faults = (links[peer].impairments, world.machines[peer].links[me].impairments)
    extra_ns = sum(each.extra_delay_ns() for each in faults if each is not None)
    return LinkWindow(kb, (delays_ns[me][peer] + delays_ns[peer][me] + extra_ns) / NS_PER_MS)
