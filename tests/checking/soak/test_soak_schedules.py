"""The random schedules that follow the scenario of a seed."""

import msgspec
import pytest
from checking_helpers import mutant
from stored_seeds import first_hit

from consensus_bench.checking.random_runs import Comebacks, LateReads
from consensus_bench.checking.random_runs.replacements import Replacements
from consensus_bench.checking.soak.run import Verdict
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import SCHEDULES, schedules, with_schedules


@pytest.mark.slow
def test_schedules_have_the_size_and_the_options_of_the_scenario() -> None:
    for seed in range(1, 9):
        scenario = draw("raft", seed)
        every = list(schedules(scenario, Fixed()))
        runs = [run for run in every if not isinstance(run, LateReads | Comebacks | Replacements)]
        assert len(runs) == SCHEDULES
        assert {run.size for run in runs} == {len(scenario.sites)}
        assert [run.seed for run in every] == [run.seed for run in schedules(scenario, Fixed())]
        given = scenario.options["raft"]
        for run in runs:
            assert run.options.pre_vote == given["pre_vote"]  # type: ignore[attr-defined]
            assert bool(run.options.snapshot_every) == bool(given["snapshot_every"])  # type: ignore[attr-defined]
    seeds = [run.seed for seed in range(1, 9) for run in schedules(draw("raft", seed), Fixed())]
    assert len(set(seeds)) == len(seeds)
    fixed = Fixed(options={"snapshot_every": 40})
    assert {run.options.snapshot_every for run in schedules(draw("raft", 1, fixed), fixed)} == {40}  # type: ignore[attr-defined]


def test_leases_and_large_clusters_have_no_schedules() -> None:
    for fixed in (Fixed(options={"reads": "lease"}), Fixed(replicas=9)):
        assert not list(schedules(draw("raft", 1, fixed), fixed))


def test_schedules_extend_the_verdict_of_the_scenario(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus_bench.checking.soak.schedules.SCHEDULES", 2)
    monkeypatch.setattr("consensus_bench.checking.soak.schedules._LATE_READS", 1)
    monkeypatch.setattr("consensus_bench.checking.soak.schedules._COMEBACKS", 1)
    monkeypatch.setattr("consensus_bench.checking.soak.schedules._REPLACEMENTS", 1)
    passed, failed = Verdict(seed=1, operations=7), Verdict(seed=1, property="agreement")
    correct = draw("raft", 1, Fixed(3))
    extended = with_schedules(passed, correct, Fixed())
    assert extended == msgspec.structs.replace(passed, schedules=5, invariants=extended.invariants)
    assert {"durable decisions", "votes", "elections"} <= extended.invariants
    assert with_schedules(failed, correct, Fixed()) == failed

    def attempt(seed: int) -> Verdict | None:
        verdict = with_schedules(passed, draw(mutant("KeepsConflicts", "raft"), seed), Fixed())
        return verdict if verdict.property else None

    found = first_hit("schedules KeepsConflicts", attempt, range(1, 31))
    cleared = msgspec.structs.replace(found, property="", detail="", schedules=0, schedule=0, length=0)
    assert cleared == passed.with_invariants(found.invariants)
    assert found.schedule == found.schedules > 0
    assert f"schedule {found.schedule}, step {found.length}: " in found.detail
