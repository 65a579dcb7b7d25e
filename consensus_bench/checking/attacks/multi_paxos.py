"""Attacks on Multi-Paxos: each removes one rule, mostly about leader changes, and shows what breaks."""

from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks.attack import HOLDS, Attack
from consensus_bench.checking.attacks.explored import NO_PRE_VOTE, Explored
from consensus_bench.checking.attacks.level import HintBounds, Level
from consensus_bench.checking.attacks.scheduled import Scheduled, swap
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import Violation

RULES: Final = "consensus_bench.checking.attacks.rules.multi_paxos:"
MADE_SIMPLE: Final = 'Lamport, "Paxos Made Simple" (2001), section 3'
LEADER_CHANGE: Final = Bounds(timeouts=1, timers=("election",), first_leader=0)
"""Allows one leader change."""
FEWER_MESSAGES: Final = msgspec.structs.replace(LEADER_CHANGE, lost=("Nack", "Fetch", "Chosen", "Heartbeat", "Forward"))
"""Allows one leader change, and drops rejections, heartbeats, forwarded requests and catch-up messages."""
RESTART: Final = msgspec.structs.replace(FEWER_MESSAGES, crashes=1)
RETRY: Final = Bounds(ballots=1, commands=1, timeouts=0, first_leader=0, requests="anywhere")


def forward_across_epochs(network: ManualNetwork) -> None:
    """Delay a forwarded request until its leader has been replaced and re-elected.

    Replica 1 forwards the request to leader 0 and crashes. Replica 2 takes over and commits another command. Replica 0
    then becomes leader again and receives the request from its first epoch.
    """
    everyone = (0, 1, 2)
    network.fire(0, "election")
    network.exchange(everyone)
    network.fire(0, "heartbeat")
    network.exchange(everyone)
    network.submit(1, swap(0))
    network.crash(1)
    network.fire(2, "election")
    network.exchange(everyone, keep=("Forward",))
    network.submit(2, swap(1))
    network.exchange(everyone, keep=("Forward",))
    network.fire(0, "election")
    network.exchange(everyone, keep=("Forward",))
    network.exchange(everyone)


def late_requests(execution: Execution) -> Violation | None:
    """Check that each forwarded command is first proposed in the epoch that it was sent to.

    An epoch is the period during which one ballot has a leader. A linearizability check cannot detect a late proposal,
    because it lets an operation without a response take effect at any time.
    """
    forwarded: dict[Any, Any] = {}
    proposed: dict[Any, Any] = {}
    for envelope, message in zip(execution.envelopes, execution.messages, strict=True):
        fields: Any = message
        if envelope.kind == "Forward":
            forwarded.setdefault(fields.command, fields.ballot)
        elif envelope.kind == "Accept":
            for command in fields.commands:
                proposed.setdefault(command, fields.ballot)
    for command, epoch in forwarded.items():
        by = proposed.get(command, epoch)
        if by != epoch:
            detail = f"client {command.client}'s command was forwarded in epoch {epoch} but proposed in epoch {by}"
            return Violation(property="epochs", detail=detail)
    return None


def _attack(name: str, rule: str, bounds: Bounds, **fields: Any) -> Attack:
    runner = Explored(unsafe=RULES + rule, safe="multi-paxos", bounds=bounds, settings=NO_PRE_VOTE)
    return Attack(name=name, protocol="multi-paxos", runner=runner, **fields)


def _quorums(name: str, bounds: Bounds, sizes: tuple[int, int], **fields: Any) -> Attack:
    """Return an attack with these phase 1 and phase 2 quorum ``sizes``. Its control uses majorities."""
    settings = {"phase1_quorum": sizes[0], "phase2_quorum": sizes[1], "unsafe_quorums": sum(sizes) <= bounds.replicas}
    runner = Explored(
        unsafe="multi-paxos", safe="multi-paxos", bounds=bounds, settings=NO_PRE_VOTE, unsafe_settings=settings
    )
    change = ", ".join(f"{option} = {value}" for option, value in settings.items() if value is not False)
    return Attack(
        name=name, protocol="multi-paxos", runner=runner, change=change.replace("True", "true"),
        source='Howard, Malkhi, Spiegelman, "Flexible Paxos" (OPODIS 2016)', **fields,
    )  # fmt: skip


