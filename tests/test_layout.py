"""Tests share code through helper modules, so that any test file can be moved or run alone."""

import re
from collections import Counter
from pathlib import Path

FILES = sorted(Path(__file__).parent.rglob("*.py"))
IMPORTS_A_TEST = re.compile(r"^\s*(?:from|import) (?:\w+\.)*test_\w+", re.MULTILINE)


def test_no_module_imports_a_test_module():
    assert [file.name for file in FILES if IMPORTS_A_TEST.search(file.read_text(encoding="utf-8"))] == []


def test_file_names_are_unique_across_folders():
    counts = Counter(file.name for file in FILES if file.name != "conftest.py")
    assert [name for name, count in counts.items() if count > 1] == []
