"""When an EPaxos replica needs a copy of the state, by the rule of Raft and Multi-Paxos.

It needs one if it lacks the data from before the first instance (``Context.lacks_state``), and if it has missed more
decisions than a leader would have retained: ``trailing_entries``, or twice ``snapshot_every``. Its peers still have
those decisions, because recoveries may need them (snapshots.py). To execute them would be to keep a log of unlimited
length, which the other protocols are denied. So the replica pauses execution until a snapshot arrives. It still votes,
and fetches the decisions meanwhile. A state that fits into one chunk is not worth this.

As a follower forwards its requests to the leader, the replica meanwhile passes its own to the snapshot's sender.
None of this affects safety: snapshots.py checks that a snapshot covers all that is executed here.
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, State
from consensus_bench.protocols.common.flow_control import is_state_large
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId, union
from consensus_bench.protocols.epaxos.snapshots import RepairFetch

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

_BEFORE_LOG: Final[InstanceId] = (0, -1)
"""Every replica counts this instance as compacted, and so answers a request for it with a snapshot."""
_PATIENCE_RETRIES: Final = 3
"""How many retry intervals a paused replica waits for a peer to report all that it has executed itself."""


class Copies(State):
    """Requests a snapshot from one peer after another, until one is installed."""

    __slots__ = ("attempts", "due", "is_exempt", "source", "ticks_alone", "ticks_left")

    def __init__(self) -> None:
        self.source: int | None = None
        """While a copy is awaited, the peer that is asked for it, and that serves this replica's requests."""
        self.attempts = 0
        self.ticks_alone = 0
        """For how long no peer has been able to send a copy."""
        self.ticks_left = 0
        """Until the next request, unless a snapshot is on its way."""
        self.due: Dependencies = ()
        """What the peers had executed at the last tick, if something was missing here."""
        self.is_exempt = False
        """Set from a copy until the peers' reports show no backlog. Leaders retain their log for that long."""

    def tick(self, epaxos: EPaxos, ctx: Context) -> None:
        """In a running replica, begin or continue the wait for a copy."""
        if self.source is not None:
            self._continue(epaxos, ctx)
        elif not (epaxos.catch_up.gaps or epaxos.catch_up.in_flight):
            self.due = ()
            self.is_exempt = self.is_exempt and all(epaxos.reported[peer] == epaxos.no_deps for peer in epaxos.others)
        elif not (self.is_exempt or epaxos.repair.lost_state) and _retained(epaxos) and is_state_large(ctx):
            if epaxos.catch_up.in_flight and self._is_behind_log(epaxos) and (peers := _running_peers(epaxos)):
                epaxos.graph.paused = True
                self.source = peers[0]
                self._continue(epaxos, ctx)
            self.due = tuple([epaxos._highest_reported(row) for row in range(epaxos.cluster.size)])

    def _is_behind_log(self, epaxos: EPaxos) -> bool:
        retained = _retained(epaxos)
        missing = 0
        for row, last in enumerate(self.due):
            for number in epaxos.graph.numbering.between(row, epaxos.graph.executed_upto[row] + 1, last):
                if number not in epaxos.log[row]:
                    missing += 1
                    if missing > retained:
                        return True
        return False

    def _continue(self, epaxos: EPaxos, ctx: Context) -> None:
        """Install the snapshot if it is complete. If no peer can send one, execute the decisions after all."""
        epaxos.snapshots.install_incoming(epaxos, ctx)
        peers = _peers_ahead(epaxos)
        self.ticks_alone = 0 if peers or ctx.snapshot_in_flight(epaxos.me) else self.ticks_alone + 1
        if self.ticks_alone > _PATIENCE_RETRIES * epaxos.retry_ticks:
            epaxos.snapshots.resume(epaxos, ctx)

        if epaxos.graph.paused:
            self.request(epaxos, ctx, peers)
        else:
            self.source = None
            self.attempts = self.ticks_alone = self.ticks_left = 0
            self.is_exempt = True

    def request_if_lacking(self, epaxos: EPaxos, ctx: Context) -> bool:
        """In a repair, ask for the state if this replica lacks it. Return whether it has yet to arrive."""
        if not ctx.lacks_state(epaxos.me) or epaxos.snapshots.incoming is not None:
            return False
        self.request(epaxos, ctx, _running_peers(epaxos) or list(epaxos.others))
        return True

    def request(self, epaxos: EPaxos, ctx: Context, peers: list[int]) -> None:
        """Ask the next of ``peers`` for a snapshot, unless one has arrived or may still do so."""
        if not peers:
            return
        if epaxos.snapshots.incoming is not None or ctx.snapshot_in_flight(epaxos.me):
            if self.source not in peers:
                self.source = peers[0]
        elif self.ticks_left > 0:
            self.ticks_left -= 1
        else:
            self.source = source = peers[self.attempts % len(peers)]
            self.attempts += 1
            self.ticks_left = epaxos.retry_ticks
            ctx.send_unsynced(source, RepairFetch(_BEFORE_LOG))


def _retained(epaxos: EPaxos) -> int:
    """Return how many decisions a replica may miss without needing a copy, or 0 for any number."""
    retained: int = 2 * epaxos.options.snapshot_every or epaxos.options.trailing_entries
    return retained


def _running_peers(epaxos: EPaxos) -> list[int]:
    """Return the peers that are not suspected, or have sent a message since they were, nearest first."""
    silent = epaxos.suspected & ~epaxos.recently_active
    return [peer for peer in epaxos.cluster.nearest(epaxos.me)[1:] if not silent >> peer & 1]


def _peers_ahead(epaxos: EPaxos) -> list[int]:
    """Return the running peers that have executed all that this replica has. Another's snapshot would be stale."""
    graph = epaxos.graph
    executed = tuple(
        [max(ahead, default=upto) for upto, ahead in zip(graph.executed_upto, graph.executed_ahead, strict=True)]
    )
    reported = epaxos.reported
    return [peer for peer in _running_peers(epaxos) if union(executed, reported[peer]) == reported[peer]]
