"""Link faults, observed through the messages that arrive."""

import itertools
from collections import Counter

import msgspec
import pytest
from fault_worlds import Pinger, loaded, pings_received, run_toys
from worlds import MS, geography, uniform

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

ALL_PAIRS = [(a, b) for a in range(3) for b in range(3) if a != b]


def silent_pairs(world: World, start_ms: float, end_ms: float) -> set[tuple[int, int]]:
    """Return the (from, to) pairs without any delivery in the interval."""
    return {
        (a, b)
        for a, b in ALL_PAIRS
        if not any(start_ms < at < end_ms for at, _ in pings_received(world, to=b, source=a))
    }


@pytest.mark.parametrize(
    ("target", "cut"),
    [
        ("p0|p2", {(0, 2), (2, 0)}),  # non-transitive: p1 reaches both
        ("p0>p2", {(0, 2)}),
        ("p0|*", {(0, 1), (1, 0), (0, 2), (2, 0)}),
        ("p0", {(0, 1), (1, 0), (0, 2), (2, 0)}),
        ("*>p0", {(1, 0), (2, 0)}),
        ("p0,p1|p2", {(0, 2), (2, 0), (1, 2), (2, 1)}),
        ("p0|p1|p2", set(ALL_PAIRS)),
        ("all", set(ALL_PAIRS)),
        ("p0|replicas", {(0, 1), (1, 0), (0, 2), (2, 0)}),
        ("p0|clients", set()),
    ],
)
def test_a_partition_cuts_exactly_its_target(target: str, cut: set[tuple[int, int]]) -> None:
    world = run_toys(Pinger, [f"partition:{target}@300 ms+200 ms"])
    assert silent_pairs(world, 300, 500) == cut
    assert silent_pairs(world, 0, 299) == silent_pairs(world, 501, 1000) == set()


def test_a_region_stands_for_all_of_its_zones() -> None:
    where = msgspec.structs.replace(uniform(3, 20.0), places=("dc1a", "dc2", "dc1b"))
    world = run_toys(Pinger, ["partition:dc1|dc2@300 ms+200 ms"], where=where)
    assert silent_pairs(world, 300, 500) == {(0, 1), (1, 0), (1, 2), (2, 1)}
    assert [entry.target for entry in world.fault_log] == ["dc1a,dc1b | dc2"]
    world = run_toys(Pinger, ["crash-site:dc1@300 ms+200 ms"], where=where)
    assert silent_pairs(world, 310, 500) == set(ALL_PAIRS)
    assert [entry.target for entry in world.fault_log] == ["dc1a,dc1b"]


def test_a_partition_drops_messages_in_flight() -> None:
    """Pings leave every 10 ms and travel for 10 ms: those that arrive in [0.3 s, 0.5 s) are lost, no others."""
    world = run_toys(Pinger, ["partition:p0>p1@300 ms+200 ms"])
    lost = set(range(1, 99)) - {number for _, number in pings_received(world, to=1, source=0)}
    assert lost == set(range(29, 49))


@pytest.mark.parametrize(
    ("target", "requests", "responses"),
    [
        ("p0|clients", {(0, 0), (1, 0), (2, 0)}, {(0, 0), (0, 1), (0, 2)}),
        ("p0>clients", set(), {(0, 0), (0, 1), (0, 2)}),
        ("clients>p0", {(0, 0), (1, 0), (2, 0)}, set()),
        ("p0|replicas", set(), set()),
        ("p0|p2", {(0, 2), (2, 0)}, {(0, 2), (2, 0)}),
        ("p0|*", {(0, 1), (0, 2), (1, 0), (2, 0)}, {(0, 1), (0, 2), (1, 0), (2, 0)}),
    ],
)
def test_a_partition_cuts_the_selected_client_links(
    target: str, requests: set[tuple[int, int]], responses: set[tuple[int, int]]
) -> None:
    """Check which requests (site, replica) and responses (replica, site) are blocked."""
    world = run_toys(Pinger, [f"partition:{target}@0 s+500 ms"], until_ms=1)
    number = {"p0": 0, "p1": 1, "p2": 2}
    cut = [
        (faulty_link.origin, faulty_link.target)
        for faulty_link in world.injector.faulty_links
        if any(t.cut for t in faulty_link.impairments)
    ]
    assert {(number[a.site], b.replica) for a, b in cut if a.replica is None} == requests
    assert {(a.replica, number[b.site]) for a, b in cut if b.replica is None} == responses


@pytest.mark.slow
def test_clients_cut_off_from_the_leader_succeed_on_retry() -> None:
    """The leader executes forwarded requests, but its responses are lost. Another replica responds to the retry."""
    world = loaded("raft", ["partition:leader|clients@3"], client_timeout_ms=500.0)
    world.run()
    assert len(world.elections) == 1
    due, answered = operations_of(world).due_ns, operations_of(world).answered_ns
    assert (answered > 0).all()
    late = due > 3 * SECOND_NS
    assert late.sum() > 50
    assert (answered - due)[late].min() >= 500 * MS
    assert (answered - due)[~late & (answered < 3 * SECOND_NS)].max() < 500 * MS


