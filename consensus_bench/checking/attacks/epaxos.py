"""Attacks on EPaxos: each removes one rule of execution order, durability or recovery, and shows what breaks."""

from typing import Any, Final

from consensus_bench.checking.attacks.attack import Attack
from consensus_bench.checking.attacks.explored import Explored
from consensus_bench.checking.attacks.scheduled import Scheduled, swap
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.harness.manual import ManualNetwork

RULES: Final = "consensus_bench.checking.attacks.rules.epaxos:"
SOSP: Final = 'Moraru, Andersen, Kaminsky, "There Is More Consensus in Egalitarian Parliaments" (SOSP 2013)'
NO_RECOVERY: Final = Bounds(ballots=1, timeouts=0)
CRASH: Final = Bounds(ballots=1, timeouts=0, crashes=1)
RETRY: Final = Bounds(ballots=1, timeouts=0, commands=1, requests="anywhere")
MAX_SWEEPS: Final = 64


def promise_reported_as_vote(network: ManualNetwork) -> None:
    """Make recovery mistake a promised ballot for the ballot of a vote.

    Replica 0 commits its command with the vote of replica 1. Replica 2 joins two recovery ballots without voting in
    either. With a single ballot variable, its empty vote then appears to be the latest, and recovery commits a no-op.
    """
    network.submit(0, swap(0))
    network.deliver(0, 1, "PreAccept")
    network.deliver(1, 0, "PreAcceptOk")
    network.lose()
    _recover(network, 1)
    network.deliver(1, 2, "Recover")
    network.lose()
    _recover(network, 2)
    network.lose()
    _recover(network, 2)
    network.exchange((1, 2))


def unknown_fast_quorum(network: ManualNetwork) -> None:
    """Make recovery miss a fast-path commit whose quorum was not fixed in advance.

    Replica 0 commits with matching votes from replicas 3 and 4, then fails. Replica 1 voted differently, and its own
    command is accepted with a dependency on that of replica 0. Replica 1 then recovers the instance of replica 0 with
    replicas 2 and 3 and sees only one matching vote, which is inconclusive. It restarts phase 1 and commits different
    dependencies.
    """
    network.submit(1, swap(1))
    network.submit(0, swap(0))
    for voter in (1, 3, 4):
        network.deliver(0, voter, "PreAccept")
    for voter in (3, 4):
        network.deliver(voter, 0, "PreAcceptOk")
    network.exchange((1, 2, 3))
    _recover(network, 1)
    network.exchange((1, 2, 3))


def dependency_cycle(network: ManualNetwork) -> None:
    """Commit one command per replica so that their dependencies form a cycle.

    Replica 1 receives the Commit of replica 2 last, so the replicas start their graph searches at different commands.
    """
    for replica in range(3):
        network.submit(replica, swap(replica))
    for leader, voter in ((1, 0), (0, 2), (2, 1)):
        network.deliver(leader, voter, "PreAccept")
    for leader, voter in ((1, 0), (0, 2), (2, 1)):
        network.deliver(voter, leader, "PreAcceptReply")
        network.deliver(leader, voter, "Accept")
        network.deliver(voter, leader, "AcceptOk")
    for source, to in ((0, 1), (2, 0), (1, 0), (0, 2), (1, 2), (2, 1)):
        network.deliver(source, to, "Commit")


def _recover(network: ManualNetwork, replica: int) -> None:
    """Fire the timer that checks for stalled instances, without delivering any message, until ``replica`` starts
    recovery."""
    for _ in range(MAX_SWEEPS):
        network.fire(replica, "sweep")
        if any(e.source == replica and e.kind == "Recover" for e in network.in_flight()):
            return


def _attack(name: str, rule: str, bounds: Bounds, settings: dict[str, Any] | None = None, **fields: Any) -> Attack:
    runner = Explored(unsafe=RULES + rule, safe="epaxos", bounds=bounds, settings=settings or {})
    return Attack(name=name, protocol="epaxos", runner=runner, **fields)


