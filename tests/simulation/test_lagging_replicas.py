"""Every protocol commits at the speed of its quorum, and a slower replica lags behind bounded queues.

The TCP window is a tenth of the default, so a link with a round trip of 300 ms carries 36 writes of 32 kB per second.
"""

from collections.abc import Sequence
from itertools import product
from typing import Any, NamedTuple

import msgspec
import numpy as np
import pytest
from checking_helpers import diagonal, slow, slow_except
from fault_worlds import PROTOCOLS, latencies_ms, loaded
from worlds import MS, geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.contents import commands_in
from consensus_bench.simulation.hot_path import SimulatorContext
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.send_queues import SendQueues
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

all_protocols = pytest.mark.parametrize("protocol", PROTOCOLS)
FAR = (0, 20, 300)


class Outcome(NamedTuple):
    world: World
    ops: float
    """Responses per second in the last half of the load."""
    median_ms: float
    queue_ms: float
    """The longest queue of any link or disk."""


def slow_disks(*replicas: int) -> dict[str, Any]:
    """Disks that write 39 values of 32 kB per second."""
    return {"sites": tuple((f"p{replica}", "disk_mbps", 10.0) for replica in replicas)}


def build(
    protocol: str, rtts_ms: Sequence[int], workload: Workload, costs: dict[str, Any], faults: Sequence[str] = (),
    **settings: Any,
) -> World:  # fmt: skip
    """Put the clients at p0. Two sites are as far apart as the one of them that is farther from p0."""
    matrix = [[max(a, b) * (i != j) for i, a in enumerate(rtts_ms)] for j, b in enumerate(rtts_ms)]
    profile = msgspec.structs.replace(find_profile("m5-large"), **{"tcp_window_kb": 337.0, **costs})
    return loaded(
        protocol, list(faults), geography=geography(matrix, (0,)), workload=workload, profile=profile,
        client_timeout_ms=200_000.0, **settings,
    )  # fmt: skip


def run(
    protocol: str, rtts_ms: Sequence[int], costs: dict[str, Any] | None = None, faults: Sequence[str] = (),
    rate: float = 120, size: int = 32_000, seconds: float = 4.0, **settings: Any,
) -> Outcome:  # fmt: skip
    workload = Workload(rate=rate, size=size, conflict=0)
    world = build(protocol, rtts_ms, workload, costs or {}, faults, duration_s=seconds, drain_s=0.0, **settings)
    queues = [0]

    def watch() -> ProcessGenerator:
        while True:
            for machine in world.machines:
                ends = [machine.disk.durable_ns, *[link.drained_ns() for link in machine.links]]
                queues.append(max(ends) - world.env.now)
            yield world.env.timeout(50 * MS)

    world.env.spawn(watch())
    world.run()
    answered_ns, due_ns = operations_of(world).answered_ns, operations_of(world).due_ns
    late = answered_ns > seconds / 2 * SECOND_NS
    median_ms = float(np.median((answered_ns - due_ns)[late])) / MS
    return Outcome(world, late.sum() / (seconds / 2), median_ms, max(queues) / MS)


def commits(world: World) -> list[int]:
    world.verifier.check_durable()
    return [world.verifier.commits(machine.me) for machine in world.machines]


def assert_lag_and_catch_up(outcome: Outcome, lagging: Sequence[int], median_ms: float = 30) -> None:
    world = outcome.world
    assert outcome.median_ms < median_ms and outcome.queue_ms < 1200
    at_end = commits(world)
    assert [replica for replica, count in enumerate(at_end) if count < 0.7 * at_end[0]] == list(lagging)
    world.env.run(until=world.env.now + 30 * SECOND_NS)
    assert len(set(commits(world))) == 1
    assert len(world.elections) <= 1


@pytest.mark.parametrize(
    ("protocol", "options"),
    diagonal(PROTOCOLS, [{"batch_size": 10, "batch_ms": 3.0}, {"thrifty": True}, {}, {"snapshot_every": 50}]),
    ids=str,
)
def test_a_far_follower_lags_and_catches_up(protocol: str, options: dict[str, Any]) -> None:
    assert_lag_and_catch_up(run(protocol, FAR, options=options), [2])


