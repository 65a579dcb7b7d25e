"""Leader election: exact times, the published distributions and determinism."""

import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.experiments.elections.run import elect_ns
from consensus_bench.experiments.elections.trial import initial_disks
from consensus_bench.folder.elections import summary
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.scenario.election_setup import Prepared, prepare
from consensus_bench.scenario.elections import Elections
from consensus_bench.simulation.randomness import plain_stream

MS = 1_000_000
PROTOCOLS = ("raft", "multi-paxos")


def prepared(**settings: Any) -> Prepared:
    return prepare(Elections(**settings))


def first_deadlines(p: Prepared, number: int) -> list[int]:
    """Return each survivor's first election timeout in ns, which is the first draw from its timer stream.

    Multi-Paxos's retry timer uses the same stream, so the tests postpone it.
    """
    seed = plain_stream(p.seed, "trial", number).getrandbits(63)
    low, high = (round(bound * MS) for bound in p.trial.options["election_timeout_ms"])
    return [low + round(plain_stream(seed, "timers", r).random() * (high - low)) for r in range(p.trial.survivors)]


def without_split_vote(p: Prepared, within_ns: int) -> list[int]:
    """Return the trials without a split vote: their first two timeouts are more than ``within_ns`` apart."""
    ordered = [(sorted(first_deadlines(p, number)), number) for number in range(12)]
    chosen = [number for times, number in ordered if len(times) < 2 or times[1] - times[0] > within_ns]
    assert len(chosen) >= 4
    return chosen


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_an_election_takes_the_first_timeout_plus_one_round_trip(protocol: str) -> None:
    p = prepared(
        protocol=protocol, down=1, one_way="constant:10", election_timeout=(1000, 2000), options={"retry_ms": 9000}
    )
    for number in without_split_vote(p, 20 * MS):
        assert elect_ns(p, number) == min(first_deadlines(p, number)) + 20 * MS


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_candidate_and_voter_writes_are_sequential(protocol: str) -> None:
    p = prepared(
        protocol=protocol, down=0, one_way="constant:10", election_timeout=(1000, 2000), candidate_write=(3, 3),
        vote_write=(7, 7), options={"retry_ms": 9000},
    )  # fmt: skip
    for number in without_split_vote(p, 30 * MS):
        assert elect_ns(p, number) == min(first_deadlines(p, number)) + (3 + 10 + 7 + 10) * MS


def test_a_single_server_is_elected_once_its_vote_is_durable() -> None:
    p = prepared(servers=1, down=0, election_timeout=(50, 50), candidate_write=(5, 5))
    assert elect_ns(p, 0) == 55 * MS


def test_pre_votes_take_one_more_round_trip() -> None:
    p = prepared(down=1, one_way="constant:10", election_timeout=(1000, 2000), options={"pre_vote": True})
    for number in without_split_vote(p, 40 * MS):
        assert elect_ns(p, number) == min(first_deadlines(p, number)) + 40 * MS


def test_with_staggered_logs_only_the_longer_log_wins() -> None:
    p = prepared(
        servers=3, down=1, one_way="constant:10", election_timeout=(1000, 2000), logs="staggered",
        since="last-heartbeat",
    )  # fmt: skip
    for number in without_split_vote(p, 20 * MS):
        assert elect_ns(p, number) == first_deadlines(p, number)[1] + 20 * MS


def test_staggered_logs_make_no_difference_to_multi_paxos() -> None:
    """Any replica can win, because the promises carry the entries that it lacks."""
    both = [
        prepared(protocol="multi-paxos", logs=logs, since="last-heartbeat", options={"heartbeat_ms": 100})
        for logs in ("equal", "staggered")
    ]
    for number in range(5):
        assert elect_ns(both[0], number) == elect_ns(both[1], number)


@pytest.mark.slow
def test_measuring_from_the_crash_subtracts_up_to_one_heartbeat_interval() -> None:
    since = {s: prepared(logs="staggered", since=s) for s in ("last-heartbeat", "crash")}
    differences = []
    for number in range(40):
        since_heartbeat, since_crash = (elect_ns(p, number) for p in since.values())
        assert since_heartbeat is not None and since_crash is not None
        differences.append((since_heartbeat - since_crash) / MS)
    assert 0 <= min(differences) < 20 and 130 < max(differences) <= 150


