"""Creates the protocol class of a host: a shipped one, with its library at any version, or ``exec:PATH``."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, HandOver, Message, Snapshot
from consensus_bench.contract.errors import HostError
from consensus_bench.contract.replica import Implementation
from consensus_bench.contract.values import handler_name
from consensus_bench.hosted.build import SOURCES, Recipe, built
from consensus_bench.hosted.conformance import check_conformance
from consensus_bench.hosted.options import options_type
from consensus_bench.hosted.process import Process
from consensus_bench.hosted.replica import Durable, Hosted, Packet
from consensus_bench.hosted.wire import Description

_VERSION: Final = re.compile(r"v?(\d+\.\d+\.\d+[\w.+-]*)")
_ADMIN: Final[dict[str, type[Message]]] = {"snapshots": Snapshot, "transfer": HandOver}


class _Host:
    """A host's program and its current process. ``locate`` returns the program and its library's version, if known."""

    def __init__(self, name: str, locate: Callable[[], tuple[Path, str]]) -> None:
        self._name, self._locate = name, locate
        self._program: Path | None = None
        self._process: Process | None = None
        self._checked: Implementation | None = None

    def process(self) -> Process:
        """Return the running process, or start one."""
        if self._process is None or not self._process.close.alive:
            self._program = self._program or self._locate()[0]
            interpreter = [sys.executable] if self._program.suffix == ".py" else []
            self._process = Process(self._name, [*interpreter, str(self._program)])
        return self._process

    def implementation(self, protocol: type[Hosted]) -> Implementation:
        """Build the program if necessary, and check its conformance if it has changed."""
        self._program, version = self._locate()
        digest = _digest(self._program, _stamp(self._program))
        if self._checked is None or self._checked.sha256 != digest:
            if self._checked is not None:
                self._process = None
            check_conformance(protocol)
            description = self.process().description
            self._checked = Implementation(description.library, version or description.version, digest)
        return self._checked


def _stamp(program: Path) -> tuple[int, ...]:
    status = program.stat()
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


@cache
def _digest(program: Path, _stamp: object) -> str:
    return sha256(program.read_bytes()).hexdigest()


def find_hosted(spec: str) -> type[Hosted]:
    """Resolve ``exec:PATH``, ``lib-NAME``, ``lib-NAME@VERSION`` or ``lib-NAME@FOLDER``. Nothing is built yet."""
    if spec.startswith("exec:"):
        program = Path(spec.removeprefix("exec:")).expanduser().absolute()
        if not program.is_file():
            raise ConfigError(f"protocol '{spec}': there is no file {spec.removeprefix('exec:')}")
        if not os.access(program, os.R_OK if program.suffix == ".py" else os.R_OK | os.X_OK):
            raise ConfigError(f"protocol '{spec}': the file must be readable and executable: use chmod +rx")
        return _users(spec, program, _digest(program, _stamp(program)))
    _, at, wanted = spec.partition("@")
    if not at or _VERSION.fullmatch(wanted):
        return _shipped(spec, None)
    checkout = Path(wanted).expanduser().absolute()
    if not (wanted and any((checkout / name).is_file() for name in ("go.mod", "Cargo.toml"))):
        raise ConfigError(f"protocol '{spec}': expected a version such as 1.2.3, or a folder with go.mod or Cargo.toml")
    return _shipped(spec, checkout)


@cache
def _shipped(spec: str, checkout: Path | None) -> type[Hosted]:
    name, _, wanted = spec.partition("@")
    folder = name.removeprefix("lib-")
    description = msgspec.json.decode((SOURCES / folder / "host.json").read_bytes(), type=Description)
    recipe = Recipe(folder, description.library, "" if checkout else wanted.removeprefix("v"), checkout)
    return _define(name, spec, description, _Host(name, lambda: built(recipe)))


@cache
def _users(spec: str, program: Path, _digest: str) -> type[Hosted]:
    name = re.sub(r"[^\w.+-]+", "-", program.stem).strip("_.+-") or "host"
    host = _Host(name, lambda: (program, ""))
    try:
        return _define(name, spec, host.process().description, host)
    except (TypeError, msgspec.ValidationError) as error:
        host.process().close()
        raise HostError(f"host {name}: invalid description: {error}") from error


def _define(name: str, spec: str, description: Description, host: _Host) -> type[Hosted]:
    if unknown := set(description.forwards) - set(description.messages):
        raise TypeError(f"forwards: {min(unknown)} is not among the messages")
    # Each message type has its own class, because random schedules treat types differently.
    packets: dict[str, Any] = {
        kind: msgspec.defstruct(
            kind, [], bases=(Packet,), module=__name__, namespace={"is_request": kind in description.forwards}
        )
        for kind in description.messages
    }
    if reserved := [kind for kind, packet in packets.items() if hasattr(Hosted, handler_name(packet))]:
        raise TypeError(f"the message type {reserved[0]} is reserved; rename it, for example to Msg{reserved[0]}")
    members = {
        "__slots__": (),
        "__module__": __name__,
        "__doc__": description.about or f"{description.library}, run by a host program.",
        "name": name,
        "host_spec": spec,
        "adopts": description.adopts,
        "exempt_from": description.exempt_from,
        "options_type": options_type(description),
        "packets": packets,
        "messages": (*packets.values(), Durable, *(_ADMIN[each] for each in _ADMIN if each in description.features)),
        "process": host.process,
        "implementation": classmethod(host.implementation),
    }
    return type(name, (Hosted,), members | {handler_name(packet): Hosted.on_packet for packet in packets.values()})
