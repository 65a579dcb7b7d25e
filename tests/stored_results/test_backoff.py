"""Dueling proposers, with and without random backoff."""

from itertools import combinations, pairwise

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.folder.elections import Decision, needing_more
from consensus_bench.inputs.latency.loading import load_topology
from tools.results.backoff import Backoff, decide, exposure, phase_ns, summary, tail_bound

ALL = (0, 1, 2, 3, 4)
EQUAL_NS = tuple(tuple(0 if a == b else 35_000_000 for b in ALL) for a in ALL)
SITES = ("us-east-1", "us-west-2", "eu-west-1", "ap-northeast-1", "ap-southeast-1")


def delays() -> tuple[tuple[int, ...], ...]:
    return load_topology("aws-2025").delays_ns(SITES)


def test_proposers_livelock_without_backoff() -> None:
    (decision,) = decide(Backoff(delay_ns=EQUAL_NS, proposers=ALL, backoff_ms=(0.0, 0.0), limit_s=20.0), [1])
    assert decision.chosen_ns is None
    assert decision.ballots > 20_000 / 70 * len(ALL) / 2  # the proposers kept retrying


def test_backoff_ends_the_livelock() -> None:
    runs = decide(Backoff(delay_ns=EQUAL_NS, proposers=ALL, backoff_ms=(0.0, 100.0)), range(40))
    assert all(run.chosen_ns is not None for run in runs)


@pytest.mark.slow
def test_a_run_is_a_function_of_its_seed() -> None:
    backoff = Backoff(delay_ns=delays(), proposers=ALL, backoff_ms=(0.0, 300.0))
    runs = decide(backoff, range(40))
    assert all(run.chosen_ns is not None for run in runs)
    assert len({run.chosen_ns for run in runs}) > 10
    assert decide(backoff, [7, 3]) == [runs[7], runs[3]]


@pytest.mark.slow
@pytest.mark.xslow
def test_runs_are_the_same_in_several_processes() -> None:
    backoff = Backoff(delay_ns=EQUAL_NS, proposers=(0, 1, 2), backoff_ms=(0.0, 100.0))
    assert decide(backoff, range(60), jobs=2) == decide(backoff, range(60))


def test_a_decision_takes_at_least_one_and_a_half_phases() -> None:
    delay_ns = delays()
    (decision,) = decide(Backoff(delay_ns=delay_ns, proposers=(1,), backoff_ms=(0.0, 0.0)), [1])
    assert decision.ballots == 1
    assert decision.chosen_ns == phase_ns(delay_ns, 1) + sorted(delay_ns[1])[2]


@pytest.mark.slow
@pytest.mark.xslow
def test_two_proposers_stay_within_the_ballot_bound() -> None:
    """No run preempts a ballot for which the bound on preemption is 0."""
    delay_ns = delays()
    for pair in combinations(ALL, 2):
        for high_ms in (0.0, 50.0, 200.0):
            backoff = Backoff(delay_ns=delay_ns, proposers=pair, backoff_ms=(0.0, high_ms))
            runs, bounds = decide(backoff, range(30 if high_ms else 1)), tail_bound(backoff, 30)
            assert all(before >= after for before, after in pairwise(bounds))
            for ballots, bound in enumerate(bounds, 1):
                share = needing_more(runs, ballots)
                assert share == 0 or bound > 0, f"{pair}, {high_ms} ms: {share:.0%} need more than {ballots} ballots"
                assert share <= bound + 0.25, f"{pair}, {high_ms} ms: {share} > {bound} at {ballots}"


def test_the_preemption_window_with_equal_delays() -> None:
    """A ballot's Accepts arrive three one-way delays after its start, so a competing ballot must start within two.

    The competitor learns of the ballot after one delay, from a Nack of the acceptor on its own replica.
    """
    exposed = exposure(EQUAL_NS, 0, 1)
    assert (exposed.heard_ns, exposed.open_ns) == (35_000_000, 70_000_000)


def test_an_undecided_run_has_an_infinite_decision_time() -> None:
    numbers = summary([Decision(2_000_000, 2), Decision(None, 9)])
    assert numbers["undecided"] == 1
    assert (numbers["p50_ms"], numbers["p99_ms"], numbers["mean_ballots"]) == (2.0, None, 5.5)
    assert needing_more([Decision(2_000_000, 2), Decision(None, 9)], 9) == 0.5


@pytest.mark.parametrize("settings", [{"proposers": ()}, {"proposers": (5,)}, {"limit_s": 0.0}])
def test_invalid_settings_are_rejected(settings: dict[str, object]) -> None:
    arguments = {"delay_ns": EQUAL_NS, "proposers": (0, 1), "backoff_ms": (0.0, 0.0), **settings}
    with pytest.raises(ConfigError, match=next(iter(settings))):
        decide(Backoff(**arguments), [1])  # type: ignore[arg-type]
    with pytest.raises(ConfigError, match="two"):
        tail_bound(Backoff(delay_ns=EQUAL_NS, proposers=ALL, backoff_ms=(0.0, 0.0)), 3)
