"""The saved settings and the closed forms of election experiments."""

import tomllib

import pytest
from four_sites import TABLE
from pytest import approx

from consensus_bench.contract import ConfigError
from consensus_bench.folder.elections import Decision, needing_more
from consensus_bench.scenario.election_setup import prepare, scenario_text
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.ignored import ignored_fields
from tools.results import backoff
from tools.results.backoff import Backoff

MS = 1_000_000
DELAYS_NS = tuple(tuple(ms * MS for ms in row) for row in ((0, 20, 35), (20, 0, 50), (35, 50, 0)))


def elections(**given):
    return Elections.of(Elections.stored(given))


def test_the_saved_scenario_omits_what_follows_from_its_other_settings():
    usual = tomllib.loads(scenario_text(prepare(elections())))
    assert (usual["servers"], usual["one_way"], usual["since"]) == (5, "uniform:30,40", "last-heartbeat")
    options = usual["options"]["*"]
    assert (options["pre_vote"], options["check_quorum"], "heartbeat_ms" in options) == (False, False, False)

    other = tomllib.loads(
        scenario_text(prepare(elections(topology=TABLE, sites="A,B,C", heartbeat=9, logs="staggered")))
    )
    assert (other["since"], other["options"]["*"]["heartbeat_ms"]) == ("crash", 9)
    assert other.keys().isdisjoint(("servers", "one_way"))


@pytest.mark.parametrize(("sites", "ignored"), [("A,B,C", ["zone_rtt_ms"]), ("A:2,B", [])])
def test_the_round_trip_between_zones_needs_zones(sites, ignored):
    settings = elections(topology=TABLE, sites=sites, zone_rtt=3)
    assert list(ignored_fields(settings, prepare(settings))) == ignored


@pytest.mark.parametrize(
    ("key", "accepted", "refused"),
    [
        ("down", 2, 3),
        ("timer_resolution", 600, 601),
        ("election_timeout", "0.5,0.5", "0,1"),
        ("vote_write", "0,1", "-0.5,1"),
        ("candidate_write", "1,1", "2,1"),
        ("one_way", "uniform:1,2", "uniform:1"),
    ],
)
def test_the_ends_of_a_range(key, accepted, refused):
    prepare(elections(**{key: accepted}))
    with pytest.raises(ConfigError):
        prepare(elections(**{key: refused}))


def test_the_chance_of_a_preemption_with_unequal_delays():
    assert [backoff.phase_ns(DELAYS_NS, proposer) / MS for proposer in range(3)] == [40, 40, 70]
    # The Accepts of 2 leave at 70 ms, and reach 0 and 1 at 105 and 120. A Prepare of 0 must leave by 105 and 100.
    assert backoff.exposure(DELAYS_NS, 2, 0) == backoff.Exposure(heard_ns=35 * MS, open_ns=100 * MS)
    # Those of 0 reach 1 and 2 at 60 and 75. A Prepare of 2 must leave by 10 ms, before it has heard of the ballot.
    assert backoff.exposure(DELAYS_NS, 0, 2).window_ns == (10 - 35) * MS

    duel = Backoff(delay_ns=DELAYS_NS, proposers=(2, 0), backoff_ms=(15, 215))
    assert backoff.tail_bound(duel, 3) == approx([1, (100 - 35 - 15) / 200, 0])


def test_the_summary_of_decisions():
    decisions = [Decision(number * MS, number) for number in range(1, 200)] + [Decision(None, 700)]
    assert backoff.summary(decisions) == {
        "runs": 200, "undecided": 1, "p50_ms": 100, "p90_ms": 180, "p99_ms": 198, "max_ms": None,
        "mean_ballots": (199 * 100 + 700) / 200, "p99_ballots": 198, "max_ballots": 700,
    }  # fmt: skip
    assert [needing_more(decisions, ballots) for ballots in (190, 700)] == [10 / 200, 1 / 200]
