"""A subclass of a shipped protocol needs neither ``__slots__`` nor ``name`` unless it adds state."""

from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.contract import Cluster, ConfigError, State
from consensus_bench.contract.registry import display_name, find_protocol
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.lab.manifest import single_run_scenario
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml

SOURCE = """
from consensus_bench.contract.registry import find_protocol
from protocols.raft import Raft
from protocols.raft.elections import Elections

class MyRaft(Raft): pass
class MyPaxos(find_protocol("multi-paxos")): pass
class MyEPaxos(find_protocol("epaxos")): pass
class MyEtcd(find_protocol("raft-etcd")): pass
class Slotted(Raft): __slots__ = ()
class Twin(Raft): __slots__ = ()
class Named(Raft): name = "named"
class Child(Named): pass

class Counts(Raft):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.count, self.seen = 0, []

class CountingPart(Elections):
    def __init__(self):
        super().__init__()
        self.count = 0

class CountsInPart(Raft):
    elections_type = CountingPart

class CountsLater(Raft):
    def on_request(self, ctx, command):
        self.last = command
        super().on_request(ctx, command)

class NeedsFive(Raft):
    def __init__(self, me, cluster, options):
        assert cluster.size == 5
        super().__init__(me, cluster, options)
"""


@pytest.fixture(autouse=True)
def _folder_with_subclasses(tmp_path, monkeypatch):
    (tmp_path / "my.py").write_text(SOURCE, encoding="utf-8")
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("protocols", "labels"),
    [
        ("raft my.py:MyRaft", "raft MyRaft"),
        ("my.py:MyPaxos my.py:MyEPaxos my.py:MyEtcd my.py:NeedsFive", "MyPaxos MyEPaxos MyEtcd NeedsFive"),
        ("my.py:Named my.py:Child mine=my.py:MyRaft", "named Child mine"),
        ("my.py:Slotted raft", "Slotted raft"),
        ("my.py:Slotted my.py:Twin", "Slotted Twin"),
        ("my.py:Slotted epaxos", "raft epaxos"),  # as in the releases
        ("raft+groups my.py:MyRaft+groups my.py:Slotted+groups", "raft+groups MyRaft+groups Slotted+groups"),
        ("raft consensus_bench.protocols.raft.core:RaftCore", "raft raft-core"),
    ],
)
def test_labels(protocols, labels):
    setup = prepare(make_scenario({"protocols": protocols.split()}))
    assert [entry.label for entry in setup.entries] == labels.split()


def test_a_label_survives_saving_and_the_replay_of_one_run():
    setup = prepare(make_scenario({"protocols": ["raft", "my.py:Slotted"], "options": {"Slotted": {"window": 7}}}))
    Path("saved.toml").write_text(scenario_toml(setup.scenario.identity()), encoding="utf-8")
    for scenario in (load_scenario(Path("saved.toml")), single_run_scenario(setup, "Slotted", 1)):
        entry = prepare(scenario).entries[-1]
        assert (entry.label, entry.options) == ("Slotted", {"window": 7})


def test_a_study_varies_the_option_of_a_subclass():
    study = prepare_study({"protocols": ["raft", "my.py:Slotted"], "seeds": 1, "vary": {"Slotted.window": [5, 6]}})
    assert sorted(run.protocol for run in study.runs.values()) == ["Slotted", "Slotted", "raft"]


def test_a_subclass_without_slots_clones_like_its_base():
    protocol = find_protocol("my.py:MyRaft")
    replica = protocol(0, Cluster(3), protocol.options_type())
    clone = replica.clone()
    assert (display_name("my.py:MyRaft"), type(clone), clone) == ("MyRaft", protocol, replica)
    clone.current_term = 1
    assert clone != replica


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("Counts", r"^Counts .* __slots__ = \('count', 'seen'\) "),
        ("CountsInPart", r"^CountingPart .* __slots__ = \('count',\) "),
    ],
)
def test_undeclared_state_is_refused_before_any_run(name, message):
    with pytest.raises(ConfigError, match=message):
        find_protocol(f"my.py:{name}")


@pytest.mark.parametrize("use", [State.clone, State.key])
def test_state_that_a_mixin_adds_never_escapes(use):
    class Mixin:
        pass

    class Part(Mixin, State):
        __slots__ = ("declared",)

    part = Part()
    part.declared = part.other = 1
    with pytest.raises(ConfigError, match=r"__slots__ = \('declared', 'other'\) "):
        use(part)


@pytest.mark.slow
def test_the_model_checker_refuses_state_that_a_handler_adds():
    with pytest.raises(ConfigError, match=r"__slots__ = \('last',\) "):
        consensus_bench.explore("my.py:CountsLater", commands=1, first_leader=0, timeouts=0, jobs=1)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("paxos", "multi-paxos"),
        ("Paxos", "multi-paxos"),
        ("EPAXOS", "epaxos"),
        ("etcd", "raft-etcd"),
        ("rafft", "raft"),
    ],
)
def test_suggestions_prefer_a_whole_word(typed, meant):
    with pytest.raises(ConfigError, match=f"did you mean '{meant}'"):
        find_protocol(typed)
