"""Packet loss under TCP: a lost packet is retransmitted and blocks the messages behind it.

Loss detection follows Linux (RFC 6298, RFC 8985), timed from when the packet would have arrived. A loss is detected
once three later packets have arrived, or after RTT/4 if at least one has. Otherwise it is detected after 200 ms. The
retransmission arrives one RTT after detection. The retransmission timeout is thus RTT + 200 ms, and it doubles each
time it expires for the same packet. A message between replicas takes as many packets as its size needs.
The sender's ``Link`` limits the window while packets are lost.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from consensus_bench.simulation.events import NORMAL, Alarm, Delivery, Incarnation
from consensus_bench.simulation.faults.impairments import Impairments
from consensus_bench.simulation.network import PACKET_BYTES
from consensus_bench.simulation.world_state import WorldState

MIN_TIMEOUT_NS: Final = 200_000_000
"""The retransmission timeout is the RTT plus this time (Linux: TCP_RTO_MIN)."""
LATER_ARRIVALS: Final = 3
"""The number of later packets that distinguishes loss from reordering."""


class _Segment:
    """A packet that has not reached the receiver's process yet. Only the last one of a message has its ``event``."""

    __slots__ = ("arrived", "due_ns", "event", "later", "lost_ns", "timeouts")

    def __init__(self, event: Any) -> None:
        self.event = event
        self.arrived = False
        self.lost_ns = 0  # when the latest lost transmission would have arrived
        self.due_ns = 0  # when the loss is detected
        self.later = 0  # packets that have arrived since it was lost
        self.timeouts = 0


class Connection:
    """The TCP state between two processes, created once their link becomes lossy.

    ``enter`` is called to deliver each message, in order. The connection breaks, losing its buffered messages, if
    either process crashes or a retransmission hits a partition. In the latter case, ``on_cut`` is called with each.
    """

    __slots__ = (
        "_deliver",
        "_impairments",
        "_lost",
        "_on_cut",
        "_receiver",
        "_sender",
        "_undelivered",
        "_world",
        "broken",
    )

    def __init__(
        self,
        world: WorldState,
        impairments: Impairments,
        sender: Incarnation,
        receiver: Incarnation | None,
        enter: Callable[[Any], None],
        on_cut: Callable[[Any], None] | None = None,
    ) -> None:
        self._world = world
        self._impairments = impairments
        self._deliver = enter
        self._on_cut = on_cut
        self._sender = sender
        self._receiver = receiver
        self._undelivered: deque[_Segment] = deque()
        self._lost: dict[_Segment, None] = {}  # segments awaiting retransmission
        self.broken = False

    def connects(self, sender: Incarnation, receiver: Incarnation | None) -> bool:
        """Return whether the connection is intact and belongs to these incarnations."""
        return sender is self._sender and receiver is self._receiver and not self.broken

    def receive(self, event: Any) -> None:
        """Receive or lose each packet of a new message."""
        size = event.size if isinstance(event, Delivery) else 0
        segments = [_Segment(None) for _ in range((size - 1) // PACKET_BYTES)]
        for segment in [*segments, _Segment(event)]:
            self._undelivered.append(segment)
            self._arrive(segment)

    def _arrive(self, segment: _Segment) -> None:
        now = self._world.env.now
        if self._impairments.loses_packet():
            segment.lost_ns = now
            segment.later = 0
            self._lost[segment] = None
            round_trip_ns = self._impairments.round_trip_ns()
            self._detect_loss_at(segment, now + ((round_trip_ns + MIN_TIMEOUT_NS) << segment.timeouts) - round_trip_ns)
            return
        segment.arrived = True
        for other in self._lost:
            other.later += 1
            if other.later == LATER_ARRIVALS:
                self._detect_loss_at(other, now)
            elif other.later == 1:
                self._detect_loss_at(other, max(now, other.lost_ns + self._impairments.round_trip_ns() // 4))
        while self._undelivered and self._undelivered[0].arrived:
            event = self._undelivered.popleft().event
            if event is not None:
                event.arrive_ns = now
                self._deliver(event)

    def _detect_loss_at(self, segment: _Segment, at_ns: int) -> None:
        """Schedule loss detection at ``at_ns``, unless it is already scheduled earlier."""
        if segment.later and segment.due_ns <= at_ns:
            return
        segment.due_ns = at_ns
        self._world.schedule(Alarm(self._on_due, segment), NORMAL, at_ns - self._world.env.now)

    def _on_due(self, alarm: Alarm) -> None:
        segment: _Segment = alarm.what
        if segment in self._lost and segment.due_ns == self._world.env.now:
            del self._lost[segment]
            if not segment.later:
                segment.timeouts += 1
            self._world.schedule(Alarm(self._on_retransmission, segment), NORMAL, self._impairments.round_trip_ns())

    def _on_retransmission(self, alarm: Alarm) -> None:
        """Receive a retransmitted packet, unless the connection has broken."""
        now = self._world.env.now
        left_ns = now - self._impairments.one_way_ns()
        died = left_ns > self._sender.died_ns or (self._receiver is not None and now >= self._receiver.died_ns)
        if died:
            self.close()
        elif self._impairments.is_cut():
            if self._on_cut is not None:
                for segment in self._undelivered:
                    if segment.event is not None:
                        self._on_cut(segment.event)
            self.close()
        if not self.broken:
            self._arrive(alarm.what)

    def close(self) -> None:
        """Break the connection and discard its buffered messages."""
        self.broken = True
        self._undelivered.clear()
        self._lost.clear()
