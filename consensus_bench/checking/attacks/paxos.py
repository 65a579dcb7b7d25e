"""Attacks on Basic Paxos: each removes one rule or assumption and shows what breaks.

The model checker's bounds are the smallest that are known to contain a counterexample.
"""

from typing import Any, Final

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, Attack, at_steps
from consensus_bench.checking.attacks.duel import Duel
from consensus_bench.checking.attacks.explored import Explored
from consensus_bench.checking.attacks.level import HintBounds, Level
from consensus_bench.checking.explorer.bounds import Bounds

RULES: Final = "consensus_bench.checking.attacks.rules.basic_paxos:"
PAXOS: Final = "basic-paxos"
MADE_SIMPLE: Final = 'Lamport, "Paxos Made Simple" (2001)'
FLEXIBLE: Final = 'Howard, Malkhi, Spiegelman, "Flexible Paxos" (OPODIS 2016)'
TWO_BALLOTS: Final = Bounds()
PAXOS_IN_SHORT: Final = (
    "Three replicas must choose one value. In phase 1 (Prepare, Promise), a proposer picks a ballot, written "
    "round.replica, and a majority promises to reject lower ballots. In phase 2 (Accept, Accepted), it proposes the "
    "highest-ballot value that the promises report, or else its own. A value is chosen once a majority has accepted it "
    "at the same ballot. Each proposer is also an acceptor."
)
CRASH: Final = Bounds(crashes=1)
UNHELPFUL: Final = ("Nack", "Decided", "Query")
"""Rejections and learner messages, which no shortest counterexample needs."""
THREE_BALLOTS: Final = Bounds(ballots=3, rounds=2, timeouts=1, lost=UNHELPFUL)


def _attack(name: str, rule: str, bounds: Bounds, **fields: Any) -> Attack:
    safe = fields.pop("safe", PAXOS)
    runner = Explored(unsafe=RULES + rule, safe=safe, bounds=bounds)
    return Attack(name=name, protocol=PAXOS, runner=runner, **fields)


