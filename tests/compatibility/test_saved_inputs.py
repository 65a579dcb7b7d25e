"""A folder with copies of whole input files, as 0.17.0 wrote them, still repeats itself."""

import json
from hashlib import sha256
from pathlib import Path

import pytest
from blank_figures import skip_reports

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.files.toml import to_toml
from consensus_bench.folder.changed_inputs import changed_inputs
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.manifest import manifest_settings
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.saved_inputs import warn_of_changed_inputs
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario

SAVED = Path("old/scenario.toml")
PINGS = "source,destination,rtt_ms,note\nash,elm,20,SECRET\nash,oak,40,\nelm,oak,50,\n"
REFUSED = "from,to,x,y\nash,elm,20,29\nash,oak,40,49\nelm,oak,50,59\n"
LOG = "time_ms,operation,key\n" + "".join(f"{40 * n},put,SECRET{n % 7}\n" for n in range(30))


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    warn_once.cache_clear()


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def save(recorded=(), **data):
    write(SAVED, to_toml({"version": 14, "protocols": ["raft"], **data}))
    write(
        "old/manifest.json",
        json.dumps({"format": 1, "code": {"version": "0.17.0"}, "scenario": data, **dict(recorded)}),
    )
    return SAVED


def recorded_matrix():
    write("measured.csv", PINGS)
    return {"topology": manifest_settings(prepare(make_scenario({"topology": "measured.csv"})))["topology"]}


@pytest.mark.parametrize(
    ("name", "copy"),
    [
        ("in/a.csv", "copy-of/in/a.csv"),
        ("../50%.csv", "copy-of/%2E%2E/50%25.csv"),
        ("/gone/a.csv", "copy-of/gone/a.csv"),
        ("first/tables/copy-of/./a.csv", "copy-of/first/tables/copy-of/a.csv"),
        ("results/runs/tables/table 1-0123456789ab.csv", "table 1-0123456789ab.csv"),
    ],
)
def test_a_copy_stands_in_for_a_missing_file(name, copy):
    write(f"old/tables/{copy}", PINGS)
    assert prepare(load_scenario(save(topology=name))).topology.rtt("elm", "oak") == 50


@pytest.mark.parametrize("name", ["log.csv", "{}/log.csv"])
@pytest.mark.parametrize(("suffix", "kept"), [("", LOG), (".sha256", f"{sha256(LOG.encode()).hexdigest()}  log.csv\n")])
def test_a_change_since_the_copy_is_named(name, suffix, kept, caplog):
    settings = {"workload": name.format(Path.cwd())}
    save(**settings)
    write(f"old/tables/copy-of/{settings['workload']}{suffix}", kept)
    for text, warnings in ((LOG, 0), (f"{LOG}5000,get,k\n", 1)):
        write("log.csv", text)
        warn_of_changed_inputs({"workload": "log.csv"}, SAVED.parent)
        assert caplog.text.count("log.csv has changed") == warnings


@pytest.mark.parametrize("files", [["old/tables/copy-of/t.csv"], ["old/tables/copy-of/t.csv", "t.csv"], ["t.csv"]])
def test_a_table_that_is_now_refused_gives_way_to_the_recorded_round_trips(files, caplog):
    for file in files:
        write(file, REFUSED)
    setup = prepare(load_scenario(save(recorded_matrix(), topology="t.csv")))
    assert setup.topology.rtt("ash", "oak") == 40
    assert "has recorded" in caplog.text


def test_a_table_that_was_broken_after_the_run_is_refused():
    write("old/tables/copy-of/t.csv", PINGS)
    write("t.csv", REFUSED)
    with pytest.raises(ConfigError, match=r"t\.csv"):
        prepare(load_scenario(save(recorded_matrix(), topology="t.csv")))


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "study"])
def test_the_repeat_of_a_folder_with_copies_has_none(command, monkeypatch):
    skip_reports(monkeypatch)
    run = getattr(consensus_bench, command)
    table = f"{Path.cwd()}/t.csv"
    for name, text in ((table, PINGS), ("log.csv", LOG)):
        write(f"old/tables/copy-of/{name}", text)
    settings = {"topology": table, "no_sweeps": True} if command == "compare" else {"vary": {"topology": [table]}}
    scores = run(save(**settings, workload="log.csv", seeds=1), out="new", jobs=1).scores

    content = b"".join(file.read_bytes() for file in Path("new").rglob("*") if file.is_file())
    assert b"SECRET" not in content and table.encode() not in content
    assert changed_inputs(Path("old"), Path("new")) == {}
    Path("old").rename("elsewhere")
    assert run("new/scenario.toml", out="third", jobs=1).scores.equals(scores)


@pytest.mark.parametrize("line", ["zipfian_const=1.5", "limit.ops=70", "field_len_dist=zipfian", None])
def test_a_saved_workload_does_not_depend_on_its_file(line):
    properties = "recordcount=50\nrequestdistribution=zipfian\n"
    write("w.properties", properties)
    table = make_scenario({"workload": "w.properties"}).identity()["workload"]
    write("w.properties", f"{properties}{line}")
    if line is None:
        Path("w.properties").unlink()
    workload = prepare(load_scenario(save(workload=table))).workload
    assert (workload.skew, workload.rate, workload.records) == (0.99, 0, 50)


@pytest.mark.parametrize("data", [{"workload": 3}, {"table": 3}, {"vary": 3}, {"points": [3]}, {"topology": "\0"}])
def test_invalid_values_are_left_to_the_parser(data):
    write("t.csv", PINGS)
    with pytest.raises(ConfigError):
        prepare(load_scenario(save(**{"topology": "t.csv"} | data)))