ATTACKS: Final = (
    _attack(
        "promise-not-on-disk-multi-paxos", "UnsafePromiseNotOnDisk", RESTART,
        assumption="a promise is durable before it is sent",
        guarantee="an old leader stays fenced off after an acceptor restarts",
        change="_save_promise writes nothing",
        source='Lamport, "Paxos Made Simple" (2001), section 2.5',
    ),
    _attack(
        "acceptance-not-on-disk-multi-paxos", "UnsafeAcceptanceNotOnDisk", RESTART,
        assumption="an accepted value is durable before it is acknowledged",
        guarantee="a new leader learns every chosen value, even after an acceptor restarts",
        change="_accept writes nothing",
        source='Lamport, "Paxos Made Simple" (2001), section 2.5',
    ),
    _quorums(
        "quorums-disjoint-multi-paxos", LEADER_CHANGE, (1, 2),
        assumption="phase 1 and phase 2 quorums intersect",
        guarantee="a new leader learns every chosen value",
    ),
    _quorums(
        "flexible-quorums-multi-paxos", FEWER_MESSAGES, (3, 1), expected=HOLDS,
        assumption="every quorum is a majority",
        guarantee="none, because only quorums of different phases must intersect",
    ),
    _attack(
        "new-leader-serves-early", "UnsafeServesDuringRecovery", LEADER_CHANGE,
        assumption="requests wait until phase 1 is complete",
        guarantee="a new leader does not reuse a slot that may hold a chosen value",
        change="on_request sends Accept while the replica is still a candidate",
        source=MADE_SIMPLE,
    ),
    _attack(
        "retry-executed-twice-multi-paxos", "UnsafeRetriesExecuted", RETRY,
        assumption="retried commands are deduplicated",
        guarantee="each command takes effect exactly once",
        change="the session table treats every command as new",
        source='Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.3',
    ),
    _attack(
        "new-leader-skips-phase-1", "UnsafeNoPhase1", LEADER_CHANGE,
        assumption="a leader has promises from a quorum",
        guarantee="a new leader learns every value that may have been chosen",
        change="_campaign makes the candidate leader immediately",
        source=MADE_SIMPLE,
    ),
    _attack(
        "new-leader-own-value", "UnsafeOwnValue", LEADER_CHANGE,
        assumption="a new leader re-proposes the values reported in phase 1",
        guarantee="the chosen value of a slot never changes",
        change="_highest_accepted returns no values",
        source=MADE_SIMPLE,
        level=Level(
            number=5, title="New leader",
            goal="Make two replicas commit different values in one slot.",
            situation="In this Multi-Paxos, a new leader ignores the values that the promises report. R0 leads first.",
            idea="Let R0 commit x=1, then elect another leader before the others learn that x=1 is chosen.",
            lesson="A new leader cannot tell whether a reported value is chosen, so it must propose the value again.",
            setup="timeout 0 election; settle",
            solution="request 0 x=1; deliver 0 2 Accept; deliver 2 0 Accepted; timeout 1 election; "
            "deliver 1 2 Prepare; deliver 2 1 Promise; request 1 x=2; deliver 1 2 Accept; deliver 2 1 Accepted",
            hint_bounds=(HintBounds(), HintBounds(timeouts=1), HintBounds(timeouts=2)),
            timers=("election",), lost=FEWER_MESSAGES.lost,
        ),
    ),
    _attack(
        "new-leader-leaves-gaps", "UnsafeGapsClosed", LEADER_CHANGE,
        assumption="a new leader fills gaps in the log with no-ops",
        guarantee="later values stay in their slots",
        change="_values_to_repropose omits the no-ops",
        source=MADE_SIMPLE,
    ),
    _attack(
        "old-leader-served", "UnsafeOldLeadersServed", LEADER_CHANGE,
        assumption="an acceptor rejects ballots below its promise",
        guarantee="an old leader is fenced off",
        change="on_accept ignores the promise",
        source=f"{MADE_SIMPLE}; section 2.2, P1a",
    ),
    Attack(
        name="epochs-not-checked",
        protocol="multi-paxos",
        assumption="a request that was forwarded before a leader change (in an earlier epoch) is rejected",
        guarantee="a forwarded command that is not proposed in its own epoch takes effect only if the client retries",
        change="Epochs.is_current always returns true (with epochs = true)",
        source='Chandra, Griesemer, Redstone, "Paxos Made Live" (PODC 2007), section 5.3',
        runner=Scheduled(
            unsafe=RULES + "UnsafeEpochsUnchecked", safe="multi-paxos", script=forward_across_epochs,
            extra_check=late_requests, commands=(swap(0), swap(1)), settings={**NO_PRE_VOTE, "epochs": True},
        ),
    ),
)  # fmt: skip
