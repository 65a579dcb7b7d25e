"""What a command does with a folder that an earlier release, or earlier code, left behind."""

import json
import shlex
import shutil
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_reports
from checking_helpers import slow_except
from released import HERE, RELEASES, SNAPSHOTS, invoke, unpack, write_manifest

import consensus_bench
from consensus_bench.api.results import StudyResult
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study import folder as study_folder
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.files.known_files import RESULT_FILES
from consensus_bench.folder.other_releases import this_release
from consensus_bench.folder.study import how_to_finish
from consensus_bench.folder.unplanned_study import former_points
from consensus_bench.inputs.workloads.sources import trace_of
from consensus_bench.migrations.manifests import migrate_manifest
from consensus_bench.migrations.tables import migrate_latencies
from consensus_bench.report.study.folder import next_command
from consensus_bench.scenario.scenario_file import load_scenario, read_toml

EXAMPLE = Path(__file__).parents[2] / "docs/examples/fixed_primary.py"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_reports(monkeypatch)


def command(release, kind):
    return shlex.split(SNAPSHOTS[release]["runs"][kind]["command"])


def advised(message):
    """Return the arguments of the command that ends ``message``."""
    return shlex.split(str(message).rpartition(": consensus-bench ")[2])


def killed_study(release):
    """Return the study of ``release`` as if it had been killed before its last run, and the table that it had."""
    folder = unpack(release, "study", Path()).rename("old study")
    table = migrate_latencies(pd.read_parquet(folder / "results"))
    for file in (folder / "results").iterdir():
        file.unlink()
    max((folder / "runs").glob("*.msgpack")).unlink()
    if (plan := HERE / f"{release}.plan.msgpack").exists():  # since 0.4.0
        shutil.copy(plan, folder / "results/.plan.msgpack")
    manifest = json.loads((folder / "manifest.json").read_bytes())
    manifest.pop(RESULT_FILES, None)  # only a finished study lists its files
    write_manifest(folder, manifest | {"complete": False, "runs": 0})
    return folder, table


@pytest.mark.slow
def test_soak_tests_an_edited_protocol_in_its_own_folder():
    protocol = Path(shutil.copy(EXAMPLE, "mine.py"))
    first = consensus_bench.soak("mine.py:FixedPrimary", runs=1, jobs=1, out="soak")
    protocol.write_text(protocol.read_text() + "# edited\n")
    second = consensus_bench.soak("mine.py:FixedPrimary", runs=1, jobs=1, out="soak")
    assert (first.reused, second.reused, second.ok) == (False, False, True)
    with pytest.raises(ConfigError, match="differs in runs"):
        consensus_bench.soak("mine.py:FixedPrimary", runs=2, jobs=1, out="soak")


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES[1:])
def test_soak_accepts_its_folder_of_a_release(release):
    assert invoke(*command(release, "soak"), "--out", unpack(release, "soak", Path())).exit_code == 0


@pytest.mark.parametrize("release", slow_except(RELEASES[2:], RELEASES[2]))
def test_the_finished_runs_of_a_killed_study_are_read(release):
    folder, table = killed_study(release)
    found = consensus_bench.load(folder)
    assert len(found) == len(table) * 5 // 6
    pd.testing.assert_frame_equal(found, table.merge(found, how="right"))
    assert len(table.merge(found)) == len(found)


@pytest.mark.parametrize(
    ("kind", "vary", "keys"),
    [
        ("failover", {"clients": [1, 2]}, {"839cf3191d0ae64c8dea2534", "d25ea791d3bbc47208b343ad"}),
        ("throughput", {"size": [65536, 131072]}, {"41349a60cc680b95134cd46c", "dee4de6bdc687ccb067eec2b"}),
    ],
)
def test_trials_and_searches_are_found_under_the_names_that_0_3_0_gave_them(kind, vary, keys):
    scenario = {"kind": kind, "route": "nearest", "sites": ["Virginia", "Ohio", "Oregon"], "protocols": ["raft"]}
    stored = {"format": 1, "kind": "study", "code": {"version": "0.3.0"}}
    points = former_points(migrate_manifest(stored | {"scenario": scenario | {"seeds": 1, "vary": vary}}))
    assert {key for _, [key] in points} == keys


def test_the_next_command_for_a_killed_study_is_that_of_the_warning():
    folder, _ = killed_study("0.7.0")
    expected = ["run", "old study/scenario.toml", "--out", f"old study-{this_release()}"]
    assert shlex.split(next_command(folder)) == advised(how_to_finish(folder)) == expected


@pytest.mark.slow
def test_a_loaded_study_has_the_members_of_other_folders():
    folder = unpack("0.8.0", "study", Path())
    loaded = consensus_bench.load(folder)
    assert loaded.winners == StudyResult(folder).to_dict()["winners"] != []
    assert (loaded.folder, loaded.manifest["kind"]) == (folder, "study")


@pytest.mark.slow
@pytest.mark.parametrize("release", [release for release in RELEASES[1:] if release != this_release()])
def test_the_advice_for_a_killed_study_can_be_followed(release):
    folder, table = killed_study(release)
    with pytest.raises(ConfigError, match=r"release 0\.\d+\.0") as refused:
        invoke(*command(release, "study"), "--out", folder)
    for file in (folder / "runs").iterdir():
        file.unlink()
    with pytest.raises(ConfigError, match=r"release 0\.\d+\.0") as unreadable:
        invoke("report", folder)
    assert advised(refused.value) == advised(unreadable.value)
    assert invoke(*advised(refused.value), "--jobs", "1").exit_code == 0
    assert len(consensus_bench.load(f"old study-{this_release()}")) == len(table)


