"""A soak draws witnesses, learners and preferred leaders, and checks who leads in the end."""

from pathlib import Path
from typing import Any

import pytest
from checking_helpers import mutant, slow
from paxos_network import Network
from short_scenario import scenario

from consensus_bench.checking.random_runs.faults import survivable
from consensus_bench.checking.soak.checks import LEADERSHIP
from consensus_bench.checking.soak.pairs import combination
from consensus_bench.checking.soak.roles import ROLES, wrong_leader
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw, draw_options
from consensus_bench.contract import View
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.protocols.raft import RaftOptions
from consensus_bench.scenario.resolve import prepare


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_some_scenarios_have_each_role(protocol: str) -> None:
    drawn = [draw(protocol, seed) for seed in range(1, 31)]
    for each in drawn:
        prepare(each)
    settings = {setting for each in drawn for setting in combination(each.options[protocol], ()).settings}
    assert {f"{role}={amount}" for role in ROLES for amount in ("some", "none")} <= settings


@pytest.mark.parametrize(
    ("name", "fixed"),
    [
        ("raft", {"learners": "0"}),
        slow("raft", {"witnesses": "0,1,2"}),
        slow("raft", {"first_members": 1}),
        slow("raft", {"preferred_leaders": "4"}),
        slow("multi-paxos", {"learners": "3,4"}),
        slow("multi-paxos", {"learners": "3,4", "phase2_quorum": 2}),
        slow("multi-paxos", {"phase1_quorum": 5}),
    ],
)
def test_drawn_options_agree_with_fixed_roles_members_and_quorums(name: str, fixed: dict[str, Any]) -> None:
    protocol = find_protocol(name)
    for seed in range(40):
        options = make_options(protocol, draw_options(protocol, seed, 5, fixed), 5)
        assert all(getattr(options, key) == value for key, value in Fixed(5, fixed).parsed(protocol).options.items())


def test_learners_and_witnesses_limit_the_crashes() -> None:
    assert survivable({"learners": (3, 4)}, 5) == 1
    assert survivable({"witnesses": (3, 4)}, 5) == 2
    assert survivable({"witnesses": (1, 2)}, 3) == 0
    assert survivable({"learners": (4,), "phase1_quorum": 4}, 5) == 0


@pytest.mark.parametrize(
    ("up", "leader", "members", "is_wrong"),
    [
        ((0, 1, 2), 1, (), False),
        ((0, 1, 2), 0, (), True),
        ((0, 2), 0, (), False),
        ((0, 2), 2, (), True),
        ((0, 2), None, (), True),
        ((0, 3), None, (), False),
        ((0, 1, 2), 0, (0b101,), False),
    ],
)
def test_who_must_lead(up: tuple[int, ...], leader: int | None, members: tuple[int, ...], is_wrong: bool) -> None:
    options = RaftOptions(preferred_leaders=(1,), witnesses=(2,), learners=(3,))
    assert bool(wrong_leader(options, 4, {me: View({}, (1, 0), leader, members) for me in up})) == is_wrong


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_preferred_leader_that_never_returns_is_found(protocol: str) -> None:
    specs = (mutant("IgnoresPreferredLeader", protocol.replace("-", "_")), protocol)
    verdicts = [run_scenario(scenario(spec, ["crash:us-east-1@0.5+0.5"], preferred_leaders=[0])) for spec in specs]
    assert [verdict.property for verdict in verdicts] == [LEADERSHIP, ""]


_OWN_OPTIONS = """
from consensus_bench.protocols.multi_paxos.core import CoreOptions, MultiPaxosCore

class Counts(CoreOptions, frozen=True, kw_only=True):
    learners: int = 2
    witnesses: int = 1

class Own(MultiPaxosCore):
    __slots__ = ()
    name = "own"
    options_type = Counts
"""


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, {"learners": 3}])
def test_a_users_option_that_is_named_like_a_role_is_no_role(tmp_path: Path, settings: dict[str, Any]) -> None:
    (path := tmp_path / f"own_options_{len(settings)}.py").write_text(_OWN_OPTIONS)
    drawn = draw(f"{path}:Own", 1, Fixed(3, settings))
    [options] = drawn.options.values()
    assert {role: options[role] for role in ROLES if role in options} == settings
    assert not run_scenario(drawn).property
    assert Network(find_protocol(f"{path}:Own"), 3, **settings).world.voters == 0b111
