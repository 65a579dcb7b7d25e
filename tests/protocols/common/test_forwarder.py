"""Batching of forwarded requests, and the batching and thrifty options that randomized testing (soak) covers."""

from unittest.mock import Mock

import pytest
from paxos_network import put
from worlds import MS

from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.contract import Context
from consensus_bench.protocols.common.batching import Forwarder


def observe(forwarder, ctx, count, duration_ms):
    """Report a batch of ``count`` commands from the leader every 10 ms for ``duration_ms``."""
    for _ in range(duration_ms // 10):
        ctx.clock_ns += 10 * MS
        forwarder.observe(ctx, count, put(1))


def try_batch(forwarder, ctx, gap_ms):
    """Submit two requests ``gap_ms`` apart, and return whether the second is held for a batch."""
    for sequence in (1, 2):
        ctx.clock_ns += gap_ms * MS
        collected = forwarder.try_batch(ctx, 0, put(sequence))
        forwarder.flush(ctx)
    return collected


@pytest.mark.parametrize(
    ("low_load_ms", "idle_ms", "gap_ms", "expected"),
    [(0, 0, 1, True), (200, 0, 1, True), (3000, 0, 1, False), (0, 1000, 1, False), (0, 0, 20, False)],
)
def test_frequent_requests_are_batched_only_if_the_leader_was_recently_busy(low_load_ms, idle_ms, gap_ms, expected):
    forwarder, ctx = Forwarder(5, 100, 0, 100 * MS), Context()
    observe(forwarder, ctx, 50, 500)
    observe(forwarder, ctx, 1, low_load_ms)
    ctx.clock_ns += idle_ms * MS
    assert try_batch(forwarder, ctx, gap_ms) == expected


def test_a_leader_that_waits_for_batch_ms_is_not_busy():
    forwarder, ctx = Forwarder(5, 100, 10 * MS, 100 * MS), Context()
    observe(forwarder, ctx, 50, 500)
    assert not try_batch(forwarder, ctx, 1)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
def test_soak_scenarios_cover_every_mode_and_fit_the_window_to_the_batch_size(protocol):
    drawn = [draw(protocol, seed).options[protocol] for seed in range(60)]
    assert len({(o["thrifty"], o["batch_size"] > 1, o["batch_ms"] > 0) for o in drawn}) == 6
    fixed = Fixed(options={"batch_size": 20})
    assert min(draw(protocol, seed, fixed).options[protocol]["window"] for seed in range(10)) == 20


@pytest.mark.parametrize(("count", "wait_ms"), [(100, 8), (50, 1)])
def test_batch_ms_applies_at_a_follower_only_while_the_leaders_batches_are_full(count, wait_ms):
    forwarder, ctx = Forwarder(5, 100, 8 * MS, 100 * MS), Mock(clock_ns=0)
    observe(forwarder, ctx, count, 500)
    assert try_batch(forwarder, ctx, 1)
    ctx.set_timer.assert_called_with("forward", pytest.approx(wait_ms * MS, rel=0.01))
