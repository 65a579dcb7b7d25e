"""Reading, merging and validating scenarios."""

import tomllib
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from text_checks import in_order

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.files.toml import to_toml
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.scenario_file import load_scenario


def write(folder: Path, text: str) -> Path:
    path = folder / "wan.toml"
    path.write_text(text, encoding="utf-8")
    return path


def test_an_empty_file_is_the_default_comparison_named_after_the_file(tmp_path: Path) -> None:
    found = load_scenario(write(tmp_path, ""))
    assert found == msgspec.structs.replace(Scenario(), name="wan")


def test_a_file_sets_every_part(tmp_path: Path) -> None:
    text = """
    name = "mine"
    sites = ["a", "b", "c"]
    seeds = 2
    seed = 5
    duration = 9
    load_rates = [10, 20.5]
    conflict_levels = []
    [workload]
    preset = "ycsb-a"
    clients = 3
    [options.raft]
    pre_vote = true
    """
    found = load_scenario(write(tmp_path, text))
    assert found.name == "mine"
    assert found.sites == ("a", "b", "c")
    assert found.seeds == (5, 6)
    assert found.duration == 9.0
    assert found.load_rates == (10.0, 20.5)
    assert found.conflict_levels == ()
    assert (found.workload.name, found.workload.clients, found.workload.reads) == ("ycsb-a", 3, 0.5)
    assert found.options == {"raft": {"pre_vote": True}}


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("cleints = 3", ("key 'cleints' is unknown", "'clients'")),
        ("topolgy = 'x'", ("key 'topolgy' is unknown", "did you mean 'topology'?")),
        ("[workload]\ncleints = 3", ("key 'workload.cleints' is unknown", "did you mean 'clients'?")),
        ("workload = 'ycsb-x'", ("workload 'ycsb-x' is unknown",)),
        ("workload = 3", ("workload: ", "preset", "table")),
        ("duration = 'long'", ("duration long: expected a time",)),
        ("duration = 0", ("duration = 0: must be above 0",)),
        ("duration = nan", ("duration = nan",)),
        ("warmup = 16", ("warmup = 16: ", " duration (16 s)")),
        ("load_duration = 0.5", ("sweep_warmup = 0.5: ", "load_duration (0.5 s)")),
        ("seeds = [1, 1]", ("seeds = [1, 1]",)),
        ("seeds = []", ("seeds = []",)),
        ("seeds = 0", ("seeds = 0",)),
        ("seeds = [3]\nseed = 4", ("list of seeds",)),
        ("load_rates = [-1]", ("load_rates: -1",)),
        ("load_rates = [20, 10]", ("load_rates = [20.0, 10.0]", "increasing")),
        ("conflict_levels = [101]", ("conflict_levels: 101",)),
        ("workload = 'zipf'\nconflict_levels = [1]", ("conflict_levels", "'zipf'")),
        ("[workload]\nreads = 1.5", ("workload.reads = 1.5: must lie between 0 and 1",)),
        ("[workload]\nreads = 0.8\nswaps = 0.3", ("exceed 1",)),
        ("[workload]\nsize = -1", ("workload.size = -1",)),
        ("[workload]\nkeys = 'hot'", ("workload.keys",)),
        ("client_timeout_ms = 0", ("client_timeout_ms = 0",)),
        ("local_rtt_ms = -1", ("local_rtt_ms = -1",)),
        ("sweep_seeds = 0", ("sweep_runs = 0",)),
        ("runs = 'few'", ("runs few",)),
        ("runs = 1.5", ("1.5",)),
        ("seed = 1.5", ("seed = 1.5",)),
        ("load_rates = 5", ("load_rates = 5",)),
        ("options = 3", ("options = 3: expected a table",)),
        ("[options]\nraft = 3", ("options.raft = 3: expected a table of options, [options.raft]",)),
        ("[workload]\npreset = ['a']", ("is unknown: choose from conflict",)),
        ("[workload]\nrate = 1e9", ("workload.rate",)),
        (f"name = '{'x' * 101}'", ("101 characters",)),
        ("jobs = -1", ("jobs = -1",)),
        ("name = 'a/b'", ("name 'a/b'",)),
        ("name = 'a'\nsites = = 3", ("not TOML", "line 2")),
    ],
)
def test_an_invalid_file_is_rejected_in_one_line(tmp_path: Path, text: str, parts: tuple[str, ...]) -> None:
    path = write(tmp_path, text)
    with pytest.raises(ConfigError) as caught:
        load_scenario(path)
    message = str(caught.value)
    assert message.startswith(f"scenario {path}: ")
    assert "\n" not in message
    for part in parts:
        assert part in message


