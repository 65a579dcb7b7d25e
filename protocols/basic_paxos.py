"""Basic (single-decree) Paxos: agreement on one value among competing proposers.

Lamport: Paxos Made Simple (2001), section 2. This implementation has no optimizations and is the one to read first.

    here                                      in Lamport's TLA+ specification
    promised, accepted_ballot, accepted       maxBal, maxVBal, maxVal of an acceptor
    Prepare, Promise, Accept, Accepted        the messages "1a", "1b", "2a", "2b"

Every replica is an acceptor and a learner, and becomes a proposer when it receives a client request.

- Phase 1a: the proposer sends Prepare with an unused ballot above all that it has seen.
- Phase 1b: an acceptor that has only promised lower ballots promises this one and reports its last accepted value.
- Phase 2a: with promises from a majority, the proposer sends Accept for the reported value with the highest ballot. It
  proposes its client's command only if no value was reported.
- Phase 2b: an acceptor accepts unless it has promised a higher ballot.

A value is chosen once a majority has accepted it at one ballot. Every majority of promises includes one of those
acceptors, so higher ballots can only propose the same value. The chosen command is executed and its client gets a
response; clients with other commands get no response.

Two proposers can preempt each other indefinitely. This livelock does not violate safety, and a randomized backoff
(``backoff_ms``) ends it.

Promises and acceptances are durable before they are sent, because losing either allows two values to be chosen. The
proposer's round is durable too, so that it cannot reuse a ballot for another value after a restart.
"""

from collections.abc import Collection, Mapping
from typing import Any, ClassVar, Final

from consensus_bench.contract import (
    Ballot,
    Cluster,
    Command,
    ConfigError,
    Context,
    Entry,
    Message,
    Options,
    Replica,
    TimerName,
    View,
    ns,
)
from consensus_bench.protocols.common.quorums import majority

NO_BALLOT: Final[Ballot] = (0, 0)
"""Lower than every real ballot, because rounds start at 1."""
POSITION: Final = 0
"""The position of the single decision."""


