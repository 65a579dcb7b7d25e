"""By default, ``failover`` runs as many trials, and as long ones, as the medians need."""

from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.api.scenarios import Source
from consensus_bench.contract import ConfigError
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import Failover, make_failover

SMALL = {"sites": "Virginia,Ohio,Oregon", "protocols": ["raft", "epaxos"], "rate": 15, "client_timeout": 500, "jobs": 1}


@pytest.mark.parametrize(
    ("given", "expected", "flags"),
    [
        ({}, (10, 10, 2, 2), []),
        ({"runs": 3}, (3, 0, 2, 2), ["--runs", "3"]),
        ({"runs": 100}, (100, 0, 2, 2), ["--runs", "100"]),
        ({"seed": 7}, (1, 0, 2, 2), ["--seed", "7"]),
        ({"precision": 0}, (100, 0, 2, 2), ["--precision", "0"]),
        ({"precision": 5}, (10, 5, 2, 2), ["--precision", "5"]),
        ({"limits": ["downtime_ms=5000"]}, (100, 0, 2, 2), ["--limit", "downtime_ms=5000"]),
        ({"duration": 20}, (10, 10, 0, 5), ["--duration", "20"]),
        ({"settle": 0}, (10, 10, 0, 2), ["--settle", "0"]),
        ({"at": 5}, (10, 10, 2, 5), ["--at", "5"]),
        ({"warmup": 3}, (10, 10, 2, 5), ["--warmup", "3"]),
        ({"leader": "none"}, (10, 10, 2, 5), ["--leader", "none"]),
    ],
)
def test_what_is_given_is_fixed_and_the_recorded_command_repeats_it(given, expected, flags) -> None:
    scenario = Source({}).settings(Failover, given)
    assert (len(scenario.seeds), scenario.precision, scenario.settle, scenario.at) == expected
    command = command_line(scenario, "failover", Failover())
    assert command.split()[2:] == flags
    assert Source(scenario.as_data()).settings(Failover, {}) == scenario


def test_a_scenario_that_a_release_saved_has_all_its_trials_at_full_length() -> None:
    saved = {"version": 4, "kind": "failover", "seeds": list(range(1, 101)), "duration": 20.0, "at": 5.0}
    scenario = Source(saved).settings(Failover, {})
    assert (scenario.most_trials, scenario.settle, scenario.at) == (100, 0, 5)


def trial_counts(folder: Path) -> dict[str, Any]:
    return pd.read_csv(folder / "failover.csv").groupby("protocol")["seed"].nunique().to_dict()


@pytest.mark.slow
@pytest.mark.xslow
def test_only_imprecise_medians_get_more_trials_also_after_an_interruption(tmp_path: Path) -> None:
    def interrupt(finished: int, _planned: int, _share: float) -> None:
        if finished == 23:
            raise KeyboardInterrupt

    given = SMALL | {"client_sites": "Ohio", "leader": "Virginia", "precision": 20, "conflict": 0}
    whole = consensus_bench.failover(**given, out=tmp_path / "whole").folder
    counts = trial_counts(whole)
    assert counts["epaxos"] == 10 < counts["raft"] < 100
    with pytest.raises(Interrupted):
        consensus_bench.failover(**given, out=tmp_path / "resumed", progress=interrupt)
    resumed = consensus_bench.failover(**given, out=tmp_path / "resumed").folder
    assert (resumed / "failover.csv").read_bytes() == (whole / "failover.csv").read_bytes()
    [scene, *_] = consensus_bench.view(whole, protocols=["raft"], seed=counts["raft"]).scenes
    assert "RequestVote" in [leg.text for leg in scene.panels[0].path]
    assert pd.read_csv(whole / "outages.csv")["duration_s"].median() < 8


@pytest.mark.parametrize(
    ("valid", "invalid"),
    [({"at": 1.1}, {"at": 1}), ({"at": 18.9}, {"at": 19}),
     ({"faults": "crash:leader@1.1"}, {"faults": "crash:leader@1"}),
     ({"faults": "crash:leader@18.9"}, {"faults": "crash:leader@19"}), ({"restart_after": 0.5}, {"restart_after": 0}),
     ({"restart_after": 14.9}, {"restart_after": 15})],
)  # fmt: skip
def test_a_fault_lies_between_the_warm_up_and_the_last_second(valid, invalid) -> None:
    assert make_failover({"duration": 20} | valid).duration == 20
    with pytest.raises(ConfigError, match=r"between the end of the warm-up|below 15 s"):
        make_failover({"duration": 20} | invalid)


@pytest.mark.parametrize(
    ("given", "duration", "most_trials"),
    [({"at": 10}, 20, 100), ({"at": 12.5, "precision": 5}, 23, 400),
     ({"at": 8, "restart_after": 7, "precision": 50}, 25, 100),
     ({"faults": "crash:leader@5+595", "precision": 1}, 610, 1000), ({"faults": "crash:leader@5+596"}, 20, 100)],
)  # fmt: skip
def test_a_late_fault_lengthens_the_trials_and_a_finer_precision_allows_more(given, duration, most_trials) -> None:
    scenario = Source({}).settings(Failover, given)
    assert (scenario.duration, scenario.most_trials) == (duration, most_trials)
