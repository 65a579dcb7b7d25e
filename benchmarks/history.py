"""Times ``check-history`` on a generated register history in each file format, using one core.

Usage: ``python -m benchmarks.history [OPERATIONS]``. The default is a million operations by 50 clients on 1,000 keys.
"""

import json
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

from consensus_bench.inputs.histories.checker import check_history
from consensus_bench.inputs.histories.reader import read_history
from consensus_bench.verification.linearizability import DEFAULT_BUDGET

CLIENTS = 50
KEYS = 1_000

Event = tuple[int, str, str, int, int | None]
"""Process, type, operation, key and value."""


def _json(event: Event) -> str:
    process, type_, f, key, value = event
    return json.dumps({"process": process, "type": type_, "f": f, "value": [key, value]})


def _pair(event: Event) -> str:
    return f"[{event[3]} {'nil' if event[4] is None else event[4]}]"


FORMATS: dict[str, Callable[[Event], str]] = {
    "history.edn": lambda event: f"{{:process {event[0]}, :type :{event[1]}, :f :{event[2]}, :value {_pair(event)}}}",
    "history.txt": lambda event: f"{event[0]}\t:{event[1]}\t:{event[2]}\t{_pair(event)}",
    "JSON lines": _json,
}


def events(operations: int) -> Iterator[Event]:
    """Generate a linearizable history in which each operation takes effect at its response."""
    rng = Random(1)
    state: dict[int, int] = {}
    pending: dict[int, tuple[str, int, int | None]] = {}
    invoked = 0
    while invoked < operations or pending:
        process = rng.randrange(CLIENTS)
        if process in pending:
            f, key, value = pending.pop(process)
            if value is None:
                value = state.get(key)
            else:
                state[key] = value
            yield process, "ok", f, key, value
        elif invoked < operations:
            invoked += 1
            f, value = rng.choice((("read", None), ("write", invoked)))
            pending[process] = f, rng.randrange(KEYS), value
            yield process, "invoke", *pending[process]


def main() -> None:
    operations = int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000
    print(f"{operations:,} operations{'MB':>13}{'read, s':>13}{'check, s':>13}{'peak RSS, MB':>16}")
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "history"
        for name, encode in FORMATS.items():
            with file.open("w", encoding="utf-8") as lines:
                lines.writelines(encode(event) + "\n" for event in events(operations))
            start = time.process_time()
            recorded = read_history(file)
            read = time.process_time()
            check = check_history(recorded, None, DEFAULT_BUDGET)
            checked = time.process_time()
            assert (check.verdict, check.checked) == ("holds", operations), check
            peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
            size = file.stat().st_size / 1e6
            print(f"{name:24}{size:8.0f}{read - start:13.1f}{checked - read:13.1f}{peak_mb:16.0f}", flush=True)


if __name__ == "__main__":
    main()
