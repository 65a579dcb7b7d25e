"""A user's protocol may give the name of any shipped option a type of its own."""

from pathlib import Path

import pytest
from blank_figures import skip_rendering
from released import invoke

import consensus_bench
from consensus_bench.contract.options import accepted_options, option_value
from consensus_bench.contract.registry import find_protocol
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario

SOURCE = """
import msgspec
from consensus_bench.contract import Options
from consensus_bench.contract.registry import find_protocol

kind, value = {declaration}
shipped = [find_protocol(name).options_type() for name in ("raft+groups", "multi-paxos", "epaxos")]
defaults = {{name: getattr(each, name) for each in shipped for name in each.__struct_fields__}}
names = [name for name in defaults if name not in Options.__struct_fields__ and type(defaults[name]) is not kind]
fields = {{name: (name, kind, value) for name in names}}
if value is None:
    fields["reads"] = ("reads", str, "lease")

class Mine(MiniRaft):
    options_type = msgspec.defstruct("Own", [*fields.values()], bases=(Options,), frozen=True, kw_only=True)
"""
DECLARATIONS = ["int, 1", "type(None), None", "str, 'auto'", "tuple[str, ...], ('a',)"]
SMALL = {"sites": "Virginia,Ohio,Oregon", "clients": 1, "runs": 1, "jobs": 1}


@pytest.fixture(params=DECLARATIONS)
def spec(request, tmp_path):
    base = (Path(__file__).parents[2] / "docs/examples/mini_raft.py").read_text()
    (tmp_path / "mine.py").write_text(base + SOURCE.format(declaration=request.param))
    return f"{tmp_path}/mine.py:Mine"


def test_a_default_comparison_can_be_planned(spec):
    assert plan(prepare(make_scenario({"protocols": [spec], "sites": "us-east-1a,us-east-1b,us-east-1c"})))


@pytest.mark.slow
def test_unused_options_do_not_change_a_failover(spec, tmp_path):
    protocols = [f"mine={spec}", f"plain={tmp_path}/mine.py:MiniRaft"]
    result = consensus_bench.failover(protocols=protocols, at=2, duration=8, out=tmp_path / "run", **SMALL)
    mine, plain = result.scores["downtime_p50_ms"]
    assert mine == plain > 500


@pytest.mark.slow
@pytest.mark.xslow
def test_the_other_commands_accept_them(spec, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    small = ["--sites", SMALL["sites"], "--runs", 1, "--duration", 3, "--clients", 1, "--conflict-levels", "off"]
    for line in (
        ["compare", "--protocols", spec, *small, "--set", "profile.receive_us=2000"],
        ["elections", "--protocol", spec, "--trials", 2],
        ["soak", spec, "--runs", 1, "--replicas", 3],
    ):
        assert invoke(*line, "--jobs", 1, "--out", tmp_path / line[0]).exit_code == 0


@pytest.mark.parametrize(
    ("value", "default", "expected"),
    [(3, 0, 3), (3, 0.0, 3), (0.5, 0, 0), (True, 0, 0), (None, 0.0, 0), (1, (), ()), ([1], (), [1]), (["a"], (), ())],
)
def test_a_value_of_another_kind_counts_as_unset(value, default, expected):
    assert option_value({"name": value}, "name", default) == expected


def test_only_values_of_the_declared_type_are_passed_on():
    values = {"window": 4, "batch_size": 0.5, "reads": "quorum", "unknown": 1}
    assert accepted_options(find_protocol("raft").options_type, values) == {"window": 4}
