"""Gives the paths among a command's settings forward slashes, so that what Windows saves also runs elsewhere."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.contract.files import forward_slashes

_PATH_KEY: Final = re.compile(
    r"topology|protocols?|process(es)?|prices|preset|workload(\.preset|\.name)?|profile(\.base|\.sites\..+)?"
)


def with_portable_paths(value: Any, key: str = "") -> Any:
    """Convert ``value``, which is all settings or the one with this dotted ``key``. Other text stays as it is."""
    if isinstance(value, Mapping):
        prefix = "" if key in ("", "vary", "points") else f"{key}."
        return {name: with_portable_paths(item, f"{prefix}{name}") for name, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(with_portable_paths(item, key) for item in value)
    return forward_slashes(value) if isinstance(value, str) and _PATH_KEY.fullmatch(key) else value
