"""A folder holds what was simulated: no other text of the user's files, no absolute path, and enough to repeat it."""

import json
import os
import shlex
import shutil
from io import StringIO
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering, skip_reports
from click.testing import CliRunner
from edited_folders import without_checksums
from written_text import files_with

import consensus_bench as cb
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.folder.changed_inputs import changed_inputs
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.folder.used_inputs import UsedInputs
from consensus_bench.inputs.notices import warn_once
from consensus_bench.inputs.workloads import trace_replay
from consensus_bench.report.player.stored import read_scenes
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.saved_inputs import warn_of_changed_inputs, with_saved_inputs
from consensus_bench.scenario.scenario import make_scenario

PINGS = "# SECRET\nsource,destination,p50_ms,p90_ms,SECRET\n" + "".join(
    f"{pair},{ms},{ms + 4},SECRET{ms}\n" for pair, ms in (("elm,fir", 30), ("elm,oak", 50), ("fir,oak", 70))
)
LOG = "time_ms,operation,key,SECRET_title,tenant\n" + "".join(
    f"{40 * n},{'SECRET' if n == 52 else 'put'},SECRET{n % 7},SECRET-{n},{'own' if n % 5 else 'SECRET'}\n"
    for n in range(126)
)
"""The filter leaves 100 rows, of which one is skipped."""
READ_AS = {"row_filter": "tenant=own", "operation_map": "*=skip"}
SCRAPE = 'other_metric{token="SECRET"} 1\n' + "".join(
    f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{bound}"}} {count}\n'
    for bound, count in (("0.001", 0), ("0.002", 900), ("0.004", 2000), ("+Inf", 2000))
)
FILES = {
    "in/pings.csv": PINGS,
    "in/later/pings.csv": PINGS.replace("30,34", "45,49"),
    "in/log.csv": LOG,
    "in/reads.csv": LOG.replace("put", "get"),
    "in/scrape.txt": SCRAPE,
    "in/slow.toml": '# SECRET\nsites.elm = "scrape.txt"\n',
    "in/a.properties": "recordcount=50\nrequestdistribution=hotspot\nSECRET.password=SECRET\n",
    "in/mine.py": "from consensus_bench.protocols.raft import Raft\nclass Mine(Raft): pass\n",
}
SHORT = {"protocols": ["raft"], "runs": 1, "jobs": 1}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    folder = tmp_path / "project"
    folder.mkdir()
    monkeypatch.chdir(folder)
    warn_once.cache_clear()
    for name, text in FILES.items():
        write(name, text)
    return folder


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def own(root=""):
    return {
        "topology": f"{root}in/pings.csv",
        "workload": {"preset": f"{root}in/log.csv", **READ_AS},
        "profile": f"{root}in/scrape.txt",
        "jitter": "empirical",
    }


def recorded(folder="run", **changes):
    """Record the inputs of a scenario without running it, and return its setup."""
    setup = prepare(make_scenario({**own(), "no_sweeps": True, **changes}))
    Path(folder).mkdir()
    UsedInputs.of(setup).write(setup.scenario.identity(), Path(folder), Path(folder))
    write_manifest(Path(folder), {"scenario": setup.scenario.identity()})
    return setup


def repeated(**changes):
    settings = json.loads(Path("run/manifest.json").read_text())["scenario"]
    return prepare(make_scenario(with_saved_inputs(settings, Path("run")) | changes))


def notices(caplog):
    return sorted(text.split()[1] for text in caplog.messages if "has changed since" in text)


