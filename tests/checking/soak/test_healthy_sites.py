"""Liveness scenarios judge each healthy site, and pass the correct protocols."""

import tomllib
from typing import Any

import pytest
from checking_helpers import slow_except
from msgspec.structs import replace

from consensus_bench.checking.soak import failures
from consensus_bench.checking.soak.bad_replica import BAD_LINKS, BAD_MACHINE
from consensus_bench.checking.soak.healthy_sites import HEALTHY_SITES, REQUIREMENTS
from consensus_bench.checking.soak.liveness_scenarios import EVERY, KINDS, draw_liveness
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed
from consensus_bench.checking.soak.sizes import FAULT_DURING_COPY
from consensus_bench.contract.registry import find_protocol
from consensus_bench.protocols.epaxos.delegation import Delegation
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.simulation.faults.parsing import parse_fault

CHECKED = [BAD_LINKS, BAD_MACHINE, *(kind for kind in REQUIREMENTS if kind in KINDS)]
DEAF = "partition:replicas>us-east-1@0.5+8"
SLOW = "slow-fsync:us-west-2@0.5+8,factor=1,delay=500 ms"


def of_kind(kind: str, protocol: str, number: int = 0) -> Any:
    return draw_liveness(protocol, EVERY * (list(KINDS).index(kind) + number * len(KINDS)), Fixed())


def with_fault(scenario: Scenario, fault: str, at: float, lasting: float, more: str = "") -> Scenario:
    """Add a fault whose times are in minimum election timeouts."""
    low_ms = next(iter(scenario.options.values()))["election_timeout_ms"][0]
    added = parse_fault(f"{fault}@{round(at * low_ms)} ms+{round(lasting * low_ms)} ms{more}")
    return replace(scenario, faults=(*scenario.faults, added))


def saved(name: str, protocol: str, fault: str, **options: Any) -> Scenario:
    """A scenario of a kind that is no longer drawn."""
    sites = ["us-east-1", "us-east-2", "us-west-2"]
    options |= {"election_timeout_ms": (1000.0, 2000.0)}
    settings = {"sites": sites, "client_sites": sites, "leader": sites[0], "rate": 20, "conflict": 25, "duration": 8}
    return make_scenario(
        {"version": 4, "name": name, "protocols": [protocol], "options": {protocol: options}, "faults": [fault]}
        | settings
        | {"seed": 1, "no_sweeps": True, "client_timeout": 14_000}
    )


def deaf_leader_without_check_quorum() -> Scenario:
    return saved("deaf-replica", "raft", DEAF, check_quorum=False)


def bad_leader(fault: str, protocol: str = "raft", **options: Any) -> Scenario:
    return replace(saved(BAD_MACHINE, protocol, fault, **options), duration=14.0)


@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos", "epaxos"], "raft"))
@pytest.mark.parametrize(("name", "fault"), [("deaf-replica", DEAF), ("slow-replica", SLOW)])
def test_correct_protocols_pass_the_kinds_that_are_no_longer_drawn(name: str, fault: str, protocol: str) -> None:
    verdict = run_scenario(saved(name, protocol, fault))
    assert name not in KINDS and (verdict.property, verdict.detail) == ("", "") and verdict.faults


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", ["slow-fsync:us-east-1@1+13,factor=1,delay=300 ms", "partition:us-east-1>us-west-2@1+13"]
)
def test_a_bad_leader_must_not_slow_the_others_more_than_a_dead_one(fault: str) -> None:
    assert run_scenario(bad_leader(fault)).property == ""
    assert run_scenario(bad_leader(fault, transfer_on_step_down=False)).property == HEALTHY_SITES


@pytest.mark.slow
@pytest.mark.parametrize("one_read_batch", [True, False])
@pytest.mark.parametrize(("delay_ms", "violated"), [(120, ""), (300, HEALTHY_SITES)])
def test_the_tolerated_delay_does_not_depend_on_read_batches(delay_ms, one_read_batch, violated) -> None:
    fault = f"slow-link:us-east-2,us-west-2>us-east-1@0.5+14,delay={delay_ms} ms"
    options = {"reads": "index", "follower_reads": True, "one_read_batch": one_read_batch}
    scenario = bad_leader(fault, transfer_on_step_down=False, **options)
    assert run_scenario(replace(scenario, workload=replace(scenario.workload, reads=0.5))).property == violated


@pytest.mark.slow
@pytest.mark.parametrize("reads", [0.02, 0.5])
def test_read_batches_do_not_excuse_slow_writes(reads) -> None:
    options = {"reads": "index", "follower_reads": True, "one_read_batch": True, "transfer_on_step_down": False}
    scenario = bad_leader("slow-fsync:us-east-1@1+13,factor=1,delay=300 ms", **options)
    assert run_scenario(replace(scenario, workload=replace(scenario.workload, reads=reads))).property == HEALTHY_SITES


