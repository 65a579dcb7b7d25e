"""Liveness scenarios judge each healthy site, and pass the correct protocols."""

from __future__ import annotations

import tomllib
from itertools import count
from typing import Any

import pytest
from checking_helpers import slow_if
from msgspec.structs import replace

from consensus_bench.checking.soak import failures
from consensus_bench.checking.soak.healthy_sites import HEALTHY_SITES, REQUIREMENTS
from consensus_bench.checking.soak.liveness_scenarios import EVERY, KINDS, draw_liveness
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.config.scenario import Scenario, make_scenario
from consensus_bench.simulation.faults.parsing import parse_fault


def of_kind(kind: str, protocol: str, number: int = 0) -> Any:
    return draw_liveness(protocol, EVERY * (list(KINDS).index(kind) + number * len(KINDS)), Fixed())


def with_fault(scenario: Scenario, fault: str, at: float, lasting: float, more: str = "") -> Scenario:
    """Add a fault whose times are in minimum election timeouts."""
    low_ms = next(iter(scenario.options.values()))["election_timeout_ms"][0]
    added = parse_fault(f"{fault}@{round(at * low_ms)} ms+{round(lasting * low_ms)} ms{more}")
    return replace(scenario, faults=(*scenario.faults, added))


def deaf_leader_without_check_quorum() -> Scenario:
    drawn = (of_kind("deaf-replica", "raft", number) for number in count())
    scenario = next(each for each in drawn if each.faults[0].target.endswith(each.leader))
    options = scenario.options["raft"] | {"check_quorum": False, "reads": "log"}
    return replace(scenario, options={"raft": options})


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
@pytest.mark.parametrize("kind", [slow_if(kind != "slow-replica", kind) for kind in REQUIREMENTS])
def test_correct_protocols_serve_every_healthy_site(kind: str, protocol: str) -> None:
    scenario = of_kind(kind, protocol)
    assert (scenario is None) == ((kind, protocol) == ("backlog-after-outage", "epaxos"))
    if scenario is not None:
        verdict = run_scenario(scenario)
        assert (verdict.property, verdict.detail) == ("", "") and verdict.faults and verdict.operations > 100


def test_a_deaf_leader_must_not_stall_the_others() -> None:
    assert run_scenario(deaf_leader_without_check_quorum()).property == HEALTHY_SITES


def test_responses_at_other_sites_do_not_hide_a_stall() -> None:
    scenario = of_kind("slow-replica", "raft")
    site = next(site for site in scenario.client_sites if site != scenario.leader)
    verdict = run_scenario(with_fault(scenario, f"pause:{site}", 1, 6))
    assert verdict.property == HEALTHY_SITES and site in verdict.detail


def test_a_returning_follower_must_not_cause_an_election() -> None:
    scenario = of_kind("catch-up-on-slow-link", "raft")
    verdict = run_scenario(with_fault(scenario, "pause:leader", 9, 3))
    assert verdict.property == HEALTHY_SITES and "election" in verdict.detail


def test_the_checks_apply_only_to_named_scenarios_and_without_an_exemption(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = deaf_leader_without_check_quorum()
    assert run_scenario(replace(scenario, name="mine")).property != HEALTHY_SITES
    monkeypatch.setattr(find_protocol("raft"), "exempt_from", {HEALTHY_SITES: "no CheckQuorum"})
    assert run_scenario(scenario).property == ""


def test_a_saved_failure_keeps_its_checks(tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failures, "SHRINK_RUNS", 0)
    (tmp_path / failures.FAILURES).mkdir()
    failure = failures.Failure(1, HEALTHY_SITES, "", "")
    saved = failures._minimize_scenario(failure, deaf_leader_without_check_quorum(), tmp_path)
    loaded = make_scenario(tomllib.loads((tmp_path / saved.file).read_text(encoding="utf-8")))
    assert run_scenario(loaded).property == HEALTHY_SITES


@pytest.mark.slow
def test_the_load_before_a_large_snapshot_leaves_the_nic_room() -> None:
    """This seed draws leases and ``broadcast_commit``, whose messages together exceed the scenario's bandwidth."""
    scenario = draw_liveness("multi-paxos", 1863)
    assert (scenario.name, scenario.workload.size) == ("large-snapshot", 0)
    verdict = run_scenario(scenario)
    assert verdict.property == "" and verdict.longest_wait_ms < 3000
