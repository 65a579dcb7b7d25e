"""The package works from a wheel and from a clone without symbolic links."""

import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path
from zipfile import ZipFile

import pytest

from consensus_bench.contract.registry import find_protocol
from consensus_bench.lab.provenance import sources_hash

ROOT = Path(__file__).parents[2]
SCRIPT = """
import consensus_bench, protocols
from consensus_bench.contract.registry import find_protocol
from consensus_bench.lab.provenance import sources_hash

assert protocols.MINE
assert len(consensus_bench.load_topology("aws-2025").sites) == 33
print(consensus_bench.__file__, find_protocol("raft").__module__, sources_hash([find_protocol("raft")]))
"""


def _wheel(target: Path) -> None:
    """Build the wheel from the source distribution, as a release does."""
    build = [sys.executable, "-m", "hatchling", "build", "-d", str(target), "-t"]
    subprocess.run([*build, "sdist"], cwd=ROOT, check=True, capture_output=True)
    with tarfile.open(next(target.glob("*.tar.gz"))) as sdist:
        sdist.extractall(target / "sources")
    subprocess.run([*build, "wheel"], cwd=next((target / "sources").iterdir()), check=True, capture_output=True)
    with ZipFile(next(target.glob("*.whl"))) as wheel:
        wheel.extractall(target)
    hosts = [file.relative_to(ROOT) for file in (ROOT / "consensus_bench/hosted/hosts").glob("*/*.*")]
    assert hosts and all((target / file).exists() for file in hosts)
    assert not (target / "protocols").exists(), "a wheel must not install a package with such a common name"
    package = target / "consensus_bench"
    texts = (path.read_text(encoding="utf-8") for suffix in ("py", "j2") for path in package.rglob(f"*.{suffix}"))
    pages = {page for text in texts for page in re.findall(r"(?<![\w/])docs/[\w/-]+\.\w+", text)}
    assert "docs/reference/faults.md" in pages
    assert [page for page in pages if not (package / "_manual" / page).is_file()] == []
    _check_links(package)
    [information] = target.glob("*.dist-info")
    assert "\n# consensus_bench\n" in (information / "METADATA").read_text(encoding="utf-8")
    assert (information / "licenses/topologies/prices/LICENSE").is_file()
    command = [sys.executable, "-c", "from consensus_bench.cli import main; main()"]
    shown = subprocess.run(command, cwd=target, check=True, capture_output=True, text=True).stdout
    assert Path(shown.split()[-1]) == package / "_manual/docs/README.md"


def _check_links(package: Path) -> None:
    links = {
        (page.parent / target).resolve()
        for page in package.rglob("*.md")
        for target in re.findall(r'(?:\]\(|src="|srcset=")(?!https?:)([^)#"\s]+)', page.read_text(encoding="utf-8"))
    }
    assert [link for link in links if not link.exists()] == []
    for path in (
        "protocols/raft/core.py",
        "_topologies/README.md",
        "_manual/README.md",
        "_manual/docs/reference/cli.md",
    ):
        assert (package / path).resolve() in links
    assert "`results/README.md`" in (package / "_manual/docs/README.md").read_text(encoding="utf-8")


def _clone_without_links(target: Path) -> None:
    """Git writes a symbolic link as a text file where links are unsupported, as on Windows."""
    shutil.copytree(ROOT / "consensus_bench", target / "consensus_bench", ignore=shutil.ignore_patterns("protocols"))
    (target / "consensus_bench/protocols").write_text("../protocols")
    for folder in ("protocols", "topologies"):
        shutil.copytree(ROOT / folder, target / folder)


@pytest.mark.parametrize("install", [_wheel, _clone_without_links])
@pytest.mark.slow
@pytest.mark.xslow
def test_a_user_package_named_protocols_does_not_interfere(install: Callable[[Path], None], tmp_path: Path) -> None:
    installed, own = tmp_path / "installed", tmp_path / "own"
    (own / "protocols").mkdir(parents=True)
    (own / "protocols/__init__.py").write_text("MINE = True")
    (own / "protocols/raft.py").write_text("raise ImportError('this is the user\\'s file')")
    (own / "script.py").write_text(SCRIPT)
    installed.mkdir()
    install(installed)
    environment = os.environ | {"PYTHONPATH": str(installed)}
    result = subprocess.run([sys.executable, "script.py"], cwd=own, env=environment, capture_output=True, text=True)
    assert result.stderr == ""
    file, module, digest = result.stdout.split()
    assert Path(file).is_relative_to(installed)
    assert module.startswith("consensus_bench.protocols.raft")
    assert digest == sources_hash([find_protocol("raft")]), "the same code has the same hash wherever it is installed"
