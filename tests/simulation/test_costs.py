"""Size-dependent costs, bandwidth limits, zero-delay timers and backpressure."""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from checking_helpers import slow_except
from worlds import MS, Ping, Toy, toy_world, uniform

from consensus_bench.contract import NOOP, Command, Context, Message
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

US = 1000


class Vote(Message, frozen=True):
    deps: tuple[int, ...]


class Voter(Toy):
    __slots__ = ()
    messages = (*Toy.messages, Vote)

    def on_vote(self, ctx: Context, source: int, message: Vote) -> None:
        pass

    def on_timer(self, ctx: Context, name: Any) -> None:
        self.seen.append((ctx.clock_ns, name))


def run_handler(handler: Callable[[Context], object], **costs: float) -> Any:
    """Run ``handler`` at replica 0 and return the machines, which are 10 ms apart, one second later."""
    world = toy_world(Voter, uniform(3, 20.0), Profile("test", "test", **costs))
    handler(world.machines[0].context)
    world.env.run(until=1000 * MS)
    return world.machines


@pytest.mark.parametrize("method", ["send", "send_unsynced"])
def test_bytes_and_dependencies_cost_cpu_at_sender_and_receiver(method: str) -> None:
    costs = {"send_us": 1, "receive_us": 7, "byte_ns": 10, "dependency_us": 2}
    machines = run_handler(lambda ctx: getattr(ctx, method)(1, Vote((-1, 4, 2))), **costs)
    contents = (66 + 2 + 3 * 8) * 10 + 3 * 2 * US
    assert [machine.cpu_ns() for machine in machines] == [US + contents, 7 * US + contents, 0]
    assert [machine.context.dependencies_handled for machine in machines] == [3, 3, 0]


def test_a_broadcast_counts_its_dependencies_for_each_receiver():
    machines = run_handler(lambda ctx: ctx.broadcast((1, 2), Vote((-1, 4, 2))), dependency_us=2)
    assert [machine.context.dependencies_handled for machine in machines] == [6, 3, 3]


def test_conflicts_cost_cpu_once_per_batch_and_exclude_noops() -> None:
    def commit(ctx: Context) -> None:
        ctx.commit((2, 0), NOOP, Vote((-1, -1, -1)))
        for number in range(4):
            ctx.commit((0, number), Command(0, number + 1, "put", number), Vote((number - 1, 5, 0)))
        ctx.commit((0, 4), Command(0, 5, "put", 4), Vote((3, 5, 1)))

    profile = Profile("test", "test", conflict_us=3)
    world = World(Settings(protocol="epaxos", geography=uniform(3, 20.0), workload=Workload(), profile=profile, seed=1))
    commit(world.machines[0].context)
    assert world.machines[0].cpu_ns() == (1 + 2) * 3 * US


@pytest.mark.parametrize(("deps", "conflicts"), [((-1, 0, -1), 0), ((0, -1, -1), 1), ((-1, 7, 3), 1)])
def test_a_dependency_on_the_own_row_is_no_conflict(deps: tuple[int, ...], conflicts: int) -> None:
    profile = Profile("test", "test", conflict_us=3)
    world = World(Settings(protocol="epaxos", geography=uniform(3, 20.0), workload=Workload(), profile=profile, seed=1))
    context = world.machines[0].context

    context.commit(position=(1, 8), command=Command(0, 1, "put", 0), decision=Vote(deps))
    assert world.machines[0].cpu_ns() == conflicts * 3 * US
    with pytest.raises(TypeError):
        context.commit(position=(1, 9))


@pytest.mark.parametrize("protocol", slow_except(["multi-paxos", "raft", "epaxos"], "raft"))
@pytest.mark.parametrize(("cost", "times"), [("request_us", 1), ("batch_us", 3 / 10), ("execute_us", 3)])
def test_costs_per_request_batch_and_command(protocol: str, cost: str, times: float) -> None:
    """Three replicas pay the cost ``times`` times per operation, with batches of ten and a few partial ones."""
    world = World(
        Settings(
            protocol=protocol, geography=uniform(3, 2.0), workload=Workload(conflict=0, rate=600), seed=1,
            profile=msgspec.structs.replace(find_profile("zero"), **{cost: 1}), first_leader=0, duration_s=1,
            options={"batch_size": 10, "batch_ms": 200}, warmup_s=0,
        )
    )  # fmt: skip
    world.run()
    used_us = sum(machine.cpu_ns() for machine in world.machines) / US
    assert used_us / len(world.operations) == pytest.approx(times, abs=0.05)


