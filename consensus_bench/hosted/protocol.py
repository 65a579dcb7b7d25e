"""Creates the protocol class of a host: a shipped one, with its library at any version, or ``exec:PATH``."""

import os
import re
import sys
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, HandOver, Message, Snapshot, user_code
from consensus_bench.contract.errors import HostError
from consensus_bench.contract.replica import Implementation
from consensus_bench.contract.values import handler_name
from consensus_bench.files.reading import path_exists
from consensus_bench.hosted.build import SOURCES, Recipe, built, manifest_of
from consensus_bench.hosted.conformance import check_conformance
from consensus_bench.hosted.options import options_type
from consensus_bench.hosted.process import Process
from consensus_bench.hosted.replica import Durable, Hosted, Packet, SnapshotPacket
from consensus_bench.hosted.snapshot_status import ReportsSnapshots, SnapshotReceived
from consensus_bench.hosted.wire import Description

_VERSION: Final = re.compile(r"v?(\d+\.\d+\.\d+[\w.+-]*)")
_BY_FEATURE: Final[dict[str, type[Message]]] = {
    "snapshots": Snapshot,
    "transfer": HandOver,
    "snapshot_status": SnapshotReceived,
}


class _Host:
    """A host's program and its current process. ``locate`` returns the program and its library's version, if known.

    If the user can edit the program, ``target`` is the name under which experiments pin its hash.
    """

    def __init__(self, name: str, target: str, locate: Callable[[], tuple[Path, str]]) -> None:
        self._name = name
        self._target = target
        self._locate = locate
        self._process: Process | None = None
        self._running = ""  # the hash of the program in that process
        self._checked: Implementation | None = None

    def process(self) -> Process:
        """Return the running process, or start one."""
        pinned = user_code.pinned_program(self._target)
        if self._process is None or not self._process.close.alive or pinned not in ("", self._running):
            program, _ = self._locate()
            self._running = _digest(program)
            if pinned not in ("", self._running):
                raise HostError(f"host {self._name}: its code changed during the run; repeat the command")
            self._process = Process(self._name, [*([sys.executable] if program.suffix == ".py" else []), str(program)])
        return self._process

    def stop(self) -> None:
        """End the process, if there is one. The next use starts another."""
        if self._process:
            self._process.close()

    def implementation(self, protocol: type[Hosted]) -> Implementation:
        """Build the program if necessary, and check its conformance if it has changed."""
        if self._checked and self._checked.sha256 == user_code.pinned_program(self._target):
            return self._checked
        program, version = self._locate()
        digest = _digest(program)
        if self._checked is None or self._checked.sha256 != digest:
            if digest != self._running:
                self._process = None
            check_conformance(protocol)
            description = self.process().description
            self._checked = Implementation(description.library, version or description.version, digest)
        if self._target:
            user_code.record_program(self._target, digest)
        return self._checked


_users_hosts: Final[list[_Host]] = []


def stop_users_hosts() -> None:
    """End the processes of all ``exec:PATH``. They may have loaded files that have changed since."""
    for host in _users_hosts:
        host.stop()


def _digest(program: Path) -> str:
    try:
        status = program.stat()
        return _hash(program, (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns))
    except OSError as error:
        raise HostError(f"host {program}: cannot be read: {error.strerror}") from error


@cache
def _hash(program: Path, _stamp: object) -> str:
    return sha256(program.read_bytes()).hexdigest()


def find_hosted(spec: str) -> type[Hosted]:
    """Resolve ``exec:PATH``, ``lib-NAME``, ``lib-NAME@VERSION`` or ``lib-NAME@FOLDER``. Nothing is built yet."""
    try:
        return _find(spec)
    except OSError as error:
        raise ConfigError(f"protocol '{spec}': the path cannot be read: {error.strerror}") from error


def _path(text: str) -> Path:
    return Path(os.path.expanduser(text)).absolute()  # noqa: PTH111 - pathlib raises for the ~ of an unknown user


