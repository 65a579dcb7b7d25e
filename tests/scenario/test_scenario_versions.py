"""Scenario files: versions, recorded defaults, limits."""

import gzip
import tomllib

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.scenario import memory_limit as size
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.option_defaults import default_values
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, read_toml, scenario_toml

pytestmark = pytest.mark.usefixtures("unedited_checkout")


@pytest.fixture
def file(tmp_path):
    return tmp_path / "mine.toml"


def test_a_saved_scenario_has_every_option_and_reads_back_equal(file, capsys):
    scenario = make_scenario({"protocols": ["Raft (a.b)=raft"], "options": {"Raft (a.b)": {"pre_vote": True}}})
    file.write_text(scenario_toml(scenario.identity()))
    data = tomllib.loads(file.read_text())
    saved = [*data["options"]["Raft (a.b)"], *data["defaults"]["Raft (a.b)"]]
    assert sorted(saved) == sorted(find_protocol("raft").options_type.__struct_fields__)
    assert (data["version"], load_scenario(file), capsys.readouterr().err) == (SCENARIO_VERSION, scenario, "")


@pytest.mark.parametrize(
    ("flags", "window"),
    [
        ({}, 7),
        ({"protocols": ["other=raft"]}, 7),
        ({"options": {"*": {"window": 8}}}, 8),
        ({"options": {"raft": {"window": 9}}}, 9),
    ],
)
def test_a_recorded_default_holds_unless_overridden(file, flags, window):
    file.write_text('version = 2\nprotocols = ["raft"]\ndefaults.raft.window = 7')
    assert prepare(make_scenario(merged(read_toml(file), flags))).entries[0].all_options(5).window == window


@pytest.mark.parametrize("kind", ["study", "failover", "elections"])
def test_a_study_keeps_recorded_defaults_and_varies_over_them(file, kind):
    data = {"kind": kind, "protocols": ["raft"], "seeds": 1, "vary": {"window": [1, 2]}}
    recorded = default_values(find_protocol("raft")) | {"window": 7, "queue_limit": 50}
    file.write_text(scenario_toml(data | {"defaults": {"raft": recorded}}))
    study, explicit = prepare_study(read_toml(file)), prepare_study(data | {"options": {"raft": {"queue_limit": 50}}})
    assert len(study.runs) == 2 and study.runs.keys() == explicit.runs.keys() != prepare_study(data).runs.keys()
    assert tomllib.loads(scenario_toml(study.identity()))["defaults"]["raft"]["queue_limit"] == 50


def test_a_handwritten_scenario_gets_current_defaults(file, capsys):
    file.write_text('faults = ["lossy-link:all@1+4"]')
    scenario = load_scenario(file)
    assert (scenario.faults[0].kind, scenario.options) == ("lossy-link", {})
    file.write_text(f"version = {SCENARIO_VERSION}\n{file.read_text()}")
    assert (load_scenario(file), capsys.readouterr().err) == (scenario, "")


def test_versions_2_and_3_have_the_same_meaning(file):
    text = 'faults = ["lossy-link:all@1+4"]\nnemesis.gap = 2'
    scenarios = []
    for version in (2, 3):
        file.write_text(f"version = {version}\n{text}")
        scenarios.append(load_scenario(file))
    file.write_text(f"version = 1\n{text}")
    assert (
        scenarios
        == [load_scenario(file)] * 2
        == [make_scenario({"name": "mine", **tomllib.loads(file.read_text())})] * 2
    )


@pytest.mark.parametrize(
    ("text", "route"),
    [
        ("version = 1", "direct"),
        ("version = 3", "direct"),
        ('version = 3\nroute = "leader"', "leader"),
        ("version = 4", "nearest"),
        ("version = 10", "nearest"),
        ("runs = 2", "nearest"),
    ],
)
def test_earlier_versions_keep_the_direct_route(file, text, route):
    file.write_text(text)
    assert load_scenario(file).route == make_scenario(tomllib.loads(text)).route == route
    assert prepare_study(read_toml(file) | {"vary": {"clients": [1, 2]}}).identity()["route"] == route


def test_an_empty_file_is_the_default_comparison(file, capsys):
    file.touch()
    assert load_scenario(file) == make_scenario({"name": "mine"})
    assert "is empty" in capsys.readouterr().err


def test_a_notice_is_printed_before_a_scenario_imports_code(file, capsys):
    code = "import sys\nfrom consensus_bench.protocols.raft import Raft\nprint('ran', file=sys.stderr)\n"
    file.with_name("theirs.py").write_text(code)
    file.write_text('version = 14\nprotocols = ["x=theirs.py:Raft"]\ndefaults.x.window = 7')
    prepare(load_scenario(file))
    first, second = capsys.readouterr().err.splitlines()
    assert "theirs.py" in first and second == "ran"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("seeds = " + "[" * 3000 + "]" * 3000, "nested"),
        ("seeds = " + "[" * 70 + "]" * 70, "nested"),
        ("a." * 100_000 + "a = 1", "nested"),
        ("[" + "a." * 100_000 + "a]", "nested"),
        ("seed = " + "1" * 5000, "not TOML"),
        (f"version = {SCENARIO_VERSION + 1}\nnew = 1", f"version = {SCENARIO_VERSION + 1}"),
        ("version = true", "version"),
        ("defaults = 1", "a table"),
    ],
    ids=lambda value: value[:12],
)
def test_bad_files_are_refused(file, text, cause):
    file.write_text(text)
    with pytest.raises(ConfigError, match=f"mine.toml: .*{cause}"):
        load_scenario(file)


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_a_huge_file_is_refused(file, pack):
    file.write_bytes(pack(b"#" * 17_000_000))
    with pytest.raises(ConfigError, match="16 MB"):
        load_scenario(file)


@pytest.mark.parametrize(
    ("data", "remedy"),
    [
        ({"workload": {"clients": 5000}, "duration": 40_000}, "clients or duration"),
        ({"workload": {"clients": 900_000}, "duration": 2}, "clients or duration"),
        ({"workload": {"rate": 1e6}, "duration": 10}, "10,000,000 operations .* 4.0 GB .* rate or duration"),
        ({"load_rates": [10, 5e6]}, "load_rates"),
        ({"workload": {"clients": 5000}, "conflict_duration": 40_000}, "conflict_duration"),
        ({"sites": ["us-east-1:3"], "duration": 3600}, "clients or duration"),
    ],
)
def test_a_run_that_cannot_fit_in_memory_is_refused(data, remedy, monkeypatch):
    monkeypatch.setattr(size, "memory_limit", lambda: 2e9)
    with pytest.raises(ConfigError, match=remedy):
        prepare(make_scenario(data))


@pytest.mark.parametrize("data", [{"duration": 3600}, {"workload": {"clients": 10_000}, "duration": 60}])
def test_a_large_run_that_fits_is_accepted(data, monkeypatch):
    monkeypatch.setattr(size, "memory_limit", lambda: 2e9)
    assert prepare(make_scenario(data)).scenario.duration == data["duration"]


def test_a_subclass_keeps_its_own_defaults_over_those_recorded_for_its_base(file):
    spec = "consensus_bench.protocols.raft.etcd:RaftEtcd"
    file.write_text(scenario_toml({"protocols": ["raft"]}))
    assert find_protocol(spec).options_type().reads != find_protocol("raft").options_type().reads
    assert make_scenario(merged(read_toml(file), {"protocols": [f"etcd={spec}"]})).options == {}


def test_an_empty_scenario_gets_a_note(file, capsys):
    file.write_text("")
    assert load_scenario(file) == make_scenario({"name": "mine"})
    assert "is empty" in capsys.readouterr().err
