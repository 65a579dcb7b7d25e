"""EPaxos mutants that mishandle ballots in recovery. Only competing recoveries of one instance expose them.

test_mutants.py describes the class attributes.
"""

from collections.abc import Sequence
from typing import Any, ClassVar

from epaxos_mutants import Mutant
from msgspec import structs

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import Ballot, Context
from consensus_bench.protocols.epaxos.attributes import InstanceId
from consensus_bench.protocols.epaxos.messages import (
    ACCEPTED,
    Accept,
    AcceptOk,
    Instance,
    PreAcceptOk,
    PreAcceptReply,
    RecoverOk,
    Refused,
)
from consensus_bench.protocols.epaxos.published import TryPreAcceptReply
from consensus_bench.protocols.epaxos.recovery import CorrectedRules, ValidateOk


class _Recovery(Mutant):
    """Base of these mutants."""

    __slots__ = ()
    fault_profile = "episodes"


class CountsRecoverOkOfPreviousAttempt(_Recovery):
    """Counts a late RecoverOk if it answers the attempt just before the current one."""

    __slots__ = ()

    def on_recover_ok(self, ctx: Context, source: int, message: RecoverOk) -> None:
        recovery = self.recovering.get(message.instance)
        if recovery is not None and message.ballot[0] == recovery.ballot[0] - 1:
            message = structs.replace(message, ballot=recovery.ballot)
        super().on_recover_ok(ctx, source, message)


def _as_current(reply: Any, attempts: Any) -> Any:
    """Return ``reply`` with the ballot of the attempt that is in progress in its instance."""
    attempt = attempts.get(reply.instance)
    return reply if attempt is None else structs.replace(reply, ballot=attempt.ballot)


class CountsStaleAcceptOk(_Recovery):
    """Counts an AcceptOk of an earlier ballot."""

    __slots__ = ()

    def on_accept_ok(self, ctx: Context, source: int, message: AcceptOk) -> None:
        super().on_accept_ok(ctx, source, _as_current(message, self.leading))


class CountsStalePreAcceptOk(_Recovery):
    """Counts a PreAcceptOk of an earlier ballot after a recovery has restarted phase 1."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13"}

    def on_pre_accept_ok(self, ctx: Context, source: int, message: PreAcceptOk) -> None:
        super().on_pre_accept_ok(ctx, source, _as_current(message, self.leading))


class CountsStalePreAcceptReply(_Recovery):
    """Counts a PreAcceptReply of an earlier ballot after a recovery has restarted phase 1."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13"}

    def on_pre_accept_reply(self, ctx: Context, source: int, message: PreAcceptReply) -> None:
        super().on_pre_accept_reply(ctx, source, _as_current(message, self.leading))


class CountsStaleValidateOk(_Recovery):
    """Counts a ValidateOk of an earlier ballot."""

    __slots__ = ()

    def on_validate_ok(self, ctx: Context, source: int, message: ValidateOk) -> None:
        super().on_validate_ok(ctx, source, _as_current(message, self.recovering))