@pytest.mark.slow
def test_a_killed_study_is_read_without_its_code(monkeypatch):
    def killed(*_):
        raise SystemExit

    settings = {"sites": "Virginia,Ohio,Montreal", "protocols": ["raft"], "runs": 1, "duration": 1.2, "jobs": 1}
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(study_folder, "write_results", killed)
        consensus_bench.study({"clients": [1, 2]}, **settings, out="study")
    partial = consensus_bench.load("study")
    consensus_bench.study({"clients": [1, 2]}, **settings, out="study")
    pd.testing.assert_frame_equal(partial, consensus_bench.load("study"))
    assert [file.name for file in Path("study/results").iterdir()] == ["1-of-1.parquet"]


@pytest.mark.parametrize("kind", ["failover", "elections", "reproduce"])
@pytest.mark.slow
def test_a_refused_folder_of_a_release_gets_a_command_that_works(kind, monkeypatch):
    monkeypatch.chdir(unpack("0.2.0", "", Path()))
    with pytest.raises(ConfigError, match=r"written by release 0\.[23]\.0") as refused:
        invoke(*command("0.2.0", kind), "--out", kind)
    assert invoke(*advised(refused.value)).exit_code == 0
    assert Path(f"{kind}-{this_release()}/manifest.json").exists()


def test_a_folder_of_this_release_is_refused_for_what_differs():
    consensus_bench.elections(runs=1, jobs=1, out="out")
    with pytest.raises(ConfigError, match="differs in seed"):
        consensus_bench.elections(runs=1, seed=2, jobs=1, out="out")


@pytest.mark.parametrize("kind", ["elections", pytest.param("soak", marks=pytest.mark.slow)])
def test_a_run_of_one_protocol_is_refused_for_another_option(kind):
    line = [kind, *(["raft"] if kind == "soak" else []), "--runs", "1", "--jobs", "1", "--out", "out"]
    assert invoke(*line, "--set", "pre_vote=true").exit_code == 0
    with pytest.raises(ConfigError, match="differs in options"):
        invoke(*line, "--set", "pre_vote=false")


def test_a_killed_comparison_of_a_release_is_recognised():
    old = unpack("0.2.0", "compare", Path())
    Path("killed/.parts/staging").mkdir(parents=True)
    shutil.copy(old / "scenario.toml", "killed/.parts/staging")
    claim = {"scenario": json.loads((old / "manifest.json").read_bytes())["scenario"], "code": "0", "created": ""}
    Path("killed/.parts/run.json").write_text(json.dumps(claim, separators=(",", ":")))
    for line in (["report", "killed"], [*command("0.2.0", "compare"), "--out", "killed"]):
        with pytest.raises(ConfigError, match="another release") as refused:
            invoke(*line)
        expected = ["run", "killed/.parts/staging/scenario.toml", "--out", f"killed-{this_release()}"]
        assert advised(refused.value) == expected


# Release 0.2.0 replayed each row once, at exactly its time.

SECONDS = [second for second in range(3) for _ in range(100)]
TRACES = {
    "whole seconds": {},
    "a repeat count": {"op_count": 3},
    "a second time": {"end_time": [second + 7 for second in SECONDS]},
    "a long pause": {"time": [*SECONDS[:-1], 80_070]},  # 80,000 might be a clock's 08:00:00
}


def write_trace(columns):
    pd.DataFrame({"time": SECONDS, "op": "put", "key": range(300)} | columns).to_csv("trace.csv", index=False)


@pytest.mark.parametrize("name", TRACES)
@pytest.mark.parametrize("workload", ['"trace.csv"', '{preset = "trace.csv", keys = "trace", rate = 0.0}'])
def test_format_2_reads_a_trace_as_it_did(name, workload):
    write_trace(TRACES[name])
    Path("old.toml").write_text(f"version = 2\nworkload = {workload}")
    trace = trace_of(load_scenario(Path("old.toml")).workload)
    assert (trace.rows["time_ns"] / 1e9).tolist() == TRACES[name].get("time", SECONDS)
    assert (trace.mean_size, trace.sites) == (None, {})


def test_later_formats_spread_the_rows():
    write_trace({})
    Path("new.toml").write_text('version = 4\nworkload = "trace.csv"')
    assert len({*trace_of(load_scenario(Path("new.toml")).workload).rows["time_ns"]}) == 300


def test_a_study_of_format_2_reads_its_traces_as_it_did():
    design = 'workload = "trace.csv"\nvary.duration = [3]'
    write_trace({})
    Path("old.toml").write_text(f'version = 2\nprotocols = ["raft"]\n{design}')
    *_, last = prepare_study(read_toml(Path("old.toml"))).runs.values()
    assert len({*trace_of(last.subject.settings.workload).rows["time_ns"]}) == 3


@pytest.mark.parametrize(
    ("release", "keys"),
    [
        ("0.2.0", {"005bac515b55b0b514b7cd78", "0163afac1f3e2d9069e60d24", "07e6cbf5181b69a5cfbfeaec"}),
        ("0.3.0", {"01d2d96899a2d11ffb804ebc", "05dc5f5a0aabeba47d090eee", "170f80dd1a9d5a666c456d5f"}),
    ],
)
@pytest.mark.slow
def test_elections_are_found_under_the_names_that_their_release_gave_them(release, keys):
    scenario = {"kind": "elections", "protocols": ["raft", "multi-paxos", "raft-etcd"], "seeds": 20}
    stored = {"format": 1, "kind": "study", "code": {"version": release}}
    points = former_points(migrate_manifest(stored | {"scenario": scenario | {"vary": {"down": [0, 1]}}}))
    assert keys <= {key for _, found in points for key in found}
