"""A secret in an unused column, row, site or directory name is in no file that a command writes, wherever that is."""

import os
import shlex
import shutil
import tempfile
from io import StringIO
from itertools import combinations
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner
from written_text import files_with

import consensus_bench as cb
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.files import reading
from consensus_bench.files.masks import masked, unmasked
from consensus_bench.scenario.input_names import with_given_names, with_relative_paths

SITES = ["elm", "fir", "oak"]
PINGS = (
    "source,destination,rtt_ms,SECRET_title\n"
    + "".join(f"{a},{b},{30 + 10 * n},SECRET\n" for n, (a, b) in enumerate(combinations(SITES, 2)))
    + "elm,SECRET-site,7654,\nfir,SECRET-site,7654,\noak,SECRET-site,7654,\nelm,SECRET-unmeasured,,\n"
)
"""Both secret sites cause a warning."""
LOG = "time_ms,operation,key,token\n" + "".join(
    f"{40 * n},{'put' if n % 9 else 'SECRET'},SECRET{n % 7},SECRET-{n}\n" for n in range(100)
)
PRICES = "source,destination,usd_per_gb,note\n*,*,0.5,SECRET\nSECRET-site,*,0.7,\n"
CODE = """from consensus_bench.protocols.raft import Raft
from consensus_bench.checking.attacks.rules.basic_paxos import UnsafeNoPhase1
class Mine(Raft): pass
class Unsafe(UnsafeNoPhase1): pass
class Failing(Raft):
    def on_start(self, *_): raise KeyError
def watch(sim):
    yield sim.env.timeout(1)
"""
FILES = {
    "pings.csv": PINGS,
    "log.csv": LOG,
    "prices.csv": PRICES,
    "slow.toml": "# SECRET\nfsync_ms = 3\n",
    "a.properties": "recordcount=50\nSECRET.password=SECRET\n",
    "private.py": CODE,
}
SHORT = {"protocols": ["raft"], "runs": 1, "jobs": 1}


@pytest.fixture
def written(tmp_path, monkeypatch):
    """The folder that has the working directory, the home and the temporary files."""
    for name in ("work", "home", "tmp"):
        (tmp_path / "written" / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "written/work")
    monkeypatch.setenv("HOME", str(tmp_path / "written/home"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "written/tmp"))
    skip_rendering(monkeypatch)
    return tmp_path / "written"


@pytest.fixture
def private(tmp_path, written):
    folder = tmp_path / "SECRET user's" / "SECRET-client"
    folder.mkdir(parents=True)
    for name, text in FILES.items():
        (folder / name).write_text(text)
    return folder


def table(private, name, form):
    if form == "frame":
        return pd.read_csv(StringIO(FILES[name]))
    return str(private / name) if form == "absolute" else os.path.relpath(private / name)


def benchmarks(private, form):
    pings = {"topology": table(private, "pings.csv", form), "sites": SITES}
    log = {"preset": table(private, "log.csv", form), "operation_map": "*=skip"}
    own = {**pings, "workload": log, "profile": str(private / "slow.toml")}
    code = {"protocols": [f"{private}/private.py:Mine"], "processes": [f"{private}/private.py:watch"]}
    return {
        "compare": ("compare", {**own, "no_sweeps": True, "duration": 3}),
        "code": (
            "compare",
            {**pings, **code, "workload": str(private / "a.properties"), "no_sweeps": True, "duration": 2},
        ),
        "failover": ("failover", {**own, "at": 1.5, "duration": 4}),
        "throughput": ("throughput", {**own, "profile": {"receive_us": 15000}, "no_sweeps": True}),
        "elections": ("elections", pings),
        "study": ("study", {**own, "duration": 2, "vary": {"topology": [pings["topology"]]}}),
        "study of code": ("study", {**pings, **code, "duration": 2, "rate": 20, "vary": {"size": [9]}}),
    }


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("case", "form"),
    [
        *(
            (case, form)
            for case in ("compare", "failover", "throughput", "elections", "study")
            for form in ("absolute", "frame")
        ),
        ("code", "absolute"),
        ("study of code", "relative"),
    ],
)
def test_a_benchmark_writes_no_secret_and_repeats(case, form, private, written):
    command, settings = benchmarks(private, form)[case]
    run = getattr(cb, command)
    first = run(**SHORT | settings, out="run")
    first.write_report()
    scores = first.scores

    os.chdir(written)
    if "code" not in case:
        shutil.rmtree(private)
        reading._held.clear()
    assert run(scenario="work/run/scenario.toml", jobs=1, out="again").scores.equals(scores)
    assert files_with("SECRET", written) == files_with("7654", "again/tables") == []


@pytest.mark.slow
@pytest.mark.parametrize("form", ["absolute", "relative", "frame"])
def test_a_plan_writes_no_secret_and_its_scenario_runs(form, private, written):
    tables = {"topology": table(private, "pings.csv", form), "prices": table(private, "prices.csv", form)}
    cb.plan(["elm"], **tables, candidates=SITES, profile=private / "slow.toml", no_proof=True, out="plan")
    assert form == "frame" or "--topology pings.csv " in Path("plan/plan.html").read_text()

    shutil.rmtree(private)
    reading._held.clear()
    assert cb.compare("plan/plan.toml", **SHORT, duration=2, rate=20, no_sweeps=True).ok
    assert files_with("SECRET", written) == []


