"""Finds the number of processor cores that this process may use."""

from __future__ import annotations

import math
import os
import sys
from pathlib import Path
from typing import Final

_CGROUP: Final = Path("/sys/fs/cgroup")


def usable_cores() -> int:
    """The number of cores within the process's CPU affinity and its container's quota."""
    cores = os.cpu_count() or 1
    if sys.platform == "linux":
        cores = len(os.sched_getaffinity(0))
    return min(cores, _quota() or cores)


def _quota() -> int | None:
    """The quota of the cgroup in cores, rounded up, or None if it has none."""
    try:
        if (_CGROUP / "cpu.max").exists():
            quota_us, period_us = map(int, (_CGROUP / "cpu.max").read_bytes().split())
        else:  # cgroup v1
            quota_us = int((_CGROUP / "cpu/cpu.cfs_quota_us").read_bytes())
            period_us = int((_CGROUP / "cpu/cpu.cfs_period_us").read_bytes())
    except (OSError, ValueError):  # no container, or "max"
        return None
    return math.ceil(quota_us / period_us) if quota_us > 0 else None
