"""A run's folder has copies of its inputs. A repeat uses them if an input is missing, and says if it has changed."""

import os
import shutil
from hashlib import sha256
from pathlib import Path

import pytest
from blank_figures import skip_reports

import consensus_bench as cb
from consensus_bench.experiments.config import input_copies
from consensus_bench.experiments.config.input_copies import (
    copy_inputs,
    warn_of_changed_inputs,
    with_copied_inputs,
    with_given_names,
)
from consensus_bench.experiments.runs.changed_inputs import changed_inputs
from consensus_bench.experiments.runs.checkpoints import write_manifest
from consensus_bench.inputs.notices import warn_once

PINGS = "source,destination,rtt_ms\nelm,fir,30\nelm,oak,50\nfir,oak,70\n"
TRACE = "time_ms,operation,key\n" + "".join(f"{40 * n},put,k{n % 7}\n" for n in range(100))
FILES = {
    "in/pings.csv": PINGS,
    "in/later/pings.csv": PINGS.replace("30", "45"),
    "in/trace.csv": TRACE,
    "in/short.csv": TRACE.replace("put", "get"),
    "in/disk.toml": "version = 3\nfsync_ms = 4\n",
    "in/slow.toml": 'version = 3\nsites.elm = "disk.toml"\n',
}
OWN = {"topology": "in/pings.csv", "workload": "in/trace.csv", "profile": "in/disk.toml"}
SHORT = {"protocols": ["raft"], "runs": 1, "jobs": 1}


@pytest.fixture(autouse=True)
def _inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    warn_once.cache_clear()
    for name, text in FILES.items():
        write(name, text)


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def copied(settings, folder="run"):
    Path(folder).mkdir()
    copy_inputs(settings, Path(folder))
    write_manifest(Path(folder), {"scenario": settings})
    return Path(folder)


def notices(caplog):
    return [text for text in caplog.messages if "has changed" in text]


@pytest.mark.parametrize("name", ["a.csv", "./a.csv", "in/../a.csv", "{}/a.csv", "ä b/50%41.csv", "tables/a.csv"])
def test_a_copy_stands_in_only_for_a_missing_file(name, tmp_path):
    name = name.format(tmp_path)
    write(name, PINGS)
    settings = {"vary": {"topology": [name, "aws-2021"]}}
    folder = copied(settings)
    assert with_copied_inputs(settings, folder) == settings

    Path(name).unlink()
    located = with_copied_inputs(settings, folder)
    copy = Path(located["vary"]["topology"][0])
    assert copy.read_text() == PINGS and copy.resolve().is_relative_to(folder.resolve())
    assert with_given_names(located) == settings

    second = copied(located, "second")
    shutil.rmtree(folder)
    assert with_given_names(with_copied_inputs(located, second)) == settings


def test_a_table_keeps_its_metadata_but_no_unrelated_file():
    write("in/pings.toml", 'source = "our probes"\n')
    write("in/later/pings.toml", 'topology = "pings.csv"\n')
    folder = copied({"points": [{"topology": "in/pings.csv"}, {"topology": "in/later/pings.csv"}]})
    assert [file.parent.name for file in folder.rglob("*.toml")] == ["in"]


def test_a_folder_of_pings_is_copied_and_compared(caplog):
    for site in "abc":
        write(f"pings/{site}.dat", "".join(f"19/20/21/0.5:{other}\n" for other in "abc" if other != site))
    write("pings/notes.md", "private")
    settings = {"topology": "pings"}
    folder = copied(settings)
    assert not [*folder.rglob("notes.md")]

    write("pings/b.dat", "19/20/21/0.5:a\n19/20.5/21/0.5:c\n")
    warn_of_changed_inputs(settings, folder, "")
    assert [Path("pings/b.dat") == Path(text.split()[1]) for text in notices(caplog)] == [True]
    expected = {"topology.content (pings, b.dat, line 2)": ("19/20/21/0.5:c", "19/20.5/21/0.5:c")}
    assert changed_inputs(folder, copied(settings, "later")) == expected

    shutil.rmtree("pings")
    assert cb.load_topology(with_copied_inputs(settings, folder)["topology"]).rtt("b", "c") == 20