@pytest.mark.parametrize("protocol", ["raft-etcd", "epaxos"])
def test_reads_of_preloaded_records_return_their_bytes(protocol: str) -> None:
    sent = []
    for preloaded in (False, True):
        workload = Workload(keys="uniform", reads=1, size=1000, clients=1, preloaded=preloaded)
        world = World(
            Settings(
                protocol=protocol, geography=uniform(1, 20.0), workload=msgspec.structs.replace(workload, think_ms=50),
                profile=find_profile("zero"), seed=1, first_leader=0, duration_s=1, warmup_s=0,
            )
        )  # fmt: skip
        world.run()
        sent.append(world.machines[0].counters().sent_bytes)
    assert sent[1] - sent[0] == 1000 * len(world.operations) > 0


def test_links_transmit_in_parallel() -> None:
    machines = run_handler(lambda ctx: [ctx.broadcast((1, 2), Ping(n)) for n in (1, 2)], link_mbps=8)
    expected = [(10 * MS + n * 74 * US, 0, n) for n in (1, 2)]
    assert machines[1].replica.seen == machines[2].replica.seen == expected


def test_a_payload_is_written_once_and_delays_the_acknowledgement() -> None:
    def write(ctx: Context) -> None:
        for ballot in (1, 2):
            ctx.persist("slot", (ballot, Command(0, 1, "put", 0, size=3000)))
        ctx.send(1, Ping(0))

    assert run_handler(write, disk_mbps=8, fsync_ms=2)[1].replica.seen == [((10 + 2 + 3) * MS, 0, 0)]


@pytest.mark.parametrize("targets", [(), (1, 2)])
def test_a_timer_without_delay_waits_for_the_cpu(targets: tuple[int, ...]) -> None:
    machines = run_handler(lambda ctx: (ctx.broadcast(targets, Ping(0)), ctx.set_timer("batch", 0)), send_us=40)
    assert machines[0].replica.seen == [(len(targets) * 40 * US, "batch")]


def run_open_loop(protocol: str, profile: Profile, rate: float, size: int, **options: Any) -> tuple[list[float], float]:
    """Run an open loop and return each site's goodput and the highest utilization of any resource.

    Also assert that no replica suspects the leader after the warm-up.
    """
    world = World(
        Settings(
            protocol=protocol, geography=uniform(3, 40.0), workload=Workload(rate=rate, size=size), profile=profile,
            seed=1, options=options, first_leader=0, duration_s=4, warmup_s=1, drain_s=0,
        )
    )  # fmt: skip
    world.run()
    world.close()
    assert not [at for at, _ in world.suspicions if at > 1000 * MS]
    sites = operations_of(world).site[operations_of(world).answered_ns > 1000 * MS]
    busiest = max(max(u.cpu, u.network_card, u.link, u.disk_bandwidth) for u in world.usage())
    return [(sites == site).sum() / 3 for site in range(3)], busiest


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
@pytest.mark.parametrize("batch_size", [1, 50])
@pytest.mark.parametrize(
    "limit",
    [{"receive_us": 2000, "byte_ns": 100}, {"bandwidth_mbps": 20}, {"link_mbps": 10}, {"disk_mbps": 20}],
    ids=str,
)
@pytest.mark.slow
def test_goodput_holds_at_twice_the_capacity(protocol: str, batch_size: int, limit: dict[str, float]) -> None:
    profile = msgspec.structs.replace(find_profile("m5-large"), **limit)
    goodput, utilization = run_open_loop(protocol, profile, 40, 16_384, batch_size=batch_size)
    capacity = sum(goodput) / utilization
    goodput, _ = run_open_loop(protocol, profile, 2 * capacity, 16_384, batch_size=batch_size)
    assert sum(goodput) > 0.8 * capacity
    assert min(goodput) > 0.1 * capacity


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
def test_a_slow_state_machine_under_overload_causes_no_election(protocol: str) -> None:
    """If execution is the bottleneck, goodput can drop below 80 % of capacity (docs/guide/modelling.md)."""
    profile = msgspec.structs.replace(find_profile("m5-large"), receive_us=500, execute_us=4000)
    goodput, _ = run_open_loop(protocol, profile, 345, 16_384, batch_size=50)
    assert sum(goodput) > 100


@pytest.mark.slow
def test_backpressure_costs_no_throughput_below_capacity() -> None:
    profile = msgspec.structs.replace(find_profile("m5-large"), execute_us=2000)
    assert sum(run_open_loop("raft", profile, 420, 16)[0]) == pytest.approx(420, rel=0.07)


def test_scaling_divides_the_capacity() -> None:
    for size in (16, 65_536):
        full, scaled = (run_open_loop("raft", find_profile("m5-large").scaled(k), 40, size)[1] for k in (1, 5))
        assert scaled == pytest.approx(5 * full, rel=0.05)
