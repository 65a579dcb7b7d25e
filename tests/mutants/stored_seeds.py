"""Remembers which seed exposes each bug, so that tests do not search for it on every run.

If a change to a protocol or scheduler invalidates a stored seed, the test searches again and only gets slower. To store
the new seeds in seeds.json, run this file; any arguments go to pytest:

    python tests/mutants/stored_seeds.py
"""

import json
import os
import sys
from collections.abc import Callable, Iterable
from itertools import chain
from pathlib import Path
from typing import Any

import pytest

FILE = Path(__file__).with_name("seeds.json")
UPDATE = "UPDATE_STORED_SEEDS"


def first_hit[T](key: str, attempt: Callable[[Any], T | None], candidates: Iterable[Any]) -> T:
    """Return the first result of ``attempt(seed)`` that is not None, starting with the seed stored under ``key``."""
    stored = json.loads(FILE.read_text(encoding="utf-8"))
    for seed in chain([stored[key]] if key in stored else [], candidates):
        if (found := attempt(seed)) is not None:
            if os.environ.get(UPDATE):
                rows = (f" {json.dumps(k)}: {json.dumps(v)}" for k, v in sorted((stored | {key: seed}).items()))
                FILE.write_text("{\n" + ",\n".join(rows) + "\n}\n", encoding="utf-8")
            return found
    raise AssertionError(f"no seed exposes {key}")


if __name__ == "__main__":
    os.environ[UPDATE] = "1"
    tests = sorted(FILE.parents[1].rglob("test_*.py"))
    users = [str(path) for path in tests if "first_hit" in path.read_text(encoding="utf-8")]
    sys.exit(pytest.main(["-n0", *users, *sys.argv[1:]]))