def test_a_large_file_gets_only_its_checksum(monkeypatch, caplog):
    monkeypatch.setattr(input_copies, "_MAX_BYTES", len(TRACE) - 1)
    settings = {"workload": "in/trace.csv"}
    folder = copied(settings)
    [record] = folder.rglob("trace.*")
    digest = sha256(Path("in/trace.csv").read_bytes()).hexdigest()
    assert record.read_text().split() == [digest, "trace.csv"]
    warn_of_changed_inputs(settings, folder, "")
    assert not notices(caplog)

    write("in/trace.csv", TRACE + "5000,put,k\n")
    warn_of_changed_inputs(settings, folder, "")
    assert [str(record) in text for text in notices(caplog)] == [True]
    [(before, after)] = changed_inputs(folder, copied(settings, "later")).values()
    assert digest.startswith(before) and before != after

    Path("in/trace.csv").unlink()
    assert with_copied_inputs(settings, folder) == settings


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "settings"),
    [
        ("compare", {**OWN, "no_sweeps": True}),
        ("failover", {**OWN, "at": 1.5, "duration": 4}),
        ("study", {**OWN, "vary": {"heartbeat_ms": [50, 60]}}),
        ("study", {"vary": {"topology": ["in/pings.csv", "in/later/pings.csv"]}, "workload": "in/trace.csv"}),
        ("study", {"vary": {"workload": ["in/trace.csv", "in/short.csv"]}, "topology": "in/pings.csv"}),
        ("study", {**OWN, "vary": {"profile": ["in/disk.toml", "in/slow.toml"]}}),
    ],
)
def test_a_moved_folder_repeats_without_its_inputs(command, settings, monkeypatch):
    skip_reports(monkeypatch)
    run = getattr(cb, command)
    first = run(**settings, **SHORT, out="run")
    scores = first.scores
    if "profile" in settings:
        assert Path("run/tables/copy-of/in/disk.toml").read_text() == FILES["in/disk.toml"]
    shutil.rmtree("in")
    Path("elsewhere").mkdir()
    shutil.move("run", "elsewhere/moved")
    os.chdir("elsewhere")

    again = run("moved/scenario.toml", jobs=1, out="again")
    assert again.scores.equals(scores)
    for table in Path("moved").glob("*.csv"):
        assert table.read_bytes() == Path("again", table.name).read_bytes(), table.name
    assert cb.diff("moved", "again").settings == {}

    in_place = run("moved/scenario.toml", jobs=1, out="moved")
    assert in_place.scores.equals(scores)
    assert in_place.reused or command == "compare"  # a comparison with a trace always runs again

    shutil.rmtree("moved")
    assert run("again/scenario.toml", jobs=1, out="third").scores.equals(scores)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "study"])
def test_a_repeat_reads_and_names_a_changed_file(command, caplog):
    run = getattr(cb, command)
    own = {"no_sweeps": True} if command == "compare" else {"vary": {"heartbeat_ms": [50]}}
    before = run(**OWN, **SHORT, **own, out="march").scores["execute_mean_ms"].item()
    write("in/pings.csv", PINGS.replace("30", "90"))
    write("in/trace.csv", TRACE.replace("80,put,k2", "80,get,k2", 1))
    write("in/disk.toml", "version = 3\nfsync_ms = 40\n")  # the scenario has its values

    assert run("march/scenario.toml", jobs=1, out="april").scores["execute_mean_ms"].item() > before + 20
    copies = [Path("march/tables/copy-of/in", name) for name in ("pings.csv", "trace.csv")]
    assert sorted(Path(text.split()[-1]) for text in notices(caplog)) == copies
    assert cb.diff("march", "april").settings == {
        "topology.content (in/pings.csv, ms from elm to fir)": (30, 90),
        "workload.content (in/trace.csv, line 4)": ("80,put,k2", "80,get,k2"),
    }

    caplog.clear()
    warn_once.cache_clear()
    exact = run("march/scenario.toml", jobs=1, topology=copies[0], workload=copies[1])
    assert exact.scores["execute_mean_ms"].item() == before and not notices(caplog)


@pytest.mark.slow
def test_diff_compares_what_a_folder_without_copies_recorded():
    for out in ("before", "after"):
        cb.compare(**OWN, **SHORT, no_sweeps=True, out=out)
        write("in/pings.csv", PINGS.replace("30", "90"))
        write("in/trace.csv", TRACE.replace("k2", "k3"))
    shutil.rmtree("before/tables")
    found = cb.diff("before", "after").settings
    assert found["topology.content (in/pings.csv, ms from elm to fir)"] == (30, 90)
    assert "workload.content (in/trace.csv, SHA-256)" in found


@pytest.mark.slow
def test_a_plan_keeps_its_inputs(caplog):
    cb.plan(["elm", "oak"], topology="in/pings.csv", profile="in/disk.toml", no_proof=True, out="plan")
    assert {file.name for file in Path("plan/tables").rglob("*") if file.is_file()} == {"pings.csv", "disk.toml"}

    def mean_ms():
        return cb.compare("plan/plan.toml", **SHORT, duration=3, no_sweeps=True).scores["execute_mean_ms"].item()

    expected = mean_ms()
    write("in/pings.csv", PINGS.replace("50", "60"))
    assert mean_ms() > expected and len(notices(caplog)) == 1
    shutil.rmtree("in")
    assert mean_ms() == expected
