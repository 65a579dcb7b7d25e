"""Converts a protocol class from a notebook, script or module to a spec: its registered name or ``FILE.py:CLASS``.

Runs refer to protocols by file, so that workers can load them and the run can be repeated. A class from a notebook has
no file, so its definition and dependencies are written to one. A file is used only if it reproduces the class.
Otherwise, the class itself runs in this process (in_memory.py).
"""

import ast
import re
import symtable
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from hashlib import sha256
from importlib import import_module
from logging import Handler, Logger
from pathlib import Path
from types import ModuleType
from typing import Final

from consensus_bench.contract import ConfigError, Replica, user_code
from consensus_bench.contract.registry import GROUPED, registered_name
from consensus_bench.folder.files import RUNS
from consensus_bench.inputs.manual import with_installed_examples
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.in_memory import IN_MEMORY, hold
from consensus_bench.lab.object_equality import Imported, alike, common_values

CLASSES: Final = RUNS / "protocols"
"""The folder for classes that were extracted from a notebook or script."""
_WORK: Final = frozenset(
    {"compare", "throughput", "failover", "elections", "study", "plan", "soak", "explore", "liveness", "run_live"}
    | {"get_ipython", "input", "write", "write_text", "write_bytes"}
)
"""Calls that must not be repeated, although their result may be assigned to a name."""
_REPEATABLE: Final = frozenset(
    {"append", "extend", "insert", "add", "update", "setdefault", "sort"}
    | {"print", "pprint", "flush", "log", "debug", "info", "warn", "warning", "error", "exception", "critical"}
)
"""Calls that only fill a container or print, although their result is not used."""
_STREAM_WRITES: Final = ("sys.stdout.write", "sys.stderr.write")
_first_imports: dict[tuple[str, str], ModuleType] = {}
"""By module and code hash. A later import differs from the first if a data file that it reads has changed."""
_is_checking: Final = ContextVar("is_checking", default=False)
"""Whether ``reproduces`` is importing a file."""


def spec_of(protocol: object) -> str:
    """The registered name or ``path/to/file.py:ClassName`` of ``protocol``. A string is such a name already."""
    spec = saved_spec(protocol)
    return spec_in_memory(protocol.__name__, protocol) if isinstance(protocol, type) and not spec else spec


def saved_spec(protocol: object) -> str:
    """Like ``spec_of``, but return "" for a class that no file reproduces."""
    if isinstance(protocol, str):
        return with_installed_examples(protocol)
    if not (isinstance(protocol, type) and issubclass(protocol, Replica)):
        raise ConfigError(f"protocols: {protocol!r} is neither a name nor a subclass of Replica")
    name = protocol.__name__
    if registered := registered_name(protocol):
        return registered
    if protocol.__module__ == "__main__":
        spec = save_definition(CLASSES, name, definition_of(name, _main_sources())) if name.isidentifier() else ""
    else:
        module = protocol.__module__
        spec = f"{getattr(sys.modules.get(module), '__file__', _loaded_files().get(module, ''))}:{name}"
    is_shipped = protocol.__module__.startswith("consensus_bench.") and "<locals>" not in protocol.__qualname__
    return spec if is_shipped or reproduces(spec, protocol) else ""


def spec_in_memory(name: str, value: object) -> str:
    """Return a spec by which only this process can load ``value``, and warn of that."""
    warn_once(
        f"{name} cannot be rebuilt from its source, so it runs in this process only and its runs are never reused; for "
        "parallel, repeatable runs, define it at the top level of a file, and vary it only through options or arguments"
    )
    name = re.sub(r"[^\w.-]", "_", name)
    return save_definition(RUNS / IN_MEMORY, name, hold(name, value))


def reproduces(spec: str, live: object) -> bool:
    """Whether a worker that loads ``spec`` gets the equal of ``live``. A spec without a name is a whole module."""
    target, _, name = spec.rpartition(":")
    if _is_checking.get():  # end that import, which would do its work and be imported again
        raise ImportError(f"{target} runs a protocol when it is imported")
    with _is_checking.set(True), suppress(Exception, SystemExit), _silenced():  # the import may fail in any way
        snapshot = _snapshot_of(target)
        module = _Copy(target, snapshot).root
        first = _first_imports.setdefault((snapshot.root, snapshot.digest()), module)
        return all(alike(live, getattr(each, name) if name else each) for each in {module, first})
    return False


def expire_imports() -> None:
    """Let a new command import the user's modules again, because they may read a file or the environment.

    A module that the user's program has imported itself stays as it is.
    """
    if user_code.pinned_snapshots():  # a command is running
        return
    for name in _loaded_files():
        module = sys.modules.get(name)
        if type(getattr(module, "__loader__", None)).__module__ == user_code.__name__:
            del sys.modules[name]
            parent, _, child = name.rpartition(".")
            if getattr(sys.modules.get(parent), child, None) is module:
                delattr(sys.modules[parent], child)
    _values_digest.cache_clear()
    _two_imports.cache_clear()


def _loaded_files() -> dict[str, str]:
    """Return the path of each of the user's modules that was ever loaded, by its name."""
    return {name: source.path for each in user_code.snapshots().values() for name, source in each.sources.items()}


def values_digest(spec: str) -> str:
    """SHA-256 over the values that a user's class or process uses, or "" if ``spec`` names none.

    The same text can take other values from the script's arguments, the environment or a file.
    """
    target, _, name = spec.removesuffix(GROUPED).rpartition(":")
    return _values_digest(user_code.load(target), target, name) if target in user_code.snapshots() else ""


