"""Finds the etcd binary and translates protocol options into its flags."""

import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options

ETCD: Final = "etcd"
MODEL: Final = "raft-etcd"
"""The simulated counterpart of etcd."""
OPTIONS: Final = ("heartbeat_ms", "election_timeout_ms", "replica_timeouts_ms", "pre_vote")
_INSTALL: Final = "install it (`apt install etcd-server` or `conda install -c conda-forge etcd`) or give --etcd PATH"
_MAX_ELECTION_MS: Final = 50_000


class Binary(NamedTuple):
    """An etcd executable."""

    path: str
    version: str


def find_etcd(given: str | None = None) -> Binary:
    """Return the binary at ``given`` or on PATH. Raise ``ConfigError`` unless it is etcd 3.4 or later."""
    path = shutil.which(given or ETCD)
    if path is None:
        raise ConfigError(f"{f'--etcd {given}: no such executable' if given else 'etcd is not on PATH'}; {_INSTALL}")
    try:
        output = subprocess.run([path, "--version"], input=b"", capture_output=True, timeout=30, env=environment())
    except (OSError, subprocess.SubprocessError) as error:
        raise ConfigError(f"{path} does not run: {error}") from error
    match = re.search(r"etcd Version: ((\d+)\.(\d+)\S*)", output.stdout.decode(errors="replace"))
    if match is None or (int(match[2]), int(match[3])) < (3, 4):
        raise ConfigError(f"{path} is not etcd 3.4 or later; {_INSTALL}")
    return Binary(path, match[1])


def environment() -> dict[str, str]:
    """Return the environment without etcd's settings, which could point a member at the user's own cluster or data."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("ETCD_") or name == "ETCD_UNSUPPORTED_ARCH"
    }


def option_flags(given: Mapping[str, Any], size: int, member: int = 0) -> dict[str, Any]:
    """Return a member's flags for options of ``raft-etcd``. Raise ``ConfigError`` if etcd cannot honour them."""
    model = find_protocol(MODEL)
    options: Any = make_options(model, dict(given), size)
    for name in given:
        if name not in OPTIONS and getattr(options, name) != getattr(model.options_type(), name):
            raise ConfigError(f"option '{name}' cannot be set for etcd: choose from {', '.join(OPTIONS)}")
    heartbeat = options.heartbeat_ms
    low, high = options.of_replica(member).election_timeout_ms
    if heartbeat % 1 or low % 1:
        raise ConfigError("etcd takes heartbeat_ms and election_timeout_ms in whole milliseconds")
    if high != 2 * low:
        raise ConfigError(f"etcd draws its election timeout from T to 2T: give election_timeout_ms={low:g},{2 * low:g}")
    if not 5 * heartbeat <= low <= _MAX_ELECTION_MS:
        raise ConfigError(
            f"etcd needs an election timeout from 5 heartbeats ({5 * heartbeat:g} ms) to {_MAX_ELECTION_MS} ms, "
            f"not {low:g}"
        )
    return {
        "heartbeat-interval": int(heartbeat),
        "election-timeout": int(low),
        "pre-vote": str(options.pre_vote).lower(),
    }