@pytest.mark.parametrize(("protocol", "entries"), [("raft", (1, 2, 3, 4, 4)), ("multi-paxos", (0, 1, 2, 3, 3))])
def test_each_survivors_log_is_one_entry_longer(protocol: str, entries: tuple[int, ...]) -> None:
    found = find_protocol(protocol)
    disks = initial_disks(found, make_options(found, {}, 5), 5, 4, True)
    assert tuple(sum(isinstance(key, int) for key in disk) for disk in disks) == entries
    equal = initial_disks(found, make_options(found, {}, 5), 5, 4, False)
    assert len({sum(isinstance(key, int) for key in disk) for disk in equal}) == 1


def test_identical_timeouts_elect_no_leader() -> None:
    p = prepared(servers=3, down=1, one_way="constant:10", election_timeout=(100, 100))
    assert elect_ns(p, 0) is None
    assert summary([None, 3.0])["p50"] == 3.0
    assert summary([None, 3.0])["mean"] is None
    assert summary([None, 3.0])["without_leader"] == 1


def test_quantiles_are_observed_values() -> None:
    assert [quantile([1.0, 2.0, 3.0, 4.0], share) for share in (0.25, 0.5, 0.51, 0.999)] == [1, 2, 3, 4]


def test_servers_may_share_a_region() -> None:
    p = prepared(topology="aws-2025", sites=("Dublin:2", "us-east-1"), zone_rtt_ms=0.6, down=1)
    assert p.identity["sites"] == ["eu-west-1a", "eu-west-1b", "us-east-1"]
    assert p.trial.delay_ns[0][1] == p.trial.delay_ns[1][0] == 300_000
    assert p.trial.delay_ns[0][2] == p.trial.delay_ns[1][2] > 30_000_000


def test_delays_can_come_from_a_topology() -> None:
    p = prepared(topology="aws-2025", sites=("us-east-1", "eu-west-1"), down=0, election_timeout=(1000, 2000))
    assert p.trial.one_way is None
    there, back = p.trial.delay_ns[0][1], p.trial.delay_ns[1][0]
    for number in without_split_vote(p, there + back):
        assert elect_ns(p, number) == min(first_deadlines(p, number)) + there + back


@pytest.mark.parametrize(
    ("down", "mean", "p50", "tolerance"), [(0, 430, 410, 0.04), (1, 469, 423, 0.06), (2, 626, 469, 0.10)]
)
@pytest.mark.slow
def test_election_times_match_the_raft_thesis(down: int, mean: float, p50: float, tolerance: float) -> None:
    """Ongaro's thesis, chapter 9: simulated WAN elections with equal logs. No parameter is fitted.

    With 300 trials, the tolerance is about three standard errors of the mean.
    """
    p = prepared(down=down)
    numbers = summary([None if t is None else t / MS for t in (elect_ns(p, n) for n in range(300))])
    assert numbers["mean"] == pytest.approx(mean, rel=tolerance)
    assert numbers["p50"] == pytest.approx(p50, rel=0.04)


@pytest.mark.slow
@pytest.mark.xslow
def test_results_do_not_depend_on_processes(tmp_path: Path) -> None:
    run = partial(consensus_bench.elections, runs=120, one_way="constant:10")
    folders = [run(out=tmp_path / str(jobs), jobs=jobs).folder for jobs in (1, 2)]
    texts = [(folder / "elections.csv").read_text() for folder in folders]
    assert texts[0] == texts[1]
    assert texts[0].count("\n") == 121
    assert run(out=folders[0], jobs=1).reused
    with pytest.raises(ConfigError, match="differs in seed"):
        run(out=folders[0], jobs=1, seed=2)


@pytest.mark.slow
def test_results_do_not_depend_on_the_hash_seed(tmp_path: Path) -> None:
    code = (
        "from consensus_bench.experiments.elections.run import *; "
        "p = prepare(Elections(down=2, logs='staggered', vote_write=(1, 9))); "
        "print([elect_ns(p, n) for n in range(20)])"
    )
    outputs = {
        subprocess.run(
            [sys.executable, "-c", code], env={**os.environ, "PYTHONHASHSEED": seed}, cwd=tmp_path,
            capture_output=True, text=True, check=True,
        ).stdout
        for seed in ("1", "2")
    }  # fmt: skip
    assert len(outputs) == 1