@pytest.mark.slow
@pytest.mark.xslow
def test_a_comparison_with_sweeps_records_only_the_sites_that_it_chose(private, written):
    def compare(rtt_ms):
        nearer = "".join(f"{site},ash,{rtt_ms},\n" for site in SITES) + "SECRET-site,ash,7654,\n"
        (private / "pings.csv").write_text(PINGS + nearer)
        settings = {"sites": SITES, "client_sites": ["elm"], "profile": {"receive_us": 15000}, "conflict_levels": "off"}
        return cb.compare(**SHORT | settings, topology=private / "pings.csv", duration=2, rate=2, out="run")

    def best_sites(result):
        rows = pd.read_csv(result.folder / "workloads.csv").query("workload == 'best_sites' and seed == 'ALL'")
        return rows.filter(regex=r"^site_\d|^mean_ms").to_numpy().tolist()

    first = best_sites(compare(20))
    assert "ash" in first[0] and compare(20).reused
    with pytest.raises(ConfigError, match=r"the data in pings\.csv have changed"):
        compare(21)

    shutil.rmtree(private)
    assert best_sites(cb.compare("run/scenario.toml", jobs=1, out="again")) == first
    assert files_with("SECRET", written) == []


@pytest.mark.slow
def test_a_scenario_finds_moved_code_by_its_name(private, written):
    settings = {"protocols": [f"{private}/private.py:Mine"], "duration": 2, "rate": 20, "no_sweeps": True}
    cb.compare(**SHORT | settings, out="run")
    shutil.copy("run/scenario.toml", "alone.toml")
    shutil.rmtree(private)
    for scenario in ("run/scenario.toml", "alone.toml"):
        with pytest.raises(ConfigError, match=r"there is no file private\.py"):
            cb.compare(scenario, jobs=1)

    Path("private.py").write_text(CODE)
    assert cb.compare("alone.toml", jobs=1).ok


@pytest.mark.slow
def test_the_command_of_a_violation_runs(private, written):
    settings = {"topology": private / "pings.csv", "sites": SITES, "duration": 2, "no_sweeps": True}
    [violation] = cb.compare(**SHORT | {"protocols": [f"{private}/private.py:Failing"]}, **settings).violations
    again = CliRunner().invoke(group, [*shlex.split(violation.replay)[1:], "--no-report", "--out", "again"])
    assert "KeyError" in again.output
    assert files_with("SECRET", written) == []


@pytest.mark.slow
def test_an_interrupted_folder_has_no_secret(private, written):
    def interrupt(*_):
        assert files_with("SECRET", written) == []
        raise KeyboardInterrupt

    _, settings = benchmarks(private, "absolute")["code"]
    with pytest.raises(KeyboardInterrupt):
        cb.compare(**SHORT | settings, progress=interrupt)
    assert files_with("SECRET", written) == []


@pytest.mark.slow
def test_a_folder_does_not_name_the_working_directory(private, written):
    os.chdir(private)
    cb.compare(**SHORT, topology="pings.csv", sites=SITES, duration=2, no_sweeps=True, out=written / "run")
    assert files_with("SECRET", written) == []


@pytest.mark.slow
def test_another_site_needs_the_file(private):
    cb.compare(**SHORT, topology=private / "pings.csv", sites=SITES, duration=2, rate=20, no_sweeps=True, out="run")
    assert cb.compare("run/scenario.toml", client_sites=["elm", "SECRET-site"], jobs=1).folder.is_dir()
    shutil.rmtree(private)
    with pytest.raises(ConfigError, match=r"pings\.csv: these settings need that file"):
        cb.compare("run/scenario.toml", client_sites=["elm", "SECRET-site"], jobs=1)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_checkers_write_no_secret_and_their_traces_replay(private, written):
    unsafe = f"{private}/private.py:Unsafe"
    assert cb.replay(cb.explore(unsafe).save("trace.json")).violation.property == "agreement"
    cb.soak(f"{private}/private.py:Failing", runs=1, jobs=1, out="soak")
    for saved in Path("soak/failures").glob("*.toml"):
        assert "KeyError" in CliRunner().invoke(group, ["soak", str(saved)]).output
    assert files_with("SECRET", written) == []


def test_files_of_one_name_keep_the_directories_that_tell_them_apart(private):
    files = [private / "march/eu/pings.csv", private / "april/eu/pings.csv", private / "log.csv"]
    for file in files[:2]:
        file.parent.mkdir(parents=True)
        file.write_text(PINGS)
    placed = with_relative_paths({"vary": {"topology": files}})
    assert [Path(name).resolve() for name in placed["vary"]["topology"]] == files
    assert with_given_names(placed)["vary"]["topology"] == ["march/eu/pings.csv", "april/eu/pings.csv", "log.csv"]


def test_a_masked_path_leads_to_its_file_among_directories_of_the_same_mask(private):
    twin = next(f"d{n}" for n in range(10**5) if masked(f"d{n}") == masked(private.name))
    (private.parent / twin).mkdir()
    name = f"{masked(Path(os.path.relpath(private)).as_posix())}/private.py:Mine"
    assert "SECRET" not in name and Path(unmasked(name)).resolve() == private / "private.py:Mine"

    (private.parent / twin / "private.py").touch()
    assert unmasked(name) == name
