"""etcd's election timeout: the floor, the closed form of needless elections, and the choice."""

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.inputs.disks.stalls import Stalls
from consensus_bench.planner.systems.etcd_timeout import choose
from consensus_bench.planner.systems.stall_evidence import DAY
from tools.results.needless_elections import LONG_TAIL, counted_and_estimated

BOUNDS = [0.001 * 2**power for power in range(14)]


def disk(lengths: dict[float, int], days: float | None = 10, fsyncs: float = 1e7) -> Stalls:
    """``lengths`` maps the duration of stalls to their number."""
    above = {bound: sum(count for length, count in lengths.items() if length > bound) for bound in BOUNDS}
    return Stalls(above, fsyncs, days and days * DAY)


def estimate(disks, timeout_ms, rtt_ms, voters):
    """The network needs ``timeout_ms`` and the outage allows no more, so that is the first candidate."""
    first = choose(timeout_ms, rtt_ms, voters, disks, outage_s=0).estimates[0]
    assert first.election_timeout_ms == timeout_ms
    return first


def test_every_endless_stall_causes_an_election_and_no_short_one_does():
    found = estimate([disk({0.4: 5000, 60: 30})], 1000, 0, 3)
    assert found.elections_per_day == pytest.approx(3)
    assert found.elections_per_day_range == pytest.approx((2.159, 4.069), abs=1e-3)  # Poisson, 90 %
    # The shorter of two timeouts exceeds 10 ticks by 2.85 on average, and half a tick has passed before the crash.
    assert found.crash_downtime_s == pytest.approx(1.235 + 0.01)
    assert found.failing_s_per_month == pytest.approx((90 + 1) * found.crash_downtime_s)


def test_a_term_with_a_long_timeout_outlasts_the_stalls_that_end_the_others():
    """The stalls end only those terms whose followers drew less than about 1 s."""
    assert estimate([disk({0.9: 10_000})], 700, 0, 3).elections_per_day < 1


def test_leadership_settles_on_the_healthy_member():
    assert estimate([disk({60: 1000}), disk({60: 10})], 1000, 0, 3).elections_per_day == pytest.approx(1)


def test_without_an_uptime_the_time_follows_from_ten_fsyncs_a_second():
    assert estimate([disk({60: 8}, None, 20 * DAY)], 1000, 0, 3).elections_per_day == pytest.approx(4)


@pytest.mark.parametrize(
    ("network_ms", "disks", "outage_s", "expected_ms"),
    [
        (150, [], None, 1000),
        (2400, [], None, 2400),
        (150, [], 2.0, 1000),
        (150, [], 0.6, 440),
        (150, [disk({})], None, 1000),
        (150, [disk({60: 100})], None, 1000),
        (150, [disk({1.5: 500, 3: 1})], None, 2000),
        (150, [disk({1.5: 500, 3: 1})], 2.0, 1000),
        (150, [disk({1.5: 500})], 0.6, 440),
        (80_000, [disk({1.5: 500})], None, 50_000),
    ],
)
def test_the_choice(network_ms, disks, outage_s, expected_ms):
    assert choose(network_ms, 1, 3, disks, outage_s).election_timeout_ms == expected_ms


@pytest.mark.parametrize(
    ("network_ms", "stall_s", "outage_s", "rows", "chosen_ms", "is_limited"),
    [
        (150, 3, None, [1000, 2000, 5000], 5000, False),
        (150, 1.5, None, [1000, 2000, 5000], 2000, False),
        (2300, 1.5, None, [2300, 4600, 11_500], 2300, False),
        (2300, 6, None, [2300, 4600, 11_500], 11_500, False),
        (20_000, 3, None, [20_000, 40_000], 20_000, False),
        (150, 3, 4.0, [1000, 2000, 5000], 1000, True),
        (150, 1.5, 4.0, [1000, 2000, 5000], 2000, False),
        (150, 3, 0.6, [440, 1000, 2000, 5000], 440, True),
    ],
)
def test_the_candidates_are_multiples_of_the_baseline(network_ms, stall_s, outage_s, rows, chosen_ms, is_limited):
    choice = choose(network_ms, 1, 3, [disk({stall_s: 3000})], outage_s)
    assert [each.election_timeout_ms for each in choice.estimates] == rows
    assert (choice.election_timeout_ms, choice.is_limited) == (chosen_ms, is_limited)


@pytest.mark.parametrize("stalls", [400, 40_000])
def test_one_longer_stall_hardly_changes_the_estimate(stalls):
    without, with_one = (estimate([disk({1.5: stalls - n, 3: n}, 7)], 1000, 1, 3).elections_per_day for n in (0, 1))
    assert without < with_one < 1.1 * without


def test_elections_grow_in_proportion_to_the_stalls_of_the_last_used_bucket():
    few, many = (estimate([disk({3: stalls}, 7)], 2000, 1, 3).elections_per_day for stalls in (100, 10_000))
    assert many == pytest.approx(100 * few, rel=0.05)


def test_stalls_in_the_last_used_bucket_rule_out_a_timeout_at_its_lower_bound():
    assert choose(150, 1, 3, [disk({1.5: 20, 3: 80}, 7)], None).election_timeout_ms == 5000


@pytest.mark.parametrize(("rtt_ms", "outage_s"), [(1, 0.3), (25, 0.8), (45, 0.8), (80, 1.5)])
def test_the_downtime_of_the_chosen_timeout_meets_the_outage(rtt_ms, outage_s):
    chosen_ms = choose(max(150, 10 * rtt_ms), rtt_ms, 3, [], outage_s).election_timeout_ms
    assert 0.9 * outage_s < estimate([disk({})], chosen_ms, rtt_ms, 3).crash_downtime_s <= outage_s


@settings(derandomize=True, deadline=None, max_examples=5)
@given(st.dictionaries(st.floats(0.01, 20), st.integers(0, 10_000), max_size=4), st.sampled_from([3, 4, 5, 7]))
def test_longer_timeouts_cause_fewer_elections_and_estimates_lie_in_their_range(lengths, voters):
    short, long = (estimate([disk(lengths)], ms, 10, voters) for ms in (700, 3000))
    assert long.elections_per_day <= short.elections_per_day * (1 + 1e-9)
    assert short.crash_downtime_s < long.crash_downtime_s
    for each in (short, long):
        low, high = each.elections_per_day_range
        assert low - 1e-9 <= each.elections_per_day <= high < math.inf


@pytest.mark.slow
@pytest.mark.xslow
def test_the_estimate_matches_a_long_simulation():
    counted, (estimated, low, high) = counted_and_estimated(LONG_TAIL, 500, 3, 4500)
    assert low <= counted <= high and estimated == pytest.approx(counted, rel=0.35)
