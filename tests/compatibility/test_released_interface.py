"""Every module, name, parameter, flag and default of a release still works."""

import json
import lzma
import os
import pickle
import subprocess
import sys
from importlib import import_module
from operator import attrgetter
from pathlib import Path
from pkgutil import iter_modules

import msgspec
import pytest
from checking_helpers import slow_except
from interface import commands, defaults, flags, parameters
from released import HERE, SNAPSHOTS, UNVERSIONED, unpack

import consensus_bench
from consensus_bench import compat
from consensus_bench.contract import Context, Snapshot
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.config.scenario import make_scenario
from consensus_bench.experiments.upgrades.releases import FORMER_DEFAULTS

each_release = pytest.mark.parametrize("release", SNAPSHOTS)

NOT_RESTORED = {
    "e1476ae": {
        "consensus_bench.contract:Snapshot",
        "consensus_bench.exploration:Summary",
        *(f"consensus_bench.exploration:RoundFaults.{name}" for name in ("groups", "lost", "more", "steady")),
    }
}
"""Interfaces that release 7157d31 had already broken (see docs/compatibility.md). Do not add to this list."""


def accepts(function, former):
    """Return whether ``function`` accepts every call that was valid for the recorded signature ``former``."""
    renamed = getattr(function, "former_keywords", {})

    def parse(text):
        names = [(renamed.get(word.rstrip("="), word.rstrip("=")), word.endswith("=")) for word in text.split()]
        names = [pair for pair in names if pair[0]]
        positional = [name for name, _ in names[: len(text.partition("*")[0].split())]]
        return (
            positional,
            {name for name, _ in names} - {"*"},
            {name for name, default in names if not default} - {"*", "**"},
        )

    (order, names, required), (order_now, names_now, required_now) = parse(former), parse(parameters(function))
    return order_now[: len(order)] == order and (names <= names_now or "**" in names_now) and required_now <= required


def test_signature_comparison():
    assert accepts(lambda a, b=1, c=2, *, d=3: 0, "a b= * c=")
    for changed in (lambda a, b: 0, lambda a: 0, lambda x, b=1: 0, lambda a, c=0, b=1: 0, lambda a, *, b=1: 0):
        assert not accepts(changed, "a b=")


@each_release
def test_modules_names_and_signatures(release):
    broken = set()
    for module, names in SNAPSHOTS[release]["names"].items():
        try:
            imported = import_module(module)
        except ImportError:
            broken.add(module)
            continue
        for name, former in names.items():
            try:
                value = attrgetter(name)(imported)
                works = former is None or accepts(value, former)
            except AttributeError:
                works = False
            if not works:
                broken.add(f"{module}:{name}")
    assert broken == NOT_RESTORED.get(release, set())


@each_release
def test_every_name_of_a_released_all_is_still_exported(release):
    lost = set()
    for module, names in json.loads(lzma.decompress((HERE / f"{release}.exports.xz").read_bytes())).items():
        imported = import_module(module)
        lost |= {f"{module}:{name}" for name in names if name not in imported.__all__ or not hasattr(imported, name)}
    assert lost == set()


def test_a_modules_own_imports_are_not_recorded_as_exports():
    exports = json.loads(lzma.decompress((HERE / "0.5.0.exports.xz").read_bytes()))
    names = set(exports["consensus_bench.experiments.elections"])
    assert "run_elections" in names and names.isdisjoint({"Path", "Callable", "sha256", "math"})


@each_release
def test_flags(release):
    for name, former in SNAPSHOTS[release]["flags"].items():
        command = commands()[name]
        current = command.context_settings.get("token_normalize_func", str)
        assert {f"--{current(flag[2:])}" for flag in former.split()} <= {*flags(command)}, name


@each_release
def test_every_changed_default_is_migrated(release):
    for name, former in SNAPSHOTS[release]["options"].items():
        current = defaults(find_protocol(name).options_type)
        assert former.keys() <= current.keys()
        if release in UNVERSIONED:  # later files record their defaults, which test_released_folders.py checks
            migrated = FORMER_DEFAULTS[release].get(name, {})
            assert migrated.keys() <= current.keys()
            assert {option: (current | migrated)[option] for option in former} == former
    former, current = SNAPSHOTS[release]["scenario"], defaults(consensus_bench.Scenario)
    former = former | {"workload": {"preloaded": False, **former["workload"]}}  # early releases had no load phase
    versions = {"0.11.0": 10, "0.12.0": 11, "0.13.0": 12, "0.14.0": 13, "0.15.0": 14, "0.16.0": 14}
    upgraded = make_scenario({"version": versions.get(release, 9)})
    current |= {"topology": upgraded.topology, "workload": msgspec.to_builtins(upgraded.workload)}
    current["method"] = upgraded.method
    assert {key: current.get(key) for key in former} == former  # saved studies and plans rely on these


def test_every_alias_has_a_target():
    for module in (*compat.MODULES, *compat.ATTRIBUTES, *compat.KEYWORDS):
        import_module(compat.PREFIX + module)
    for module, names in compat.NAMES.items():
        imported = import_module((compat.PREFIX + module).rstrip("."))
        assert [name for name in names if not hasattr(imported, name)] == []
        assert not hasattr(imported, "no_such_name")
    with pytest.raises(ModuleNotFoundError):
        import_module("consensus_bench.attacks.no_such_module")