def test_a_record_has_only_the_replayed_requests_with_numbered_keys():
    recorded(duration=2.0, warmup=1.0)
    [file] = Path("run/tables").glob("*.parquet")
    requests = pd.read_parquet(file).dropna()
    lines = [n for n in range(1, 26) if n % 5]  # those of the first second that pass the filter
    keys = list(dict.fromkeys(n % 7 for n in lines))
    assert requests["time_ns"].tolist() == [(n - 1) * 40_000_000 for n in lines]
    assert requests["key"].tolist() == [keys.index(n % 7) for n in lines]
    assert not files_with("SECRET", "run")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"duration": 2.0},
        {"duration": 2.0, "rate": 50, "size": 100},
        {"duration": 2.0, "client_sites": ["elm=3", "oak"]},
        {"duration": 1.5, "no_sweeps": False},
        {"workload": {"preset": "in/log.csv", **READ_AS, "keys": "trace-mix"}},
    ],
)
def test_a_record_gives_the_same_setup(changes, monkeypatch):
    monkeypatch.setattr(trace_replay, "MIX_ROWS", 10)
    first = recorded(**changes)
    shutil.rmtree("in")
    again = repeated()
    assert (again.geography, again.profile, again.reading) == (first.geography, first.profile, first.reading)
    assert (again.replay.main, again.workload.rate) == (first.replay.main, first.workload.rate)
    assert again.replay.mix == first.replay.mix or not first.scenario.varies_load


@pytest.mark.parametrize(
    ("changes", "file"),
    [({"duration": 3.0}, "in/log.csv"), ({"load_rates": "auto"}, "in/log.csv"), ({"table_unit": "us"}, "in/pings.csv")],
)
def test_an_override_that_needs_the_missing_file_is_refused(changes, file):
    recorded(duration=2.0)
    repeated(**changes)
    shutil.rmtree("in")
    with pytest.raises(ConfigError, match=f"^{file}: these settings need that file"):
        repeated(**changes)


def test_a_column_that_holds_no_client_sites_is_not_recorded():
    write("in/log.csv", "time_ms,operation,key,client_zone\n" + "".join(f"{n},put,a,SECRET{n % 2}\n" for n in range(9)))
    first = recorded(workload="in/log.csv")
    shutil.rmtree("in")
    assert not files_with("SECRET", "run")
    assert repeated().replay.main == first.replay.main


def test_the_original_is_found_from_another_directory(caplog, project):
    settings = recorded().scenario.identity()
    write("in/pings.csv", FILES["in/later/pings.csv"])
    os.chdir(project.parent)
    write("in/pings.csv", "another file of that name")

    found = with_saved_inputs(settings, project / "run")
    assert cb.load_topology(found["topology"]).rtt("elm", "fir") == 45
    warn_of_changed_inputs(found, project / "run")
    assert notices(caplog) == ["in/pings.csv"]
    as_simulated = with_saved_inputs(settings, project / "run", as_simulated=True)
    assert cb.load_topology(as_simulated["topology"]).rtt("elm", "fir") == 30


def test_a_folder_of_pings_is_recorded_and_compared(caplog):
    for site in "abc":
        write(f"pings/{site}.dat", "".join(f"19/20/21/0.5:{other}\n" for other in "abc" if other != site))
    first = recorded(topology="pings")
    write("pings/b.dat", "19/20/21/0.5:a\n19/20/23/0.5:c\n")
    warn_of_changed_inputs(first.scenario.identity(), Path("run"))
    assert notices(caplog) == ["pings"]

    recorded("later", topology="pings")
    assert changed_inputs(Path("run"), Path("later")) == {"topology.content (pings, max in ms from b to c)": (21, 23)}
    shutil.rmtree("pings")
    assert repeated().geography == first.geography


@pytest.mark.parametrize("damaged", ["inputs.json", "*.parquet"])
def test_a_damaged_record_is_named(damaged):
    recorded()
    shutil.rmtree("in")
    next(Path("run/tables").glob(damaged)).write_text("{")
    with pytest.raises(ConfigError, match=r"inputs\.json: .*cannot be read"):
        repeated()


