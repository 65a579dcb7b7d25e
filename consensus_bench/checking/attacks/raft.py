"""Attacks on Raft: each removes one rule or assumption and shows what breaks.

PreVote and CheckQuorum are disabled, because they can mask the effect of a missing rule.
"""

from typing import Any, Final

from consensus_bench.checking.attacks.attack import LIVENESS, Attack, at_steps
from consensus_bench.checking.attacks.deposed import Deposed
from consensus_bench.checking.attacks.explored import NO_PRE_VOTE, Explored
from consensus_bench.checking.attacks.level import HintBounds, Level
from consensus_bench.checking.attacks.scheduled import Scheduled, swap
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.harness.manual import ManualNetwork

RULES: Final = "consensus_bench.checking.attacks.rules.raft:"
PAPER: Final = 'Ongaro, Ousterhout, "In Search of an Understandable Consensus Algorithm" (USENIX ATC 2014)'
THESIS: Final = 'Ongaro, "Consensus: Bridging Theory and Practice" (2014)'
LEADER_CHANGE: Final = Bounds(timeouts=1, timers=("election",), first_leader=0)
"""Allows one leader change."""
RESTART: Final = Bounds(
    crashes=1, commands=1, timeouts=1, timers=("election",), first_leader=0, lost=("Forward", "Refused", "Conflict")
)
RETRY: Final = Bounds(
    ballots=1, commands=1, timeouts=0, first_leader=0, requests="anywhere", lost=("Refused", "Conflict")
)


def figure_8(network: ManualNetwork) -> None:
    """Reproduce Figure 8 of the Raft paper with three servers.

    In term 3, server 0 replicates an entry of term 1 to a majority. Server 1, whose log ends with an entry of term 2,
    then wins term 4 and overwrites the entry of term 1. Each message carries one entry, so that no entry of term 3 is
    replicated together with the entry of term 1.
    """
    append = ("AppendEntries",)
    network.fire(0, "election")
    network.exchange((0, 1, 2))
    network.submit(0, swap(0))
    network.lose()
    network.fire(1, "election")  # wins term 2 with the vote of server 2, but does not replicate its no-op
    network.exchange((0, 1, 2), keep=append)
    network.lose()
    network.fire(0, "election")  # wins term 3 with the vote of server 2
    network.exchange((0, 1, 2), keep=append)
    for _ in range(2):  # server 2 rejects the no-op, then receives the missing entry of term 1
        network.deliver(0, 2, "AppendEntries")
        network.exchange((0, 2), keep=append)
    network.lose()
    network.fire(1, "election")  # wins term 4, because its last log term is higher than that of server 2
    network.exchange((1, 2))


def _attack(name: str, rule: str, bounds: Bounds, **fields: Any) -> Attack:
    runner = Explored(unsafe=RULES + rule, safe="raft", bounds=bounds, settings=NO_PRE_VOTE)
    return Attack(name=name, protocol="raft", runner=runner, **fields)


