"""The responses that a pause or a partition held back do not end an outage."""

import pytest
from operation_tables import MS, every, joined, operations, window

from consensus_bench.measure.metrics.downtime import TrialEvents, failover_periods, longest_gap, longest_outage_ms


def outage(between, elected_ms):
    """The fault lasts from 2 s to 4 s. One request waits from then until 6 s."""
    table = joined(every(100, 0, 2000), operations([2000], [6000]), between, every(100, 6000, 9000))
    failovers = failover_periods(table, [2000 * MS], [ms * MS for ms in elected_ms])
    return table, TrialEvents(window(0, 9000), 2000 * MS, [], failovers, [4000 * MS])


@pytest.mark.parametrize(
    ("due_ms", "answered_ms", "elected_ms", "expected_ms"),
    [
        (1990, 4050, [5900], 4000),
        (2500, 4050, [5900], 2050),
        (4010, 4100, [5900], 2100),
        (1990, 4050, [3900], 2050),
        (1990, 4050, [], 2050),
        (1990, 2050, [5900], 3950),
    ],
    ids=["from before", "from the fault", "new request", "new leader", "same leader", "in flight"],
)
def test_only_a_working_leader_ends_an_outage(due_ms, answered_ms, elected_ms, expected_ms):
    table, events = outage(operations([due_ms], [answered_ms]), elected_ms)
    assert len(longest_gap(table, events)) == expected_ms * MS
    assert longest_outage_ms(table, events) == expected_ms


def test_the_outage_of_a_comparison_may_precede_its_fault():
    table = joined(operations([0], [1500]), every(100, 1500, 9000))
    assert longest_outage_ms(table, TrialEvents(window(0, 9000), 2000 * MS, [], [])) == 1500
