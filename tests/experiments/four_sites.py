"""A cluster whose latencies can be worked out by hand. Its round trips in ms are those of four_sites.csv:

    A-B 40    A-C 70    A-D 20    B-C 100    B-D 50    C-D 80

Raft runs at A, C and B, in this order, and A leads. One client at A writes, and pauses for 100 ms. Nothing but the
network takes time, so each write takes the 40 ms to B and back.
"""

from functools import cache
from pathlib import Path

from consensus_bench.api.planning import run_plan
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario

TABLE = str(Path(__file__).with_suffix(".csv"))
BASE = {
    "topology": TABLE,
    "sites": ["A", "C", "B"],
    "client_sites": ["A"],
    "leader": "A",
    "protocols": ["raft"],
    "profile": "zero",
    "jitter": "none",
    "workload": {"clients": 1, "think_ms": 100, "conflict": 0, "swaps": 0},
    "seeds": 1,
    "duration": 1.5,
    "warmup": 0.3,
    "load_rates": [],
    "conflict_levels": [],
}
load_once = cache(load_topology)


def data_with(config=Scenario, /, **changes):
    """``BASE`` after ``changes``, which are spelled as a user would. None removes a setting."""
    base = {key: value for key, value in BASE.items() if changes.get(key, True) is not None}
    return merged(base, config.stored(changes))


def setup_with(**changes):
    return prepare(Scenario.of(data_with(**changes)), load=load_once)


class _Ranked(Exception):
    pass


def ranked_plan(**changes):
    """Plan three Raft replicas for users at A. Stop before any simulation, and write nothing."""

    def stop(plan):
        if not plan.has_given_sites or plan.best_placement or plan.no_search:  # else the search is yet to come
            raise _Ranked(plan)

    keywords = {"topology": TABLE, "users": ["A"], "protocols": ["raft"], "replicas": 3, "jobs": 1, **changes}
    try:
        run_plan({**keywords, "out": Path(TABLE).with_name("never-written")}, None, stop)
    except _Ranked as ranked:
        return ranked.args[0]
    raise AssertionError("the plan was not ranked")
