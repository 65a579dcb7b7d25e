"""The mutants, examples, notebooks and scripts of each release still import, and its mutants still have their bugs."""

import ast
import os
import runpy
import subprocess
import sys
import tarfile
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest
from consensus_bench.compat.overrides import unused_overrides, warn_of_unused_overrides
from record import PROGRAMS
from released import HERE, OLDEST_IS_FAST, RELEASES, invoke

import consensus_bench
from consensus_bench.contract import PropertyViolated
from consensus_bench.contract.registry import find_protocol

ELECTION = "--first-leader 0 --timeouts 1 --timer election"
IMPORT_ALL = """
import importlib, pathlib, runpy, sys
import consensus_bench
for file in map(pathlib.Path, sys.argv[1:]):
    print(file, flush=True)
    sys.path.insert(0, str(file.parent))
    if file.parts[0] in ("benchmarks", "tools"):
        importlib.import_module(".".join(file.with_suffix("").parts))
    else:
        runpy.run_path(str(file.resolve()))
    sys.path.remove(str(file.parent))
"""


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A folder with the programs of each release, without the package itself."""
    folder = tmp_path_factory.mktemp("releases")
    for release in RELEASES:
        with tarfile.open(HERE / f"{release}.programs.tar.xz") as archive:
            for member in archive:
                (path := folder / release / member.name).parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(archive.extractfile(member).read())
    return folder


def programs(root):
    return sorted(
        file for folder in PROGRAMS for file in (root / folder).rglob("*") if file.suffix in (".py", ".ipynb")
    )


def offered(file):
    """Yield (module, name) for each name that ``file`` takes from the package, including inside its functions."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        match node:
            case ast.ImportFrom(module=str(module)):
                yield from ((module, alias.name) for alias in node.names)
            case ast.Import():
                yield from ((alias.name, "__name__") for alias in node.names)
            case ast.Attribute(value=ast.Name(id="consensus_bench")):
                yield "consensus_bench", node.attr


@pytest.mark.parametrize("release", OLDEST_IS_FAST)
def test_every_imported_name_exists(release, sources):
    names = {pair for file in programs(sources / release) for pair in offered(file)}
    ours = [(module, name) for module, name in names if module.split(".")[0] in ("consensus_bench", "protocols")]
    assert len(ours) > 100
    assert [pair for pair in ours if not hasattr(__import__(pair[0], fromlist=[pair[1]]), pair[1])] == []


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_every_program_imports(release, sources):
    """Importing a notebook would run its experiments, so only the names of notebooks are checked."""
    root = sources / release
    files = [str(file.relative_to(root)) for file in programs(root) if not file.with_suffix(".ipynb").exists()]
    if find_spec("mkdocs") is None:  # only `make site` installs it
        files = [file for file in files if file != "tools/website/hooks.py"]
    done = subprocess.run(
        [sys.executable, "-c", IMPORT_ALL, *files],
        cwd=root,
        env=os.environ | {"PYTHONPATH": str(Path(consensus_bench.__file__).parents[1])},
        capture_output=True,
        text=True,
    )
    assert (done.returncode, done.stdout.split()) == (0, files), done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "mutant", "flags", "violated"),
    [
        ("7157d31", "epaxos_mutants.py:AnswersAtCommit", "--ballots 1 --timeouts 0", "validity"),
        ("e1476ae", "raft_mutants.py:VotesTwice", f"{ELECTION} --set pre_vote=false", "own invariants"),
        pytest.param("e1476ae", "multi_paxos_mutants.py:SkipsPhase1", ELECTION, "agreement", marks=pytest.mark.slow),
    ],
)
def test_the_model_checker_finds_the_bug_of_a_released_mutant(release, mutant, flags, violated, sources, tmp_path):
    spec = f"{sources / release}/tests/mutants/{mutant}"
    with pytest.raises(PropertyViolated) as found:
        invoke("explore", spec, *flags.split(), "--jobs", 1, "--trace", tmp_path / "trace.json")
    assert found.value.name == violated


@pytest.mark.parametrize(("mutant", "hook"), [("HandsOverTooEarly", "_caught_up"), ("VotesTwice", None)])
def test_an_override_that_is_no_longer_called_is_reported_once(mutant, hook, sources, capsys):
    warn_of_unused_overrides.cache_clear()
    for _ in range(2):
        find_protocol(f"{sources}/e1476ae/tests/mutants/raft_mutants.py:{mutant}")
    assert [hook in line for line in capsys.readouterr().err.splitlines()] == ([True] if hook else [])


@pytest.mark.parametrize("release", RELEASES[1:])
@pytest.mark.parametrize("protocol", ["basic_paxos", "epaxos", "multi_paxos", "raft"])
def test_every_override_of_a_released_mutant_still_has_a_target(release, protocol, sources, monkeypatch):
    """The first release is exempt: the second had already moved many of its private methods into parts."""
    monkeypatch.syspath_prepend(sources / release / "tests/mutants")
    mutants = runpy.run_path(f"{sources / release}/tests/mutants/{protocol}_mutants.py")["MUTANTS"]
    assert mutants and {each.__name__: names for each in mutants if (names := unused_overrides(each))} == {}


@pytest.mark.slow
def test_first_violation_returns_the_lowest_failing_seed(sources):
    soak = import_module("consensus_bench.experiments.soak")
    mutant = f"{sources}/e1476ae/tests/mutants/raft_mutants.py:VotesForAnyLog"
    found = soak.first_violation(soak.Soak(protocol=mutant, runs=20, replicas=3))
    assert found.property and (
        found.seed == 1 or soak.first_violation(soak.Soak(protocol=mutant, runs=found.seed - 1, replicas=3)) is None
    )
    assert soak.first_violation(soak.Soak(protocol="raft", runs=1, replicas=3)) is None