@pytest.mark.slow
@all_protocols
@pytest.mark.parametrize(("rtts_ms", "lagging"), [((0, 20, 20, 300, 250), [3, 4]), ((0, *[20] * 4, 300, 250), [5, 6])])
def test_two_far_followers_lag(protocol: str, rtts_ms: tuple[int, ...], lagging: list[int]) -> None:
    assert_lag_and_catch_up(run(protocol, rtts_ms), lagging)


@pytest.mark.slow
@all_protocols
def test_small_commands_lag_too(protocol: str) -> None:
    assert_lag_and_catch_up(run(protocol, FAR, {"tcp_window_kb": 6.0}, rate=500, size=16), [2])


@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos"], "raft"))
def test_a_near_learner_lags_although_it_is_faster_to_reach(protocol: str) -> None:
    assert_lag_and_catch_up(run(protocol, (0, 20, 20, 2), slow_disks(3), options={"learners": [3]}), [3])


@pytest.mark.slow
@all_protocols
@pytest.mark.parametrize("thrifty", [False, True])
def test_a_near_follower_with_a_slow_disk_leaves_the_quorum(protocol: str, thrifty: bool) -> None:
    assert_lag_and_catch_up(run(protocol, (0, 40, 10), slow_disks(2), options={"thrifty": thrifty}), [2], 50)


@pytest.mark.slow
@all_protocols
def test_replies_on_a_slow_link_do_not_pile_up(protocol: str) -> None:
    outcome = run(protocol, (0, 20, 20), {"sites": (("p2", "link_mbps", 0.1),)}, rate=500, size=16)
    assert outcome.median_ms < 30 and outcome.queue_ms < 1200


@all_protocols
@pytest.mark.parametrize("fault", slow_except(["crash:p2@0.1", "partition:p2|*@0.1"], "crash:p2@0.1"))
def test_an_unreachable_follower_takes_no_capacity(protocol: str, fault: str) -> None:
    """The NIC carries 150 copies per second."""
    assert run(protocol, FAR, {"bandwidth_mbps": 38.4}, [fault], rate=100).median_ms < 50


@pytest.mark.slow
def test_mencius_commits_at_the_speed_of_a_slow_disk_that_it_does_not_suspect() -> None:
    outcome = run("mencius", (0, 20, 20), slow_disks(2), rate=60, seconds=8.0)
    assert outcome.ops == pytest.approx(39, rel=0.1)
    assert outcome.queue_ms < 1000


@all_protocols
def test_a_paused_follower_takes_no_capacity_once_its_window_is_full(protocol: str) -> None:
    """The NIC carries 150 copies per second, and a window holds 11."""
    assert run(protocol, (0, 20, 20), {"bandwidth_mbps": 38.4}, ["pause:p2@0.1"], rate=100).median_ms < 50


@pytest.mark.parametrize(
    ("protocol", "options"),
    [*product(PROTOCOLS, [{}, {"snapshot_every": 40}]), ("atlas", {}), ("mencius", {})],
    ids=str,
)
@pytest.mark.parametrize(
    "other",
    [[], ["crash:p0@2+0.5"], ["crash:p1@2.5+3"], ["crash:p2@3.1+0.5"], ["partition:p2>p0@2+2"], ["pause:p2@3.1+1"]],
    ids=str,
)
@pytest.mark.slow
def test_a_follower_catches_up_after_a_pause_that_filled_its_window(protocol, options, other):
    world = run(protocol, (0, 20, 20), faults=["pause:p2@1+2", *other], rate=60, seconds=8.0, options=options).world
    world.env.run(until=world.env.now + 40 * SECOND_NS)
    assert len(set(commits(world))) == 1 and commits(world)[0] >= 60