class CountsStaleTryPreAcceptReply(_Recovery):
    """Counts a TryPreAcceptReply of an earlier ballot."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13"}
    killed_by = (
        "tests/protocols/epaxos/test_epaxos_stale_replies.py::"
        "test_a_stale_reply_exposes_the_mutant_and_not_the_protocol"
    )

    def on_try_pre_accept_reply(self, ctx: Context, source: int, message: TryPreAcceptReply) -> None:
        super().on_try_pre_accept_reply(ctx, source, _as_current(message, self.recovering))


class KeepsVotersOfEarlierProposal(_Recovery):
    """Keeps the AcceptOk replies that it has collected when it proposes again at a higher ballot."""

    __slots__ = ("earlier_voters",)
    replicas: ClassVar[int] = 5

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.earlier_voters: dict[InstanceId, int] = {}

    def on_accept_ok(self, ctx: Context, source: int, message: AcceptOk) -> None:
        leading = self.leading.get(message.instance)
        if leading is not None and leading.accepting and leading.ballot == message.ballot:
            leading.voters |= self.earlier_voters.get(message.instance, 0)
            self.earlier_voters[message.instance] = leading.voters | 1 << source
        super().on_accept_ok(ctx, source, message)


class KeepsBallotOfRepeatedVote(_Recovery):
    """Keeps the ballot of its vote when it accepts the same value again at a higher ballot."""

    __slots__ = ()

    def _accept(self, ctx: Context, message: Accept, instance: Instance) -> None:
        before, first_ballot = (instance.phase, instance.noop, instance.attributes), instance.accepted
        super()._accept(ctx, message, instance)
        if before == (instance.phase, instance.noop, instance.attributes):
            instance.accepted = first_ballot
            ctx.persist(message.instance, instance.record())


class LateRecoverLowersPromise(_Recovery):
    """Compares a Recover with the ballot of its last vote instead of its promised ballot."""

    __slots__ = ()

    def _may_join(self, instance: Instance, ballot: Ballot) -> bool:
        return ballot > instance.accepted and ballot != instance.ballot


class KeepsRepliesOfEarlierAttempt(_Recovery):
    """Keeps the RecoverOk replies that it has collected when it retries a recovery at a higher ballot."""

    __slots__ = ()
    replicas: ClassVar[int] = 5

    def start_recovery(self, ctx: Context, instance_id: InstanceId) -> None:
        earlier = self.recovering.get(instance_id)
        super().start_recovery(ctx, instance_id)
        if earlier is not None:
            recovery = self.recovering[instance_id]
            recovery.replies = earlier.replies | recovery.replies


class AcceptComparesRoundsOnly(_Recovery):
    """Accepts a proposal of a lower ballot than it has promised if both ballots have the same round."""

    __slots__ = ()

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        instance = self.live.get(message.instance)
        if isinstance(instance, Instance) and instance.ballot[0] == message.ballot[0]:
            promised, instance.ballot = instance.ballot, message.ballot
            if promised > message.ballot:
                self._yield_to_higher_ballot(message.instance, instance)
            super().on_accept(ctx, source, message)
            instance.ballot = max(promised, message.ballot)
            self._yield_to_higher_ballot(message.instance, instance)
            ctx.persist(message.instance, instance.record())
        else:
            super().on_accept(ctx, source, message)


class ReportsPromiseAsVoteBallot(_Recovery):
    """Reports the ballot that it had promised, instead of the ballot at which it accepted its value."""

    __slots__ = ()

    def _join(self, ctx: Context, instance_id: InstanceId, instance: Instance, ballot: Ballot) -> RecoverOk:
        promised = instance.ballot
        report = super()._join(ctx, instance_id, instance, ballot)
        return structs.replace(report, accepted=promised) if report.phase == ACCEPTED else report


class ReportsInitialBallotOfVote(_Recovery):
    """Reports each accepted value as a vote at the command leader's ballot."""

    __slots__ = ()

    def _join(self, ctx: Context, instance_id: InstanceId, instance: Instance, ballot: Ballot) -> RecoverOk:
        report = super()._join(ctx, instance_id, instance, ballot)
        return structs.replace(report, accepted=(0, instance_id[0]))


class LateRefusalLowersPromise(_Recovery):
    """Adopts the ballot of every Refused message, even if it has promised a higher one since."""

    __slots__ = ()

    def on_refused(self, ctx: Context, source: int, message: Refused) -> None:
        instance = self.live.get(message.instance)
        if isinstance(instance, Instance) and instance.accepted < message.ballot < instance.ballot:
            instance.ballot = instance.accepted
        super().on_refused(ctx, source, message)


@with_part(_Recovery)
class RecoversAnyAcceptedValue(CorrectedRules):
    """Recovers the first accepted value in the replies, whatever its ballot."""

    __slots__ = ()

    def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
        return next((reply for reply in replies if reply.phase == ACCEPTED), None)


@with_part(_Recovery)
class RecoveryComparesRoundsOnly(CorrectedRules):
    """Compares the ballots of accepted values by their rounds alone."""

    __slots__ = ()

    def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
        votes = [reply for reply in replies if reply.phase == ACCEPTED]
        return max(votes, key=lambda vote: vote.accepted[0], default=None)


MUTANTS = (
    CountsRecoverOkOfPreviousAttempt, KeepsBallotOfRepeatedVote, LateRecoverLowersPromise,
    KeepsRepliesOfEarlierAttempt, CountsStaleAcceptOk, CountsStalePreAcceptOk, CountsStalePreAcceptReply,
    CountsStaleValidateOk, CountsStaleTryPreAcceptReply, KeepsVotersOfEarlierProposal,
    AcceptComparesRoundsOnly, ReportsPromiseAsVoteBallot, ReportsInitialBallotOfVote, LateRefusalLowersPromise,
    RecoversAnyAcceptedValue, RecoveryComparesRoundsOnly,
)  # fmt: skip
FORMER_NAMES: dict[str, str] = {}
