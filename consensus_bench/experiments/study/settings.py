"""The settings of a study."""

from __future__ import annotations

import re
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError


class StudyOptions(msgspec.Struct, frozen=True, kw_only=True):
    """A study, and where to run it. ``data`` holds the base scenario, ``vary``, ``points`` and ``sample``."""

    data: dict[str, Any]
    jobs: int = 0
    out: str = ""
    shard: tuple[int, int] = (1, 1)
    dask: str = ""


def parse_shard(text: str | None, out: str | None) -> tuple[int, int]:
    """Parse ``I/N``."""
    if text is None:
        return 1, 1
    match = re.fullmatch(r"(\d+)/(\d+)", str(text))
    if match is None or not 1 <= int(match[1]) <= int(match[2]):
        raise ConfigError(f"--shard {text}: expected I/N with I between 1 and N, such as 2/3")
    if not out:
        raise ConfigError(f"--shard {text}: requires --out DIR; the shards may share one folder")
    return int(match[1]), int(match[2])
