"""Tests of ``reproduce``: simulated against analytical values, validation of experiment files, and the run folder."""

import json
import math
import tomllib
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pandas as pd
import pytest
import tomli_w
from blank_figures import skip_rendering
from checking_helpers import slow_except, slow_if
from click.testing import CliRunner
from msgspec.structs import replace

from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.migrations.experiments import migrate_case
from consensus_bench.reproduce import run
from consensus_bench.reproduce.cases import _overlay, prepare_case
from consensus_bench.reproduce.experiment import Tolerance, read_experiment, shipped
from consensus_bench.reproduce.measures import _over_trials
from consensus_bench.reproduce.report import Reproduction
from consensus_bench.reproduce.run import reproduce
from consensus_bench.reproduce.values import Value

COMMITTED = Path(__file__).parents[2] / "results/reproduce"
SCENARIO = {
    "topology": "epaxos-sosp13", "sites": ["CA", "VA", "EU"], "leader": "CA", "protocols": ["raft"], "profile": "zero",
    "jitter": "none", "seeds": 1, "duration": 5, "workload": {"clients": 1},
}  # fmt: skip
"""Round-trip times: CA-VA 85 ms, CA-EU 156 ms, VA-EU 90 ms. Raft's latencies are 85, 170 and 241 ms."""


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    skip_rendering(monkeypatch)


def write(*cases: dict[str, Any], path: str = "mine.toml", **keys: Any) -> list[str]:
    tables = [{"name": f"c{n}", "published": {"commit_p50_ms@CA": 80}, **case} for n, case in enumerate(cases)]
    data = {"version": 6, "title": "t", "source": "s", "scenario": SCENARIO, "case": tables, **keys}
    Path(path).write_text(tomli_w.dumps(data), encoding="utf-8")
    return [path]


@pytest.mark.parametrize(("version", "in_loop"), [(2, False), (3, False), (4, True)])
def test_an_experiment_has_the_defaults_of_its_version(version: int, in_loop: bool) -> None:
    [file] = map(Path, write({}, version=version, scenario={**SCENARIO, "protocols": ["raft-etcd"], "options": {}}))
    experiment = read_experiment(file)
    setup = prepare_case(experiment.cases[0], experiment, file).settings
    assert setup.entries[0].all_options(3).sync_in_loop == in_loop


def simulated(*cases: dict[str, Any], **keys: Any) -> list[float | None]:
    return [value.simulated for value in Reproduction(reproduce(write(*cases, **keys), "out", 1).path).compared]


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ({}, {"commit_p50_ms@VA": 170, "execute_p99_ms": 241, "throughput_ops@CA": 1000 / 85, "read_p50_ms": None,
              "sites_mean_ms": (85 + 170 + 241) / 3}),
        slow_if(True, {"operations_per_client": 8,
                       "scenario": {"warmup": 0, "protocols": ["epaxos"], "workload": {"conflict": 0}}},
                {"execute_mean_ms": (85 + 85 + 90) / 3, "fast_path_percent": 100}),
        slow_if(True, {"operations_per_client": 30}, {"execute_mean_ms": None, "execute_mean_ms@CA": 85}),
        slow_if(True, {"scenario": {"workload": {"reads": 0.5}, "options": {"raft": {"reads": "lease"}}}},
                {"read_p50_ms@EU": 156, "write_p50_ms@EU": 241}),
        ({"kind": "failover", "scenario": {"faults": ["crash:majority"], "at": 2}},
         {"downtime_ms": None, "recovery_ms": None}),
    ],
)  # fmt: skip
def test_measures_match_closed_forms(case: dict[str, Any], expected: dict[str, float | None]) -> None:
    values = simulated({**case, "published": dict.fromkeys(expected, 1)})
    assert values == [value and pytest.approx(value, rel=0.01) for value in expected.values()]


@pytest.mark.slow
def test_availability_is_per_site() -> None:
    published = {"available": True, "available@EU": True}
    assert simulated({"scenario": {"faults": ["partition:EU|*@2"]}, "published": published}) == [1, 0]


def test_failover_takes_an_election_timeout_and_a_client_timeout_at_the_leaders_site() -> None:
    published = {"recovery_ms": 1, "downtime_ms@CA": 1}
    scenario = {"protocols": ["multi-paxos"], "at": 2, "duration": 7}  # unlike Raft, it has no split votes
    values = simulated({"scenario": scenario, "published": published}, kind="failover")
    assert values == [pytest.approx(1800, abs=600), pytest.approx(3200, abs=200)]


