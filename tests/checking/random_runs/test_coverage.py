"""Coverage guidance: branched runs share a prefix, are reproducible and reach rare events."""

from random import Random
from typing import Any

import pytest
from checking_helpers import mutant, slow, violation_in
from stored_seeds import first_hit

from consensus_bench.checking.random_runs import EpisodeFaults, Episodes, ScheduleViolated, Transcript
from consensus_bench.checking.random_runs.coverage import coverage_features, guided
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.contract import Command
from consensus_bench.contract.registry import find_protocol, make_options


def run_factory(spec: str, **settings: Any) -> Any:
    protocol = find_protocol(spec)
    return lambda random: Episodes(protocol, make_options(protocol, settings, 3), 3, random.getrandbits(32))


def lines_of(run: Episodes) -> list[str]:
    transcript = Transcript()
    run.copy_with(observer=transcript).run()
    return transcript.lines


@pytest.mark.xslow
@pytest.mark.parametrize("name", ["multi-paxos", slow("epaxos")])
def test_a_branch_shares_the_prefix_of_its_parent(name: str) -> None:
    run = run_factory(name)(Random(1))
    branches = [lines_of(run.copy_with(turns=((9, seed),))) for seed in (1, 1, 2, 3, 4, 5, 6)]
    assert branches[0] == branches[1] != branches[2]
    shared_lines = next(number for number, lines in enumerate(zip(*branches, strict=False)) if len(set(lines)) > 1)
    assert lines_of(run)[:shared_lines] == branches[0][:shared_lines]
    assert shared_lines > 50


@pytest.mark.slow
@pytest.mark.xslow
def test_guided_runs_are_deterministic_and_mostly_branches() -> None:
    def turns(seed: int) -> list[Any]:
        found = []
        for run in guided(run_factory("raft"), seed, 40):
            run.run()
            found.append((run.seed, run.turns))
        return found

    once = turns(5)
    assert once == turns(5) != turns(6)
    assert 15 < sum(bool(turns) for _, turns in once) < 40


@pytest.mark.slow
def test_a_violation_in_a_branch_is_reproduced_and_minimized() -> None:
    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(mutant("IgnoresPromises", "multi_paxos"), seed, style=Episodes, turns=((2, seed),))
        return found if found and found.run.step < 100 and found.run._branched else None

    caught = first_hit("branch IgnoresPromises", attempt, range(400))
    assert "turns=((" in caught.reproduction
    with pytest.raises(ScheduleViolated) as again:
        exec(caught.reproduction)
    assert str(again.value) == str(caught)
    assert execution_of(caught) is not None


def test_a_branch_may_crash_a_replica_right_after_its_repair() -> None:
    """The mutant does not persist what the repair fetched, so the crash leaves a decision without a quorum."""
    spec, faults = mutant("RejoinsBeforeFsync", "epaxos"), EpisodeFaults(damage=1.0, crash=0.5)

    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(spec, seed, style=Episodes, faults=faults, turns=((5, seed),))
        return found if found and "after crashes" in found.detail else None

    assert first_hit("branch RejoinsBeforeFsync", attempt, range(6500, 7000)).name == "durability"


def test_coverage_does_not_depend_on_written_values() -> None:
    seen = []
    for value in (1, 2):
        run = run_factory("multi-paxos")(Random(1))
        run.world.start()
        for server in run.world.servers:
            run.world.sync(run.world.servers.index(server), len(server.pending))
        run.world.request(0, Command(1, 1, "put", 0, value))
        while run.world.in_flight:
            run.world.deliver(0)
            for me, server in enumerate(run.world.servers):
                run.world.sync(me, len(server.pending))
        seen.append(set(coverage_features(run)))
    assert seen[0] == seen[1]
    assert len(seen[0]) > 1
