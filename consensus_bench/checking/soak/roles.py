"""Draws the witnesses, learners and preferred leaders of a soak run, and checks who leads once the faults are over."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from random import Random
from typing import Any, Final

from consensus_bench.checking.soak.world import SoakWorld
from consensus_bench.contract import ns
from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.topology.closed_forms import Roles, majority
from consensus_bench.verification import Check

ROLES: Final = Roles._fields
LEADERSHIP: Final = "leadership"
_DRAWN: Final = 0.25
"""The probability of each role."""
_RETURN_TIMEOUTS: Final = 500
"""The deadline for the right replica to lead, in minimum election timeouts. It allows for the longest backoff (192),
twice."""


def draw_roles(random: Random, size: int) -> dict[str, tuple[int, ...]]:
    """Draw the options. They leave at least two voters, of which one can lead."""
    replicas = random.sample(range(size), size)
    drawn = {}
    for role, most in (("learners", (size - 1) // 2), ("witnesses", size // 2), ("preferred_leaders", 2)):
        count = random.randint(1, most) if most and random.random() < _DRAWN else 0
        drawn[role], replicas = tuple(replicas[:count]), replicas[count:]
    return drawn


def fit_roles(options: dict[str, Any], fixed: Collection[str], size: int) -> None:
    """Adjust the drawn ``options`` so that the roles agree with each other, the initial members and the quorums."""

    def adjust(name: str, value: Any) -> None:
        if name in options and name not in fixed:
            options[name] = value

    def given(role: str) -> list[int]:
        return list(options.get(role, ()))

    def has_leader() -> bool:
        return not set(range(options.get("first_members") or size)) <= {*given("witnesses"), *given("learners")}

    taken = {replica for role in ROLES if role in fixed for replica in given(role)}
    for role in ROLES:
        adjust(role, tuple(replica for replica in given(role) if replica not in taken))
    if "phase1_quorum" in fixed or "phase2_quorum" in fixed:
        adjust("learners", ())
    if min(given("learners"), default=size) < options.get("first_members", 0) or not has_leader():
        adjust("first_members", 0)
    adjust("learners", tuple(replica for replica in given("learners") if replica >= options.get("first_members", 0)))
    if not has_leader():
        adjust("witnesses", ())
        adjust("learners", ())
    if given("learners") and options.get("phase1_quorum"):
        voters = size - len(given("learners"))
        adjust("phase1_quorum", max(1, min(options["phase1_quorum"], voters)))
        adjust("phase2_quorum", voters + 1 - options["phase1_quorum"])


def may_lead(options: Mapping[str, Any], replica: int) -> bool:
    """Whether ``replica`` is a full voter at the start."""
    is_member = replica < (options.get("first_members") or replica + 1)
    return is_member and replica not in (*options.get("witnesses", ()), *options.get("learners", ()))


def check_leadership(world: SoakWorld) -> Check:
    """Run on until the first preferred leader that can lead does so, or else any full voter.

    This is not required without roles, under a permanent partition, or while a disk is damaged.
    """
    roles = Roles(*(tuple(getattr(world.options, role, ())) for role in ROLES))
    if not any(roles) or world.converged_ns is None:
        return Check(LEADERSHIP, "holds", 0, "not required")
    timeout_ns = ns(world.options.election_timeout_ms[0])
    start_ns = world.env.now
    while problem := _wrong_leader(world, roles):
        if world.env.now > start_ns + _RETURN_TIMEOUTS * timeout_ns:
            waited = rounded((world.env.now - world.heal_ns()) / 1e9)
            return Check(LEADERSHIP, "violated", 1, f"{waited} s after the faults ended, {problem}")
        world.env.run(until=world.env.now + timeout_ns)
    return Check(LEADERSHIP, "holds", 1, "the roles determine the leader")


def _wrong_leader(world: SoakWorld, roles: Roles) -> str:
    views = {me: world.machines[me].replica.view() for me in world.live()}
    latest = max(views.values(), key=lambda view: view.ballot)
    leader = max((me for me in views if views[me].leader == me), key=lambda me: views[me].ballot, default=None)
    members = (latest if leader is None else views[leader]).members
    voters = [me for me in range(len(world.machines)) if me not in roles.learners]
    voters = [me for me in voters if not members or members[-1] >> me & 1]
    able = [me for me in voters if me in views and not world.is_damaged(me)]
    quorums = (getattr(world.options, name, 0) or majority(len(voters)) for name in ("phase1_quorum", "phase2_quorum"))
    preferred = [me for me in roles.preferred_leaders if me in able]
    wanted = preferred[:1] or [me for me in able if me not in roles.witnesses]
    if leader in wanted or not wanted or len(able) < max(quorums):
        return ""
    actual = "there is no leader" if leader is None else f"replica {leader} leads"
    return f"{actual}, although replica {wanted[0]} is {'preferred' if preferred else 'a full voter'} and healthy"