ATTACKS: Final = (
    _attack(
        "raft-vote-not-on-disk", "UnsafeVoteNotOnDisk", RESTART,
        assumption="a vote is durable before it is sent",
        guarantee="each term has at most one leader",
        change="_save_vote writes the term but not the vote",
        source=f"{PAPER}, figure 2",
        story=(
            "A Raft candidate becomes leader with the votes of a majority, and each replica votes once per term.",
            at_steps(1, 2, "Replica 1 campaigns in term 1. Replica 2 votes for it, but persists only the term."),
            at_steps(3, 3, "Replica 2 crashes and restarts with no record of its vote."),
            at_steps(4, 5, "Replica 2 votes again in term 1, and replica 0 becomes leader."),
            at_steps(6, 7, "The first vote reaches replica 1, which becomes a second leader of term 1. Replica 0 "
                     "detects this."),
        ),
        incident="tikv issue 3572: two leaders in one term; PySyncObj issue 201: term and vote were not persisted",
    ),
    _attack(
        "raft-term-not-on-disk", "UnsafeTermNotOnDisk", RESTART,
        assumption="the current term is durable before it is sent",
        guarantee="each term has at most one leader, and terms never decrease",
        change="_save_vote writes nothing",
        source=f"{PAPER}, figure 2",
        incident="PySyncObj issue 201 (under Patroni): a full cluster restart reset the terms, and committed entries "
        "were overwritten",
    ),
    _attack(
        "raft-any-log", "UnsafeAnyLog", LEADER_CHANGE,
        assumption="a server votes only for a candidate with an up-to-date log",
        guarantee="a new leader has every committed entry",
        change="_is_up_to_date always returns true",
        source=f"{PAPER}, section 5.4.1",
        incident="MongoDB's protocol version 0 lost writes that a majority had acknowledged (Jepsen, 3.4.0-rc3)",
    ),
    _attack(
        "raft-old-leader-obeyed", "UnsafeOldLeadersObeyed", LEADER_CHANGE,
        assumption="messages with a stale term are rejected",
        guarantee="an old leader is fenced off",
        change="_is_stale_term always returns false",
        source=f"{PAPER}, section 5.1",
    ),
    _attack(
        "raft-early-acknowledgement", "UnsafeEarlyAcknowledgement", RESTART,
        assumption="entries are durable before they are acknowledged",
        guarantee="committed entries survive a crash",
        change="_acknowledge does not wait for the disk",
        source=f"{PAPER}, figure 2",
        incident="ZOOKEEPER-3911, ZOOKEEPER-4785: acknowledgements preceded the disk write, and transactions were lost",
    ),
    Attack(
        name="raft-figure-8",
        protocol="raft",
        assumption="only entries of the current term are committed by counting replicas",
        guarantee="a committed entry is never overwritten (a counterexample needs four terms)",
        change="_can_commit_by_counting always returns true",
        source=f"{PAPER}, section 5.4.2, figure 8",
        incident='LogCabin issue 44 (2013), by Raft\'s author: "critical Raft data corruption bug: commitment of '
        'entries from prior terms"; later also canonical/raft issue 220, PySyncObj issue 169',
        runner=Scheduled(
            unsafe=RULES + "UnsafeOldTermsCounted", safe="raft", script=figure_8, commands=(swap(0),),
            settings={**NO_PRE_VOTE, "window": 1},
        ),
        level=Level(
            number=6, title="Figure 8",
            goal="Get x=1 committed, and then replaced.",
            situation="This Raft commits any entry that a majority stores, even one of an earlier term. "
            "R0 has x=1 from term 1 at index 2, where R1 has a no-op from term 2.",
            idea="Re-elect R0 and let it copy only x=1 to R2, then elect R1, whose log ends in a later term.",
            lesson="A majority does not protect an old entry: a candidate whose log ends in a later term can win.",
            commands=1,
            setup="timeout 0 election; settle; request 0 x=1; drop all; timeout 1 election; inbox 0; inbox 2; inbox 1; "
            "drop all",
            solution="timeout 0 election; deliver 0 1 RequestVote; deliver 0 2 RequestVote; deliver 2 0 Vote; "
            "deliver 0 2 AppendEntries; deliver 2 0 Conflict; deliver 0 2 AppendEntries; deliver 2 0 Appended; "
            "timeout 1 election; settle 1 2",
            hint_bounds=(HintBounds(), HintBounds(timeouts=1), HintBounds(timeouts=2)),
            timers=("election",),
        ),
    ),
    Attack(
        name="raft-leaders-deposed",
        protocol="raft",
        assumption="PreVote and CheckQuorum stop a disconnected server from disrupting the leader",
        guarantee="a leader that is connected to a majority keeps committing entries",
        change="pre_vote = false and check_quorum = false; the link between the leader and one of two followers is "
        "down, and timeouts are adversarial",
        expected=LIVENESS,
        source='Howard, Abraham, "Raft does not Guarantee Liveness in the face of Network Faults" (Decentralized '
        f"Thoughts, 2020-12-12); {THESIS}, section 9.6",
        runner=Deposed(),
        story=(
            "A Raft leader steps down when it sees a higher term. The link between replicas 0 and 2 is down, and both "
            "can reach replica 1.",
            at_steps(1, 6, "Replica 0 wins term 1, receives the request x=1 and sends the entry to replica 1."),
            at_steps(7, 9, "Replica 2 receives no heartbeats and starts elections. Replica 1 advances to term 2."),
            at_steps(10, 11, "Replica 1 rejects the entry of term 1, and replica 0 steps down."),
            at_steps(12, 14, "Replica 0 has the longest log and is re-elected. The pattern can repeat forever."),
        ),
        incident="Cloudflare, 2020-11-02: a partial switch failure disconnected one etcd member from the leader but "
        "not from the other follower, and it repeatedly started elections; the incident lasted 6 h 33 min",
    ),
    _attack(
        "raft-retry-executed-twice", "UnsafeRetriesExecuted", RETRY,
        assumption="retried commands are deduplicated",
        guarantee="each command takes effect exactly once",
        change="_is_new and the session table treat every command as new",
        source=f"{THESIS}, section 6.3",
        incident="etcd issue 14890: a transaction that the client library retried was applied twice",
    ),
)  # fmt: skip