ATTACKS: Final = (
    _attack(
        "epaxos-pre-acceptance-not-on-disk", "UnsafePreAcceptanceNotOnDisk", CRASH,
        assumption="a PreAccept vote is durable before it is sent",
        guarantee="of two interfering commands, at least one depends on the other, even after a restart",
        change="_save_vote writes nothing",
        source=f"{SOSP}, section 4.3.3",
    ),
    _attack(
        "epaxos-fast-path-although-replies-differ", "UnsafeFastPath", NO_RECOVERY,
        assumption="the fast path requires matching replies",
        guarantee="interfering commands execute in one order",
        change="CorrectedRules.agrees always returns true",
        source=f"{SOSP}, section 4.3",
    ),
    _attack(
        "epaxos-executed-as-committed", "UnsafeExecutedAsCommitted", NO_RECOVERY,
        assumption="dependencies are executed first",
        guarantee="interfering commands execute in one order",
        change="DependencyGraph.all_executed always returns true",
        source=f"{SOSP}, section 4.3.2",
    ),
    _attack(
        "epaxos-cycle-in-order-of-arrival", "UnsafeArrivalOrder", NO_RECOVERY, {"execution_order": "published"},
        assumption="the order within a dependency cycle depends only on replicated data",
        guarantee="interfering commands execute in one order",
        change="_ordered does not sort a strongly connected component",
        source=f"{SOSP}, section 4.3.2",
    ),
    Attack(
        name="epaxos-cycle-cut-at-the-root",
        protocol="epaxos",
        assumption="dependency pruning does not depend on where the graph search starts",
        guarantee="interfering commands execute in one order",
        change="the graph search from a command skips the commands that depend on it and have a higher "
"sequence number",
        source='Tollman, Park, Ousterhout, "EPaxos Revisited" (NSDI 2021): infiniteFix in its code',
        runner=Scheduled(
            unsafe=RULES + "UnsafeRootDecides", safe="epaxos", script=dependency_cycle,
            commands=(swap(0), swap(1), swap(2)),
        ),
        incident="PlatformLab/epaxos-revisited, src/epaxos/epaxos-exec.go, as a fix for unbounded dependency chains",
    ),
    _attack(
        "retry-executed-twice-epaxos", "UnsafeRetriesExecuted", RETRY,
        assumption="a command submitted to two replicas is deduplicated",
        guarantee="each command takes effect exactly once",
        change="the session table treats every command as new",
        source='Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.3',
    ),
    Attack(
        name="epaxos-single-ballot",
        protocol="epaxos",
        assumption="the promised ballot and the ballot of the last vote are stored separately",
        guarantee="recovery preserves any command that may have been committed",
        change="unsafe_single_ballot = true",
        source='Sutra, "On the correctness of Egalitarian Paxos" (Information Processing Letters 156, 2020)',
        runner=Scheduled(
            unsafe="epaxos", safe="epaxos", script=promise_reported_as_vote, commands=(swap(0),),
            unsafe_settings={"unsafe_single_ballot": True},
        ),
        incident="the published protocol, its TLA+ specification and its implementation, from 2013 to 2019",
    ),
    Attack(
        name="epaxos-published-fast-quorum",
        protocol="epaxos",
        assumption="recovery knows the members of the fast quorum",
        guarantee="recovery preserves a fast-path commit",
        change='unsafe_any_quorum = true with rules = "sosp13" and without thrifty, so that matching replies from any '
        "replicas form a fast quorum. The paper warns of this: its non-thrifty variant counts only replies that match "
        "the leader's proposal, and marks them in the log for recovery",
        source=f"{SOSP}, section 4.4",
        runner=Scheduled(
            unsafe="epaxos", safe="epaxos", script=unknown_fast_quorum, replicas=5, commands=(swap(0), swap(1)),
            settings={"rules": "sosp13"}, unsafe_settings={"unsafe_any_quorum": True},
        ),
    ),
)  # fmt: skip
