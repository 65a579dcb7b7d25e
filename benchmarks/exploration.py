"""Measures the model checker's speed and memory per state on single-decree Paxos, using one core.

``search`` is a cold run that includes the protocol's handlers; ``expand`` repeats it with all handler results cached.
Memory is the growth of the peak resident set. Usage: ``python -m benchmarks.exploration``.
"""

import resource
import time
from typing import Any

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.properties import find_properties
from consensus_bench.checking.explorer.search import Search
from consensus_bench.contract.registry import find_protocol, make_options

CASES: dict[str, dict[str, Any]] = {
    "2 ballots": {},
    "2 ballots, 1 crash": {"crashes": 1},
    "3 ballots, 1 timeout": {"ballots": 3, "timeouts": 1, "lost": ("Nack", "Decided", "Query"), "states": 10_000_000},
}


def make_search(bounds: Bounds) -> Search:
    protocol = find_protocol("basic-paxos")
    properties = find_properties([], bounds.crashes, protocol.decides)
    return Search(protocol, make_options(protocol, {}, bounds.replicas), bounds, properties)


def peak_rss_mb() -> float:
    """Return the peak resident set size."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def main() -> None:
    columns = ("states", "transitions", "cache misses", "search/s", "expand/s", "B/state")
    print(f"{'basic-paxos':24}" + "".join(f"{column:>13}" for column in columns))
    before = peak_rss_mb()
    for name, settings in CASES.items():
        search = make_search(Bounds(**settings))
        start = time.process_time()
        result = search.run()
        seconds = time.process_time() - start
        bytes_per_state = (peak_rss_mb() - before) * 2**20 / result.states
        transitions = result.transitions
        start = time.process_time()
        for level in search.levels:
            search.expand(level)
        cached_seconds = time.process_time() - start
        print(
            f"{name:24}{result.states:13,}{transitions:13,}{search.nodes.handlers.calls:13,}"
            f"{transitions / seconds:13,.0f}{transitions / cached_seconds:13,.0f}{bytes_per_state:13.0f}",
            flush=True,
        )


if __name__ == "__main__":
    main()