def test_aliases_are_the_same_objects():
    assert import_module("consensus_bench.exploration.trace") is import_module("consensus_bench.checking.harness.trace")
    assert import_module("consensus_bench.protocols.raft_messages").RaftOptions is find_protocol("raft").options_type
    assert consensus_bench.Outcome is consensus_bench.ComparisonResult
    assert Snapshot(7, ()).place == 7


@pytest.mark.parametrize(
    ("module", "former", "current"),
    [
        ("consensus_bench", "ComparisonResult", "RunOutcome"),
        ("consensus_bench.experiments.runs.manifest", "ComparisonResult", "RunOutcome"),
        ("consensus_bench.report", "Run", "ComparisonFolder"),
        ("consensus_bench.report.load", "Run", "ComparisonFolder"),
    ],
)
def test_a_pickle_finds_a_renamed_class(module, former, current):
    found = pickle.loads(f"c{module}\n{former}\n.".encode())
    assert found is getattr(import_module(module), current)
    assert found.__name__ == current


def test_former_keywords():
    from consensus_bench.exploration import EpisodeFaults, RoundFaults

    with pytest.deprecated_call():
        assert RoundFaults(rounds=3, groups=2) == EpisodeFaults(episodes=3)
    former, current = Context(), Context()
    former.take_snapshot(place=4)
    current.take_snapshot(4)
    assert former.effects == current.effects != []


def test_adapter():
    from consensus_bench.exploration import Observer, Rounds

    protocol = find_protocol("basic-paxos")
    run = Rounds(protocol, protocol.options_type(), 3, 5)
    assert run.twin(Observer()).run() == run.run()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("former", "name"),
    [("latency_by_site",) * 2, ("distribution",) * 2, ("load_curve", "load"), ("conflict_curve", "conflict")],
)
def test_former_figure_functions(former, name, tmp_path):
    import matplotlib.pyplot as plt

    run = consensus_bench.load(unpack("7157d31", "compare", tmp_path))
    figure = getattr(import_module("consensus_bench.report.figures"), former)(run)
    plt.close(figure)
    assert figure.axes[0].has_data()
    assert figure.axes[0].get_xlabel() == run.figure(name).axes[0].get_xlabel()


def test_every_renamed_attribute_has_a_target():
    for module, classes in compat.ATTRIBUTES.items():
        for name, renamed in classes.items():
            cls = getattr(import_module(compat.PREFIX + module), name)
            assert [former for former in renamed if not hasattr(cls, former)] == [], name


def test_a_subclass_may_override_a_method_under_its_former_name():
    class Base:
        def current(self):
            return 1

    compat._alias_attributes(Base, {"former": "current"})

    class Old(Base):
        def former(self):
            return super().former() + 10

    class New(Old):
        def current(self):
            return super().current() + 100

    assert [(each.former(), each.current()) for each in (Base(), Old(), New())] == [(1, 1), (11, 11), (111, 111)]


@pytest.mark.parametrize("own", slow_except(["nothing", "folder", "package"], "package"))
def test_top_level_protocols_without_a_clone(own, tmp_path):
    """As in an installation from a wheel, only consensus_bench and its dependencies are on the path."""
    (tmp_path / "consensus_bench").symlink_to(Path(consensus_bench.__file__).parent)
    unpack("e1476ae", "examples", tmp_path)
    script = "from e1476ae.examples.fixed_primary import Sessions; print(Sessions.__module__)"
    expected = ["consensus_bench.protocols.common.sessions"]
    if own != "nothing":
        (tmp_path / "protocols").mkdir()
        (tmp_path / "protocols/raft.py").write_text("print('mine')")
        script, expected = f"import protocols.raft; {script}", ["mine", *expected]
    if own == "package":
        (tmp_path / "protocols/__init__.py").touch()
        script = "import importlib.util as u, protocols.raft; print(u.find_spec('protocols.sessions'))"
        expected = ["mine", "None"]
    path = os.pathsep.join(folder for folder in sys.path if folder.endswith("-packages"))
    command = [sys.executable, "-S", "-c", f"import consensus_bench; {script}"]
    result = subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": path}, capture_output=True, text=True
    )
    assert result.stdout.split() == expected, result.stderr


@pytest.mark.parametrize(("package", "home"), compat.PACKAGES.items())
def test_a_module_that_became_a_package_keeps_its_names(package, home):
    imported = {}
    exec(f"from consensus_bench.{package} import *", imported)
    current = vars(import_module(f"consensus_bench.{package}.{home}"))
    assert all(imported[name] is value for name, value in current.items() if not name.startswith("_"))
    assert imported.keys() >= compat.NAMES.get(f"{package}.{home}", {}).keys()
    submodules = {module.name for module in iter_modules(import_module(f"consensus_bench.{package}").__path__)}
    assert not submodules & imported.keys(), "a submodule hides the function or class of the same name"


def test_renamed_struct_fields_work_as_keywords():
    from consensus_bench.report.plan import Plan

    from consensus_bench.checking.explorer.properties import Property

    assert Property("p", mood="always", meaning="") == Property("p", "always", "")
    assert Plan(topology=None, found=None, rows=[], prices=None, proofs=[1]).validations == [1]
