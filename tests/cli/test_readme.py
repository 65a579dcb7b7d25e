"""Runs the fast commands of the README and the manual's index, and validates the others. ``make readme`` runs all."""

import os
import re
import shlex
from pathlib import Path

import click
import pytest
from blank_figures import skip_rendering
from released import invoke

from consensus_bench.cli import group
from consensus_bench.lab.lab import Lab
from tools.results import readme, versions
from tools.website import pictures

ROOT = Path(__file__).parents[2]
QUICK = ("topology", "break")
TEXT = (ROOT / "README.md").read_text(encoding="utf-8")
INDEX = (ROOT / "docs/README.md").read_text(encoding="utf-8")
COMMAND = re.compile(r"(?:^    |`)(?:uvx --from \S+ )?consensus-bench ([^`\n]+?)(?:  +#.*)?(?:`|$)", re.M)
COMMANDS = COMMAND.findall(TEXT + INDEX)
CITIES = "office-a office-b x y z".split()


class Started(BaseException):
    """A command has checked all its input and reached its first simulation."""


def in_its_tier(line: str):
    is_search = line.startswith("break ") and "--play" not in line
    return pytest.param(line, marks=pytest.mark.slow if is_search else ())


def stop(*_):
    raise Started


@pytest.fixture
def _example_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create the files that the README refers to: a latency table, a protocol and the docs."""
    pairs = [f"{a},{b},{30 + 10 * i + j}" for i, a in enumerate(CITIES) for j, b in enumerate(CITIES) if a < b]
    (tmp_path / "my-pings.csv").write_text("\n".join(["source,destination,rtt_ms", *pairs]))
    # `soak` checks liveness while a replica is down, so the example protocol must support failover.
    own = "from consensus_bench.protocols.raft import Raft\n"
    own += "class MyProtocol(Raft):\n    __slots__ = ()\n    name = 'mine'\n"
    (tmp_path / "my.py").write_text(own, encoding="utf-8")
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.chdir(tmp_path)


@pytest.mark.xslow
@pytest.mark.usefixtures("_example_files")
@pytest.mark.parametrize("line", [*map(in_its_tier, dict.fromkeys(COMMANDS))])
def test_a_command_of_the_readme_works(line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    name, *args = shlex.split(line)
    serves = "--play" in args  # until it is interrupted; the game's tests start it
    if not serves and (name in QUICK or ("RUN_ALL" in os.environ and "FILE" not in line)):
        result = invoke(name, *args)
        assert (result.exit_code, bool(result.output)) == (0, True)
        return
    command = group.get_command(click.Context(group), name)
    assert command is not None
    command.make_context(name, list(args))  # click consumes the list
    if name == "compare" and "lib-" not in line:  # a library needs its toolchain and a build
        monkeypatch.setattr(Lab, "_finish_one", stop)
        with pytest.raises(Started):
            invoke(name, *args, "--jobs", "1")


def test_the_readme_has_commands() -> None:
    names = {line.split()[0] for line in COMMANDS}
    assert {"plan", "compare", "failover", "break", "soak", "topology"} <= names


def block(text: str, name: str) -> str:
    return text.split(f"<!-- begin {name} -->")[1].split(f"<!-- end {name} -->")[0].strip()


def test_the_readme_has_at_most_560_words() -> None:
    assert len(TEXT.split()) <= 560


def test_the_findings_cover_each_metric_and_every_cell_has_a_unit() -> None:
    findings = block(TEXT, "findings")
    assert re.findall(r"\*\*(.+?)\*\*", findings) == ["Latency:", "Throughput:", "Failover:"]
    rows = [line.strip("| ").split(" | ")[1:] for line in findings.splitlines() if line.startswith("|")][2:]
    assert {cell.split()[-1] for row in rows for cell in row} == {"ms", "ops/s", "s"}


def test_the_citation_names_the_current_version() -> None:
    citation = (ROOT / "CITATION.cff").read_text(encoding="utf-8")
    assert re.findall(r"(?m)^version: (.+)", citation) == [versions.current_version()]


def test_the_picture_of_the_plan_follows_the_command_that_made_it() -> None:
    before, _ = (ROOT / "docs/guide/planning.md").read_text(encoding="utf-8").split("](../pictures/plan.png)")
    assert tuple(shlex.split(COMMAND.findall(before)[-1])) == pictures.PLAN


def test_the_pictures_are_small() -> None:
    sizes = [path.stat().st_size for path in (ROOT / "docs/pictures").iterdir()]
    assert len(sizes) == 3
    assert sum(sizes) < 150_000


@pytest.mark.slow
@pytest.mark.xslow
def test_the_figures_are_those_of_the_committed_results() -> None:
    for page, texts in readme.blocks().items():
        committed = (ROOT / page).read_text(encoding="utf-8")
        assert {name: block(committed, name) for name in texts} == texts, "run `make docs`"
