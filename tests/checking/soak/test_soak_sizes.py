"""A soak draws sizes of the state and of values, and finds a repair that does not survive a fault during a copy."""

import pytest

from consensus_bench.checking.soak.liveness_scenarios import draw_kind, draw_liveness
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import NOTHING_FIXED, draw
from consensus_bench.checking.soak.sizes import FAULT_DURING_COPY
from consensus_bench.protocols.multi_paxos.repair.repair import Repair


@pytest.mark.slow
def test_all_protocols_get_large_values_and_those_that_can_copy_it_a_state():
    def sizes(protocol):
        scenarios = [draw(protocol, seed) for seed in range(1, 21)]
        return any(each.state_size for each in scenarios), any(each.workload.size > 16 << 10 for each in scenarios)

    assert [sizes(name) for name in ("epaxos", "atlas", "mencius")] == [(True, True), (False, True), (False, True)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [6, 37, 41, 105, 113])
def test_mencius_recovers_from_crashes_and_losses_with_large_values(seed):
    scenario = draw("mencius", seed)
    verdict = run_scenario(scenario)
    assert scenario.workload.size > 16 << 10
    assert (verdict.property, verdict.unanswered) == ("", 0)


def test_some_seeds_have_a_fault_during_a_copy():
    assert draw_liveness("raft", 7).name == FAULT_DURING_COPY


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
@pytest.mark.parametrize("seed", [7, 16, 26])
def test_the_protocols_survive_a_fault_during_a_copy(protocol, seed):
    assert run_scenario(draw_kind(FAULT_DURING_COPY, protocol, seed, NOTHING_FIXED)).property == ""


@pytest.mark.slow
@pytest.mark.interpreted
def test_a_repair_that_forgets_its_replies_during_a_copy_is_found(monkeypatch):
    monkeypatch.setattr(Repair, "_has_settled_slots", lambda *_: False)
    assert run_scenario(draw_kind(FAULT_DURING_COPY, "multi-paxos", 26, NOTHING_FIXED)).property == "liveness"
