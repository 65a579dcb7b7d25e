"""Checks the invariants behind the safety proofs of Paxos and Raft throughout a run.

An agreement violation needs a long chain of events: a vote is lost, a leader that missed it is elected, and that leader
decides a different value. Random runs rarely get that far. These invariants fail much earlier:

- *Decisions*: all replicas decide the same value at a position, and never change it.
- *Votes*: a ballot has one command per position, and only a vote at a higher ballot replaces an earlier one.
- *Elections*: a ballot has one leader, elected by a quorum of every active configuration.
- *Restarted leaders*: a leader that restarts does not lead at its former ballot again.
- *Safe proposals* ("SafeAt" in Lamport's proofs): no value is proposed while a quorum may have chosen another at a
  lower ballot. A vote counts here even if its replica has since lost its disk. Round 0 of a position with an owner
  needs no phase 1, and only the owner proposes in it.
- *Reads*: a deposed leader does not serve reads from its local state.
- *Conflicts*: after voting for a command, a replica reports it as a dependency of interfering ones (conflicts.py).
- *Fresh instances*: no new command is proposed in an instance on which a committed command depends (instances.py).
- *Current ballots*: the proposer of an instance counts only the replies to its current ballot (ballots.py).

The durability of each decision is also checked at its first commit (durability.py), unless its owner has skipped the
position. The checks inspect replicas through ``Replica.view()``, so they apply to any protocol. Those about ballots or
leaders are skipped if the protocol has none, and so are those that it lists in ``Replica.exempt_from``.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from consensus_bench.checking.harness.ballots import BallotMonitor
from consensus_bench.checking.harness.conflicts import ConflictMonitor
from consensus_bench.checking.harness.durability import (
    DURABILITY,
    durable_entry,
    durable_view,
    forgotten,
    is_covered,
    is_quorum,
    lost_decision,
    missing_quorum,
    overruling_quorum,
)
from consensus_bench.checking.harness.instances import InstanceMonitor
from consensus_bench.checking.harness.world import Packet, World
from consensus_bench.contract import AtPosition, Ballot, Command, Entry, PropertyViolated, Replica, ReplicaId, View
from consensus_bench.contract.replica import exemption_hint
from consensus_bench.contract.text import explain

NEVER: Final = (-1, -1)
"""Lower than every ballot."""
NEVER_REACHED: Final = (1 << 62, 0)
"""Higher than every ballot."""
_DURABLE: Final = "durable decisions"
_DURABLE_NOOPS: Final = "durable no-ops"
_RESTARTED: Final = "restarted leaders"


class _Votes:
    """The value proposed at one position and ballot, and every replica that has ever voted for it."""

    __slots__ = ("command", "extra", "voters")

    def __init__(self, entry: Entry) -> None:
        self.command = entry.command
        self.extra = entry.extra
        self.voters: set[ReplicaId] = set()


class InvariantChecker:
    """The invariant monitor of one run. Violations raise ``PropertyViolated`` with the name ``DURABILITY``."""

    __slots__ = (
        "_ballots",
        "_committed",
        "_conflicts",
        "_decided",
        "_evaluated",
        "_instances",
        "_known",
        "decided",
        "elected",
        "leaders",
        "lowest",
        "members",
        "members_changed",
        "proposals",
        "reads_at_deposed",
        "restarted",
        "seen",
        "votes",
        "world",
    )  # fmt: skip

    def __init__(self, world: World) -> None:
        self.world = world
        self._conflicts = ConflictMonitor(world)
        self._instances = InstanceMonitor(world)
        self._ballots = BallotMonitor(world)
        if world.protocol.decides == "graph":
            world.delivering = self._ballots.delivering
            world.delivered = self._on_delivery
        self._evaluated: set[str] = set()
        """The invariants that were evaluated, of those that leave no other sign of it."""
        self._known: set[Any] = set()
        """Positions that some replica has committed."""
        self._committed = world.verifier.committed
        world.verifier.committed = self._on_commit
        self._decided = world.verifier.decided
        world.verifier.decided = self._on_decision
        self.seen: dict[ReplicaId, tuple[View, bool]] = {}
        """Each replica's view at the last check, and whether its disk was intact with no write pending."""
        self.restarted = False
        """Whether a replica has restarted since the last check for lost decisions. That check is deferred while any
        replica has effects that wait for its disk."""
        self.decided: dict[Any, tuple[Command | None, Any]] = {}
        """The decided value at each position."""
        self.proposals: dict[Any, dict[Ballot, _Votes]] = {}
        """All proposals, by position and ballot."""
        self.votes: dict[tuple[ReplicaId, Any], tuple[Ballot, bool]] = {}
        """Each replica's last durable vote at each position: the ballot, and False if it is an EPaxos pre-accept."""
        self.lowest: dict[tuple[Any, Command | None], Ballot] = {}
        """The lowest ballot at which a command was accepted at a position."""
        self.leaders: dict[Ballot, tuple[ReplicaId, int]] = {}
        """The leader of each ballot (Raft: term), as (replica, incarnation)."""
        self.elected: Ballot = NEVER
        """The highest ballot at which a leader was elected."""
        self.members: dict[tuple[Ballot | None, Any], tuple[int, ...]] = {}
        """The membership that each log implies, keyed by the ballot and position of the log's last entry."""
        self.members_changed = False
        """Whether the configuration has ever differed from the full cluster."""
        self.reads_at_deposed: dict[Command, tuple[ReplicaId, Ballot] | None] = {}
        """For each read, the leader and ballot that first received it, if that leader was already deposed."""

    @property
    def checked_conflicts(self) -> bool:
        """Whether the invariant "conflicts" could be evaluated at least once."""
        return self._conflicts.has_checked

    @property
    def checked(self) -> frozenset[str]:
        """The invariants that had something to check so far. The others hold vacuously. Exemptions are ignored."""
        had_subject = {
            _DURABLE: self._known,
            "votes": self.votes or self.proposals,
            "elections": self.leaders,
            _RESTARTED: self.leaders and "elections" not in self.world.protocol.exempt_from,
            "safe proposals": self.leaders,
            "conflicts": self.checked_conflicts,
            "fresh instances": self._instances.has_checked,
            "current ballots": self._ballots.has_checked,
        }
        return frozenset(self._evaluated.union(name for name, subject in had_subject.items() if subject))

    def _require(self, invariant: str, violation: str) -> None:
        """Raise ``violation`` unless it is empty or the protocol is exempt from ``invariant``."""
        if violation and invariant not in self.world.protocol.exempt_from:
            position = violation.position if isinstance(violation, AtPosition) else None
            raise PropertyViolated(DURABILITY, violation + exemption_hint(invariant), position)

    def _on_commit(self, me: ReplicaId, position: Any, command: Command, decision: Any = None) -> None:
        """Forward a commit to the verifier, and check the durability of a new decision."""
        self._committed(me, position, command, decision)
        if position not in self._known:
            self._known.add(position)
            self._require("fresh instances", self._instances.committed(position, command))
            if _DURABLE not in self.world.protocol.exempt_from and not self._is_skipped(position, command):
                invariant = _DURABLE_NOOPS if command.kind == "noop" else _DURABLE
                self._require(invariant, missing_quorum(self.world, me, position, command))
                self._require(_DURABLE, overruling_quorum(self.world, (position,)))

    def _is_skipped(self, position: Any, command: Command) -> bool:
        """Whether ``command`` is a no-op that the position's owner has on disk, and nothing else was ever proposed."""
        owner = self.world.protocol.owner_of(position, self.world.cluster.size)
        if owner is None or command.kind != "noop":
            return False
        entries = [durable_entry(self.world, me, position) for me in range(len(self.world.servers))]
        values = [entry.command for entry in entries if entry is not None]
        values += [proposal.command for proposal in self.proposals.get(position, {}).values()]
        if any(value not in (None, command) for value in values):
            return False
        own = entries[owner]
        if own is None:
            return self.world.servers[owner].damaged
        return own.command == command and (own.is_decided or own.ballot == (0, owner))

    def _on_decision(self, me: ReplicaId, position: Any, decision: Any) -> None:
        """Forward a decision to the verifier, and record its dependencies."""
        self._decided(me, position, decision)
        self._instances.decided(position, decision)

    def _on_delivery(self, packet: Packet) -> None:
        self._require("current ballots", self._ballots.delivered(packet))

    # --- periodic check -----------------------------------------------------------------------------------------------

    def check(self, elected: bool = False) -> None:
        """Check all replicas. Call this every few steps, and with ``elected`` right after an election."""
        if elected:
            self._require("elections", self._check_election())
        self._require("fresh instances", self._instances.check())
        self._check_views()

    def _check_views(self) -> None:
        protocol = self.world.protocol
        servers = self.world.servers
        views = self.world.views()
        changed = {}
        for me, view in views.items():
            now = view, not (servers[me].pending or servers[me].damaged)
            if self.seen.get(me) != now:
                self.seen[me] = now
                changed[me] = view
        if not changed:
            return
        # If no replica was seen to accept a leader's entry, that leader has just proposed it. If several leaders hold
        # the entry, attribute it to the one with the lowest ballot.
        for view in sorted((view for me, view in changed.items() if view.leader == me), key=lambda view: view.ballot):
            for position, entry in view.entries.items():
                self.lowest.setdefault((position, entry.command), view.ballot)
        for me, view in changed.items():
            self._check_entries(me, view)
            if protocol.decides == "graph" and self.seen[me][1] and "conflicts" not in protocol.exempt_from:
                self._require("conflicts", self._conflicts.check(me, view))
        if not protocol.adopts:
            if self.restarted and not any(server.waiting for server in servers):
                self.restarted = False
                self._require(_DURABLE, lost_decision(self.world))
            return
        everyone = (self.world.voters,)
        self.members_changed |= any(view.members not in ((), everyone) for view in changed.values())
        for me, view in changed.items():
            self._require("elections", self._two_leaders(me, view))
            if "elections" not in protocol.exempt_from:  # that exemption includes this one
                self._require(_RESTARTED, self._resumed_leadership(me, view))
            self._require("safe proposals", self._stale_leader(me, view))
            self._require("elections", self._config_mismatch(me, view))
        self._require(_DURABLE, overruling_quorum(self.world))
        self._require("elections", self._forgotten_election(views))
        self._require("safe proposals", self._leader_missing_value(views))

    def _check_entries(self, me: ReplicaId, view: View) -> None:
        """Check the entries of one replica.

        A decision counts only once it is durable: until then it is invisible to others, and a crash may undo it.
        """
        is_durable = self.seen[me][1]
        for position, entry in view.entries.items():
            if entry.is_decided and is_durable:
                first = self.decided.setdefault(position, (entry.command, entry.extra))
                if first != (entry.command, entry.extra):
                    decided = explain("{:replica} decided {} at position {}", me, entry.command, position)
                    raise PropertyViolated(DURABILITY, explain("{}, but {} was chosen", decided, first[0]), position)
            if entry.ballot is not None:
                self._check_vote(me, view, position, entry)

    # --- votes --------------------------------------------------------------------------------------------------------

    def _check_vote(self, me: ReplicaId, view: View, position: Any, entry: Entry) -> None:
        """Check one replica's vote at one position.

        A vote must not be replaced by one at a lower ballot. Raft is exempt, because it may truncate the log.
        """
        ballot = entry.ballot
        is_accept = entry.status != "preaccepted"
        adopts = self.world.protocol.adopts
        assert ballot is not None
        is_durable = self.seen[me][1]
        if is_durable and adopts != "log":
            before = self.votes.get((me, position), (ballot, is_accept))
            if (ballot, is_accept) < before:
                voted = explain("{:replica} had voted at ballot {} in position {}", me, before[0], position)
                self._require("votes", AtPosition(explain("{}, but reverted to {}", voted, entry), position))
            self.votes[me, position] = ballot, is_accept
        if not is_accept:
            return
        owner = self.world.protocol.owner_of(position, self.world.cluster.size) if ballot[0] == 0 else None
        if owner is not None:
            self._evaluated.add("safe proposals")
            self._require("safe proposals", AtPosition(self._check_first_ballot(me, owner, position, entry), position))
            if me == owner and not is_durable:
                return  # if a crash loses this proposal before another replica has it, the owner may make a new one
        proposals = self.proposals.setdefault(position, {})
        proposal = proposals.get(ballot)
        if proposal is None:
            if entry.promised is not None and owner is None:
                self._evaluated.add("safe proposals")
                self._require("safe proposals", AtPosition(self._check_proposal(position, ballot, entry), position))
            proposal = proposals[ballot] = _Votes(entry)
        if (proposal.command, proposal.extra) != (entry.command, entry.extra):
            both = explain("{} and {} were both accepted at {}", proposal.command, entry.command, ballot)
            self._require("votes", AtPosition(explain("at position {}, {}", position, both), position))
        if adopts and ballot > view.ballot and not self.world.servers[me].damaged:
            accepted = explain("{:replica} accepted {} at {}", me, entry.command, ballot)
            self._require("votes", explain("{}, but has promised only {}", accepted, view.ballot))
        if is_durable and entry.status == "accepted" and ballot == (entry.promised or view.ballot):
            proposal.voters.add(me)
        if ballot < self.lowest.get((position, entry.command), NEVER_REACHED):
            self.lowest[position, entry.command] = ballot

    def _check_first_ballot(self, me: ReplicaId, owner: ReplicaId, position: Any, entry: Entry) -> str:
        """Check that a vote in round 0 is for a proposal of the position's ``owner``, which a crash cannot undo."""
        template = "{:replica} accepts {} at position {} with ballot {}, but its owner, {:replica}, {}"
        accepts = partial(explain, template, me, entry.command, position, entry.ballot, owner)
        if entry.ballot != (0, owner):
            return accepts("alone may use round 0")
        if me == owner or self.world.servers[owner].damaged or position in self._known:
            return ""
        own = durable_entry(self.world, owner, position)
        return accepts("has no proposal there on disk") if own is None or own.command is None else ""

    def _check_proposal(self, position: Any, ballot: Ballot, entry: Entry) -> str:
        """Check that ``entry`` is safe to propose at a new ballot, in protocols with per-position ballots."""
        if position in self.decided:
            return ""
        proposed = partial(explain, "{} is proposed at position {} with ballot {}, {}", entry.command, position, ballot)
        promised_by = {me for me in range(len(self.world.servers)) if self._promised(me, position) >= ballot}
        if not is_quorum(self.world, promised_by, (), "phase1_quorum"):
            return proposed(f"of which only replicas {sorted(promised_by)} would know after a crash")
        if rival := next(self._possibly_chosen(position, ballot, entry.command, entry.extra), None):
            _, explanation = rival
            return proposed("but " + explanation)
        return ""

    def _possibly_chosen(
        self, position: Any, below: Ballot, command: Command | None, extra: Any
    ) -> Iterator[tuple[Command, str]]:
        """Yield the other values that may be chosen at a lower ballot: a quorum has voted for them or still can."""
        for ballot, proposal in self.proposals.get(position, {}).items():
            other = proposal.command
            if ballot >= below or other is None or (other, proposal.extra) == (command, extra):
                continue
            possible_voters = {me for me in range(len(self.world.servers)) if self._promised(me, position) <= ballot}
            possible_voters |= proposal.voters
            if is_quorum(self.world, possible_voters, (), "phase2_quorum"):
                template = "replicas {} may have decided {} at ballot {}"
                yield (other, explain(template, sorted(possible_voters), other, ballot))

    def _promised(self, me: ReplicaId, position: Any) -> Ballot:
        """The lowest ballot at which ``me`` would vote at ``position`` after a crash."""
        view = durable_view(self.world, me)
        if view is None:
            return NEVER_REACHED
        if self.world.protocol.adopts:
            return view.ballot
        entry = view.entries.get(position)
        return NEVER if entry is None else entry.promised or NEVER_REACHED

    # --- leaders ------------------------------------------------------------------------------------------------------

    def _check_election(self) -> str:
        """Check that each new leader was elected by a quorum of every configuration that it knows."""
        for me, view in self.world.views().items():
            if view.leader == me and view.ballot not in self.leaders:
                voters = self._followers(view.ballot)
                if not is_quorum(self.world, voters, view.members, "phase1_quorum"):
                    template = "{:replica} is elected at ballot {}, promised only by replicas {}"
                    return explain(template, me, view.ballot, sorted(voters))
        return ""

    def _followers(self, ballot: Ballot) -> set[ReplicaId]:
        """Return the replicas that have persisted ``ballot`` or a higher one, and those with a damaged disk."""
        disks = {me: durable_view(self.world, me) for me in range(len(self.world.servers))}
        return {me for me, disk in disks.items() if disk is None or disk.ballot >= ballot}

    def _two_leaders(self, me: ReplicaId, view: View) -> str:
        """Check that each ballot is led by a single replica."""
        if view.leader != me:
            return ""
        self.elected = max(self.elected, view.ballot)
        leader = me, self.world.servers[me].incarnation
        first = self.leaders.setdefault(view.ballot, leader)
        if first[0] == me:
            return ""
        template = "{:replica} (incarnation {}) and by {:replica} (incarnation {})"
        who = explain(template, me, leader[1], first[0], first[1])
        return explain("ballot {} is led by {}", view.ballot, who)

    def _resumed_leadership(self, me: ReplicaId, view: View) -> str:
        """Check that a ballot is led by a single incarnation. A later one may lack proposals that were already sent."""
        first = self.leaders.get(view.ballot)
        incarnation = self.world.servers[me].incarnation
        if view.leader != me or first is None or first[0] != me or first[1] == incarnation:
            return ""
        return explain("ballot {} is led by {:replica} both before and after a restart", view.ballot, me)

    def _forget_lost_proposals(self, me: ReplicaId) -> None:
        """Let a leader that may resume its ballot reuse the positions of the proposals that it lost in a crash.

        If such a proposal had been sent and is accepted later, it conflicts with the new one as usual.
        """
        views = [*self.world.views().values(), *(view for view, _ in self.seen.values())]
        held = {(position, entry.ballot) for view in views for position, entry in view.entries.items()}
        led = [ballot for ballot, (leader, _) in self.leaders.items() if leader == me]
        for position, proposals in self.proposals.items():
            for ballot in led:
                if ballot in proposals and not proposals[ballot].voters and (position, ballot) not in held:
                    del proposals[ballot]

    def _stale_leader(self, me: ReplicaId, view: View) -> str:
        """Check that a leader holds no value that was accepted only at ballots higher than its own.

        If it announced such a position as committed, its followers would commit the value that it had proposed there
        earlier, which may be a different one.
        """
        if view.leader == me:
            for position, entry in view.entries.items():
                lowest = self.lowest[position, entry.command]
                if lowest > view.ballot:
                    template = "{:replica} leads at {}, and holds {}, accepted at {}"
                    return explain(template, me, view.ballot, entry.command, lowest)
        return ""

    def _config_mismatch(self, me: ReplicaId, view: View) -> str:
        """Check that logs with the same last entry have the same configuration."""
        if self.world.protocol.adopts != "log" or not view.entries:
            return ""
        last = max(view.entries)  # type: ignore[type-var]
        end = view.entries[last].ballot, last
        if self.members.setdefault(end, view.members) == view.members:
            return ""
        template = "{:replica} has members {}, but another log ending at {} has {}"
        return explain(template, me, view.members, end, self.members[end])

    def _forgotten_election(self, views: dict[ReplicaId, View]) -> str:
        """Check that a quorum remembers the latest election, so that lower ballots can no longer decide.

        Skipped after a membership change, because the electing quorum may belong to an earlier configuration.
        """
        if self.members_changed:
            return ""
        voters = self._followers(self.elected)
        if is_quorum(self.world, voters, (), "phase1_quorum"):
            return ""
        return f"a leader was elected at ballot {self.elected}, which only replicas {sorted(voters)} have on disk"

    def _leader_missing_value(self, views: dict[ReplicaId, View]) -> str:
        """Check that a leader has adopted every value that may have been chosen at a lower ballot.

        Skipped after a membership change, because the quorums of earlier ballots are unknown.
        """
        for me, view in views.items():
            if view.leader == me and not self.members_changed:
                for position in self.proposals:
                    entry = view.entries.get(position)
                    command, extra = (None, None) if entry is None else (entry.command, entry.extra)
                    for other, violation in self._possibly_chosen(position, view.ballot, command, extra):
                        if entry is not None or not is_covered(self.world, me, view, position, other):
                            at = explain("leads at {} and has {} at position {}", view.ballot, command, position)
                            return AtPosition(explain("{:replica} {}, but {}", me, at, violation), position)
        return ""

    # --- reads --------------------------------------------------------------------------------------------------------

    def on_request(self, me: ReplicaId, command: Command) -> None:
        """Record a request, and whether it is a ReadIndex read that is being sent to a deposed leader.

        Retries are ignored: the leader may have confirmed its leadership after the first attempt, and may then serve
        the read.
        """
        self._instances.requested(command)
        if (
            command.kind != "get"
            or getattr(self.world.options, "reads", "") != "index"
            or command in self.reads_at_deposed
        ):
            return
        self.reads_at_deposed[command] = None
        view = self.world.view(me)
        if view is not None and view.leader == me:
            self._evaluated.add("reads")
            disks = {other: durable_view(self.world, other) for other in range(len(self.world.servers))}
            at_higher_ballot = {
                other for other, disk in disks.items() if disk is not None and disk.ballot > view.ballot
            }
            if is_quorum(self.world, at_higher_ballot, view.members, "phase1_quorum"):
                self.reads_at_deposed[command] = me, view.ballot

    def on_response(self, me: ReplicaId, command: Command) -> None:
        """Check that a leader that was deposed before a read arrived does not serve it from local state."""
        view = self.world.view(me)
        deposed = self.reads_at_deposed.get(command)
        if command in self.world.looked_up and view is not None and deposed == (me, view.ballot):
            served = explain("{:replica} serves {}", me, command)
            self._require("reads", explain("{}, sent after a quorum had left its ballot {}", served, deposed[1]))

    # --- crashes ------------------------------------------------------------------------------------------------------

    def before_crash(self, me: ReplicaId) -> Replica | None:
        """Return the state of a replica that is about to crash, or None if its disk is damaged or has pending
        writes."""
        server = self.world.servers[me]
        return None if server.pending or server.damaged else server.replica

    def check_recovery(self, me: ReplicaId, before: Replica | None) -> None:
        """Check that a restarted replica has recovered its durable state.

        Skipped if the disk is damaged or recovery has issued new writes.
        """
        server = self.world.servers[me]
        self.restarted = True
        self.seen.pop(me, None)  # check the new process even if its view is unchanged
        if self.world.protocol.exempt_from.keys() & {_RESTARTED, "elections"}:
            self._forget_lost_proposals(me)
        if server.damaged:
            self._conflicts.disk_damaged(me)
            self.votes = {vote: held for vote, held in self.votes.items() if vote[0] != me}
        if before is not None and server.replica is not None and not self.world.context.wrote and not server.damaged:
            self._evaluated.add("durable state")
            self._require("durable state", forgotten(before, server.replica))