@pytest.mark.parametrize(
    ("gaps_ms", "expected"),
    [([300, 2400, 999, 1800, 200, 1000, 100, 350], [350, 37.5, 1800]), ([300], [300, 0, None])],
)
def test_stalls_are_the_gaps_of_a_second_or_more(gaps_ms: list[float], expected: list[float | None]) -> None:
    trials: Any = [SimpleNamespace(outages={"EU": SimpleNamespace(ongoing=False, unavailable_ms=ms)}) for ms in gaps_ms]
    assert [_over_trials(name, "EU", trials) for name in ("downtime_ms", "stalled_percent", "stall_ms")] == expected


def test_a_shipped_experiment_finds_its_matrix_from_any_folder() -> None:
    path = shipped()["etcd-regions"]
    experiment = read_experiment(path)
    setup: Any = prepare_case(experiment.cases[0], experiment, path).settings
    assert "dallas" in setup.client_sites


def test_an_election_takes_a_timeout_and_a_round_trip() -> None:
    scenario = {"protocol": "multi-paxos", "one_way": "constant:20", "election_timeout": [200, 200], "trials": 2}
    assert simulated({"published": {"election_p999_ms": 1}}, kind="elections", scenario=scenario) == [240]


@pytest.mark.parametrize(
    ("published", "value", "within"),
    [(100, 110, True), (100, 90, True), (100, 110.1, False), (100, None, False), (0, 0, True), (0, 0.01, False)],
)
def test_tolerance_is_inclusive_and_relative(published: float, value: float | None, within: bool) -> None:
    assert Value("e", "c", "m", published, value, 0.1, False, "").within is within


@pytest.mark.parametrize(
    ("case", "keys", "cause"),
    [
        ({}, {"version": 7}, "version"),
        ({}, {"evidence": "hearsay"}, "evidence"),
        ({}, {"case": []}, "case"),
        ({}, {"tolerance": {"latency": 10}}, "tolerance.latency"),
        ({"fited": True}, {}, "fitted"),
        ({"fitted": ["other"]}, {}, "other"),
        ({"cause": "noise"}, {}, "noise"),
        ({"name": "c0"}, {}, "twice"),
        ({"published": {}}, {}, "published"),
        ({"published": {"recovery_ms": 1}}, {}, "recovery_ms"),
        ({"published": {"commit_p50_ms@JP": 1}}, {}, "JP"),
        ({"published": {"available": 3}}, {}, "true"),
        *(({"published": {"throughput_ops": bad}}, {}, "number") for bad in ("5", -1, math.nan, math.inf, True)),
        ({"scenario": {"protocols": ["raft", "epaxos"]}}, {}, "protocols"),
        ({"scenario": {"load_rates": [1]}}, {}, "load_rates"),
        ({"scenario": {"options": {"raft": {"prevote": True}}}}, {}, "pre_vote"),
        ({"kind": "failover", "scenario": {"options": 3}, "published": {"downtime_ms": 1}}, {}, "options"),
        ({"kind": "failover", "scenario": {"workload": 3}, "published": {"downtime_ms": 1}}, {}, "workload"),
        ({"scenario": {"workload": {"rate": 5}}, "operations_per_client": 3}, {}, "closed loop"),
    ],
)
def test_bad_files_are_rejected_before_any_work(case: dict[str, Any], keys: dict[str, Any], cause: str) -> None:
    with pytest.raises(ConfigError, match=f"^mine.toml: .*{cause}"):
        reproduce(write({}, case, **keys), "out", 1)
    assert not Path("out").exists()


def test_a_misspelled_name_gets_a_suggestion() -> None:
    with pytest.raises(ConfigError, match="quepaxa"):
        reproduce(["quepaxo"])


def test_paths_are_relative_to_the_file() -> None:
    Path("sub").mkdir()
    Path("sub/rtt.csv").write_text("source,destination,rtt_ms\nCA,VA,30\nCA,EU,50\nVA,EU,60\n")
    Path("sub/disk.toml").write_text('base = "zero"\nfsync_ms = 2\n')
    scenario = {"topology": "rtt.csv", "profile": "disk.toml", "client_sites": ["CA"]}
    assert simulated({"scenario": scenario}, path="sub/mine.toml") == [32]


