"""The provenance of results: source hash, git commit and library versions."""

import platform
import subprocess
import sys
from collections.abc import Iterable, Mapping
from functools import cache
from hashlib import sha256
from importlib.metadata import version
from typing import Any
from uuid import uuid4

import msgspec

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.contract.registry import find_protocol, registered_name, user_digest
from consensus_bench.contract.user_code import FILE_MODULE, Snapshot, snapshots
from consensus_bench.fast.loader import PACKAGE, engine_name
from consensus_bench.lab.hashed_code import EVERY_RUN, hash_modules
from consensus_bench.lab.patches import patches_of
from consensus_bench.lab.user_protocols import values_digest
from consensus_bench.scenario.resolve import Setup
from consensus_bench.simulation.process_loading import find_process

_LIBRARIES = ("simpy", "numpy", "msgspec", "pyarrow")


def code_hash(setup: Setup) -> str:
    """SHA-256 over the source code and the input data that determine the results."""
    matrix = (setup.topology.sites, setup.topology.columns, setup.topology.values)
    sources = sources_hash(entry.spec for entry in setup.entries)
    inputs = [*map(process_digest, setup.scenario.processes), *([setup.replay.file_digest] if setup.replay else [])]
    return sha256("\n".join([sources, repr(matrix), *inputs]).encode()).hexdigest()


def specs_of(setup: Setup) -> list[str]:
    """Return the protocols and processes that ``setup`` runs."""
    return [*(entry.spec for entry in setup.entries), *setup.scenario.processes]


def process_snapshots(specs: Iterable[str]) -> dict[str, Snapshot]:
    """Return the source code of the user's SimPy processes in ``specs``. The shipped examples are omitted."""
    targets = set()
    for spec in specs:
        find_process(spec)
        targets.add(spec.rpartition(":")[0])
    return {target: snapshot for target, snapshot in snapshots().items() if target in targets}


def process_digest(spec: str) -> str:
    """Identify a user's SimPy process by its function name, source hash and values, independently of its folder."""
    return process_source_digest(spec) + values_digest(spec)


def process_source_digest(spec: str) -> str:
    """Like ``process_digest``, but without the values."""
    sources = [snapshot.digest() for snapshot in process_snapshots([spec]).values()]
    return " ".join([spec.rpartition(":")[2], *sources])


def protocol_digest(spec: str) -> str:
    """Identify a user's protocol by its sources and the values that it uses. It is "" for a shipped one."""
    return user_digest(spec) + values_digest(spec)


def trace_manifest(setup: Setup) -> dict[str, Any]:
    """The ``trace`` entry of the manifest, or nothing for a synthetic workload."""
    if (replay := setup.replay) is None:
        return {}
    return {"trace": {"sha256": replay.file_digest, "rows": replay.file_rows, "used_rows": replay.main.rows}}


def sources_hash(protocols: Iterable[str | type[Replica]]) -> str:
    """SHA-256 over ``package_hash``, and the sources of ``protocols`` and of the user's modules that they import."""
    if _package_on_disk() != package_hash():
        raise ConfigError("consensus-bench or a shipped protocol was edited after its import; restart Python")
    specs = [_spec(protocol) for protocol in protocols]
    digests = sorted({protocol_digest(spec) for spec in specs} - {""})
    if any(patches_of(specs)):  # no source describes these runs, so they must never be reused
        digests.append(uuid4().hex)
    return sha256(" ".join([package_hash(), *digests]).encode()).hexdigest()


def _spec(protocol: str | type[Replica]) -> str:
    if isinstance(protocol, str):
        return protocol
    if protocol.host_spec and (spec := registered_name(protocol)):
        return spec
    module = protocol.__module__
    return f"{sys.modules[module].__file__ if module.startswith(FILE_MODULE) else module}:{protocol.__name__}"


@cache
def package_hash() -> str:
    """SHA-256 over the code that determines every run, shipped protocols included, as this process first read it."""
    return _package_on_disk()


def _package_on_disk() -> str:
    return hash_modules(EVERY_RUN)


def code_state(setup: Setup) -> dict[str, Any]:
    """The ``code`` entry of the manifest."""
    return code_state_of(code_hash(setup)) | hosts_state({entry.label: entry.spec for entry in setup.entries})


def hosts_state(specs: Mapping[str, str]) -> dict[str, Any]:
    """The ``hosts`` part of ``code``: the library, version and hash behind each label in ``specs`` that has a host."""
    hosts = {label: found for label, spec in specs.items() if (found := find_protocol(spec).implementation())}
    return {"hosts": msgspec.to_builtins(hosts)} if hosts else {}


def code_state_of(sha256: str) -> dict[str, Any]:
    """The ``code`` entry for a given hash. ``commit`` and ``dirty`` are None outside a checkout of this project."""
    commit, dirty = _git()
    release = version("consensus-bench")
    return {"version": release, "commit": commit, "dirty": dirty, "sha256": sha256, "engine": engine_name()}


def _git() -> tuple[str | None, bool | None]:
    def git(*arguments: str) -> str:
        command = ["git", "-C", str(PACKAGE), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=10).stdout.strip()

    try:
        git("ls-files", "--error-unmatch", "__init__.py")  # fails inside another project's repository
        return git("rev-parse", "HEAD"), bool(git("status", "--porcelain", "--", "..", ":!../results"))
    except OSError, subprocess.SubprocessError:
        return None, None


def versions() -> dict[str, str]:
    """The versions of Python and of the libraries that affect results."""
    return {"python": platform.python_version(), **{name: version(name) for name in _LIBRARIES}}
