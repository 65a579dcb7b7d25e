"""Unless a duration is given, a trial is long enough to recover with the user's timeouts."""

import math
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.files.toml import to_toml
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario, make_scenario

SITES = ["Virginia", "Ohio", "Oregon"]
CONSUL = {"election_timeout": (5000, 10000), "heartbeat": 500}


@pytest.mark.parametrize(
    ("kind", "given", "seconds"),
    [
        (Failover, {}, 20),
        (Failover, {"election_timeout": (150, 300), "heartbeat": 50, "client_timeout": 500}, 20),
        (Failover, {"restart_after": 5}, 20),
        (Failover, CONSUL, 84),
        (Failover, {"set": {"raft.election_timeout_ms": "5000,10000"}}, 84),
        (Failover, {"client_timeout": 30_000}, 128),
        (Failover, {"client_timeout": 1e9}, 20),
        (Failover, {"restart_after": 17}, 29),
        (Failover, {"faults": ["crash:leader@18"]}, 28),
        (Failover, {"faults": ["crash:leader@19.5"]}, 30),
        (Failover, {"at": 25}, 35),
        (Failover, {"faults": ["crash:majority@2+30"]}, 42),
        (Failover, {"faults": ["crash:leader@2+3600"]}, 20),
        (Failover, CONSUL | {"restart_after": 30}, 106),
        (Failover, CONSUL | {"duration": 20}, 20),
        (Scenario, CONSUL, 16),
        (Scenario, {"faults": ["crash:leader@12"]}, 12 + 3 + 5),  # 5 s beyond the client timeout
        (Scenario, CONSUL | {"faults": ["crash:leader@5"]}, 80),
        (Scenario, CONSUL | {"faults": ["crash:leader@5"], "duration": 16}, 16),
    ],
)
def test_the_default_duration_follows_the_timeouts(kind: type[Scenario], given: dict[str, Any], seconds: int) -> None:
    scenario = prepare(Source({}).settings(kind, given)).scenario
    assert scenario.duration == seconds
    assert ("--duration" in command_line(scenario, kind.command, kind())) == ("duration" in given)
    assert Source(scenario.as_data()).settings(kind, {}).duration == seconds


def test_a_study_lengthens_its_trials(tmp_path: Path) -> None:
    vary = {"election_timeout_ms": [[1000, 2000], [5000, 10000]]}
    data = {"kind": "failover", "protocols": ["raft"], "seeds": 1, "vary": vary}
    (file := tmp_path / "study.toml").write_text(to_toml(data))
    study = prepare_study(read_scenario(file).data)
    assert [run.subject.settings.duration_s for run in study.runs.values()] == [20, 84]


@pytest.mark.parametrize(("election_s", "client_s"), [(10, 1), (60, 1), (2, 200)])
def test_the_crashes_of_a_comparison_outlast_split_votes_and_a_retry(election_s: int, client_s: int) -> None:
    timeouts = {"election_timeout_ms": [500 * election_s, 1000 * election_s], "client_timeout_ms": 1000 * client_s}
    for run in crash_runs(prepare(make_scenario({"sites": SITES, "protocols": ["raft"], "seeds": 1, **timeouts}))):
        after_s = run.settings.duration_s - run.settings.faults[0].time_ns("at") / 1e9
        assert after_s > 7 * election_s + (0 if run.settings.workload.rate else client_s)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_cluster_with_long_election_timeouts_recovers_in_every_trial(tmp_path: Path) -> None:
    given = {"protocols": ["raft-hashicorp"], "sites": SITES, "clients": 1, "runs": 6, "jobs": 1}
    result = consensus_bench.failover(**given, **CONSUL, out=tmp_path)
    assert 15_000 < pd.read_csv(result.folder / "failover.csv")["downtime_ms"].max() < math.inf
