"""The fast path and recovery of the original EPaxos, where they differ from EPaxos*.

Moraru, Andersen, Kaminsky: There Is More Consensus in Egalitarian Parliaments (SOSP'13), section 4.4. Methods cite the
actions of the authors' specification, tla+/EgalitarianPaxos.tla in efficient/epaxos.

The fast path needs identical votes from a fast quorum. Unlike in EPaxos*, the votes may differ from the leader's
proposal. Recovery must know the members of that quorum, so ``PreAccept`` names it: the nearest replicas that are not
suspected to have failed. The paper's non-thrifty variant, which instead counts only votes for the leader's proposal and
marks them in the log, is not implemented. ``unsafe_any_quorum`` does neither, so recovery has to guess the quorum.

If a value (the *candidate*) may have been committed on the fast path, the recoverer sends ``TryPreAccept`` to the
members of its recovery quorum Q that have not voted for it. They pre-accept it unless they know of a conflict. If a
fast-path commit is ruled out, the recoverer restarts phase 1 at its own ballot.

Departures from the paper:

1. The promised ballot and the ballot of the last vote are separate variables (Sutra, IPL 2020).
2. TryPreAccept compares only dependencies. In the paper, it also fails if a conflicting instance's sequence number is
   not lower than the candidate's. That check can reject a committed value. The paper avoids this by
   allowing the fast path only if all dependencies are committed. Dependencies alone order the two instances, so this
   implementation needs neither the check nor the restriction on the fast path.
3. TryPreAccept treats an accepted but uncommitted no-op as if the command that it replaces were still pre-accepted with
   its initial dependencies, because a higher ballot may yet commit that command.
4. A vote caused by TryPreAccept is recorded at ballot 0, because it asserts the same as a vote at ballot 0: the replica
   knows the command and no conflict outside these dependencies.
5. A no-op conflicts with every command, as in EPaxos*. ``leader_excludes`` relies on this.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from consensus_bench.contract import Ballot, Command, Context, Message
from consensus_bench.protocols.epaxos.attributes import Attributes, Dependencies, InstanceId
from consensus_bench.protocols.epaxos.messages import (
    ACCEPTED,
    INITIAL,
    PREACCEPTED,
    Conflict,
    Instance,
    Leading,
    PreAccept,
    RecoverOk,
    Recovery,
)
from consensus_bench.protocols.epaxos.recovery import CorrectedRules

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.core import EPaxosCore


class TryPreAccept(Message, frozen=True):
    """SOSP'13 recovery: asks the receiver to pre-accept exactly these attributes unless it knows of a conflict."""

    instance: InstanceId
    ballot: Ballot
    command: Command
    deps: Dependencies
    seq: int
    quorum: int


class TryPreAcceptReply(Message, frozen=True):
    """SOSP'13 recovery: reports the conflicts that prevented pre-acceptance. If there are none, the sender has
    pre-accepted."""

    instance: InstanceId
    ballot: Ballot
    conflicts: tuple[Conflict, ...]


