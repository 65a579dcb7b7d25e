"""Laws of a leader's maximum throughput, over seeded random settings. No accident of the code may decide it."""

import math
import os
import random
from itertools import combinations

import pytest
from leader_maxima import HEADERS, closed_form, findings_of, search_for

import consensus_bench

KB = 1024
LEADERS = ("raft", "multi-paxos")
CASES = int(os.environ.get("LAW_CASES", "12"))
"""``LAW_CASES=100`` tries more settings."""
SLOW_CASES = (0, 1)
HARD_CASES = (26, 36, 46, 74, 79)
"""Responses that share a lagging link, thrice; a lagging follower that forwards batches; batches that grow slowly."""
EXCEPTIONS = {
    43: "both serve 98 % of a close probe, which only one search counts as saturated; its resolution is 7 %",
    95: "the forwarding link is full, and a ballot makes a Forward of 119 bytes 18 bytes longer",
    97: "without batch_ms, a slow follower's batches settle at one of several sizes; with 5 ms, both laws hold",
}
cases = pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[] if case in SLOW_CASES else [pytest.mark.xslow])
        for case in sorted({*range(CASES), *HARD_CASES} - {*EXCEPTIONS})
    ],
)
pytestmark = pytest.mark.slow


def drawn(case):
    """Return the round trips in ms by pair of sites, and the other settings. The site a leads."""
    rng = random.Random(case)
    sites = "abcdefg"[: rng.choice([3, 3, 3, 5, 5, 7])]
    reach_ms = rng.choice([10, 60, 200])
    points = {site: (rng.uniform(0, reach_ms), rng.uniform(0, reach_ms / 2)) for site in sites}
    rtts_ms = {(a, b): 1 + math.dist(points[a], points[b]) for a, b in combinations(sites, 2)}

    size = round(16 * (200 * KB / 16) ** rng.random() ** 0.5)
    follower = rng.choice(sites[1:])
    users = rng.sample(sites, rng.randint(1, len(sites)))
    slow_parts = {
        "nothing": {},
        "cpu": {rng.choice(["execute_us", f"sites.{follower}.receive_us"]): rng.uniform(100, 400)},
        "disk": {f"sites.{follower}.disk_mbps": size * rng.uniform(0.002, 0.01)},
        "link": {"link_mbps": (size + 200) * rng.uniform(0.002, 0.02)},
        "window": {"tcp_window_kb": (size + 200) * reach_ms * rng.uniform(0.0002, 0.002)},
    }
    slowdown = 8 if size < 16 * KB else 1  # so that small values saturate after few operations
    profile = {"receive_us": 6.5 * slowdown, "send_us": 6.5 * slowdown, "execute_us": 7.0 * slowdown}
    return rtts_ms, {
        "sites": list(sites),
        "leader": "a",
        "client_sites": [f"{site}={rng.randint(1, 4)}" for site in sorted(users)],
        "size": size,
        "read_percent": rng.choice([0, 0, 50, 90]),
        "options": {"*": {"batch_size": rng.choice([1, 1, 10])}},
        "profile": profile | slow_parts[rng.choice(list(slow_parts))],
        "seed": case + 1,
    }


def search_on(protocol, rtts_ms, settings, folder):
    table = folder / f"{len(list(folder.iterdir()))}.csv"
    table.write_text("source,destination,rtt_ms\n" + "".join(f"{a},{b},{ms}\n" for (a, b), ms in rtts_ms.items()))
    return search_for(protocol, topology=str(table), **settings)


def maximum(protocol, rtts_ms, settings, folder):
    return findings_of(search_on(protocol, rtts_ms, settings, folder)).capacity.ops


@cases
@pytest.mark.xslow
def test_raft_and_multi_paxos_have_the_same_maximum(case, tmp_path):
    raft, paxos = (maximum(protocol, *drawn(case), tmp_path) for protocol in LEADERS)
    assert raft > 0
    assert paxos == pytest.approx(raft, rel=0.05)


def drawn_with_full_cpu(case):
    """Like ``drawn``, but the leader's CPU is the limit, and the windows of a far minority cannot carry that load."""
    rng = random.Random(case)
    sites = "abcdefg"[: rng.choice([3, 5, 5, 7])]
    near = len(sites) // 2
    distances_ms = [0, *(rng.uniform(10, 40) for _ in range(near)), *(rng.uniform(130, 170) for _ in range(near))]
    rtts_ms = {(a, b): max(x, y) for (a, x), (b, y) in combinations(zip(sites, distances_ms, strict=True), 2)}

    size = rng.randint(KB, 4 * KB)
    slowdown = 8
    ops_if_none_lags = 1e6 / slowdown / (7 + 13 * len(sites))
    window_kb = rng.uniform(0.6, 0.9) * ops_if_none_lags * (size + HEADERS) * 0.150 / KB
    profile = {"receive_us": 12.5 * slowdown, "send_us": 0.5 * slowdown, "execute_us": 7.0 * slowdown}
    settings = {"sites": list(sites), "leader": "a", "size": size, "seed": case + 1}
    return rtts_ms, settings | {"profile": profile | {"tcp_window_kb": window_kb}}