def _cases(root):
    table = {"topology": f"{root}in/pings.csv"}
    logs = [f"{root}in/log.csv", f"{root}in/reads.csv"]
    return {
        "compare": ("compare", {**own(root), "no_sweeps": True, "duration": 3}),
        "sweeps": ("compare", {**own(root), "duration": 2, "load_rates": [20], "load_duration": 1}),
        "failover": ("failover", {**own(root), "at": 1.5, "duration": 4}),
        "throughput": ("throughput", {**own(root), "profile": {"receive_us": 15000}, "no_sweeps": True}),
        "trials": ("study", {**own(root), "kind": "failover", "at": 1.5, "vary": {"duration": [4]}}),
        "elections": ("elections", {**table, "sites": ["elm", "fir", "oak"]}),
        "lengths": ("study", {**own(root), "vary": {"duration": [2, 3]}}),
        "filters": ("study", {**own(root), "vary": {"workload.row_filter": ["tenant=own", "tenant=o*"]}}),
        "tables": ("study", {**own(root), "vary": {"topology": f"{root}in/pings.csv,{root}in/later/pings.csv"}}),
        "logs": ("study", {**table, "vary": {"workload": logs, "workload.operation_map": ["*=skip"]}}),
        "profiles": ("study", {**own(root), "vary": {"profile": [f"{root}in/scrape.txt", f"{root}in/slow.toml"]}}),
        "disks": ("study", {**own(root), "vary": {"profile.sites.elm": [f"{root}in/scrape.txt"]}}),
        "ycsb": ("study", {**table, "duration": 2, "workload": f"{root}in/a.properties", "vary": {"records": [9, 50]}}),
        "frames": ("study", {"duration": 2, "vary": {"topology": [pd.read_csv(StringIO(PINGS), comment="#")]}}),
    }


@pytest.mark.slow
@pytest.mark.parametrize("case", [*_cases("")])
def test_a_folder_has_no_secret_and_repeats_when_moved(case, project, monkeypatch):
    skip_reports(monkeypatch)
    command, settings = _cases(f"{project}/")[case]
    run = getattr(cb, command)
    scores = run(**settings, **SHORT, out=project / "run").scores
    assert not files_with("SECRET", "run") and not files_with(str(project.parent), "run")

    shutil.move("run", project.parent / "moved")
    os.chdir(project.parent)
    shutil.rmtree(project)
    again = run(scenario=Path("moved/scenario.toml").resolve(), jobs=1, out="again")
    assert again.scores.equals(scores)
    for table in Path("moved").glob("*.csv"):
        assert table.read_bytes() == Path("again", table.name).read_bytes(), table.name
    assert not files_with(str(project.parent), "again")
    assert cb.diff("moved", "again").settings == {}

    in_place = run(scenario="moved/scenario.toml", jobs=1, out="moved")
    assert in_place.scores.equals(scores)
    assert in_place.reused or command == "compare"  # a comparison with a trace always runs again

    shutil.rmtree("moved")
    assert run(scenario="again/scenario.toml", jobs=1, out="third").scores.equals(scores)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("case", ["compare", "failover", "tables", "elections"])
def test_a_report_has_no_secret(case, project, monkeypatch):
    skip_rendering(monkeypatch)
    command, settings = _cases(f"{project}/")[case]
    mine = {"protocols": [f"{project}/in/mine.py:Mine"]}
    getattr(cb, command)(**settings, **SHORT | mine, out=project / "run").write_report()
    assert not files_with("SECRET", "run") and not files_with(str(project.parent), "run")


