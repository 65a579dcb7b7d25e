"""Witnesses, learners and preferred leaders in Raft and Multi-Paxos.

                   Stores the log   In quorums   Serves clients   Leads
    full voter     yes              yes          yes              yes
    witness        yes              yes          no               only to hand over, and only in Raft
    learner        yes              no           yes              no

Roles are options, so all replicas know them from the start, and neither a restart, a lost disk nor a membership change
alters them. Safety therefore needs no new argument: the protocol runs among the voters, a learner only receives what
they decide, and no safety rule depends on which voter campaigns, or when.
"""

from collections.abc import Sequence
from typing import Any, ClassVar, Final

from consensus_bench.contract import Cluster, ConfigError, State

_ROLES: Final = ("witnesses", "learners", "preferred_leaders")
"""The names of the options."""


def validate_roles(options: Any, size: int, first_members: int = 0) -> None:
    """Raise ``ConfigError`` unless each replica has at most one role and an initial member can lead."""
    given: dict[int, str] = {}
    for role in _ROLES:
        replicas = getattr(options, role)
        setting = f"{role} = {','.join([str(replica) for replica in replicas])}"
        for replica in replicas:
            if not 0 <= replica < size:
                raise ConfigError(f"{setting}: replicas are numbered 0 to {size - 1}")
            if replica in given:
                where = "listed twice" if given[replica] == role else f"also in {given[replica]}"
                raise ConfigError(f"{setting}: replica {replica} is {where}")
            if role == "learners" and replica < first_members:
                raise ConfigError(f"{setting}: first_members = {first_members} makes replica {replica} a voter")
            given[replica] = role
    if all(given.get(replica) in ("witnesses", "learners") for replica in range(first_members or size)):
        among = f"of the first_members = {first_members}" if first_members else "replica"
        raise ConfigError(f"witnesses and learners cannot lead: at least one {among} must be neither")


def leader_round_ns(me: int, cluster: Cluster, options: Any, quorum: int = 0) -> int:
    """Return the round-trip time from ``me`` to a ``quorum`` of the initial voters, by default a majority."""
    members = getattr(options, "first_members", 0) or cluster.size
    nearest = cluster.nearest(me)
    voters = [replica for replica in nearest if replica < members and replica not in options.learners]
    return cluster.round_trip_ns(me, nearest.index(voters[(quorum or len(voters) // 2 + 1) - 1]) + 1)


def mask_of(replicas: Sequence[int]) -> int:
    """Return ``replicas`` as a bit mask."""
    return sum([1 << replica for replica in replicas])


def cannot_lead(options: Any, replica: int | None) -> str:
    """Return the reason for which its role rules out a leadership transfer to ``replica``, or ""."""
    if replica in options.witnesses:
        return "the target is a witness"
    return "the target is a learner" if replica in options.learners else ""


class Roles(State):
    """The roles in a cluster, as one replica sees them."""

    __slots__ = ("is_learner", "is_witness", "other_voters", "serves_reads", "successors", "voters")
    constants: ClassVar[tuple[str, ...]] = (
        "is_learner", "is_witness", "other_voters", "serves_reads", "successors", "voters",
    )  # fmt: skip

    def __init__(self, me: int, cluster: Cluster, options: Any) -> None:
        self.is_witness: bool = me in options.witnesses
        self.is_learner: bool = me in options.learners
        self.voters = tuple([replica for replica in range(cluster.size) if replica not in options.learners])
        self.other_voters = tuple([replica for replica in self.voters if replica != me])
        ranked = dict.fromkeys([*options.preferred_leaders, *cluster.nearest(me)])
        self.successors: tuple[int, ...] = tuple(
            [replica for replica in ranked if replica in self.other_voters and replica not in options.witnesses]
        )
        """The other full voters: the preferred ones in their order, then the rest, nearest first."""
        self.serves_reads: bool = self.is_learner or (options.follower_reads and not self.is_witness)
        """Whether this replica serves ReadIndex and lease reads itself (follower_reads.py)."""