@pytest.mark.xslow
@pytest.mark.parametrize("thrifty", [False, True], ids=["all", "thrifty"])
@pytest.mark.parametrize("case", range(CASES // 2))
def test_lagging_followers_save_a_full_cpu_only_the_commands_that_they_miss(case, thrifty, tmp_path):
    """If their catch-up came in larger messages, the CPU would stay full over a wide range of loads."""
    rtts_ms, settings = drawn_with_full_cpu(case)
    settings["options"] = {"*": {"thrifty": thrifty}}
    raft, paxos = (search_on(protocol, rtts_ms, settings, tmp_path) for protocol in LEADERS)
    found = findings_of(raft).capacity.ops
    assert findings_of(paxos).capacity.ops == pytest.approx(found, rel=0.05)
    if not thrifty:
        assert found == pytest.approx(closed_form(raft), rel=0.05)


@cases
@pytest.mark.xslow
def test_a_slightly_longer_link_or_larger_value_moves_the_maximum_slightly(case, tmp_path):
    rtts_ms, settings = drawn(case)
    protocol = LEADERS[case % 2]
    before = maximum(protocol, rtts_ms, settings, tmp_path)
    if case // 2 % 2:
        settings["size"] = math.ceil(1.02 * settings["size"])
    else:
        rtts_ms["a", random.Random(case).choice(settings["sites"][1:])] *= 1.02
    assert before > 0
    assert maximum(protocol, rtts_ms, settings, tmp_path) == pytest.approx(before, rel=0.08)


@pytest.mark.xslow
@pytest.mark.parametrize("protocol", LEADERS)
def test_the_maximum_has_no_step_where_a_follower_begins_to_lag(protocol, tmp_path):
    """The window carries half of the NIC at 56.3 ms. Beyond that, the clients get what the far link cannot take."""
    settings = {"sites": ["a", "b", "c"], "leader": "a", "size": 64 * KB}
    for far_ms in (55, 57, 59, 70):
        copies, link = 980e6 / 8 / (64 * KB + 200), 3370 * KB / (far_ms / 1000) / (64 * KB + 200)
        found = maximum(protocol, {("a", "b"): 10, ("a", "c"): far_ms, ("b", "c"): far_ms}, settings, tmp_path)
        assert found == pytest.approx(max(copies / 2, copies - link), rel=0.03)


ATLANTIC = {"sites": "Virginia,London,Frankfurt", "size": 64 * KB}
FAR_FOLLOWERS = {
    "200 KB": ATLANTIC | {"size": 200 * KB},
    "forwarding": ATLANTIC | {"client_sites": "Virginia=4,London,Frankfurt"},
    "half reads": ATLANTIC | {"client_sites": "Virginia=4,London,Frankfurt", "read_percent": 50},
    "two far followers": {"sites": "Frankfurt,London,Paris,Mumbai,Oregon", "size": 200 * KB},
    "slow disk": {"sites": "Virginia,Ohio,Montreal", "size": 64 * KB, "profile": {"sites.Montreal.disk_mbps": 300}},
}


@pytest.mark.xslow
@pytest.mark.parametrize("protocol", LEADERS)
@pytest.mark.parametrize("name", FAR_FOLLOWERS)
def test_a_lagging_follower_takes_what_its_link_and_disk_carry(name, protocol):
    search = search_for(protocol, **FAR_FOLLOWERS[name])
    assert findings_of(search).capacity.ops == pytest.approx(closed_form(search), rel=0.03)


@pytest.mark.parametrize(("protocol", "loss"), [("raft", 0.01), ("multi-paxos", 0.001), ("epaxos", 0.01)])
@pytest.mark.xslow
def test_packet_loss_limits_the_maximum_as_in_tcp_reno(protocol, loss, tmp_path):
    """Mathis et al.: a link carries 1.22 packets per round trip, divided by the root of the loss."""
    settings = {"sites": ["a", "b", "c"], "leader": "a", "client_sites": ["a"], "size": 4 * KB}
    settings["faults"] = [f"lossy-link:all@0,rate={loss}"]
    found = maximum(protocol, dict.fromkeys(combinations("abc", 2), 70), settings, tmp_path)
    assert found == pytest.approx(1.22 * 1448 / math.sqrt(loss) / 0.070 / (4 * KB + HEADERS), rel=0.1)


@pytest.mark.xslow
def test_all_replicas_keep_up_only_with_what_the_slowest_disk_carries():
    search = search_for("raft", **FAR_FOLLOWERS["slow disk"] | {"profile": {"sites.Montreal.disk_mbps": 240}})
    assert 0.88 < findings_of(search).keep_up_ops / (240e6 / 8 / (64 * KB)) < 1


@pytest.mark.xslow
@pytest.mark.parametrize("clients", [8, 10])
def test_both_leaders_have_the_same_latency_in_a_closed_loop_that_fills_a_link(clients, tmp_path):
    """If catch-up filled the window in bursts, responses would wait for it, and hold the load at the link's rate."""
    scores = consensus_bench.compare(
        protocols=list(LEADERS), clients=clients, runs=1, duration=6, no_sweeps=True, jobs=1, out=tmp_path, **ATLANTIC
    ).scores
    raft, paxos = scores["execute_mean_ms"]
    assert raft == pytest.approx(paxos, rel=0.03)


@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["epaxos", "atlas"])
def test_the_only_proposer_without_a_leader_has_the_maximum_of_a_leader(protocol):
    settings = ATLANTIC | {"client_sites": "London"}
    expected = closed_form(search_for("raft", **settings))
    assert findings_of(search_for(protocol, **settings)).capacity.ops == pytest.approx(expected, rel=0.04)