@pytest.mark.slow
def test_a_users_protocol_is_found_from_another_directory_and_fails_without_a_path(project):
    write("in/mine.py", FILES["in/mine.py"].replace("pass", "\n    def on_start(self, *_): raise KeyError"))
    mine = {"protocols": [f"{project}/in/mine.py:Mine"]}
    assert not cb.compare(**SHORT | mine, duration=2, no_sweeps=True, out="run").ok
    assert files_with('File "mine.py"', "run") and not files_with('File "/', "run")
    assert not files_with(str(project.parent), "run")
    os.chdir(project.parent)
    assert "KeyError" in cb.compare("project/run/scenario.toml", jobs=1).violations[0].detail


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("command", ["compare", "study"])
def test_a_repeat_reads_and_names_a_changed_file(command, caplog):
    run = getattr(cb, command)
    more = {"no_sweeps": True} if command == "compare" else {"vary": {"heartbeat_ms": [50]}}
    before = run(**own(), **SHORT, **more, out="march").scores["execute_mean_ms"].item()
    write("in/pings.csv", PINGS.replace("30,34", "90,94"))
    write("in/log.csv", LOG.replace("\n120,put", "\n120,get"))
    write("in/scrape.txt", "")  # the scenario has its values

    assert run("march/scenario.toml", jobs=1, out="april").scores["execute_mean_ms"].item() > before + 20
    assert notices(caplog) == ["in/log.csv", "in/pings.csv"]
    assert cb.diff("march", "april").settings == {
        "topology.content (in/pings.csv, ms from elm to fir)": (30, 90),
        "workload.content (in/log.csv, request 3)": ("put key 2 at 80 ms", "get key 2 at 80 ms"),
    }

    shutil.rmtree(without_checksums(Path("march")) / "tables")
    found = cb.diff("march", "april").settings
    assert found["topology.content (in/pings.csv, ms from elm to fir)"] == (30, 90)
    assert "workload.content (in/log.csv, SHA-256)" in found or command == "study"


@pytest.mark.slow
@pytest.mark.xslow
def test_a_plan_records_its_table(caplog, project):
    inputs = {"topology": project / "in/pings.csv", "profile": project / "in/scrape.txt"}
    cb.plan(["elm", "oak"], **inputs, no_proof=True, out=project / "plan")
    assert not files_with("SECRET", "plan") and not files_with(str(project.parent), "plan")

    def mean_ms():
        return cb.compare("plan/plan.toml", **SHORT, duration=3, no_sweeps=True).scores["execute_mean_ms"].item()

    expected = mean_ms()
    write("in/pings.csv", PINGS.replace("50,54", "60,64"))
    assert mean_ms() > expected and notices(caplog) == ["in/pings.csv"]
    shutil.rmtree("in")
    assert mean_ms() == expected


@pytest.mark.slow
def test_a_study_records_the_requests_of_its_longest_run():
    cb.study(**own(), **SHORT, vary={"duration": [1.5, 2]}, warmup=1, out="run")
    [file] = Path("run/tables").glob("*.parquet")
    assert len(pd.read_parquet(file).dropna()) == 20  # a second has 25 rows, of which the filter removes a fifth


@pytest.mark.slow
def test_a_soak_has_no_absolute_path(project):
    cb.soak(f"{project}/in/mine.py:Mine", runs=1, jobs=1, out=project / "soak")
    assert files_with("in/mine.py:Mine", "soak") and not files_with(str(project.parent), "soak")


@pytest.mark.slow
@pytest.mark.xslow
def test_later_pages_need_no_input_and_have_no_absolute_path(project, monkeypatch):
    skip_rendering(monkeypatch)
    flags = f"compare --workload {shlex.quote(f'{project}/in/log.csv')} --set workload.row_filter=tenant=own"
    flags += " --set workload.operation_map=*=skip --topology in/pings.csv --protocols raft --runs 1 --jobs 1"
    assert CliRunner().invoke(group, shlex.split(f"{flags} --no-sweeps --no-report --out run")).exit_code == 0
    assert not files_with(str(project.parent), "run")

    shutil.rmtree("in")
    for command in (["report"], ["view", "--out", "run/view.html"]):
        assert CliRunner().invoke(group, [*command, str(project / "run")]).exit_code == 0
    assert read_scenes(Path("run")).scenes
    assert not files_with("SECRET", "run") and not files_with(str(project.parent), "run")
