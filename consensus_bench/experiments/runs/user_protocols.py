"""Converts a protocol class from a notebook, script or module to a spec: its registered name or ``FILE.py:CLASS``.

Runs refer to protocols by file, so that workers can load them and the run can be repeated. A class from a notebook has
no file, so its definition and dependencies are written to one.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.contract.registry import registered_name
from consensus_bench.experiments.runs.checkpoints import RUNS
from consensus_bench.inputs.manual import with_installed_examples

CLASSES: Final = RUNS / "protocols"
"""The folder for classes that were extracted from a notebook or script."""


def spec_of(protocol: object) -> str:
    """The registered name or ``path/to/file.py:ClassName`` of ``protocol``. A string is such a name already."""
    if isinstance(protocol, str):
        return with_installed_examples(protocol)
    if not (isinstance(protocol, type) and issubclass(protocol, Replica)):
        raise ConfigError(f"protocols: {protocol!r} is neither a name nor a subclass of Replica")
    name = protocol.__name__
    module = sys.modules[protocol.__module__]
    if registered := registered_name(protocol):
        return registered
    if module.__name__ != "__main__":
        return f"{module.__file__}:{name}"
    return save_definition(CLASSES, name, definition_of(name, _main_sources()))


def save_definition(folder: Path, name: str, text: str) -> str:
    """Write ``text``, which defines ``name``, to a file in ``folder`` and return its spec."""
    file = folder / f"{name}-{sha256(text.encode()).hexdigest()[:8]}.py"  # each version gets its own file
    if not file.exists():
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, encoding="utf-8")
        except OSError as error:
            raise ConfigError(f"{file}: cannot be written: {error.strerror}; put {name} into a file") from error
    return f"{file}:{name}"


def _main_sources() -> list[str]:
    """The source of ``__main__``: the executed notebook cells, or the running script."""
    main = sys.modules["__main__"]
    if isinstance(cells := getattr(main, "In", None), list):
        return [str(cell) for cell in cells]
    if file := getattr(main, "__file__", None):
        return [Path(file).read_text(encoding="utf-8")]
    raise ConfigError(
        "protocols: the source of a class defined at the Python prompt is unavailable; put it into a file"
    )


def definition_of(name: str, cells: Sequence[str]) -> str:
    """Extract the statements in ``cells`` that define ``name`` and the names that it uses, in their original order.
    Statements that only mutate an object, such as ``table[key] = 1``, are left out."""
    statements = [found for cell in cells for found in _statements(cell)]
    needed = {number for number, (node, _) in enumerate(statements) if _is_always_needed(node)}
    visited: set[tuple[str, int]] = set()

    def need(wanted: str, before: int) -> None:
        if (wanted, before) in visited:
            return
        visited.add((wanted, before))
        for number in reversed(range(before)):
            node = statements[number][0]
            if wanted in _defined(node):
                needed.add(number)
                for used in _used(node):
                    changes_itself = used in _defined(node) and not isinstance(node, ast.ClassDef | ast.FunctionDef)
                    need(used, number if changes_itself else len(statements))
                return

    need(name, len(statements))
    return "\n\n".join(statements[number][1] for number in sorted(needed)) + "\n"


def _statements(cell: str) -> Iterator[tuple[ast.stmt, str]]:
    """Yield each top-level statement with its source. Cells that do not parse are skipped."""
    try:
        tree = ast.parse(cell)
    except SyntaxError:
        return
    lines = cell.splitlines()
    for node in tree.body:
        first = min([node.lineno, *(each.lineno for each in getattr(node, "decorator_list", []))])
        yield node, "\n".join(lines[first - 1 : node.end_lineno])


def _is_always_needed(node: ast.stmt) -> bool:
    """Whether this is a ``__future__`` or star import. These are always kept."""
    return isinstance(node, ast.ImportFrom) and (node.module == "__future__" or node.names[0].name == "*")


def _defined(node: ast.stmt) -> set[str]:
    if isinstance(node, ast.ClassDef | ast.FunctionDef):
        return {node.name}
    inside = list(ast.walk(node))
    names = {each.id for each in inside if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)}
    names |= {each.name for each in inside if isinstance(each, ast.ClassDef | ast.FunctionDef)}
    return names | {
        alias.asname or alias.name.partition(".")[0]
        for each in inside
        if isinstance(each, ast.Import | ast.ImportFrom)
        for alias in each.names
    }


def _used(node: ast.stmt) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}