@pytest.mark.parametrize("text", ["workload = 3", "options = 3", "[options]\nraft = 3"])
def test_a_scalar_in_place_of_a_table_is_rejected_after_merging(tmp_path: Path, text: str) -> None:
    base = tomllib.loads(text)
    with pytest.raises(ConfigError, match="table"):
        make_scenario(merged(base, {"workload": {"clients": 5}, "options": {"raft": {"pre_vote": "true"}}}))


def test_a_file_can_turn_sweeps_off(tmp_path: Path) -> None:
    found = load_scenario(write(tmp_path, "load_rates = 'off'\nconflict_levels = 'off'"))
    assert (found.load_rates, found.conflict_levels) == ((), ())


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=in_order(tmp_path / "none.toml", "no", "file")):
        load_scenario(tmp_path / "none.toml")


def test_paths_are_relative_to_the_file(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text("", encoding="utf-8")
    (tmp_path / "m.csv").write_text("", encoding="utf-8")
    found = load_scenario(write(tmp_path, "topology = 'm.csv'\nprotocols = ['raft', 'new=mine.py:Mine', 'other.py:X']"))
    assert found.topology == str(tmp_path / "m.csv")
    assert found.protocols == ("raft", f"new={tmp_path / 'mine.py'}:Mine", "other.py:X")


def test_a_write_only_workload_includes_swaps() -> None:
    """A swap returns the old value. Without swaps, every write-only history would be trivially linearizable."""
    assert make_scenario({}).workload.issued_swaps == 0.5
    assert make_scenario({"workload": {"reads": 0.5}}).workload.issued_swaps == 0.25
    assert make_scenario({"workload": {"swaps": 0.0}}).workload.issued_swaps == 0.0
    assert make_scenario({"workload": {"reads": 1.0}}).workload.issued_swaps == 0.0
    assert make_scenario({"workload": "ycsb-a"}).workload.issued_swaps == 0.0


def test_flags_override_a_file_key_by_key() -> None:
    file = {"seeds": [1, 2], "duration": 5, "workload": "zipf", "options": {"raft": {"pre_vote": True}}}
    flags = {"seed": 7, "workload": {"clients": 2}, "options": {"raft": {"batch": 3}, "epaxos": {"rules": "star"}}}
    assert merged(file, flags) == {
        "seed": 7,
        "duration": 5,
        "workload": {"preset": "zipf", "clients": 2},
        "options": {"raft": {"pre_vote": True, "batch": 3}, "epaxos": {"rules": "star"}},
    }


@pytest.mark.parametrize("flags", [{"options": {"*": {"heartbeat_ms": 50}}}, {"heartbeat_ms": 50}])
def test_a_flag_for_all_protocols_overrides_a_file_option_of_one(flags: dict[str, Any]) -> None:
    """Saved scenarios set options per protocol, so the flag would otherwise have no effect on them."""
    file = {"protocols": ["raft", "epaxos"], "options": {"raft": {"pre_vote": True, "heartbeat_ms": 20}}}
    setup = prepare_failover(merged(file, flags))
    assert setup.scenario.options == {"raft": {"heartbeat_ms": 50, "pre_vote": True}, "epaxos": {"heartbeat_ms": 50}}


def test_a_saved_scenario_round_trips() -> None:
    given_data = {
        "sites": ["a", "b", "c"],
        "seeds": [4, 9],
        "load_rates": [1.5],
        "workload": {"preset": "ycsb-b", "clients": 4, "think_ms": 2.5},
        "options": {"epaxos": {"rules": "sosp13", "election_timeout_ms": [5.0, 6.0], "thrifty": True}},
    }
    scenario = make_scenario(given_data)
    again = make_scenario(tomllib.loads(to_toml(scenario.identity())))
    assert again == scenario


def test_jobs_and_out_are_not_part_of_the_identity() -> None:
    assert make_scenario({"jobs": 3, "out": "x"}).identity() == make_scenario({}).identity()
    assert make_scenario({"seeds": 1}).identity() != make_scenario({}).identity()


_scalars = st.one_of(st.booleans(), st.integers(-(2**60), 2**60), st.floats(allow_nan=False), st.text(max_size=8))
_values = st.recursive(
    st.one_of(_scalars, st.lists(_scalars, max_size=3)),
    lambda inner: st.dictionaries(st.text(max_size=5), inner, min_size=1, max_size=3),
    max_leaves=8,
)


@pytest.mark.slow
@pytest.mark.xslow
@settings(deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
@given(st.dictionaries(st.text(max_size=5), _values, max_size=4))
def test_toml_round_trips(data: dict[str, Any]) -> None:
    assert tomllib.loads(to_toml(data)) == data


def test_without_a_close_match_all_choices_are_listed() -> None:
    assert did_you_mean("raf", ["raft", "epaxos"]) == "; did you mean 'raft'?"
    assert did_you_mean("xyz", ["raft", "epaxos"]) == ": choose from raft, epaxos"
