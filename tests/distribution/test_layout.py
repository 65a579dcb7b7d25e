"""Tests share code through helper modules, so that any test file can be moved or run alone."""

import re
from collections import Counter
from pathlib import Path

FILES = sorted(Path(__file__).parents[1].rglob("*.py"))
IMPORTS_A_TEST = re.compile(r"^\s*(?:from|import) (?:\w+\.)*test_\w+", re.MULTILINE)
IMPORTS_THE_PACKAGE = re.compile(r"^ *import consensus_bench$", re.MULTILINE)


def test_no_module_imports_a_test_module():
    assert [file.name for file in FILES if IMPORTS_A_TEST.search(file.read_text(encoding="utf-8"))] == []


def test_file_names_are_unique_across_folders():
    counts = Counter(file.name for file in FILES if file.name != "conftest.py")
    assert [name for name, count in counts.items() if count > 1] == []


def test_only_one_module_reaches_the_api_through_the_package():
    """The import linter does not see this route (docs/internals/architecture.md)."""
    package = Path(__file__).parents[2] / "consensus_bench"
    below_api = [file for file in package.rglob("*.py") if file.relative_to(package).parts[0] not in ("api", "cli")]
    users = [file.name for file in below_api if IMPORTS_THE_PACKAGE.search(file.read_text(encoding="utf-8"))]
    assert users == ["manual.py"]
