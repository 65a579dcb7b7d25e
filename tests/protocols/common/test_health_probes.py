"""All protocols need the same evidence against a slow disk."""

import pytest
from health_runs import ALL, A, Run

from consensus_bench.protocols.common.health import ROUNDS, Health
from consensus_bench.protocols.common.round_trips import RoundTrips


@pytest.mark.parametrize("protocol", ALL)
def test_the_sixth_slow_probe_shows_a_slow_disk(monkeypatch, protocol):
    probes, probes_at_verdict = [], []
    on_pong, rounds_to_give_way = RoundTrips.on_pong, Health.rounds_to_give_way

    def noting_probe(round_trips, ctx, source, message):
        on_pong(round_trips, ctx, source, message)
        if round_trips.me == source == 0:
            probes.append(round_trips.excess_ns[0])

    def noting_verdict(health, ctx, load):
        rounds = rounds_to_give_way(health, ctx, load)
        if health.me == 0 and health.better and rounds == ROUNDS:
            probes_at_verdict.append(sum(excess_ns > health.allowed_ns(0) for excess_ns in probes))
        return rounds

    monkeypatch.setattr(RoundTrips, "on_pong", noting_probe)
    monkeypatch.setattr(Health, "rounds_to_give_way", noting_verdict)
    Run(protocol, f"slow-fsync:{A}@1,factor=1,delay=150 ms", duration=5.5, rate=10)
    assert probes_at_verdict[0] == 6
