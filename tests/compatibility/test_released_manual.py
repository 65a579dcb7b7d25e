"""The programs that the last release's manual shows still run. CONTRIBUTING.md says how manual/ is recorded."""

import ast
import doctest
import inspect
import pkgutil
import re
import runpy
import shlex
import tarfile
from functools import cache
from pathlib import Path

import click
import pytest
from blank_figures import skip_rendering
from released import HERE

import consensus_bench
from consensus_bench.cli import group

PACKAGE = Path(consensus_bench.__file__).parent
NAMES = (HERE / "manual/names.txt").read_text(encoding="utf-8").splitlines()[1:]
with tarfile.open(HERE / "manual/pages.tar.xz") as archive:
    FILES = {member.name: archive.extractfile(member).read().decode() for member in archive if member.isfile()}
COMMAND = re.compile(r"^ {4}consensus-bench ([a-z].*)", re.M)
SIGNATURE = re.compile(r"```python\n([a-z_]+)(\(\n.*?\n\))", re.S)
SMALL = {"sites": ["Virginia", "Ohio", "Oregon"], "rate": 30, "duration": 2, "runs": 1, "no_sweeps": True, "jobs": 1}


def blocks(language):
    """Return the page and the code of each fenced block."""
    pattern = re.compile(f"```{language}\n(.*?)```", re.S)
    return [(page, code) for page, text in FILES.items() for code in pattern.findall(text)]


@cache
def sources():
    files = [*PACKAGE.rglob("*.py"), *(PACKAGE / "protocols").rglob("*.py")]
    return {".".join(file.relative_to(PACKAGE.parent).with_suffix("").parts): file.read_bytes() for file in files}


@cache
def classes_named(name):
    pattern = re.compile(rf"^class {name}\b".encode(), re.M)
    return [pkgutil.resolve_name(f"{module}:{name}") for module, text in sources().items() if pattern.search(text)]


def has_member(owner, name):
    """Whether ``name`` is an attribute of a module or class, or one that the class gives its instances."""
    bases = [base for base in getattr(owner, "__mro__", ()) if base.__module__.startswith("consensus_bench")]
    assigned = re.compile(rf"^    {name}:|self\.{name}(: .*)? = ", re.M)
    return hasattr(owner, name) or any(assigned.search(inspect.getsource(base)) for base in bases)


def exists(name):
    owner, _, member = name.rpartition(".")
    if not owner:
        return bool(classes_named(member))
    owners = [pkgutil.resolve_name(owner)] if owner.startswith("consensus_bench") else classes_named(owner)
    return any(has_member(each, member) for each in owners)


@pytest.fixture
def _readers_folder(tmp_path, monkeypatch):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    skip_rendering(monkeypatch)


@pytest.mark.slow
def test_each_python_name_exists():
    made_up = ["consensus_bench.Comparison.no_such_table", "consensus_bench.nothing", "NoSuchClass", "Soak.nothing"]
    assert [name for name in NAMES + made_up if not exists(name)] == made_up


def test_each_function_takes_its_arguments_in_the_same_order():
    [api] = [text for page, text in FILES.items() if Path(page).name == "api.md"]
    signatures = SIGNATURE.findall(api.replace("    *,\n    **", "    **"))
    assert len(signatures) > 10
    for name, parameters in signatures:
        shown = ast.parse(f"def function{parameters}: ...").body[0].args
        today = inspect.signature(getattr(consensus_bench, name)).parameters
        assert [each.arg for each in shown.args] == [*today][: len(shown.args)], name
        assert {each.arg for each in shown.kwonlyargs} <= today.keys(), name


@pytest.mark.parametrize("page", [page for page, text in FILES.items() if COMMAND.search(text)])
def test_each_command_has_its_flags(page):
    for line in COMMAND.findall(FILES[page].replace("\\\n", " ")):
        name, *words = shlex.split(line, comments=True)
        command = group.get_command(click.Context(group), name)
        flags = {flag for option in command.params for flag in (*option.opts, *option.secondary_opts)}
        assert {word.split("=")[0] for word in words if word.startswith("--")} <= flags | {"--help"}, line


@pytest.mark.slow
@pytest.mark.usefixtures("_readers_folder")
@pytest.mark.parametrize(
    "protocol",
    [
        "any_log.py:AnyLog",
        "fixed_primary.py:FixedPrimary",
        "mini_raft.py:MiniRaft",
        "swift_raft.py:SwiftRaft",
        "tie_break.py:TieBreakRaft",
    ],
)
def test_each_example_protocol_serves_its_requests(protocol):
    result = consensus_bench.compare(protocols=[f"docs/examples/{protocol}"], **SMALL)
    assert result.ok
    assert result.latencies().latency_ms.between(5, 200).mean() > 0.9


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.usefixtures("_readers_folder")
@pytest.mark.parametrize("number", range(len(blocks("pycon"))))
def test_each_session_prints_the_same(number):
    page, code = blocks("pycon")[number]
    session = doctest.DocTestParser().get_doctest(code, {"consensus_bench": consensus_bench}, page, None, 0)
    failed, attempted = doctest.DocTestRunner().run(session)
    assert attempted and not failed


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.usefixtures("_readers_folder")
@pytest.mark.parametrize("page", ["api.md", "failover.md", "studies.md"])
def test_each_script_gets_a_result(page):
    shown = [code for name, code in blocks("python") if Path(name).name == page]
    [code] = [code for code in shown if code.startswith("import consensus_bench")]
    Path("script.py").write_text(code, encoding="utf-8")
    assert runpy.run_path("script.py")["result"].ok


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.usefixtures("_readers_folder")
@pytest.mark.parametrize(("notebook", "last_result"), [("analysis", "detour"), ("break_paxos", "ManualNetwork")])
def test_each_notebook_runs_to_its_end(notebook, last_result, monkeypatch):
    monkeypatch.setenv("CONSENSUS_BENCH_PURE", "1")  # one of them sets it
    assert last_result in runpy.run_path(f"results/{notebook}.py")
