"""A link's delay follows the configured distribution over time and is independent of traffic."""

import math
from typing import Any

import numpy as np
import pytest
from checking_helpers import slow
from worlds import MS, Ping, Toy, geography, toy_world, uniform

from consensus_bench.contract import Context
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.network import PERSISTENCE_S, TICK_BITS, TICKS, Jitter
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

THREE_SITES = geography([[0.0, 120, 200], [120, 0, 260], [200, 260, 0]])


def run(protocol: str, clients: int, jitter: Jitter, seconds: float = 30.0) -> World:
    """Run a world without machine costs, so that all latency comes from the network."""
    world = World(
        Settings(
            protocol=protocol, geography=THREE_SITES, workload=Workload(clients=clients, conflict=0.0),
            profile=find_profile("zero"), seed=1, jitter=jitter, first_leader=0, duration_s=seconds,
        )
    )  # fmt: skip
    world.run()
    return world


def quantiles_ms(world: World, site: int) -> Any:
    operations = operations_of(world)
    at_site = (operations.site == site) & (operations.due_ns > world.warmup_ns)
    return np.quantile(operations.latency_ns[at_site], [0.1, 0.5, 0.9]) / MS


@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
@pytest.mark.slow
def test_latency_does_not_depend_on_the_load(protocol: str) -> None:
    """With per-message delays on FIFO links, medians would rise by 5 to 9 % between 1 and 20 clients per site."""
    quiet, busy = (run(protocol, clients, Jitter("lognormal", 0.1)) for clients in (1, 20))
    for site in range(3):
        assert quantiles_ms(busy, site) == pytest.approx(quantiles_ms(quiet, site), rel=0.01)


def test_delays_are_identical_across_protocols_and_loads() -> None:
    def delays(world: World) -> list[Any]:
        links = [link for machine in world.machines for link in machine.links]
        links += [link for site in world.sites for link in site.links]
        links += [m.response_links[world.workload.clients * site] for m in world.machines for site in range(3)]
        return [[link.delays[tick] for tick in range(TICKS)] for link in links]

    jitter = Jitter("lognormal", 0.1)
    first = delays(run("raft", 1, jitter, 3.0))
    assert len({tuple(link) for link in first}) == 6 + 6 + 6 + 1, "18 distinct WAN links; local links have no delay"
    assert delays(run("epaxos", 3, jitter, 3.0)) == first


@pytest.mark.parametrize("cv", [slow(0.02), 0.2, slow(1.0)])
def test_delays_follow_the_configured_distribution(cv: float) -> None:
    """Check the mean, the coefficient of variation and the persistence over many links."""
    where, jitter = uniform(2, 70.0), Jitter("lognormal", cv)
    drawn: Any = np.array([jitter.delays(where, 0, 1, 1, f"link {number}") for number in range(2000)], float)
    assert drawn.mean() == pytest.approx(35 * MS, rel=0.01 * max(1, cv))
    logarithms = np.log(drawn)  # normally distributed, so their statistics converge faster
    sigma = math.sqrt(math.log1p(cv * cv))
    assert logarithms.std() == pytest.approx(sigma, rel=0.01)
    normal = (logarithms - logarithms.mean()) / sigma
    for ticks in (1, 4, 12):
        expected = math.exp(-ticks * 2**TICK_BITS / 1e9 / PERSISTENCE_S)
        assert (normal[:, ticks:] * normal[:, :-ticks]).mean() == pytest.approx(expected, abs=0.01)


class TimestampSender(Toy):
    """Replica 0 sends a timestamp every 10 ms."""

    __slots__ = ()

    def on_start(self, ctx: Context) -> None:
        if self.me == 0:
            self.on_timer(ctx, None)

    def on_timer(self, ctx: Context, name: Any) -> None:
        ctx.send_unsynced(1, Ping(ctx.clock_ns))
        ctx.set_timer(name, 10 * MS)


def test_links_keep_order_when_their_delay_drops() -> None:
    """Messages sent just after the drop wait for their predecessors; all others take the link's delay."""
    world = toy_world(TimestampSender, uniform(2, 200.0), jitter=Jitter("lognormal", 0.3))
    for machine in world.machines:
        machine.start()
    world.env.run(until=60_000 * MS)
    sent = [(number, at) for at, _, number in world.machines[1].replica.seen]
    assert sent == sorted(sent) and len(sent) > 5900
    delays = world.machines[0].links[1].delays
    unqueued = [sent_ns + delays[sent_ns >> TICK_BITS & TICKS - 1] for sent_ns, _ in sent]
    waited = [at > planned for (_, at), planned in zip(sent, unqueued, strict=True)]
    assert [at for _, at in sent] == list(np.maximum.accumulate(unqueued))
    assert 0 < sum(waited) < 0.1 * len(sent)
