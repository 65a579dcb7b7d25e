"""A livelock of Raft without PreVote: one link is down, and the leader is deposed again and again.

See Howard and Abraham, "Raft does not Guarantee Liveness in the face of Network Faults" (2020). Server 2 cannot reach
leader 0 and keeps starting elections. Server 1 is connected to both, and passes each higher term to the leader. With
randomized timeouts the leader would occasionally commit an entry, but this schedule always fires the election timer of
server 2 before the entry reaches server 1. The schedule is fair: working links lose no message, and no timer is
postponed forever.

No state repeats exactly, because terms grow and each election adds an unreplicated no-op to the leader's log. The cycle
is therefore detected on an abstract state: roles, votes, commit indexes, relative terms and which logs are more
up-to-date.
"""

from collections.abc import Hashable
from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, UNDECIDED, Finding
from consensus_bench.checking.attacks.scheduled import finding, swap, unless_violated, with_cycle
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import Trace

LEADER, BRIDGE, CUT_OFF = 0, 1, 2
"""The three servers: the leader, the follower that can reach both others, and the one that cannot reach the leader."""
NO_PRE_VOTE: Final[dict[str, Any]] = {"pre_vote": False, "check_quorum": False}
MAX_TURNS: Final = 6


class Deposed(msgspec.Struct, frozen=True):
    """Runs the schedule without PreVote and CheckQuorum, and then with both as a control."""

    spec: str = "raft"

    def attack(self) -> Finding:
        """Depose the leader until the abstract state repeats."""
        return unless_violated(self._network(NO_PRE_VOTE), self._find_cycle)

    def _find_cycle(self, network: ManualNetwork) -> Finding:
        _set_up(network)
        steps = network.find_cycle(lambda _: _depose_leader(network), abstract_state, MAX_TURNS)
        if steps is None:
            return msgspec.structs.replace(finding(network), verdict=UNDECIDED, detail="no cycle found")
        return self._livelock(network, *steps)

    def control(self, attacked: Finding) -> Finding:
        """Run the same schedule for ``MAX_TURNS`` iterations, and require the request to commit."""
        return unless_violated(self._network({}), self._run_control)

    def _run_control(self, network: ManualNetwork) -> Finding:
        _set_up(network)
        for _ in range(MAX_TURNS):
            _depose_leader(network)
        found = finding(network)
        if found.verdict == HOLDS and not _is_committed(found):
            return msgspec.structs.replace(found, verdict=LIVENESS, detail="the request is not committed")
        return msgspec.structs.replace(found, detail=f"the request is committed; {found.detail}")

    def _network(self, settings: dict[str, Any]) -> ManualNetwork:
        return ManualNetwork(self.spec, settings, 3, (swap(0),), warn=False)

    def _livelock(self, network: ManualNetwork, begins: int, ends: int) -> Finding:
        found = finding(network)
        if _is_committed(found):
            return found
        detail = (
            f"steps {begins + 1} to {ends} can repeat forever, and the request is never committed; each iteration only "
            "raises the terms and adds a no-op to the leader's log"
        )
        found = with_cycle(found, begins, ends, "higher terms and another no-op in the log")
        return msgspec.structs.replace(
            found, verdict=LIVENESS, violated="progress", detail=detail, picture=self._picture()
        )

    def _picture(self) -> Trace | None:
        """Return a trace of the first iteration that omits the irrelevant messages of server 2."""
        network = ManualNetwork(self.spec, NO_PRE_VOTE, 3, (swap(0),), warn=False)
        network.fire(LEADER, "election")
        network.exchange((LEADER, BRIDGE))
        network.submit(LEADER, swap(0))
        for _ in range(2):
            network.cut(BRIDGE, CUT_OFF)
            network.fire(CUT_OFF, "election")
        network.deliver_all(CUT_OFF, BRIDGE)
        _round_trip(network, LEADER)
        network.fire(LEADER, "election")
        _round_trip(network, LEADER)
        return finding(network).trace


def _set_up(network: ManualNetwork) -> None:
    """Elect server 0 with its link to server 2 down, let server 2 lose an election, and submit a request."""
    network.fire(LEADER, "election")
    network.exchange((LEADER, BRIDGE))
    network.fire(CUT_OFF, "election")
    _round_trip(network, CUT_OFF)
    network.submit(LEADER, swap(0))
    network.cut(LEADER, CUT_OFF)


def _depose_leader(network: ManualNetwork) -> None:
    """Depose server 0 with a higher term from server 2. Servers 2 and 0 then campaign, and server 0 is re-elected."""
    network.fire(CUT_OFF, "election")
    _round_trip(network, CUT_OFF)
    _round_trip(network, LEADER)
    network.fire(CUT_OFF, "election")
    _round_trip(network, CUT_OFF)
    network.fire(LEADER, "election")
    _round_trip(network, LEADER)
    network.cut(LEADER, CUT_OFF)


def _round_trip(network: ManualNetwork, server: int) -> None:
    """Deliver the messages from ``server`` to server 1, and then the replies."""
    network.deliver_all(server, BRIDGE)
    network.deliver_all(BRIDGE, server)


def _is_committed(found: Finding) -> bool:
    assert found.trace is not None
    return any(c.command == swap(0) for step in found.trace.steps for c in step.committed)


def abstract_state(network: ManualNetwork) -> Hashable:
    """Return the abstract state, with terms relative to the highest and logs ranked by how up-to-date they are."""
    replicas: list[Any] = [network.replica(number) for number in range(3)]
    highest = max(replica.current_term for replica in replicas)
    logs = sorted((replica.log.last_term, replica.log.last_index) for replica in replicas)
    servers = tuple(
        (
            replica.role, replica.leader, highest - replica.current_term, replica.voted_for, replica.votes,
            replica.commit_index, logs.index((replica.log.last_term, replica.log.last_index)),
        )
        for replica in replicas
    )  # fmt: skip
    in_flight = sorted(
        (e.source, e.to, e.kind, highest - e.fields["term"]) for e in network.in_flight() if "term" in e.fields
    )
    return servers, tuple(frozenset(server.timers) for server in network.execution.servers), tuple(in_flight)