@all_protocols
@pytest.mark.parametrize(
    ("rtts_ms", "costs", "faults"),
    [((0, 300, 300), {}, []), slow(FAR, {}, ["crash:p1@0.1"]), slow((0, 20, 20), slow_disks(1, 2), [])],
    ids=["far", "far and the other one down", "disk"],
)
def test_a_slow_follower_that_the_quorum_needs_holds_back_clients(
    protocol: str, rtts_ms: tuple[int, ...], costs: dict[str, Any], faults: list[str]
) -> None:
    outcome = run(protocol, rtts_ms, costs, faults, seconds=8.0)
    assert 30 < outcome.ops < 42 and outcome.queue_ms < 1000
    assert len(outcome.world.elections) <= 1


@pytest.mark.slow
@all_protocols
def test_a_lagging_follower_rejoins_the_quorum_after_a_crash(protocol: str) -> None:
    outcome = run(protocol, FAR, faults=["crash:p1@1.5"], rate=80, seconds=14.0)
    assert outcome.ops > 28 and outcome.queue_ms < 1200


@pytest.mark.slow
@pytest.mark.parametrize(
    ("replicas", "size", "costs"),
    [
        (5, 100_000, {"bandwidth_mbps": 10.0}),
        (7, 100_000, {"bandwidth_mbps": 15.0}),
        (3, 100_000, {"link_mbps": 2.5}),
        (5, 10_000, {"bandwidth_mbps": 10.0}),
    ],
    ids=str,
)
def test_epaxos_works_off_the_backlog_of_an_outage_at_the_speed_of_its_network(
    replicas: int, size: int, costs: dict[str, Any]
) -> None:
    """The load takes 40 % of the network, so the backlog of 24 s needs 16 s."""
    down = ",".join(f"p{replica}" for replica in range(replicas // 2, replicas))
    workload = Workload(rate=120_000 / size, size=size, conflict=0)
    rtts_ms = (0, 60, 70, 150, 200, 120, 90)[:replicas]
    world = build("epaxos", rtts_ms, workload, costs, [f"crash:{down}@3+24"], duration_s=50.0)
    world.run()
    answered_s, due_s = (getattr(operations_of(world), name) / SECOND_NS for name in ("answered_ns", "due_ns"))
    assert answered_s.min() > 0
    assert answered_s[answered_s > 27].min() < 29
    assert answered_s[due_s < 27].max() < 27 + 18


DURING_LAG = {
    "nothing": [],
    "restart": ["crash:p2@2.6+0.5"],
    "disk loss": ["crash:p2@2.6+0.5,disk=lose"],
    "partition": ["partition:p2|*@2.6+0.5"],
    "one-way partition": ["partition:p0>p2@2.6+0.5"],
    "clock skew": ["clock-skew:p2@0.5,offset=-50ms"],
}


@pytest.mark.interpreted
@pytest.mark.parametrize("protocol", slow_except([*PROTOCOLS, "atlas"], "multi-paxos"))
@pytest.mark.parametrize("case", slow_except(DURING_LAG, "nothing"))
def test_a_lag_ends_with_its_burst(protocol: str, case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The load takes 70 % of the far link. For 1.5 s, that link has a third of its capacity."""
    withheld_s = []
    offer = SendQueues.offer

    def noting(queues: SendQueues, targets: Sequence[int], message: Any, size: int, now: int) -> tuple[int, ...]:
        recipients = offer(queues, targets, message, size, now)
        if len(recipients) < len(targets):
            withheld_s.append(now / SECOND_NS)
        return recipients

    monkeypatch.setattr(SendQueues, "offer", noting)
    options = {"election_timeout_ms": [3000, 4000]} | ({} if protocol == "atlas" else {"snapshot_every": 40})
    faults = ["slow-link:p0|p2@1+1.5,delay=300ms", *DURING_LAG[case]]
    world = run(protocol, FAR, faults=faults, rate=25, seconds=11.0, options=options).world
    assert min(withheld_s) < 3 and max(withheld_s) < 8

    world.env.run(until=world.env.now + 15 * SECOND_NS)
    assert len(set(commits(world))) == 1


def copies_received(monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, Any]]:
    """Return a list that will hold the time and the ID of each value that p2 receives."""
    received = []
    deliver = SimulatorContext.deliver

    def noting(context: SimulatorContext, event: Any, **keywords: Any) -> None:
        if context.machine.me == 2 and context.machine.alive:
            received.extend((event.arrive_ns, (c.client, c.sequence)) for c in commands_in(event.message) if c.size)
        deliver(context, event, **keywords)

    monkeypatch.setattr(SimulatorContext, "deliver", noting)
    return received


SLOW_PARTS = {
    "window": (FAR, {}, 337 * 1024 / 0.3 / 32_200),
    "disk": ((0, 20, 30), slow_disks(2), 1_250_000 / 32_000),
}
STREAMING = [
    *[(protocol, {}) for protocol in ("raft", "multi-paxos")],
    *[slow(protocol, {}) for protocol in ("epaxos", "atlas", "raft-etcd")],
    *[slow(f"{protocol}+groups", {"groups": 1}) for protocol in ("raft", "multi-paxos")],
    *[slow(protocol, {"thrifty": True}) for protocol in ("raft", "multi-paxos")],
    *[slow(protocol, {"batch_size": 3, "batch_ms": 10.0}) for protocol in ("raft", "multi-paxos")],
    *[slow(protocol, {"learners": [2]}) for protocol in ("raft", "multi-paxos")],
]


@pytest.mark.interpreted
@pytest.mark.parametrize(("protocol", "options"), STREAMING, ids=str)
@pytest.mark.parametrize("part", slow_except(SLOW_PARTS, "window"))
def test_a_lagging_replica_gets_each_value_once_as_fast_as_it_can_take_them(protocol, options, part, monkeypatch):
    rtts_ms, costs, capacity = SLOW_PARTS[part]
    received = copies_received(monkeypatch)
    outcome = run(protocol, rtts_ms, costs, rate=70, seconds=7.0, options=options)
    steady = [request for at_ns, request in received if 3.4 * SECOND_NS < at_ns <= 7 * SECOND_NS]
    assert len(steady) / 3.6 == pytest.approx(capacity, rel=0.06)
    assert len(set(steady)) == len(steady)
    assert outcome.queue_ms < 700 and len(outcome.world.elections) <= 1


@pytest.mark.interpreted
@pytest.mark.slow
@pytest.mark.parametrize("protocol", [*PROTOCOLS, "atlas", "mencius"])
def test_a_replica_that_returns_is_sent_hardly_any_value_twice(protocol, monkeypatch):
    """Its catch-up lasts for many retry intervals."""
    received = copies_received(monkeypatch)
    world = run(protocol, FAR, faults=["crash:p2@0.5+8"], rate=20, seconds=8.0).world
    world.env.run(until=30 * SECOND_NS)
    after_restart = [request for at_ns, request in received if at_ns > 8 * SECOND_NS]
    assert len(set(commits(world))) == 1
    assert 120 < len(after_restart) < 1.15 * len(set(after_restart))


@pytest.mark.slow
def test_hashicorps_follower_gets_two_full_messages_per_round_trip():
    world = run("raft-hashicorp", FAR, rate=700, size=2000, seconds=6.0).world
    assert commits(world)[2] == pytest.approx(2 * 64 / 0.3 * 5.5, rel=0.07)


@pytest.mark.slow
def test_hashicorps_two_messages_keep_a_slow_disk_busy():
    world = run("raft-hashicorp", (0, 20, 60), slow_disks(2), rate=70, seconds=10.0).world
    assert commits(world)[2] == pytest.approx(39 * 9.75, rel=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_slow_disk_stays_busy_after_the_load_has_ended(protocol):
    world = run(protocol, (0, 20, 10), slow_disks(2), rate=65, seconds=6.0).world
    done, _, behind = commits(world)
    world.env.run(until=world.env.now + round(1.15 * (done - behind) / 39 * SECOND_NS))
    assert done - behind > 100 and len(set(commits(world))) == 1


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_far_slow_disk_stays_busy_after_the_load_has_ended(protocol):
    """The disk writes 57 values per second, a tenth of what the window carries."""
    costs = {"tcp_window_kb": 3370.0, "sites": (("p2", "disk_mbps", 30.0),)}
    world = run(protocol, (0, 20, 90), costs, size=65_536, seconds=6.0).world
    done, _, behind = commits(world)
    world.env.run(until=world.env.now + round(1.15 * (done - behind) / 57 * SECOND_NS))
    assert done - behind > 100 and len(set(commits(world))) == 1


IN_MID_STREAM = {
    "restart": ["crash:p2@1.5+0.5"],
    "disk loss": ["crash:p2@1.5+0.5,disk=lose"],
    "leader change": ["crash:p0@1.5+0.5"],
    "hand-over": ["hand-over:p0@1.5,to=p1"],
    "lost messages": ["dropping-link:p0|p2@1+2,rate=0.1"],
    "duplicates": ["duplicating-link:p0|p2@1+2,delay=100ms"],
    "reordering": ["reordering-link:p0|p2@1+2,rate=0.3,delay=100ms"],
    "one-way partition": ["partition:p2>p0@1.5+0.6"],
    "clock skew": ["clock-skew:p2@1.5,offset=-500ms"],
}


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize("snapshot_every", [0, 40])
@pytest.mark.parametrize("case", IN_MID_STREAM)
@pytest.mark.slow
def test_a_fault_in_mid_stream_stops_neither_the_quorum_nor_the_catch_up(protocol, snapshot_every, case):
    options = {"snapshot_every": snapshot_every}
    outcome = run(protocol, FAR, faults=IN_MID_STREAM[case], rate=60, seconds=12.0, options=options)
    world = outcome.world
    changes_leader = case in ("leader change", "hand-over")
    assert outcome.median_ms < 60 and outcome.queue_ms < 1200
    assert len(world.elections) == 1 + changes_leader

    world.env.run(until=world.env.now + 40 * SECOND_NS)
    assert len(set(commits(world))) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "least_s", "most_s"), [("raft", 3.5, 4.5), ("multi-paxos", 0.0, 1.5)])
def test_only_raft_pauses_if_the_quorum_needs_a_lagging_follower(protocol, least_s, most_s):
    """In 4 s at twice its capacity, the follower falls 4 s of its own time behind."""
    world = run(protocol, FAR, faults=["crash:p1@4.25"], rate=72, seconds=11.0).world
    answered_s = np.sort(operations_of(world).answered_ns) / SECOND_NS
    assert least_s < np.diff(answered_s[answered_s > 1]).max() < most_s


@pytest.mark.parametrize(
    ("protocol", "costs", "limit_ms"),
    [("epaxos", {}, 16 * 100), ("raft", {}, 400), ("epaxos", {"tcp_window_kb": 0.0, **slow_disks(2)}, 400)],
    ids=["leaderless", "leader", "disk"],
)
def test_only_a_link_without_a_leader_may_queue_a_burst(protocol: str, costs: dict[str, Any], limit_ms: int) -> None:
    """The far link carries a value in 100 ms, and the slow disk in 92."""
    workload = Workload(rate=1, size=337 * 1024 // 3)
    queues = build(protocol, FAR, workload, costs).machines[0].context.send_queues
    assert queues._limit_ns(queues._peers[2]) / MS == pytest.approx(limit_ms, rel=0.02)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [*PROTOCOLS, "atlas"])
def test_lagging_replicas_outside_the_quorum_do_not_slow_it(protocol):
    """The NIC has less to send, so latency falls, unless the catch-up reaches it in bursts."""

    def p99_ms(*far_ms: int) -> float:
        workload = Workload(rate=600, size=32_768, conflict=0.0, reads=0.0)
        options = {"f": 1} if protocol == "atlas" else {}
        world = build(
            protocol, (0, 10, 14, *far_ms), workload, {"tcp_window_kb": 3370.0}, duration_s=6, options=options
        )
        world.run()
        return float(np.quantile(latencies_ms(world, 0, since_s=3), 0.99))

    assert p99_ms(280, 225) < p99_ms(22, 24)
