"""Quorum sizes, and those that follow from the options of a protocol that declares none."""

from typing import Any

import msgspec

from consensus_bench.contract.options import option_value


class QuorumSizes(msgspec.Struct, frozen=True):
    """The number of replicas that each step needs, including the proposer."""

    phase1: int
    """For an election or a recovery."""
    phase2: int
    """For a decision at one ballot."""
    fast: int | None = None
    """For a decision on the fast path, if there is one."""
    threshold: int | None = None
    """If set, a fast decision is the union of the fast quorum's dependencies, and at least this many members besides
    the position's owner must have reported each of them (Atlas). Otherwise the members' votes must be equal."""


def replicas_in(options: Any, role: str) -> tuple[int, ...]:
    """Return the replicas that the option ``role`` lists. A user's protocol may use that name for another setting."""
    return tuple(option_value(options, role, ()))


def spare_replicas(options: Any, size: int) -> tuple[int, ...]:
    """Return the replicas that have no role, and no data, until a membership change adds them."""
    learners = replicas_in(options, "learners")
    return tuple([r for r in range(option_value(options, "first_members", 0) or size, size) if r not in learners])
