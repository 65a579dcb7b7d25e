"""Dueling proposers: a livelock in which Basic Paxos stays safe but never chooses a value.

Lamport describes it in "Paxos Made Simple" (2001), section 2.4. Fischer, Lynch and Paterson (JACM 1985) show that every
deterministic, fault-tolerant consensus protocol has a non-terminating execution in an asynchronous system.

Ballots grow without bound, so no state repeats exactly. However, the protocol depends only on their order. If a state
recurs with the same offset added to every round, the steps in between can repeat forever.
"""

from collections.abc import Hashable
from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, SAFETY, UNDECIDED, Finding
from consensus_bench.checking.attacks.scheduled import finding, swap, unless_violated, with_cycle
from consensus_bench.checking.explorer.subjects import rounds_in, shift_rounds, subject_of
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import Trace

SUBJECT: Final = subject_of("basic-paxos")
MAX_TURNS: Final = 8
PROPOSERS: Final = (0, 1)
SETTINGS: Final[dict[str, Any]] = {"backoff_ms": [0.0, 0.0]}


class Duel(msgspec.Struct, frozen=True):
    """Runs two proposers that preempt each other. The control run has a single, distinguished proposer."""

    spec: str = "basic-paxos"

    def attack(self) -> Finding:
        """Let each proposer run phase 1 after the other's phase 1 and before its phase 2."""
        return unless_violated(self._network(), self._find_cycle)

    def _find_cycle(self, network: ManualNetwork) -> Finding:
        network.submit(0, swap(0))
        _deliver_prepares(network, 0)
        network.submit(1, swap(1))
        _deliver_prepares(network, 1)

        def turn(number: int) -> None:
            proposer = PROPOSERS[number % 2]
            _attempt_phase_2(network, proposer)
            network.fire(proposer, "retry")
            _deliver_prepares(network, proposer)

        steps = network.find_cycle(turn, abstract_state, MAX_TURNS)
        if steps is None:
            return msgspec.structs.replace(finding(network), verdict=UNDECIDED, detail="no cycle found")
        return msgspec.structs.replace(_livelock(network, *steps), picture=self._picture())

    def control(self, attacked: Finding) -> Finding:
        """Let only replica 0 propose, and require a value to be chosen."""
        return unless_violated(self._network(), self._run_control)

    def _run_control(self, network: ManualNetwork) -> Finding:
        network.submit(0, swap(0))
        _deliver_prepares(network, 0)
        _attempt_phase_2(network, 0)
        network.exchange((0, 1, 2))
        found = finding(network)
        if found.verdict == HOLDS and not _decided(found):
            return msgspec.structs.replace(found, verdict=LIVENESS, detail="no value is chosen")
        return msgspec.structs.replace(found, detail=f"a value is chosen within {found.steps} steps")

    def _picture(self) -> Trace | None:
        """Return a trace of the first four ballots without replica 2. The two proposers alone form a majority."""
        network = self._network()
        for proposer in PROPOSERS:
            network.submit(proposer, swap(proposer))
            network.deliver(proposer, 1 - proposer, "Prepare")
        for proposer in PROPOSERS:
            network.deliver(1 - proposer, proposer, "Promise")
            network.deliver(proposer, 1 - proposer, "Accept")
            network.fire(proposer, "retry")
            network.deliver(proposer, 1 - proposer, "Prepare")
        return finding(network).trace

    def _network(self) -> ManualNetwork:
        return ManualNetwork(self.spec, SETTINGS, 3, (swap(0), swap(1)), warn=False)


def _deliver_prepares(network: ManualNetwork, proposer: int) -> None:
    """Deliver the proposer's Prepare to the other acceptors, and leave their promises in flight."""
    for other in (2, 1, 0):
        if other != proposer:
            network.deliver(proposer, other, "Prepare")


def _attempt_phase_2(network: ManualNetwork, proposer: int) -> None:
    """Deliver the promises, the resulting Accepts and, if the proposer has been preempted, the Nacks."""
    others = [other for other in range(3) if other != proposer]
    for other in others:
        network.deliver(other, proposer, "Promise")
    for other in others:
        network.deliver(proposer, other, "Accept")
    for other in others:
        network.deliver(other, proposer, "Nack")


def _decided(found: Finding) -> bool:
    return found.trace is not None and any(step.committed for step in found.trace.steps)


def _livelock(network: ManualNetwork, begins: int, ends: int) -> Finding:
    found = finding(network)
    if found.verdict == SAFETY or _decided(found):
        return found
    detail = f"steps {begins + 1} to {ends} can repeat forever with higher ballots, and no value is chosen"
    found = with_cycle(found, begins, ends, "higher ballots")
    return msgspec.structs.replace(found, verdict=LIVENESS, violated="termination", detail=detail)


def abstract_state(network: ManualNetwork) -> Hashable:
    """Return the state of the replicas, timers and network, with rounds relative to the highest.

    Disks are omitted, because the schedule has no crashes.
    """
    servers = network.execution.servers
    replicas = [network.replica(number) for number in range(len(servers))]
    down = max(round_ for replica in replicas for round_ in rounds_in(SUBJECT, replica)) - 1  # round 0 means unset
    states = tuple(shift_rounds(SUBJECT, replica, -down).key() for replica in replicas)
    messages = ((e.source, e.to, network.execution.messages[e.number - 1]) for e in network.in_flight())
    in_flight = sorted((source, to, repr(shift_rounds(SUBJECT, message, -down))) for source, to, message in messages)
    return states, tuple(frozenset(server.timers) for server in servers), tuple(in_flight)
