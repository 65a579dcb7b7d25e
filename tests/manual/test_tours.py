"""The tours in the packages' docstrings name only files, folders and definitions that exist."""

import ast
import re
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[2] / "consensus_bench"


@pytest.mark.parametrize("name", ["experiments", "scenario", "report"])
def test_a_tour_leads_to_existing_code(name):
    folder = PACKAGE / name
    tour = ast.get_docstring(ast.parse((folder / "__init__.py").read_text(encoding="utf-8")))
    paths = re.findall(r"(?<![\w/])((?:\w+/)*(?:\w+\.py|\w+/))", tour)
    assert len(paths) > 10
    assert [path for path in paths if not (folder / path).exists() and not (PACKAGE / path).exists()] == []

    shared = [file for other in ("scenario", "measure", "simulation") for file in PACKAGE.glob(f"{other}/*.py")]
    files = [*folder.rglob("*.py"), PACKAGE / "api/scenarios.py", *shared]
    files += [*PACKAGE.glob("measure/*.py")]
    code = "\n".join(file.read_text(encoding="utf-8") for file in files)
    named = {part for found in re.findall(r"``([A-Z][\w.]+)``", tour) for part in found.split(".")}
    assert named - {*re.findall(r"(?:class|def) (\w+)", code), *re.findall(r"(\w+): TypeAlias", code)} == set()