@pytest.mark.slow
def test_an_interrupted_run_resumes_and_edited_values_need_no_run(monkeypatch: pytest.MonkeyPatch) -> None:
    started, simulate = [], run.simulate
    other = {"scenario": {"seeds": [7]}}

    def interrupt_second(task: Any, stop: Any) -> Any:
        started.append(task.settings.scenario.seeds)
        if len(started) == 2:
            raise KeyboardInterrupt
        return simulate(task, stop)

    monkeypatch.setattr(run, "simulate", interrupt_second)
    with pytest.raises(KeyboardInterrupt):
        reproduce(write({}, other), jobs=1)
    folder = reproduce(write({}, other), jobs=1).path
    reproduce(write({}, other | {"published": {"commit_p50_ms@CA": 50}, "fitted": True}), folder, 1)
    assert started[1:] == [(7,), (7,)]
    assert (folder / "reproduce.csv").read_text().splitlines() == [
        "experiment,quantity,published,simulated,tolerance,fitted,within",
        "mine,c0: commit_p50_ms@CA,80.0,85.0,0.1,False,True",
        "mine,c1: commit_p50_ms@CA,50.0,85.0,0.1,True,False",
    ]
    with pytest.raises(ConfigError, match="experiments"):
        reproduce(write({}, {"scenario": {"leader": "VA"}}), folder, 1)


def test_a_users_file_is_not_overwritten() -> None:
    Path("reproduce.csv").write_text("mine")
    with pytest.raises(ConfigError, match=r"reproduce\.csv"):
        reproduce(write({}), ".", 1)
    assert Path("reproduce.csv").read_text() == "mine"


def test_a_failed_check_gives_no_value_and_exit_status_1() -> None:
    Path("bad.py").write_text(
        "from consensus_bench.protocols.raft import Raft\n"
        "class Bad(Raft):\n    __slots__ = ()\n    def on_request(self, ctx, command):\n        raise ValueError\n"
    )
    names = write({"scenario": {"protocols": ["bad.py:Bad"]}})
    result = CliRunner().invoke(group, ["reproduce", *names, "--json", "--no-report"], catch_exceptions=False)
    (row,) = json.loads(result.stdout)["values"]
    assert (result.exit_code, row["simulated"], row["within"]) == (1, None, False)


def test_json_has_the_published_and_the_simulated_score() -> None:
    result = CliRunner().invoke(group, ["reproduce", *write({}), "--json", "--no-report"], catch_exceptions=False)
    (row,) = json.loads(result.stdout)["scores"]
    assert (row["published"], row["simulated"]) == (80, 85)


def test_a_miss_is_reported_with_its_cause_as_text() -> None:
    names = write({"cause": "x"}, causes={"x": "<b>[/red]"}, tolerance={"latency": 0.01})
    result = CliRunner().invoke(group, ["reproduce", *names, "--out", "out"], catch_exceptions=False)
    assert result.exit_code == 0
    assert "<b>[/red]" in result.stdout
    assert "&lt;b&gt;[/red]" in Path("out/report.html").read_text(encoding="utf-8")
    assert Path("out/figures/experiment-1.png").exists()


@pytest.mark.slow
def test_only_measurements_of_real_systems_count_toward_the_total() -> None:
    published = {"commit_p50_ms@CA": 85, "commit_p50_ms@VA": 85, "throughput_ops@CA": 12, "available": True}
    case = {"published": published, "fitted": ["throughput_ops@CA"]}
    kinds = {"wan": {}, "lan": {"network": "lan"}, "model": {"evidence": "simulation"}, "lost": {"verified": False}}
    names = [name for stem, keys in kinds.items() for name in write(case, path=f"{stem}.toml", **keys)]
    measured, others = Reproduction(reproduce(names, "out", 1).path).category_tables()
    assert measured.rows == [
        ["WAN latency", "1 of 2", "50.0 %", ""],
        ["LAN latency", "1 of 2", "50.0 %", ""],
        ["Throughput", "", "", "2 of 2"],
        ["Total", "2 of 4", "50.0 %", "2 of 2"],
    ]
    counts = {"Other simulators": "1 of 2", "Yes-or-no outcomes": "3 of 3", "Unverified": "2 of 3"}
    assert {row[0]: row[1] for row in others.rows} == counts


