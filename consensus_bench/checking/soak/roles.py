"""Draws the witnesses, learners and preferred leaders of a soak run, and checks who leads once the faults are over."""

from collections.abc import Collection, Mapping
from random import Random
from typing import Any, Final

from consensus_bench.contract import Options, View
from consensus_bench.contract.options import option_value
from consensus_bench.contract.quorums import replicas_in
from consensus_bench.contract.text import explain
from consensus_bench.topology.closed_forms import Roles, majority

ROLES: Final = Roles._fields
_DRAWN: Final = 0.25
"""The probability of each role."""


def draw_roles(random: Random, size: int) -> dict[str, tuple[int, ...]]:
    """Draw the options. They leave at least two voters, of which one can lead."""
    replicas = random.sample(range(size), size)
    drawn = {}
    for role, most in (("learners", (size - 1) // 2), ("witnesses", size // 2), ("preferred_leaders", 2)):
        count = random.randint(1, most) if most and random.random() < _DRAWN else 0
        drawn[role] = tuple(replicas[:count])
        replicas = replicas[count:]
    return drawn


def fit_roles(options: dict[str, Any], fixed: Collection[str], size: int) -> None:
    """Adjust the drawn ``options`` so that the roles agree with each other, the initial members and the quorums."""

    def adjust(name: str, value: Any) -> None:
        if name in options and name not in fixed:
            options[name] = value

    def given(role: str) -> list[int]:
        return list(replicas_in(options, role))

    def has_leader() -> bool:
        return any(may_lead(options, replica) for replica in range(option_value(options, "first_members", 0) or size))

    taken = {replica for role in ROLES if role in fixed for replica in given(role)}
    for role in ROLES:
        adjust(role, tuple(replica for replica in given(role) if replica not in taken))
    if "phase1_quorum" in fixed or "phase2_quorum" in fixed:
        adjust("learners", ())
    if min(given("learners"), default=size) < option_value(options, "first_members", 0) or not has_leader():
        adjust("first_members", 0)
    first_members = option_value(options, "first_members", 0)
    adjust("learners", tuple(replica for replica in given("learners") if replica >= first_members))
    if not has_leader():
        adjust("witnesses", ())
        adjust("learners", ())
    if given("learners") and option_value(options, "phase1_quorum", 0):
        voters = size - len(given("learners"))
        adjust("phase1_quorum", max(1, min(options["phase1_quorum"], voters)))
        adjust("phase2_quorum", voters + 1 - options["phase1_quorum"])


def may_lead(options: Mapping[str, Any], replica: int) -> bool:
    """Whether ``replica`` is a full voter at the start."""
    is_member = replica < (option_value(options, "first_members", 0) or replica + 1)
    return is_member and replica not in (*replicas_in(options, "witnesses"), *replicas_in(options, "learners"))


def wrong_leader(options: Options, size: int, views: Mapping[int, View]) -> str:
    """Describe how the leadership contradicts the roles, given the ``views`` of the healthy replicas, or return "".

    If they form a quorum, the first preferred leader among their members must lead, or else any full voter.
    """
    roles = Roles(*(replicas_in(options, role) for role in ROLES))
    if not views:
        return ""
    latest = max(views.values(), key=lambda view: view.ballot)
    leader = max((me for me in views if views[me].leader == me), key=lambda me: views[me].ballot, default=None)
    members = (latest if leader is None else views[leader]).members
    voters = [me for me in roles.voters(range(size)) if not members or members[-1] >> me & 1]
    able = [me for me in voters if me in views]
    quorums = (option_value(options, name, 0) or majority(len(voters)) for name in ("phase1_quorum", "phase2_quorum"))
    preferred = [me for me in roles.preferred_leaders if me in able]
    wanted = preferred[:1] or roles.full_voters(able)
    if leader in wanted or not wanted or len(able) < max(quorums):
        return ""
    actual = "there is no leader" if leader is None else explain("{:replica} leads", leader)
    role = "preferred" if preferred else "a full voter"
    return explain("{}, although {:replica} is {} and healthy", actual, wanted[0], role)
