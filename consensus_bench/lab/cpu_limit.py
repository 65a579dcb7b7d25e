"""Finds the number of processor cores that this process may use, and so the number of workers."""

import math
import os
import sys
from pathlib import Path
from typing import Final

_CGROUP: Final = Path("/sys/fs/cgroup")
MAX_WINDOWS_PROCESSES: Final = 61
"""The limit of ``ProcessPoolExecutor`` on Windows."""


def cores() -> int:
    """The number of cores within the process's CPU affinity and its container's quota."""
    count = os.process_cpu_count() or 1
    return min(count, _quota() or count)


def pool_size(jobs: int, tasks: int) -> int:
    """The number of worker processes for ``tasks`` runs. ``jobs=0`` means one per core."""
    size = min(jobs or cores(), tasks)
    return min(size, MAX_WINDOWS_PROCESSES) if sys.platform == "win32" else size


def _quota() -> int | None:
    """The quota of the cgroup in cores, rounded up, or None if it has none."""
    try:
        if (_CGROUP / "cpu.max").exists():
            quota_us, period_us = map(int, (_CGROUP / "cpu.max").read_bytes().split())
        else:  # cgroup v1
            quota_us = int((_CGROUP / "cpu/cpu.cfs_quota_us").read_bytes())
            period_us = int((_CGROUP / "cpu/cpu.cfs_period_us").read_bytes())
    except OSError, ValueError:  # no container, or "max"
        return None
    return math.ceil(quota_us / period_us) if quota_us > 0 else None