def test_a_file_keeps_the_route_and_machines_of_its_version() -> None:
    found = []
    for version in (1, 2, 4, 5):
        (name,) = write({"scenario": {"profile": "m5-large"}}, version=version)
        experiment = read_experiment(Path(name))
        setup: Any = prepare_case(experiment.cases[0], experiment, Path(name)).settings
        found.append((setup.scenario.route, setup.profile.execute_us, setup.profile.send_us))
    assert found == [("direct", 0, 0.5), ("nearest", 7, 0.5), ("nearest", 7, 0.5), ("nearest", 7, 6.5)]


@pytest.mark.parametrize("kind", ["compare", "failover"])
@pytest.mark.parametrize(
    ("version", "expected"),
    [(1, ("aws-2025", False, 0.5)), (2, ("aws-2025", False, 0.5)), (3, ("aws-2025-net", True, 0))],
)
def test_a_file_keeps_the_matrix_options_and_workload_of_its_version(version, expected, kind) -> None:
    case = {"published": {"commit_p50_ms" if kind == "compare" else "downtime_ms": 80}}
    (name,) = write(case, version=version, kind=kind, scenario={"protocols": ["raft"], "route": "nearest"})
    experiment = read_experiment(Path(name))
    setup: Any = prepare_case(experiment.cases[0], experiment, Path(name)).settings
    options = setup.entries[0].all_options(5)
    assert (setup.topology.name, options.respond_on_quorum, setup.scenario.workload.swaps) == expected


def test_an_election_case_keeps_the_matrix_of_its_version() -> None:
    def mean_ms(version, **matrix):
        scenario = {"sites": ["Frankfurt", "London", "Paris"], "trials": 2, **matrix}
        files = write({"published": {"election_mean_ms": 1}}, version=version, kind="elections", scenario=scenario)
        return Reproduction(reproduce(files, f"out-{version}-{len(matrix)}", 1).path).compared[0].simulated

    assert mean_ms(2) == mean_ms(3, topology="aws-2025") != mean_ms(3)


def test_without_arguments_the_experiments_are_listed() -> None:
    assert list(json.loads(CliRunner().invoke(group, ["reproduce", "--json"]).stdout)) == list(shipped())


def in_current_format(experiment):
    """Give each case its whole scenario, with the defaults of the experiment's version."""
    cases = []
    for case in experiment.cases:
        scenario = _overlay(experiment.scenario, case.scenario)
        cases.append(replace(case, scenario=migrate_case(scenario, case.kind or experiment.kind, experiment.version)))
    return replace(experiment, version=0, scenario={}, cases=cases)


@pytest.mark.parametrize("name", slow_except(shipped(), "epaxos-latency", "raft-elections-wan"))
def test_shipped_experiments_match_the_committed_run_and_explain_their_misses(name: str) -> None:
    experiment, committed = read_experiment(shipped()[name]), Reproduction(COMMITTED)
    assert in_current_format(experiment) == in_current_format(committed.experiments[name])
    assert experiment.tolerance == Tolerance(0.1, 0.15, 0.25)
    for case in experiment.cases:
        assert list(prepare_case(case, experiment, shipped()[name]).quantities) == list(case.published)
    missed = {value.case for value in committed.of(name) if not value.within}
    assert missed == {case.name for case in experiment.cases if case.cause}


@pytest.mark.slow
@pytest.mark.xslow
def test_worker_processes_reproduce_the_committed_values() -> None:
    """The cases with three sites are the cheapest, and have a protocol with a leader and one without."""
    data = tomllib.loads(shipped()["epaxos-latency"].read_text(encoding="utf-8"))
    data["case"] = [case for case in data["case"] if "3 sites" in case["name"]]
    Path("part.toml").write_text(tomli_w.dumps(data), encoding="utf-8")
    fresh = Reproduction(reproduce(["part.toml"], "out", 2).path).values
    committed = pd.read_csv(COMMITTED / "reproduce.csv").query("experiment == 'epaxos-latency'")
    expected = committed[committed["quantity"].str.contains("3 sites")]["simulated"].tolist()
    assert len(expected) == 7 and fresh["simulated"].tolist() == pytest.approx(expected, rel=0.02)