def _find(spec: str) -> type[Hosted]:
    if spec.startswith("exec:"):
        program = _path(spec.removeprefix("exec:"))
        if pinned := user_code.pinned_program(spec):
            return _users(spec, program, pinned)
        if not (path_exists(program) and program.is_file()):
            raise ConfigError(f"protocol '{spec}': there is no file {spec.removeprefix('exec:')}")
        if not os.access(program, os.R_OK if program.suffix == ".py" else os.R_OK | os.X_OK):
            raise ConfigError(f"protocol '{spec}': the file must be readable and executable: use chmod +rx")
        return _users(spec, program, _digest(program))
    name, at, wanted = spec.partition("@")
    if not at or _VERSION.fullmatch(wanted):
        return _shipped(spec, None)
    checkout = _path(wanted)
    manifest = manifest_of(name.removeprefix("lib-"))
    if not (wanted and path_exists(checkout / manifest) and (checkout / manifest).is_file()):
        raise ConfigError(f"protocol '{spec}': expected a version such as 1.2.3, or a folder with {manifest}")
    return _shipped(spec, checkout)


@cache
def _shipped(spec: str, checkout: Path | None) -> type[Hosted]:
    name, _, wanted = spec.partition("@")
    folder = name.removeprefix("lib-")
    description = msgspec.json.decode((SOURCES / folder / "host.json").read_bytes(), type=Description)
    recipe = Recipe(folder, description.library, "" if checkout else wanted.removeprefix("v"), checkout)
    return _define(name, spec, description, _Host(name, spec if checkout else "", lambda: built(recipe)))


@cache
def _users(spec: str, program: Path, _sha256: str) -> type[Hosted]:
    name = re.sub(r"[^\w.+-]+", "-", program.stem).strip("_.+-") or "host"
    host = _Host(name, spec, lambda: (program, ""))
    _users_hosts.append(host)
    try:
        return _define(name, spec, host.process().description, host)
    except (TypeError, msgspec.ValidationError) as error:
        host.process().close()
        raise HostError(f"host {name}: invalid description: {error}") from error


def _define(name: str, spec: str, description: Description, host: _Host) -> type[Hosted]:
    for field in ("forwards", "snapshot_messages"):
        if unknown := set(getattr(description, field)) - set(description.messages):
            raise TypeError(f"{field}: {min(unknown)} is not among the messages")
    reports_snapshots = "snapshot_status" in description.features
    if reports_snapshots and not description.snapshot_messages:
        raise TypeError("the feature snapshot_status needs snapshot_messages")
    base = ReportsSnapshots if reports_snapshots else Hosted
    of_features = [message for feature, message in _BY_FEATURE.items() if feature in description.features]
    # Each message type has its own class, because random schedules treat types differently.
    packets: dict[str, Any] = {
        kind: msgspec.defstruct(
            kind,
            [],
            bases=(SnapshotPacket if kind in description.snapshot_messages else Packet,),
            module=__name__,
            namespace={"is_request": kind in description.forwards},
        )
        for kind in description.messages
    }
    if reserved := [kind for kind, packet in packets.items() if hasattr(base, handler_name(packet))]:
        raise TypeError(f"the message type {reserved[0]} is reserved; rename it, for example to Msg{reserved[0]}")
    members = {
        "__slots__": (),
        "__module__": __name__,
        "__doc__": description.about.strip() or f"{description.library}, run by a host program.",
        "name": name,
        "host_spec": spec,
        "adopts": description.adopts,
        "exempt_from": description.exempt_from,
        "options_type": options_type(description),
        "packets": packets,
        "messages": (*packets.values(), Durable, *of_features),
        "process": host.process,
        "implementation": classmethod(host.implementation),
    }
    return type(name, (base,), members | {handler_name(packet): base.on_packet for packet in packets.values()})
