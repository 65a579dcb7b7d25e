"""Schedules reach situations that need several steps in a particular order, within a few runs."""

from functools import partial
from typing import Any

import pytest
from checking_helpers import ROOT, mutant, slow, violation_in
from stored_seeds import first_hit

from consensus_bench.checking.random_runs import EpisodeFaults, Episodes, ScheduleViolated, episodes, run_seeds
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.checking.soak.run import Verdict
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import with_schedules
from consensus_bench.contract.registry import find_protocol, make_options

SUBJECTS = ROOT / "tests" / "checking" / "soak_subjects.py"
REUSES = mutant("ReusesNumbersOfDependencies", "epaxos")


@pytest.mark.parametrize(
    ("spec", "settings", "size", "cause", "runs"),
    [
        (f"{SUBJECTS}:DropsEntriesAfterSnapshot", {"snapshot_every": 2}, 3, "durable decisions", 60),
        (f"{SUBJECTS}:RejectsStaleReplies", {}, 5, "stale", 60),
        (REUSES, {}, 3, "fresh instances", 60),
        slow(mutant("IgnoresConfigurationAfterSnapshot", "raft"), {"snapshot_every": 2}, 5, "has members", 600),
    ],
    ids=["snapshot behind the log", "reply to an earlier recovery", "forgotten proposal", "configuration in the tail"],
)
def test_a_storyline_exposes_its_kind_of_bug(
    spec: str, settings: dict[str, Any], size: int, cause: str, runs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(episodes, "_STORYLINES", 1.0)

    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(spec, seed, size=size, settings=settings, style=Episodes)
        return found if found and cause in found.detail else None

    found = first_hit(f"storyline {spec.rpartition(':')[2]}", attempt, range(runs))
    correct = "raft" if settings else "epaxos"
    assert violation_in(correct, found.run.seed, size=size, settings=settings, style=Episodes) is None


@pytest.mark.parametrize(
    ("settings", "runs", "broken"), [({"reads": "index"}, 20, "durability"), slow({}, 160, "linearizability")]
)
def test_replayed_reads_make_a_deposed_leader_serve_a_stale_one(
    settings: dict[str, Any], runs: int, broken: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the option, the schedule has to notice that reads bypass the log."""
    monkeypatch.setattr(episodes, "_REPLAYS", 1.0)
    subject = f"{SUBJECTS}:NamesConfirmationsAfterReads"
    found = (violation_in(subject, seed, settings=settings, style=Episodes) for seed in range(runs))
    assert next(each for each in found if each).name == broken


@pytest.mark.parametrize(("protocol", "reads"), [("raft", "index"), ("multi-paxos", "quorum"), ("epaxos", "quorum")])
@pytest.mark.parametrize(("size", "runs"), [(3, 3), slow(5, 10)])
def test_our_reads_survive_replays(
    protocol: str, reads: str, size: int, runs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(episodes, "_REPLAYS", 1.0)
    faults = EpisodeFaults(episodes=5)
    summary = run_seeds(protocol, range(runs), size=size, settings={"reads": reads}, style=Episodes, faults=faults)
    assert summary.duplicated > runs


@pytest.mark.slow
@pytest.mark.parametrize("first", [1, 201])
def test_a_default_soak_finds_a_reused_instance_number(first: int) -> None:
    def attempt(seed: int) -> int | None:
        return seed if "fresh instances" in with_schedules(Verdict(seed), draw(REUSES, seed), Fixed()).detail else None

    seeds = range(first, first + 60)
    assert first_hit(f"soak from {first}: fresh instances", attempt, seeds) in seeds


@pytest.mark.slow
def test_a_reused_instance_number_is_minimized_to_a_trace() -> None:
    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(REUSES, seed, style=Episodes)
        return found if found and "fresh instances" in found.detail else None

    small = execution_of(first_hit("Episodes ReusesNumbersOfDependencies: fresh instances", attempt, range(300)))
    assert small is not None
    trace = small.trace(REUSES)
    assert trace.length < 40 and trace.violation is not None and "fresh instances" in trace.violation.detail


@pytest.mark.slow
@pytest.mark.parametrize("seed", [126, 129])
def test_a_replica_with_only_a_snapshot_is_not_taken_for_one_with_an_empty_log(seed: int) -> None:
    """In these schedules, a removed server holds only a snapshot. It would not vote for a server with a stale log."""
    verdict = with_schedules(Verdict(seed), draw("raft", seed), Fixed())
    assert (verdict.property, verdict.schedules) == ("", 26)


@pytest.mark.parametrize("bug", ["ReportsPromiseAsVoteBallot", "RecoversAnyAcceptedValue", "LateRefusalLowersPromise"])
def test_competing_recoveries_alone_expose_a_wrong_ballot(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(episodes, "_COMPETITIONS", 1.0)
    spec = f"{ROOT / 'tests' / 'mutants' / 'epaxos_recovery_mutants.py'}:{bug}"
    run = partial(violation_in, style=Episodes, faults=EpisodeFaults(episodes=0))
    found = first_hit(f"competition {bug}", lambda seed: run(spec, seed), range(40))
    assert run("epaxos", found.run.seed) is None


def test_recoveries_of_an_orphaned_instance_expose_a_stale_validation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(episodes, "_COMPETITIONS", 0.0)
    monkeypatch.setattr(episodes, "_ORPHANS", 1.0)
    spec = f"{ROOT / 'tests' / 'mutants' / 'epaxos_recovery_mutants.py'}:CountsStaleValidateOk"
    run = partial(violation_in, size=5, style=Episodes, faults=EpisodeFaults(episodes=0))
    found = first_hit("orphaned instance", lambda seed: run(spec, seed), range(10))
    assert run("epaxos", found.run.seed) is None


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
def test_fresh_records_become_unreadable_on_several_replicas_and_are_repaired(protocol: str) -> None:
    replica, faults = find_protocol(protocol), EpisodeFaults(episodes=1, unreadable=50.0, crash=0.0)
    had_to_recover = 0
    for seed in range(40):
        run = Episodes(replica, make_options(replica, {}, 5), 5, seed, faults=faults)
        run.world.start()
        run.disturb()
        had_to_recover += run.most_damaged == 0 and sum(server.damaged for server in run.world.servers) >= 2
        run.settle()
        run.check()
    assert had_to_recover >= 2


@pytest.mark.parametrize(
    ("spec", "competes"),
    [("raft", False), ("basic-paxos", False), ("epaxos", True), ("mencius", True), ("atlas", True)],
)
def test_recoveries_compete_where_each_command_has_its_own_leader(spec: str, competes: bool) -> None:
    protocol = find_protocol(spec)
    runs = (Episodes(protocol, protocol.options_type(), 3, seed) for seed in range(20))
    assert any(run._has_competitions for run in runs) == competes
