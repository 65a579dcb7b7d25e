"""Imports user-defined protocols and guarantees that the code hash in a run's results matches the code that runs.

A protocol is imported from a snapshot of its sources, never from cached bytecode, and is reloaded when a source file
changes. An experiment *pins* its snapshots, which disables reloading, and sends them to its worker processes, so edits
during a run have no effect.
"""

import importlib
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from hashlib import sha256
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final, NamedTuple

from consensus_bench.contract.sources import Source, sources_of

FILE_MODULE: Final = "consensus_bench_user_"
"""Name prefix of modules that are loaded by file path."""
CLOCK_SLACK_S: Final = 2
"""Worst-case resolution of file timestamps and of the process start time."""


class Snapshot(NamedTuple):
    """The module ``root`` and the user's modules that it imports."""

    root: str
    sources: dict[str, Source]

    def digest(self) -> str:
        """SHA-256 of the code, independent of the folder that holds it."""
        lines = sorted(
            f"{Path(source.path).name if name.startswith(FILE_MODULE) else name} {sha256(source.text).hexdigest()}"
            for name, source in self.sources.items()
        )
        return sha256("\n".join(lines).encode()).hexdigest()


_snapshots: dict[str, Snapshot] = {}
"""The loaded snapshots by target, which is a file path or module name as the user gave it."""
_pinned: list[str] = []


def load(target: str) -> ModuleType:
    """Import ``target`` from its pinned snapshot, or else from disk. Exceptions raised by the import propagate."""
    if is_pinned(target):
        return importlib.import_module(_snapshots[target].root)
    path = Path(target).resolve() if target.endswith(".py") else None
    root = f"{FILE_MODULE}{sha256(bytes(path)).hexdigest()[:12]}" if path else target
    known = _snapshots.get(target)
    if known and known.root == root and root in sys.modules and all(map(Source.is_current, known.sources.values())):
        return sys.modules[root]
    if not _pinned:
        _unload([name for name, source in _sources(_snapshots).items() if not source.is_current()])
    importlib.invalidate_caches()
    sources = sources_of(root, path)
    while True:
        if _may_be_stale(sources):
            _unload(sources)
        with _importing_from(sources):
            module = importlib.import_module(root)
        # Importing can reveal more modules: a file may extend sys.path or compute a module name.
        more = {name: source for name, source in sources_of(root, path).items() if name not in sources}
        sources |= more
        if not more:
            _snapshots[target] = Snapshot(root, sources)
            return module


def is_pinned(target: str) -> bool:
    """Whether ``target`` is imported from a pinned snapshot instead of from disk."""
    return target in _pinned and target in _snapshots


def record_program(target: str, digest: str) -> None:
    """Record the hash of a user's host program, as a snapshot without sources, so that experiments pin it too."""
    _snapshots[target] = Snapshot(digest, {})


def pinned_program(target: str) -> str:
    """Return the hash that the current experiment expects of a host program, or "" if it is not pinned."""
    return _snapshots[target].root if is_pinned(target) else ""


def snapshots() -> dict[str, Snapshot]:
    """Return the snapshots of all loaded targets."""
    return dict(_snapshots)


def pinned_snapshots() -> dict[str, Snapshot]:
    """Return the snapshots that the workers of the current experiment must pin."""
    return {target: snapshot for target, snapshot in _snapshots.items() if target in _pinned}


@contextmanager
def pinned(wanted: Mapping[str, Snapshot]) -> Iterator[None]:
    """Within the block, import the given targets from their snapshots, which may come from another machine."""
    sources = _sources(wanted)
    loaded = _sources(_snapshots)
    _unload([name for name, source in sources.items() if loaded.get(name) != source])
    _snapshots.update(wanted)
    _pinned.extend(wanted)
    try:
        with _importing_from(sources):
            yield
    finally:
        for target in wanted:
            _pinned.remove(target)


def _sources(of: Mapping[str, Snapshot]) -> dict[str, Source]:
    return {name: source for snapshot in of.values() for name, source in snapshot.sources.items()}


def _may_be_stale(sources: Mapping[str, Source]) -> bool:
    """Whether a module was imported without a snapshot and a source file has changed since the process started."""
    if not (sources.keys() & sys.modules.keys()) - _sources(_snapshots).keys():
        return False
    import psutil

    started = psutil.Process().create_time() - CLOCK_SLACK_S
    files = (Path(source.path).stat() for source in sources.values() if source.path)
    return any(max(file.st_mtime, file.st_ctime) >= started for file in files)


def _unload(names: Collection[str]) -> None:
    """Unload these modules. Snapshots that contain one of them are dropped, and their other modules unloaded too."""
    for name in names:
        module = sys.modules.pop(name, None)
        parent, _, child = name.rpartition(".")
        if module is not None and getattr(sys.modules.get(parent), child, None) is module:
            delattr(sys.modules[parent], child)
    affected = [target for target, snapshot in _snapshots.items() if not snapshot.sources.keys().isdisjoint(names)]
    if affected:
        _unload(_sources({target: _snapshots.pop(target) for target in affected}))


class _Finder:
    """Finds modules whose text is in memory."""

    def __init__(self, sources: Mapping[str, Source]) -> None:
        self._sources = sources

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> ModuleSpec | None:
        source = self._sources.get(name)
        if source is None:
            return None
        spec = ModuleSpec(name, _Loader(name, source), origin=source.path or None)
        spec.has_location = bool(source.path)
        spec.submodule_search_locations = None if source.folders is None else list(source.folders)
        return spec


class _Loader(SourceFileLoader):
    def __init__(self, name: str, source: Source) -> None:
        super().__init__(name, source.path)
        self._text = source.text

    def get_code(self, fullname: str) -> CodeType:
        return compile(self._text, self.path, "exec", dont_inherit=True)


@contextmanager
def _importing_from(sources: Mapping[str, Source]) -> Iterator[None]:
    finder = _Finder(sources)
    sys.meta_path.insert(0, finder)
    try:
        yield
    finally:
        sys.meta_path.remove(finder)