class BasicPaxosOptions(Options, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Options of Basic Paxos.

    ``retry_ms`` is the proposer's timeout per phase and must exceed the round-trip time to a majority. It is also the
    interval at which learners poll for the decision. ``heartbeat_ms`` and ``election_timeout_ms`` are unused.
    """

    backoff_ms: tuple[float, float] = (100.0, 800.0)
    """Range of the randomized delay before a preempted proposer tries a new ballot. 0,0 disables the backoff."""

    def validate(self, size: int) -> None:
        """Raise ``ConfigError`` unless these settings can work."""
        super().validate(size)
        low, high = self.backoff_ms
        if not 0 <= low <= high:
            raise ConfigError(f"backoff_ms = {low},{high}: must satisfy 0 <= low <= high")


class Prepare(Message, frozen=True, gc=False):
    """Phase 1a."""

    ballot: Ballot


class Promise(Message, frozen=True, gc=False):
    """Phase 1b: promises to reject lower ballots, and reports the last accepted value, if any, with its ballot."""

    ballot: Ballot
    accepted_ballot: Ballot
    accepted: Command | None


class Accept(Message, frozen=True, gc=False):
    """Phase 2a."""

    ballot: Ballot
    command: Command


class Accepted(Message, frozen=True, gc=False):
    """Phase 2b."""

    ballot: Ballot
    command: Command


class Nack(Message, frozen=True, gc=False):
    """Rejects a request because the sender has promised the higher ``ballot``."""

    ballot: Ballot


class Decided(Message, frozen=True, gc=False):
    """Announces that ``command`` is chosen."""

    command: Command


class Query(Message, frozen=True, gc=False):
    """Asks for the chosen value."""


class BasicPaxos(Replica):
    """A replica that acts as proposer, acceptor and learner."""

    __slots__ = (
        "accepted",
        "accepted_ballot",
        "ballot",
        "client_command",
        "decided",
        "everyone",
        "highest",
        "promised",
        "promises",
        "proposal",
        "round",
        "voters",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("everyone",)
    name = "basic-paxos"
    options_type = BasicPaxosOptions
    messages: ClassVar[tuple[type[Message], ...]] = (Prepare, Promise, Accept, Accepted, Nack, Decided, Query)
    durable = ("promised", "accepted_ballot", "accepted", "round")
    decides = "single"
    adopts = "entry"

    def __init__(self, me: int, cluster: Cluster, options: BasicPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.everyone = tuple(range(cluster.size))
        # The acceptor.
        self.promised = NO_BALLOT
        self.accepted_ballot = NO_BALLOT
        self.accepted: Command | None = None
        # The proposer.
        self.round = 0
        """The round of this proposer's latest ballot."""
        self.highest = 0
        """The highest round seen in a Nack."""
        self.client_command: Command | None = None
        """The client's command."""
        self.ballot = NO_BALLOT
        """The current ballot."""
        self.promises: dict[int, Promise] = {}
        self.proposal: Command | None = None
        """The value proposed at ``ballot``, or None during phase 1."""
        self.voters: frozenset[int] = frozenset()
        # The learner.
        self.decided: Command | None = None

    def on_start(self, ctx: Context) -> None:
        """Start polling for the decision."""
        ctx.set_timer("retry", ns(self.options.retry_ms))

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Restore the acceptor's state, the proposer's last round and the decision, if any."""
        self.promised = disk.get("promised", NO_BALLOT)
        self.accepted_ballot, self.accepted = disk.get("accepted", (NO_BALLOT, None))
        self.round = disk.get("round", 0)
        if "decided" in disk:
            self._learn(ctx, disk["decided"])
        else:
            ctx.set_timer("retry", ns(self.options.retry_ms))

    # --- the proposer -------------------------------------------------------------------------------------------------

    def on_request(self, ctx: Context, command: Command) -> None:
        """Propose the command, unless this replica has learned the chosen value or is already proposing a command.

        If the command is the chosen value, respond immediately.
        """
        if self.decided == command:
            ctx.answer(command)
        elif self.decided is None and self.client_command is None:
            self.client_command = command
            self._prepare(ctx)

    def _prepare(self, ctx: Context) -> None:
        """Phase 1a: send Prepare with a new ballot."""
        self.ballot = self._new_ballot(ctx)
        self.promises.clear()
        self.proposal = None
        self.voters = frozenset()
        ctx.broadcast(self.everyone, Prepare(self.ballot))
        ctx.set_timer("retry", ns(self.options.retry_ms))

    def _new_ballot(self, ctx: Context) -> Ballot:
        """Return an unused ballot: the round is new to this replica, and the replica ID makes it unique."""
        self.round = max(self.round, self.highest, self.promised[0]) + 1
        ctx.persist("round", self.round)
        return (self.round, self.me)

    def on_promise(self, ctx: Context, source: int, message: Promise) -> None:
        """Phase 2a: send Accept once a majority has promised."""
        if message.ballot != self.ballot or self.proposal is not None or self.decided is not None:
            return
        self.promises[source] = message
        if self._is_quorum(self.promises):
            self.proposal = self._choose_proposal()
            ctx.broadcast(self.everyone, Accept(self.ballot, self.proposal))
            ctx.set_timer("retry", ns(self.options.retry_ms))

    def _choose_proposal(self) -> Command:
        """Return "the value of the highest-numbered proposal among the responses", or else the client's command."""
        highest = NO_BALLOT
        command = self.client_command
        for source in sorted(self.promises):
            promise = self.promises[source]
            if promise.accepted_ballot > highest:
                highest = promise.accepted_ballot
                command = promise.accepted
        assert command is not None, f"ballot {self.ballot} has nothing to propose"
        return command

    def on_accepted(self, ctx: Context, source: int, message: Accepted) -> None:
        """A value is chosen when a majority has accepted it at one ballot."""
        if message.ballot != self.ballot or self.decided is not None:
            return
        self.voters |= {source}
        if self._is_quorum(self.voters):
            self._learn(ctx, message.command)
            ctx.broadcast(self.others, Decided(message.command))

    def _is_quorum(self, replicas: Collection[int]) -> bool:
        """A quorum is a majority, so any two quorums intersect."""
        return len(replicas) >= majority(self.cluster.size)

    def on_nack(self, ctx: Context, source: int, message: Nack) -> None:
        """Back off after being preempted. The current ballot may still succeed; otherwise the next one is higher."""
        self.highest = max(self.highest, message.ballot[0])
        if self.decided is None and message.ballot > self.ballot and self.client_command is not None:
            low, high = self.options.backoff_ms
            ctx.set_timer("retry", ns(low), ns(high))

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """Retry with a new ballot, or poll for the decision if there is nothing to propose."""
        if self.client_command is not None:
            self._prepare(ctx)
        else:
            ctx.broadcast(self.others, Query())
            ctx.set_timer("retry", ns(self.options.retry_ms))

    # --- the acceptor -------------------------------------------------------------------------------------------------

    def on_prepare(self, ctx: Context, source: int, message: Prepare) -> None:
        """Phase 1b: promise a higher ballot, or reply with the decision if it is known.

        A duplicate Prepare is ignored, because a proposer that misses the promise retries with a new ballot.
        """
        if self.decided is not None:
            ctx.send(source, Decided(self.decided))
        elif message.ballot > self.promised:
            self.promised = message.ballot
            self._save_promise(ctx)
            ctx.send(source, Promise(message.ballot, self.accepted_ballot, self.accepted))
        elif message.ballot < self.promised:
            ctx.send(source, Nack(self.promised))

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        """Phase 2b: accept unless a higher ballot was promised."""
        if message.ballot < self.promised:
            ctx.send(source, Nack(self.promised))
        else:
            self.promised = self.accepted_ballot = message.ballot
            self.accepted = message.command
            self._save_acceptance(ctx)
            ctx.send(source, Accepted(message.ballot, message.command))

    def _save_promise(self, ctx: Context) -> None:
        ctx.persist("promised", self.promised)

    def _save_acceptance(self, ctx: Context) -> None:
        """Persist the accepted value and the implied promise. The writes of one handler are atomic."""
        ctx.persist("promised", self.promised)
        ctx.persist("accepted", (self.accepted_ballot, self.accepted))

    # --- the learner --------------------------------------------------------------------------------------------------

    def on_decided(self, ctx: Context, source: int, message: Decided) -> None:
        """Learn the chosen value."""
        if self.decided is None:
            self._learn(ctx, message.command)

    def on_query(self, ctx: Context, source: int, message: Query) -> None:
        """Reply with the decision if it is known."""
        if self.decided is not None:
            ctx.send(source, Decided(self.decided))

    def _learn(self, ctx: Context, command: Command) -> None:
        """Execute the chosen command, and respond if this replica received the request.

        The value is already durable on a majority. The decision is persisted only to avoid a Query after a restart, and
        it is persisted last so that the response does not wait for the disk.
        """
        self.decided = command
        ctx.cancel_timer("retry")
        ctx.commit(POSITION, command)
        ctx.execute(command)
        if command == self.client_command:
            ctx.answer(command)
        ctx.persist("decided", command)

    # --- checker interface --------------------------------------------------------------------------------------------

    def view(self) -> View:
        """Return the decision, or else the last accepted value."""
        entries: dict[Any, Entry] = {}
        if self.decided is not None:
            entries[POSITION] = Entry("executed", self.decided)
        elif self.accepted is not None:
            entries[POSITION] = Entry("accepted", self.accepted, self.accepted_ballot)
        return View(entries, self.promised)

    def check(self) -> None:
        """Assert the local invariants."""
        assert self.accepted_ballot <= self.promised, f"accepted at {self.accepted_ballot}, promised {self.promised}"
        assert (self.accepted is None) == (self.accepted_ballot == NO_BALLOT), (
            f"accepted value {self.accepted} is inconsistent with ballot {self.accepted_ballot}"
        )