ATTACKS: Final = (
    Attack(
        name="dueling-proposers",
        protocol=PAXOS,
        assumption="there is a single, distinguished proposer",
        guarantee="a value is eventually chosen",
        change="two proposers retry without backoff (backoff_ms = 0,0), and each preempts the other before phase 2",
        expected=LIVENESS,
        source=f"{MADE_SIMPLE}, section 2.4; Fischer, Lynch, Paterson, JACM 32(2), 1985",
        story=(
            PAXOS_IN_SHORT,
            at_steps(1, 2, "Replica 0 prepares ballot 1.0, and replica 1 promises it."),
            at_steps(3, 4, "Before that promise arrives, replica 1 prepares ballot 2.1, and replica 0 promises it."),
            at_steps(5, 6, "Replica 0 proposes x=1 at ballot 1.0. Replica 1 has promised 2.1 and rejects it."),
            at_steps(7, 10, "Replica 0 retries with ballot 3.0, so the proposal of x=2 at 2.1 is rejected too."),
            at_steps(11, 12, "Replica 1 retries with ballot 4.1. The pattern can repeat forever without choosing a "
                     "value."),
        ),
        runner=Duel(),
        level=Level(
            number=4, title="Duel",
            goal="Keep R0 and R1 proposing forever, with no value chosen.",
            situation="This Paxos is intact, and R2 is down. Every message must arrive in the end, but you choose "
            "when, and when a proposer times out. You win when the same state returns with higher ballots, after "
            "about five rejected proposals.",
            idea="Let each proposer time out just before it would accept its rival's value.",
            lesson="One uninterrupted ballot chooses a value. A leader or a randomized backoff makes that likely.",
            solution="request 0 x=1; inbox 1; request 1 x=2; inbox 0"
            + "; timeout 0 retry; inbox 1; timeout 1 retry; inbox 0" * 2 + "; timeout 0 retry; inbox 1",
        ),
    ),
    _attack(
        "promise-not-on-disk", "UnsafePromiseNotOnDisk", CRASH,
        assumption="a promise is durable before it is sent",
        guarantee="agreement holds after an acceptor restarts",
        change="_save_promise writes nothing",
        source=f"{MADE_SIMPLE}, section 2.5",
        story=(
            PAXOS_IN_SHORT,
            at_steps(1, 2, "Replica 1 prepares ballot 1.1. Replica 0 promises it, but only in memory."),
            at_steps(3, 3, "Replica 0 crashes and restarts without the promise."),
            at_steps(4, 6, "Replica 0 completes phase 1 of the lower ballot 1.0 with replica 2, and accepts x=1. This "
                     "breaks its promise."),
            at_steps(7, 8, "The delayed promise reaches replica 1. It reports no value, so replica 1 proposes x=2, "
                     "and replicas 0 and 1 accept it."),
            at_steps(9, 11, "Replica 2 accepts x=1 at ballot 1.0. Each value has been accepted by a majority, so both "
                     "are chosen."),
        ),
        incident="scylladb issue 6154 (2020): a replica whose Paxos state had been pruned forgot a ballot and accepted "
        "a lower one, so two conflicting transactions succeeded",
        level=Level(
            number=3, title="Lost promise",
            situation="This Paxos keeps a promise only in memory, until it accepts a value.",
            idea="Crash an acceptor after it promises the higher ballot, so that it also serves the lower one.",
            lesson="A Promise in flight outlives a crash of its sender, so the sender's memory of it must too.",
            solution="request 0 x=1; request 1 x=2; deliver 1 2 Prepare; crash 2; deliver 0 2 Prepare; "
            "deliver 2 0 Promise; deliver 0 2 Accept; deliver 2 0 Accepted; deliver 2 1 Promise; deliver 1 2 Accept; "
            "deliver 2 1 Accepted",
            hint_bounds=(HintBounds(0, 1, rounds=1), HintBounds(1, 1, rounds=1), HintBounds(2, 1, rounds=2)),
            lost=UNHELPFUL,
        ),
    ),
    _attack(
        "acceptance-not-on-disk", "UnsafeAcceptanceNotOnDisk", CRASH,
        assumption="an accepted value is durable before it is acknowledged",
        guarantee="agreement holds after an acceptor restarts",
        change="_save_acceptance writes nothing",
        source=f"{MADE_SIMPLE}, section 2.5",
        story=(
            PAXOS_IN_SHORT,
            at_steps(1, 4, "Replicas 0 and 1 accept x=2 at ballot 1.1. The value is chosen, but is stored only in "
                     "memory."),
            at_steps(5, 5, "Replica 0 crashes. It recovers the promise from disk, but not the value."),
            at_steps(6, 8, "Replica 0 prepares ballot 2.0. Neither it nor replica 2 reports a value, so it proposes "
                     "x=1."),
            at_steps(9, 11, "Replica 2 accepts x=1, and replica 0 commits it. Replica 1 then receives the delayed "
                     "Accepted and commits x=2."),
        ),
        incident="scylladb issue 6149 (2020): an accepted value expired, and a competing value was also chosen; etcd "
        "issue 14370 (2022): a single-member cluster lost an acknowledged write in a crash",
    ),
    _attack(
        "own-value", "UnsafeOwnValue", TWO_BALLOTS,
        assumption="a proposer adopts the value reported in phase 1",
        guarantee="a chosen value never changes",
        change="_choose_proposal returns the client's value",
        source=f"{MADE_SIMPLE}, section 2.2, P2c",
        incident="CASSANDRA-12126: a lightweight transaction missed an accepted value that a later one replayed",
        level=Level(
            number=2, title="Own value",
            situation="This Paxos always proposes its client's value, whatever the promises report.",
            idea="Get one value chosen, then let another proposer run both phases with an acceptor that has not heard "
            "Decided.",
            lesson="If a value is chosen, some promise reports it, because majorities overlap. Every later ballot "
            "repeats it, so the proposer must adopt the value with the highest ballot.",
            solution="request 0 x=1; request 1 x=2; deliver 0 2 Prepare; deliver 2 0 Promise; deliver 0 2 Accept; "
            "deliver 1 2 Prepare; deliver 2 1 Promise; deliver 1 2 Accept; deliver 2 0 Accepted; deliver 2 1 Accepted",
            lost=UNHELPFUL,
        ),
    ),
    _attack(
        "any-reported-value", "UnsafeAnyReportedValue", THREE_BALLOTS,
        assumption="a proposer adopts the reported value with the highest ballot",
        guarantee="a chosen value never changes (a counterexample needs three ballots)",
        change="_choose_proposal returns the value with the lowest ballot",
        source=f"{MADE_SIMPLE}, section 2.2, P2c",
    ),
    _attack(
        "no-phase-1", "UnsafeNoPhase1", TWO_BALLOTS,
        assumption="phase 1 comes before phase 2",
        guarantee="a new proposer learns any value that may have been chosen",
        change="_prepare also sends Accept",
        source=f"{MADE_SIMPLE}, section 2.2",
    ),
    _attack(
        "no-ballot-check", "UnsafeNoBallotCheck", TWO_BALLOTS,
        assumption="an acceptor rejects ballots below its promise",
        guarantee="an old proposer is fenced off",
        change="on_accept ignores the promise",
        source=f"{MADE_SIMPLE}, section 2.2, P1a",
        incident="scylladb issue 6139 (2020): an acceptor accepted a ballot that it had not promised, and later "
        "accepted a lower one",
    ),
    _attack(
        "old-promises", "UnsafeOldPromises", THREE_BALLOTS,
        assumption="only promises for the current ballot count",
        guarantee="phase 2 starts only after a quorum has promised its ballot",
        change="on_promise counts a promise for any ballot",
        source=f"{MADE_SIMPLE}, section 2.2",
    ),
    _attack(
        "old-votes", "UnsafeOldVotes", THREE_BALLOTS,
        assumption="only acceptances at the current ballot count",
        guarantee="a value is committed only after a quorum has accepted it at one ballot",
        change="on_accepted counts an acceptance at any ballot",
        source=f"{MADE_SIMPLE}, section 2.2",
    ),
    _attack(
        "ballots-collide", "UnsafeSharedBallots", TWO_BALLOTS, safe=RULES + "AnswersAgain",
        assumption="no two proposers use the same ballot",
        guarantee="each ballot proposes at most one value",
        change="_new_ballot omits the replica ID. The violation also requires acceptors to reply to a duplicate "
        "Prepare, so they do in both the variant and the control",
        source=f'{MADE_SIMPLE}, section 2.5; Chandra, Griesemer, Redstone, "Paxos Made Live" (PODC 2007)',
        incident="KAFKA-10527 (apache/kafka pull request 9348, 2020): a restarted leader resumed the same epoch, so "
        "two records could have the same epoch and offset",
    ),
    _attack(
        "one-vote", "UnsafeOneVote", TWO_BALLOTS,
        assumption="a decision requires a majority",
        guarantee="any two decisions share an acceptor",
        change="on_accepted decides on the first vote",
        source=f"{MADE_SIMPLE}, section 2.2",
        level=Level(
            number=1, title="One vote",
            situation="This Paxos commits a value as soon as one acceptor has accepted it, even the proposer itself.",
            idea="Let two proposers each finish phase 1 before either hears from the other.",
            lesson="A decision needs a majority, because any two majorities share an acceptor.",
            solution="request 0 x=1; request 1 x=2; deliver 0 2 Prepare; deliver 1 2 Prepare; deliver 2 0 Promise; "
            "deliver 2 1 Promise",
            lost=UNHELPFUL,
        ),
    ),
    _attack(
        "disjoint-quorums", "UnsafeHalves", Bounds(replicas=4),
        assumption="any two quorums intersect",
        guarantee="a later ballot learns of an earlier decision",
        change="_is_quorum accepts two of four replicas",
        source=f"{MADE_SIMPLE}, section 2.2",
        incident="scylladb issues 5251 and 6305: quorums of two cluster topologies did not intersect",
    ),
    _attack(
        "flexible-quorums-disjoint", "UnsafeFlexibleQuorums", TWO_BALLOTS,
        assumption="phase 1 and phase 2 quorums intersect",
        guarantee="a later ballot learns of an earlier decision",
        change="_is_quorum requires one of three replicas in phase 1 and two in phase 2",
        source=FLEXIBLE,
    ),
    _attack(
        "flexible-quorums", "FlexibleQuorums", TWO_BALLOTS, expected=HOLDS,
        assumption="every quorum is a majority",
        guarantee="none, because only quorums of different phases must intersect",
        change="_is_quorum requires all three replicas in phase 1 and one in phase 2",
        source=FLEXIBLE,
    ),
)  # fmt: skip
