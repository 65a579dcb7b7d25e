"""Tells a node whether its snapshot arrived (the feature "snapshot_status"), as a transport would.

As in etcd, the receiver's transport acknowledges the whole snapshot. A transfer has failed if it is no longer running
and ``retry_ms`` has passed since its start without that acknowledgement.
"""

from typing import Any, NamedTuple

from consensus_bench.contract import Cluster, Context, Message, ReplicaId
from consensus_bench.hosted import wire
from consensus_bench.hosted.replica import Hosted, Packet, SnapshotPacket


class SnapshotReceived(Message, frozen=True):
    """The whole snapshot of ``position`` has arrived."""

    position: int


class _Transfer(NamedTuple):
    position: int
    overdue_at_tick: int


class ReportsSnapshots(Hosted):
    """A hosted replica that reports the outcome of the latest snapshot that it sent to each peer."""

    __slots__ = ("_ticked", "_transfers")

    def __init__(self, me: ReplicaId, cluster: Cluster, options: Any) -> None:
        super().__init__(me, cluster, options)
        self._ticked = 0
        self._transfers: dict[ReplicaId, _Transfer] = {}

    def _transmit(self, ctx: Context, to: ReplicaId, packet: Packet, synced: bool) -> None:
        super()._transmit(ctx, to, packet, synced)
        if isinstance(packet, SnapshotPacket):
            overdue_at_tick = self._ticked + self.ticks(self.options.retry_ms) + 1
            self._transfers[to] = _Transfer(_position(packet), overdue_at_tick)

    def on_packet(self, ctx: Context, source: ReplicaId, message: Packet) -> None:
        if isinstance(message, SnapshotPacket):
            ctx.send_unsynced(source, SnapshotReceived(_position(message)))
        super().on_packet(ctx, source, message)

    def on_snapshot_received(self, ctx: Context, source: ReplicaId, message: SnapshotReceived) -> None:
        if source in self._transfers and self._transfers[source].position == message.position:
            self._report(ctx, source, delivered=True)

    def _tick(self, ctx: Context) -> list[wire.Effect]:
        self._ticked += 1
        for to in list(self._transfers):
            if self._ticked >= self._transfers[to].overdue_at_tick and not ctx.snapshot_in_flight(to):
                self._report(ctx, to, delivered=False)
        return super()._tick(ctx)

    def _report(self, ctx: Context, to: ReplicaId, delivered: bool) -> None:
        del self._transfers[to]
        self.step(ctx, {"op": "snapshot_status", "to": to, "delivered": delivered})


def _position(packet: SnapshotPacket) -> int:
    return packet.snapshot.position if packet.snapshot else 0