class PublishedRules(CorrectedRules):
    """The SOSP'13 rules. ``waiting`` maps each deferred recovery to the instances that must commit first."""

    __slots__ = ("any_quorum",)
    constants = ("any_quorum",)
    counts_sequence = True
    finds_unanimous = False

    def __init__(self, any_quorum: bool) -> None:
        super().__init__()
        self.any_quorum = any_quorum

    def quorum(self, epaxos: EPaxosCore, near: Sequence[int]) -> int:
        """Return the nearest fast quorum as a bit mask, or all replicas with ``any_quorum``."""
        return sum(1 << r for r in (near if self.any_quorum else near[: epaxos.fast]))

    def agrees(self, leading: Leading, source: int, vote: Attributes) -> bool:
        """Whether the vote matches the fast quorum's first vote or is from outside that quorum (Phase1Fast)."""
        if not leading.quorum >> source & 1:
            return True
        if leading.first_reply is None:
            leading.first_reply = vote
        return leading.first_reply == vote

    def agreed(self, leading: Leading) -> Attributes:
        """Return the attributes that the fast quorum voted for."""
        assert leading.first_reply is not None, f"{leading.proposal.instance}: fast quorum without a vote"
        return leading.first_reply

    # --- the recoverer ------------------------------------------------------------------------------------------------

    def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
        """Return the accepted value with the highest ballot, ignoring pre-accepts at higher ones (PrepareFinalize)."""
        votes = [reply for reply in replies if reply.phase == ACCEPTED]
        return max(reversed(votes), key=lambda vote: vote.accepted, default=None)

    def begin(self, instance_id: InstanceId) -> None:
        """Remove the instance from the deferred recoveries."""
        self.waiting.pop(instance_id, None)

    def choose_preaccepted(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId, recovery: Recovery) -> None:
        """Propose or validate a possibly committed value. Without one, restart phase 1 (PrepareFinalize)."""
        candidate = self.possibly_committed(epaxos, instance_id, recovery)
        if candidate is None:
            self.reject_candidate(epaxos, ctx, instance_id, recovery)
            return
        matching_voters = [member for member in recovery.members if _same_vote(recovery.replies[member], candidate)]
        if len(matching_voters) >= self.matching_votes_needed(epaxos):
            self.propose(epaxos, ctx, instance_id, candidate)
        else:
            self.validate(epaxos, ctx, instance_id, recovery, candidate, matching_voters)

    def possibly_committed(self, epaxos: EPaxosCore, instance_id: InstanceId, recovery: Recovery) -> RecoverOk | None:
        """Return a vote that the whole fast quorum may have cast, or None if a fast-path commit is ruled out."""
        replies = recovery.replies
        initial_ballot = epaxos._initial_ballot(instance_id)
        if instance_id[0] in recovery.members or any(replies[m].accepted > initial_ballot for m in recovery.members):
            return None  # the leader joined this ballot before committing, or an earlier recovery ruled out a commit
        voted = [m for m in recovery.members if replies[m].phase == PREACCEPTED]
        if not voted:
            return None
        candidate = replies[voted[0]]
        if self.any_quorum:
            members = voted if len(voted) >= epaxos.majority // 2 else []
        else:
            members = [m for m in recovery.members if candidate.quorum >> m & 1]
            candidate = replies[members[0]] if members else candidate
        return candidate if members and all(_same_vote(replies[m], candidate) for m in members) else None

    def rules_out(self, epaxos: EPaxosCore, recovery: Recovery, candidate: RecoverOk, dissenters: list[int]) -> bool:
        """Whether one of ``dissenters``, which did not vote for the candidate, is in its fast quorum."""
        return not self.any_quorum and any(candidate.quorum >> r & 1 for r in dissenters)

    def matching_votes_needed(self, epaxos: EPaxosCore) -> int:
        """Return how many identical votes allow skipping TryPreAccept (PrepareFinalize).

        Every vote includes the dependencies that the command leader proposed, so that leader counts towards the
        majority.
        """
        return epaxos.majority - 1

    def validation_request(self, instance_id: InstanceId, recovery: Recovery) -> Message:
        """Return the TryPreAccept for the members of Q that have not voted for the candidate."""
        vote = recovery.candidate
        assert vote is not None and vote.command is not None, f"{instance_id}: no candidate for TryPreAccept"
        return TryPreAccept(instance_id, recovery.ballot, vote.command, vote.deps, vote.seq, vote.quorum)

    def leader_excludes(self, epaxos: EPaxosCore, recovery: Recovery, conflicts: Sequence[Conflict]) -> bool:
        """Whether the leader of a conflicting instance is in the fast quorum, which rules out a fast-path commit.

        The conflicting instance does not depend on the candidate, so its leader submitted it before voting on the
        candidate. That leader's vote would then have included a dependency that the candidate does not have.
        """
        assert recovery.candidate is not None, "TryPreAccept replies without a candidate"
        return any(recovery.candidate.quorum >> row & 1 for row, _, _ in conflicts)

    def reject_candidate(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId, recovery: Recovery) -> None:
        """Restart phase 1 at the recoverer's ballot with the fast path disabled (StartPhase1).

        The proposal is the union of the reported attributes, or a no-op if no member of Q knows the command.
        """
        known = [recovery.replies[m] for m in recovery.members if recovery.replies[m].command is not None]
        if not known or known[0].command is None:
            self.propose_noop(epaxos, ctx, instance_id)
            return
        attributes = Attributes(epaxos.no_deps, 0)
        for reply in known:
            attributes = attributes.union(Attributes(reply.deps, reply.seq))
        del epaxos.recovering[instance_id]
        proposal = PreAccept(instance_id, recovery.ballot, known[0].command, attributes.deps, attributes.seq, quorum=0)
        instance = epaxos._ensure_instance(instance_id)
        epaxos._pre_accept(ctx, proposal, instance)
        ctx.persist(instance_id, instance.record())
        leading = epaxos.leading[instance_id] = Leading(proposal, 1 << epaxos.me)
        leading.attributes = instance.attributes
        ctx.broadcast(epaxos.others, proposal)
        epaxos._slow_path(ctx, leading)

    def wait(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId, recovery: Recovery) -> None:
        """Defer the recovery until all its conflicts are committed (FinalizeTryPreAccept)."""
        del epaxos.recovering[instance_id]
        self.waiting[instance_id] = recovery.conflicts

    def recheck_waiting(self, epaxos: EPaxosCore, ctx: Context) -> None:
        """Restart the deferred recoveries whose conflicts are all committed."""
        for instance_id, others in sorted(self.waiting.items()):
            if all(map(epaxos._is_committed, others)):
                epaxos.start_recovery(ctx, instance_id)

    # --- the acceptor -------------------------------------------------------------------------------------------------

    def handle_validate(self, epaxos: EPaxosCore, ctx: Context, question: Any) -> tuple[Conflict, ...]:
        """Return the candidate's conflicts, and pre-accept it at ballot 0 if there are none (ReplyTryPreaccept)."""
        instance_id = question.instance
        command = question.command
        instance = epaxos._ensure_instance(instance_id)
        conflicts = self.conflicts(epaxos, instance_id, command, question.deps)
        if not conflicts:
            instance.phase = PREACCEPTED
            instance.attributes = Attributes(question.deps, question.seq)
            instance.quorum = question.quorum
            if instance.initial_deps is None:
                instance.initial_deps = question.deps
            if instance.command is None:
                instance.command = command
                epaxos._record_command(ctx, instance_id, command, question.seq)
            ctx.persist(instance_id, instance.record())
        return conflicts

    def deps_of(self, epaxos: EPaxosCore, instance: Instance) -> Dependencies | None:
        """Return the last vote's dependencies (for a no-op, the initial ones), or None if there is no vote."""
        if instance.phase == INITIAL:
            return None
        return (instance.initial_deps or epaxos.no_deps) if instance.noop else instance.attributes.deps

    def is_settled(self, instance: Instance) -> bool:
        """Whether validation treats this uncommitted instance as committed, which it does for an accepted command.

        The dependencies of an accepted command are the union of a majority's votes. If the candidate had committed on
        the fast path, one of those votes would have included it.
        """
        return instance.phase == ACCEPTED and not instance.noop


def _same_vote(reply: RecoverOk, candidate: RecoverOk) -> bool:
    return reply.phase == PREACCEPTED and reply.deps == candidate.deps and reply.seq == candidate.seq
