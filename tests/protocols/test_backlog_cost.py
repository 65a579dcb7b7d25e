"""The work per message does not grow with the backlog that a fault leaves. Work is counted in executed lines."""

import sys
from collections import Counter

import pytest
from worlds import world

from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.workload import Workload

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

MAX_GROWTH = 2.5
"""The backlog grows at least sixfold. Other work can grow a little, as heartbeats lose their share."""
NEGLIGIBLE_LINES = 3
"""About 1 % of the lines that a message takes."""
FAULTS = {
    "lost majority": "crash:p0,p1,p2",
    "paused leader": "pause:p0",
    "partition": "partition:p0|replicas",
    "stalled disk": "stalling-disk:p0",
}


def lines_per_message(protocol, options, fault, rate, outage_s=3.0):
    """Count by function, because a scan hides in the total until the backlog is too large for a test."""
    run = world(
        protocol,
        options=options,
        workload=Workload(rate=rate, reads=0.5 if "reads" in options else 0.0),
        faults=(parse_fault(f"{fault}@0.2+{outage_s}"),),
        duration_s=outage_s + 0.5,
        warmup_s=0.0,
    )
    lines = Counter()

    def count(frame, event, argument):
        lines[frame.f_code.co_qualname] += 1
        return count

    previous = sys.gettrace()
    sys.settrace(count)
    try:
        run.run()
    finally:
        sys.settrace(previous)
    messages = sum(machine.context.counters().received for machine in run.machines)
    assert messages > 2 * rate
    return {function: total / messages for function, total in lines.items()}


def grown(small, large):
    return {
        function: (round(small.get(function, 0), 1), round(lines, 1))
        for function, lines in large.items()
        if lines > MAX_GROWTH * small.get(function, 0) + NEGLIGIBLE_LINES
    }


def growing_functions(protocol, options, fault):
    small = lines_per_message(protocol, options, FAULTS[fault], rate=50.0)
    large = lines_per_message(protocol, options, FAULTS[fault], rate=300.0)
    return grown(small, large)


@pytest.mark.xslow
def test_mencius_does_not_scan_the_skips_of_a_long_outage():
    """Its stretches of skips grow with the outage more than with the rate."""
    short = lines_per_message("mencius", {}, "crash:p0,p1,p2,p3", rate=50.0, outage_s=2.0)
    long = lines_per_message("mencius", {}, "crash:p0,p1,p2,p3", rate=150.0, outage_s=9.0)
    assert grown(short, long) == {}


@pytest.mark.xslow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos", "mencius", "atlas"])
def test_no_function_scans_the_backlog(protocol, fault):
    assert growing_functions(protocol, {}, fault) == {}


@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft", {"reads": "index"}),
        ("raft", {"reads": "index", "follower_reads": True}),
        ("multi-paxos", {"reads": "index"}),
        ("multi-paxos", {"reads": "quorum"}),
        ("epaxos", {"reads": "quorum"}),
    ],
    ids=str,
)
def test_no_function_scans_the_waiting_reads(protocol, options):
    assert growing_functions(protocol, options, "lost majority") == {}
