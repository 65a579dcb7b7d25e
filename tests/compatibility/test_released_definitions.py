"""Every function, class, constant, attribute and keyword of a release still works, including unexported ones."""

import os
import pickle
import subprocess
import sys

import definitions
import pytest
from released import HERE, SNAPSHOTS

from consensus_bench import compat
from consensus_bench.checking.explorer.environments import Change
from consensus_bench.checking.random_runs.clients import Clients
from consensus_bench.fast.loader import DISABLE
from consensus_bench.report.study.curves import Curves, PlotSpec


@pytest.mark.slow
def test_only_the_listed_definitions_are_unsupported():
    listings = [HERE / f"{release}.definitions.xz" for release in SNAPSHOTS]
    environment = os.environ | {DISABLE: "1"}  # compiled classes cannot be fully inspected
    found = subprocess.check_output([sys.executable, definitions.__file__, *listings], env=environment, text=True)
    listed = (HERE / "unsupported.txt").read_text(encoding="utf-8").splitlines()
    assert set(found.splitlines()) == {line for line in listed if not line.startswith("#")}


def test_each_kind_of_rename_is_detected(tmp_path, monkeypatch):
    source = """
import msgspec
OLD = _old = kept = 1
def function(kept, old): ...
class Struct(msgspec.Struct):
    kept: int
    old: int
class Plain:
    def __init__(self, kept, old):
        self.kept = self.old = old
    def old_method(self): ...
"""
    (tmp_path / "after_renames.py").write_text(source.replace("old", "new").replace("OLD", "NEW"))
    monkeypatch.syspath_prepend(tmp_path)
    assert set(definitions.missing("after_renames", definitions.definitions(source))) == {
        "OLD", "function(old)", "Struct(old)", "Struct.old", "Plain(old)", "Plain.old", "Plain.old_method",
    }  # fmt: skip


def test_an_instance_attribute_is_readable_and_writable_under_its_former_name():
    class Base:
        def __init__(self):
            self.current = 1

    compat._alias_attributes(Base, {"former": "current"})
    instance = Base()
    instance.former += 2
    assert vars(instance) == {"current": 3}


def test_named_tuples_and_structs_accept_former_fields():
    curves = Curves(question=PlotSpec("x"), values={}, base={})
    assert isinstance(curves, Curves)
    assert pickle.loads(pickle.dumps(curves)) == Curves(PlotSpec("x"), {}, {})
    assert curves._replace(question=PlotSpec("y")).spec.x == "y"
    assert Change(asked=3).submitted == 3


def test_a_former_method_name_accepts_former_keywords():
    assert Clients.answered_by.former_keywords == {"placed": "via_log"}
