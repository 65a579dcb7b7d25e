"""A soak records the pairs of setting and fault that it exercises, and prefers rare ones."""

import csv
from pathlib import Path

import pytest
from click.testing import CliRunner

from consensus_bench.checking.soak import scenarios, schedules
from consensus_bench.checking.soak.pairs import Combination, combination, count_pairs, never_reached
from consensus_bench.checking.soak.scenarios import Fixed, draw, possible_pairs
from consensus_bench.cli.soak import command
from consensus_bench.simulation.faults.parsing import parse_fault


def test_settings_and_faults_are_classified() -> None:
    options = {"batch_size": 8, "window": 16, "thrifty": True, "reads": "log", "retry_ms": 5.0}
    faults = map(parse_fault, ["crash:leader@1+1,disk=lose", "pause:leader@3+1", "pause:leader@5+1"])
    settings = ("batch_size>1", "reads=log", "thrifty=true", "window<=16")
    assert combination(options, faults) == Combination(settings, ("disk-loss", "pause"))


def test_pairs_that_never_occur_together_are_listed() -> None:
    possible = Combination(("a", "b"), ("crash", "pause", "swizzle"))
    counts = count_pairs(possible, [Combination(("a",), ("crash", "pause")), Combination(("b", "c"), ("crash",))])
    assert (len(counts), sum(counts.values())) == (6, 3)
    assert never_reached(counts) == {"pause": ["b"], "swizzle": ["any setting"]}


@pytest.mark.slow
def test_a_seed_does_not_depend_on_the_seeds_drawn_before_it() -> None:
    drawn = []
    for seeds in (range(1, 6), (5,), (101, 3, 5)):
        scenarios._history.cache_clear()
        drawn.append([draw("epaxos", seed) for seed in seeds][-1])
    assert drawn[0] == drawn[1] == drawn[2]


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
def test_rare_pairs_are_preferred(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def missed() -> int:
        scenarios._history.cache_clear()
        total = 0
        for first in (1, 101, 201):
            drawn = [draw(protocol, seed) for seed in range(first, first + 40)]
            exercised = [combination(each.options[protocol] | {"route": each.route}, each.faults) for each in drawn]
            total += list(count_pairs(possible_pairs(protocol, Fixed()), exercised).values()).count(0)
        scenarios._history.cache_clear()
        return total

    preferred = missed()
    monkeypatch.setattr(scenarios, "_CANDIDATES", 1)
    assert 2 * preferred < missed()


def test_a_fixed_option_has_one_setting() -> None:
    settings = possible_pairs("epaxos", Fixed(options={"thrifty": "false"})).settings
    assert "thrifty=true" not in settings and {"thrifty=false", "toq=true", "batch_size>1"} <= set(settings)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_summary_file_lists_the_pairs_never_reached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(schedules, "SCHEDULES", 0)
    monkeypatch.setattr(schedules, "_LATE_READS", 0)
    monkeypatch.setattr(schedules, "_COMEBACKS", 0)
    monkeypatch.setattr(schedules, "_REPLACEMENTS", 0)
    arguments = ["raft", "--runs", "2", "--jobs", "1", "--out", str(tmp_path / "soak")]
    printed = CliRunner().invoke(command, arguments, standalone_mode=False, catch_exceptions=False).stdout
    with (tmp_path / "soak" / "pairs.csv").open(encoding="utf-8", newline="") as file:
        counts = {(row["setting"], row["fault"]): int(row["scenarios"]) for row in csv.DictReader(file)}
    assert set(counts.values()) == {0, 1, 2, 3}  # of two random scenarios and two named ones
    summary = (tmp_path / "soak" / "summary.md").read_text(encoding="utf-8")
    for fault, settings in never_reached(counts).items():
        line = f"{fault} with {', '.join(settings)}"
        assert line in summary and line not in printed