@cache
def _values_digest(loaded: ModuleType, target: str, name: str) -> str:
    with suppress(Exception, SystemExit), _silenced():  # a module may refuse a second import
        folder = str(Path(loaded.__file__ or "").parent)  # shards may run from different ones
        one, other = (each.imported(name) for each in _two_imports(loaded, target))
        values = [each.removeprefix(folder) if isinstance(each, str) else each for each in common_values(one, other)]
        return sha256(ascii(values).encode()).hexdigest()
    return ""


@cache
def _two_imports(_loaded: ModuleType, target: str) -> list[_Copy]:
    """Return new imports, because a run may have changed the values of the ``_loaded`` module."""
    return [_Copy(target, user_code.snapshots()[target]) for _ in range(2)]


@contextmanager
def _silenced() -> Iterator[None]:
    """Discard what is printed. The streams stay the same objects, because the user's code and loggers may hold them."""
    from unittest.mock import patch

    with ExitStack() as stack:
        for stream in (sys.stdout, sys.stderr):
            if hasattr(stream, "__dict__"):  # it may be None
                stack.enter_context(patch.object(stream, "write", len))
        yield


def _snapshot_of(target: str) -> user_code.Snapshot:
    """Load ``target``, but keep the modules that the live object reads, so that a later ``import`` still finds them."""
    before = dict(sys.modules)
    user_code.load(target)
    snapshot = user_code.snapshots()[target]
    for name in snapshot.sources.keys() & before.keys() - {snapshot.root}:
        sys.modules[name] = before[name]
        parent, _, child = name.rpartition(".")
        if parent in before:
            setattr(before[parent], child, before[name])
    return snapshot


class _Copy:
    """A new import of ``target`` and the user's modules, which neither the user nor a run can have changed."""

    def __init__(self, target: str, snapshot: user_code.Snapshot) -> None:
        self._target = target
        self._snapshot = snapshot
        self._modules: dict[str, ModuleType] = {}
        with self._active():
            self.root = import_module(snapshot.root)

    def imported(self, name: str) -> Imported:
        with self._active():
            return Imported(getattr(self.root, name), self._snapshot.sources, self._active)

    @contextmanager
    def _active(self) -> Iterator[None]:
        """Let each import of one of the user's modules find this copy's, or else add to them."""
        loaded = self._swap(self._modules)
        try:
            with user_code.pinned({self._target: self._snapshot}), _without_repeated_output():
                yield
        finally:
            self._modules = self._swap(loaded)

    def _swap(self, modules: Mapping[str, ModuleType]) -> dict[str, ModuleType]:
        before = {name: sys.modules.pop(name) for name in self._snapshot.sources if name in sys.modules}
        sys.modules.update(modules)
        return before


@contextmanager
def _without_repeated_output() -> Iterator[None]:
    """Register no exit functions. Add log handlers only where the earlier ones were removed first."""
    from unittest.mock import patch

    added: list[Handler] = []

    def add_handler(logger: Logger, handler: Handler) -> None:
        if all(each in added for each in logger.handlers):
            logger.handlers.append(handler)
            added.append(handler)

    with patch.object(Logger, "addHandler", add_handler), patch("atexit.register", lambda call, *_, **__: call):
        yield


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
    with suppress(OSError, UnicodeError):
        return [Path(getattr(main, "__file__", None) or "").read_text(encoding="utf-8")]
    return []


def definition_of(name: str, cells: Sequence[str]) -> str:
    """Extract the statements in ``cells`` that define ``name`` and the names that it uses, in their original order.
    Statements that only mutate an object, such as ``table[key] = 1``, or that would repeat work are left out."""
    statements = [found for cell in cells for found in _statements(cell)]
    functions = {each.name: each for node, _ in statements for each in ast.walk(node) if type(each) is ast.FunctionDef}
    statements = [(node, text) for node, text in statements if not _does_work(node, functions)]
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
    texts = [statements[number][1] for number in sorted(needed)]
    return "\n\n".join(sorted(texts, key=lambda text: not text.startswith("from __future__"))) + "\n"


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


def _does_work(node: ast.AST, functions: Mapping[str, ast.FunctionDef], *, in_call: bool = False) -> bool:
    """Whether ``node`` is a loop or has an effect beyond defining names, also through the user's ``functions``."""
    match node:
        case ast.FunctionDef() | ast.Lambda() | ast.ClassDef():
            return False
        case ast.For() | ast.While() | ast.Await() if not in_call:
            return True
        case ast.Expr(ast.Call(called, arguments)) if ast.unparse(called) in _STREAM_WRITES:
            return any(_does_work(each, functions, in_call=in_call) for each in arguments)
        case ast.Expr(ast.Call(called)) if ast.unparse(called).rpartition(".")[2] not in _REPEATABLE:
            return True
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            body = functions[name].body if name in functions else []
            others = {other: function for other, function in functions.items() if other != name}
            if name in _WORK or any(_does_work(each, others, in_call=True) for each in body):
                return True
    return any(_does_work(each, functions, in_call=in_call) for each in ast.iter_child_nodes(node))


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
    """The names in ``node``, without parameters and local variables."""
    outer: set[str] = set()
    scopes = [symtable.symtable(ast.unparse(node), "", "exec")]
    while scopes:
        scope = scopes.pop()
        scopes += scope.get_children()
        is_function = isinstance(scope, symtable.Function)
        outer |= {each.get_name() for each in scope.get_symbols() if each.is_global() or not is_function}
    return outer & {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}