def test_a_flapping_link_is_cut_in_the_first_half_of_each_period() -> None:
    world = run_toys(Pinger, ["flapping:p0|p1@200 ms+400 ms,period=100 ms"])
    gaps = [range(200, 250), range(300, 350), range(400, 450), range(500, 550)]
    arrivals = [at for at, _ in pings_received(world, to=1, source=0)]
    for at in range(20, 1000, 10):
        assert (at in arrivals) != any(at in gap for gap in gaps), at


def test_a_swizzle_cuts_and_restores_every_link() -> None:
    world = run_toys(Pinger, ["swizzle:p0@200 ms+600 ms"])
    gaps = {}
    for a, b in ALL_PAIRS:
        numbers = [number for _, number in pings_received(world, to=b, source=a)]
        gaps[a, b] = sorted(set(range(1, numbers[-1] + 1)) - set(numbers))
        assert numbers[-1] >= 97, "every link is restored"
    assert gaps[1, 2] == gaps[2, 1] == [], "links that do not involve p0 are unaffected"
    assert gaps[0, 1] == gaps[1, 0] != []
    assert gaps[0, 2] == gaps[2, 0] != []
    assert gaps[0, 1] != gaps[0, 2], "links are cut at different times"
    for missing in gaps.values():
        assert missing == list(range(missing[0], missing[-1] + 1)) if missing else True


def test_a_slow_link_is_fifo_and_directional() -> None:
    world = run_toys(Pinger, ["slow-link:p0>p1@300 ms+200 ms,delay=25 ms,factor=2"])
    arrivals = {number: at for at, number in pings_received(world, to=1, source=0)}
    late = {number: at - 10 * number - 10 for number, at in arrivals.items()}
    assert {number for number, by in late.items() if by} == set(range(29, 52))
    assert {late[number] for number in range(29, 49)} == {35}
    assert [number for _, number in pings_received(world, to=1, source=0)] == sorted(arrivals), (
        "FIFO also when the fault ends"
    )
    assert all(at == 10 * number + 10 for at, number in pings_received(world, to=0, source=1))


def test_a_dropping_link_drops_at_its_rate() -> None:
    world = run_toys(Pinger, ["dropping-link:p0|p1@0+9,rate=0.3"], until_ms=9000, duration_s=10)
    for a, b in ((0, 1), (1, 0)):
        assert 0.25 < 1 - len(pings_received(world, to=b, source=a)) / 898 < 0.35
    assert [n for _, n in pings_received(world, to=1, source=0)] != [
        n for _, n in pings_received(world, to=0, source=1)
    ]
    assert len(pings_received(world, to=2, source=0)) == 898


def test_a_duplicating_link_delivers_duplicates() -> None:
    world = run_toys(Pinger, ["duplicating-link:p0>p1@0+9,rate=0.2,delay=50 ms"], until_ms=9100, duration_s=10)
    counts = Counter(number for _, number in pings_received(world, to=1, source=0) if number < 890)
    assert set(counts) == set(range(1, 890))
    assert set(counts.values()) == {1, 2}
    assert 0.15 < sum(count == 2 for count in counts.values()) / 889 < 0.25


def test_a_reordering_link_reorders_without_loss() -> None:
    world = run_toys(Pinger, ["reordering-link:p0>p1@0+9,rate=0.2,delay=50 ms"], until_ms=9100, duration_s=10)
    numbers = [number for _, number in pings_received(world, to=1, source=0) if number < 890]
    assert sorted(numbers) == list(range(1, 890))
    assert 50 < sum(a > b for a, b in itertools.pairwise(numbers)) < 300
    assert [n for _, n in pings_received(world, to=2, source=0)] == sorted(
        n for _, n in pings_received(world, to=2, source=0)
    )


def test_a_link_stays_cut_until_all_overlapping_partitions_end() -> None:
    world = run_toys(Pinger, ["partition:p0|p1@200 ms+200 ms", "partition:p0|p1@300 ms+200 ms"])
    assert not [at for at, _ in pings_received(world, to=1, source=0) if 200 <= at < 500]
    assert [at for at, _ in pings_received(world, to=1, source=0) if 500 <= at < 530]


def test_clients_at_a_site_without_a_replica_can_be_cut_off() -> None:
    where = geography([[0.0, 20, 40, 60], [20, 0, 30, 50], [40, 30, 0, 20], [60, 50, 20, 0]], clients=(3,))
    where = type(where)(where.places, where.one_way_ns, (0, 1, 2), (3,))
    world = run_toys(Pinger, ["partition:p3|p0@0 s"], until_ms=1, where=where)
    cut = [faulty_link for faulty_link in world.injector.faulty_links if faulty_link.impairments]
    assert {(faulty_link.origin.site, faulty_link.target.site) for faulty_link in cut} == {("p3", "p0"), ("p0", "p3")}
