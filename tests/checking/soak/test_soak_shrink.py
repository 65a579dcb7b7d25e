"""Minimization of failed scenarios."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.checking.soak.scenarios import draw
from consensus_bench.checking.soak.shrink import shrink, smallest
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.parsing import parse_fault


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(st.integers(1, 40), st.data())
def test_shrinking_keeps_exactly_the_needed_items(size: int, data: st.DataObject) -> None:
    needed = data.draw(st.sets(st.integers(0, size - 1), max_size=6))
    assert set(smallest(tuple(range(size)), lambda some: needed <= set(some))) == needed


def test_a_failure_shrinks_to_the_fault_that_matters() -> None:
    scenario = draw("raft", 1)
    decisive = parse_fault("crash:all@0.3")
    scenario = msgspec.structs.replace(scenario, faults=(*scenario.faults[:5], decisive, *scenario.faults[5:]))

    def fails(attempt: Scenario) -> bool:
        return decisive in attempt.faults

    small = shrink(scenario, fails)
    assert small.faults == (decisive,)
    assert len(small.sites) == 3
    assert len(small.client_sites) == 1
    assert small.workload.clients == 1
    assert small.duration < scenario.duration / 2
    assert small.options == {}
