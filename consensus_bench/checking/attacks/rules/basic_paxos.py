"""Variants of Basic Paxos. The docstring of an ``Unsafe...`` class states the rule that the class breaks. The other
classes are correct, for comparison."""

from collections.abc import Collection

from consensus_bench.contract import Ballot, Command, Context
from consensus_bench.protocols.basic_paxos import Accept, Accepted, BasicPaxos, Decided, Prepare, Promise


class UnsafePromiseNotOnDisk(BasicPaxos):
    """A promise is durable before it is sent."""

    __slots__ = ()

    def _save_promise(self, ctx: Context) -> None:
        """Skip the write."""


class UnsafeAcceptanceNotOnDisk(BasicPaxos):
    """An acceptance is durable before it is acknowledged."""

    __slots__ = ()

    def _save_acceptance(self, ctx: Context) -> None:
        """Skip the write."""


class UnsafeOwnValue(BasicPaxos):
    """Phase 2a proposes the reported value, if there is one."""

    __slots__ = ()

    def _choose_proposal(self) -> Command:
        assert self.client_command is not None
        return self.client_command


class UnsafeAnyReportedValue(BasicPaxos):
    """Phase 2a proposes the reported value with the highest ballot."""

    __slots__ = ()

    def _choose_proposal(self) -> Command:
        reported = [promise for promise in self.promises.values() if promise.accepted is not None]
        lowest = min(reported, key=lambda promise: promise.accepted_ballot, default=None)
        command = self.client_command if lowest is None else lowest.accepted
        assert command is not None
        return command


class UnsafeNoPhase1(BasicPaxos):
    """Phase 1 comes before phase 2."""

    __slots__ = ()

    def _prepare(self, ctx: Context) -> None:
        super()._prepare(ctx)
        assert self.client_command is not None
        self.proposal = self.client_command
        ctx.broadcast(self.everyone, Accept(self.ballot, self.client_command))


class UnsafeNoBallotCheck(BasicPaxos):
    """An acceptor rejects ballots below its promise."""

    __slots__ = ()

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        """Accept regardless of the promise."""
        self.promised = min(self.promised, message.ballot)
        super().on_accept(ctx, source, message)


class UnsafeOldPromises(BasicPaxos):
    """Only promises for the current ballot count."""

    __slots__ = ()

    def on_promise(self, ctx: Context, source: int, message: Promise) -> None:
        """Count a promise for any ballot."""
        super().on_promise(ctx, source, Promise(self.ballot, message.accepted_ballot, message.accepted))


class UnsafeOldVotes(BasicPaxos):
    """A value is chosen only by acceptances at the same ballot."""

    __slots__ = ()

    def on_accepted(self, ctx: Context, source: int, message: Accepted) -> None:
        """Count an acceptance at any ballot."""
        super().on_accepted(ctx, source, Accepted(self.ballot, message.command))


class AnswersAgain(BasicPaxos):
    """A correct variant that replies to a duplicate Prepare, for comparison with ``UnsafeSharedBallots``."""

    __slots__ = ()

    def on_prepare(self, ctx: Context, source: int, message: Prepare) -> None:
        """Repeat the promise for a duplicate Prepare, as most implementations do."""
        if self.decided is None and message.ballot == self.promised:
            ctx.send(source, Promise(message.ballot, self.accepted_ballot, self.accepted))
        else:
            super().on_prepare(ctx, source, message)


class UnsafeSharedBallots(AnswersAgain):
    """Ballots are unique because they include the replica ID. (Two proposers with the same ballot can both reach phase
    2 only if acceptors reply to a duplicate Prepare.)"""

    __slots__ = ()

    def _new_ballot(self, ctx: Context) -> Ballot:
        round_, _ = super()._new_ballot(ctx)
        return (round_, 0)


class UnsafeOneVote(BasicPaxos):
    """A value is chosen when a majority has accepted it, not when one acceptor has."""

    __slots__ = ()

    def on_accepted(self, ctx: Context, source: int, message: Accepted) -> None:
        """Decide on the first acceptance."""
        if message.ballot == self.ballot and self.decided is None:
            self._learn(ctx, message.command)
            ctx.broadcast(self.others, Decided(message.command))


class UnsafeHalves(BasicPaxos):
    """Any two quorums intersect, so two of four replicas are not a quorum."""

    __slots__ = ()

    def _is_quorum(self, replicas: Collection[int]) -> bool:
        return len(replicas) >= self.cluster.size // 2


class FlexibleQuorums(BasicPaxos):
    """A correct variant with all replicas in phase 1 and one in phase 2. Only quorums of different phases need to
    intersect (Howard, Malkhi, Spiegelman, OPODIS 2016)."""

    __slots__ = ()

    def _is_quorum(self, replicas: Collection[int]) -> bool:
        return len(replicas) >= (self.cluster.size if self.proposal is None else 1)


class UnsafeFlexibleQuorums(BasicPaxos):
    """Phase 1 and phase 2 quorums intersect. This variant needs only one promise and a majority of acceptances."""

    __slots__ = ()

    def _is_quorum(self, replicas: Collection[int]) -> bool:
        return len(replicas) >= (1 if self.proposal is None else self.cluster.size // 2 + 1)