def with_bad_replica(protocol: str, seeds: int) -> list[Scenario]:
    drawn = [draw_liveness(protocol, seed) for seed in range(1, seeds, EVERY)]
    return [each for each in drawn if each.name != FAULT_DURING_COPY]


@pytest.mark.slow
@pytest.mark.xslow
def test_bad_replicas_vary_in_fault_role_and_clients() -> None:
    drawn = with_bad_replica("raft", 220)
    assert {each.name for each in drawn} == {BAD_LINKS, BAD_MACHINE}
    assert {each.faults[0].kind for each in drawn} == {"partition", "slow-link", "slow-cpu", "slow-fsync"}
    assert {(each.leader == each.sites[0], each.sites[0] in each.client_sites) for each in drawn} == {
        (leads, serves) for leads in (False, True) for serves in (False, True)
    }
    for role in ("witnesses", "learners", "preferred_leaders"):
        assert any(each.options["raft"].get(role) == (0,) for each in drawn)
    assert {each.options["raft"]["election_timeout_ms"] for each in drawn} == {(1000.0, 2000.0)}


@pytest.mark.slow
def test_a_leader_without_the_health_rule_is_only_made_deaf() -> None:
    drawn = with_bad_replica("raft-etcd", 60)
    leading = [each for each in drawn if each.leader == each.sites[0]]
    assert leading and all([fault.target for fault in each.faults] == [f"replicas>{each.leader}"] for each in leading)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
@pytest.mark.parametrize("kind", CHECKED)
def test_correct_protocols_serve_every_healthy_site(kind: str, protocol: str) -> None:
    verdict = run_scenario(of_kind(kind, protocol))
    assert (verdict.property, verdict.detail) == ("", "") and verdict.faults and verdict.operations > 100


def test_a_deaf_leader_must_not_stall_the_others() -> None:
    assert run_scenario(deaf_leader_without_check_quorum()).property == HEALTHY_SITES


def test_responses_at_other_sites_do_not_hide_a_stall() -> None:
    scenario = saved("slow-replica", "raft", "slow-fsync:us-west-2@0.5+8,factor=2")
    site = next(site for site in scenario.client_sites if site != scenario.leader)
    verdict = run_scenario(with_fault(scenario, f"pause:{site}", 1, 6))
    assert verdict.property == HEALTHY_SITES and site in verdict.detail


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_backlog_may_be_answered_out_of_order(number: int) -> None:
    verdict = run_scenario(of_kind("backlog-after-outage", "epaxos", number))
    assert (verdict.property, verdict.detail) == ("", "") and verdict.operations > 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "violated"),
    [("slow-fsync:us-east-1@1+13,factor=1,delay=300 ms", ""), ("partition:us-east-1>us-west-2@1+13", HEALTHY_SITES)],
)
def test_the_exemption_for_slow_replicas_does_not_cover_cut_links(fault, violated, monkeypatch) -> None:
    monkeypatch.setattr(find_protocol("raft"), "exempt_from", {"slow replicas": "it waits for all"})
    assert run_scenario(bad_leader(fault, transfer_on_step_down=False)).property == violated


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["epaxos", "atlas"])
def test_one_way_cuts_leave_every_replica_a_majority(protocol: str) -> None:
    assert draw_liveness("raft", 2).name != "one-way-cuts"
    for seed in range(2, 20, EVERY):
        scenario = draw_liveness(protocol, seed)
        links = [set(fault.target.split(">")) for fault in scenario.faults]
        assert scenario.name == "one-way-cuts" and links
        assert all(sum(site in link for link in links) < len(scenario.sites) / 2 for site in scenario.sites)


@pytest.mark.slow
@pytest.mark.xslow
def test_one_way_cuts_catch_a_replica_that_delegates_over_a_broken_link(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = draw_liveness("epaxos", 32)
    assert run_scenario(scenario).property == ""
    monkeypatch.setattr(Delegation, "_candidates", lambda _self, epaxos, _ctx: list(epaxos.others))
    monkeypatch.setattr(Delegation, "_take_back", lambda *_: None)
    assert run_scenario(scenario).property == "liveness"


@pytest.mark.slow
@pytest.mark.xslow
def test_a_thrifty_replica_whose_reachable_peers_all_stand_aside_still_asks_them_first(monkeypatch) -> None:
    scenario = draw_liveness("epaxos", 1607)
    assert scenario.options["epaxos"]["thrifty"] and run_scenario(scenario).property == ""
    monkeypatch.setattr("consensus_bench.protocols.epaxos.epaxos.MAX_PENALTY_NS", -1)  # no peer counts as silent
    assert run_scenario(scenario).property == "healthy sites"
