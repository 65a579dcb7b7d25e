"""Runs one replica of each group on a machine, behind the interface of one. They share the CPU, NIC and disk."""

from collections.abc import Mapping
from typing import Any, ClassVar, cast

from consensus_bench.contract import (
    LOST,
    Cluster,
    Command,
    Context,
    HandOver,
    PropertyViolated,
    QuorumSizes,
    Replica,
    View,
)
from consensus_bench.contract.replica import checked_view
from consensus_bench.simulation.groups.envelopes import Bundle, InGroup
from consensus_bench.simulation.groups.member import FLUSH, Member, Process
from consensus_bench.simulation.groups.verifier import in_group


class Grouped(Replica):
    """The members on one machine. groups/protocol.py creates a subclass for each protocol."""

    __slots__ = ("_count", "_members", "_process")
    member_type: ClassVar[Any] = None
    _process: Process

    @classmethod
    def quorum_sizes(cls, size: int, options: Any) -> QuorumSizes:
        return cast("QuorumSizes", cls.member_type.quorum_sizes(size, options))

    @classmethod
    def tolerates(cls, size: int, options: Any) -> int:
        return int(cls.member_type.tolerates(options.group_size or size, options))

    def __init__(self, me: int, cluster: Cluster, options: Any) -> None:
        super().__init__(me, cluster, options)
        self._count: int = options.groups
        self._members: dict[int, Member] = {}

    def _create_members(self, ctx: Any) -> None:
        self._process = Process(ctx, ctx.machine.world.groups)
        for group, machines in enumerate(self._process.groups.layout.members):
            if self.me in machines:
                self._members[group] = Member(self._process, group, type(self).member_type)
        ctx.leader_for = self._leader_for

    def on_start(self, ctx: Context) -> None:
        self._create_members(ctx)
        for member in self._members.values():
            member.enter().on_start(member)

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        self._create_members(ctx)
        parts: dict[int, dict[Any, Any]] = {group: {} for group in self._members}
        for key, value in disk.items():
            if key != LOST:
                parts[key[0]][key[1]] = value
        for group, member in self._members.items():
            try:
                member.recover(parts[group], LOST in disk)
            except Exception as error:
                self._name_group(group, error)
                raise

    def on_request(self, ctx: Context, command: Command) -> None:
        member = self._members[command.client % self._count]
        try:
            member.enter().on_request(member, command)
        except Exception as error:
            self._name_group(member.group, error)
            raise

    def on_timer(self, ctx: Context, name: Any) -> None:
        if name is FLUSH:
            self._process.flush()
            return
        member = self._members[name[0]]
        try:
            member.enter().on_timer(member, name[1])
        except Exception as error:
            self._name_group(member.group, error)
            raise

    def on_in_group(self, ctx: Context, source: int, envelope: InGroup) -> None:
        """Pass a message to its member."""
        member = self._members[envelope.group]
        self._deliver(member, member.number_of[source], envelope.message)

    def on_request_in_group(self, ctx: Context, source: int, envelope: InGroup) -> None:
        """Pass forwarded requests to their member."""
        self.on_in_group(ctx, source, envelope)

    def on_snapshot_in_group(self, ctx: Context, source: int, envelope: InGroup) -> None:
        """Pass a message with a snapshot to its member."""
        self.on_in_group(ctx, source, envelope)

    def on_bundle(self, ctx: Context, source: int, bundle: Bundle) -> None:
        """Pass each part to its member."""
        for envelope in bundle.parts:
            self.on_in_group(ctx, source, envelope)

    def on_hand_over(self, ctx: Context, source: int, order: HandOver) -> None:
        """Drain this machine: transfer the groups that it leads, and keep those whose home it is from returning.

        If there are none, one member rejects the order.
        """
        members = list(self._members.values())
        groups = self._process.groups
        own = [m for m in members if self.me in (groups.leaders.get(m.group), groups.layout.homes[m.group])]
        for member in own or members[:1]:
            self._deliver(member, source, HandOver(None if order.to is None else member.number_of.get(order.to)))

    def _deliver(self, member: Member, source: int, message: Any) -> None:
        name = member.handlers.get(type(message))
        if name is not None:
            try:
                getattr(member.enter(), name)(member, source, message)
            except Exception as error:
                self._name_group(member.group, error)
                raise

    def _name_group(self, group: int, error: Exception) -> None:
        """Raise a violation again with its group. Record the group of any other error, which keeps its traceback."""
        if isinstance(error, PropertyViolated):
            raise in_group(group, error) from None
        self._process.groups.raised_in = group

    def _leader_for(self, command: Command, source: int, now: int) -> int:
        return self._members[command.client % self._count].known_leader(source, now)

    def can_commit_with(self, peers: int) -> bool:
        """Whether ``peers`` suffice for every group that this machine leads, and it leads one.

        Groups on the same machines need the same peers, so the latest proposer stands for them.
        """
        everyone = (1 << self.cluster.size) - 1
        proposers = self._process.proposers.values() if self._members else ()
        leading = [member for member in proposers if member.can_commit_with(everyone)]
        return bool(leading) and all(member.can_commit_with(peers) for member in leading)

    def view(self) -> View:
        """Return the view of the reference group."""
        member = self._members.get(self._process.groups.layout.reference) if self._members else None
        if member is None:
            return View({}, (0, 0))
        view = checked_view(member.replica)
        return View(view.entries, view.ballot, None if view.leader is None else member.machines[view.leader])
