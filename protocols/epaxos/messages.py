"""The messages of the EPaxos core, and the state that each role keeps for an uncommitted instance.

An instance is identified by (row, number), where row r holds the instances that replica r leads. Its *attributes* are
its dependencies (``deps``) and its sequence number (``seq``). OPODIS'25 is the EPaxos* paper and SOSP'13 the original
EPaxos paper; core.py has the references and an outline of the protocol.
"""

from typing import Any, Final, TypeAlias

from consensus_bench.contract import Ballot, Command, Message, State
from consensus_bench.protocols.epaxos.attributes import Attributes, Dependencies, InstanceId

# --- phases 1 and 2 ---------------------------------------------------------------------------------------------------


class PreAccept(Message, frozen=True):
    """The phase 1 request.

    ``quorum`` is the bit mask of the replicas whose votes count for the fast path. ``open_after_ns`` is the time at
    which to process the message (queueing.py), or 0 for immediately.
    """

    instance: InstanceId
    ballot: Ballot
    command: Command
    deps: Dependencies
    seq: int
    quorum: int
    open_after_ns: int = 0


class PreAcceptOk(Message, frozen=True):
    """A phase 1 vote for the proposed attributes."""

    instance: InstanceId
    ballot: Ballot


class PreAcceptReply(Message, frozen=True):
    """A phase 1 vote that adds dependencies or raises the sequence number. The papers call this PreAcceptOK too."""

    instance: InstanceId
    ballot: Ballot
    deps: Dependencies
    seq: int


class Accept(Message, frozen=True):
    """The phase 2 request, with a command or a no-op."""

    instance: InstanceId
    ballot: Ballot
    command: Command
    deps: Dependencies
    seq: int


class AcceptOk(Message, frozen=True):
    """Acknowledges the Accept at ``ballot``."""

    instance: InstanceId
    ballot: Ballot


class Commit(Message, frozen=True):
    """Announces a decision. The same object is stored in the log and on disk."""

    instance: InstanceId
    command: Command
    deps: Dependencies
    seq: int


# --- recovery (see also recovery.py and published.py) -----------------------------------------------------------------


class Recover(Message, frozen=True):
    """Asks the receiver to join ``ballot`` and report its last vote. SOSP'13 calls this Prepare."""

    instance: InstanceId
    ballot: Ballot


class RecoverOk(Message, frozen=True):
    """Promises ``ballot`` and reports the sender's last vote. The remaining fields are those of ``Instance``."""

    instance: InstanceId
    ballot: Ballot
    accepted: Ballot
    phase: int
    command: Command | None
    noop: bool
    deps: Dependencies
    seq: int
    initial_deps: Dependencies | None
    quorum: int


class Refused(Message, frozen=True):
    """Rejects a request because the sender has joined the higher ``ballot``."""

    instance: InstanceId
    ballot: Ballot


# --- catch-up ---------------------------------------------------------------------------------------------------------


class Executed(Message, frozen=True):
    """The heartbeat. The sender has executed each row up to ``upto``, and those decisions are durable.

    ``isolated`` is set if the sender does not hear a majority (isolation.py).
    """

    upto: Dependencies
    isolated: bool = False


class Fetch(Message, frozen=True):
    """Requests the decisions of one row from ``start`` onwards. ``held`` lists the numbers that the sender has.

    The request ends before the number ``stop``. With 0, it covers as much as fits into a chunk.
    """

    start: InstanceId
    held: tuple[int, ...] = ()
    stop: int = 0


class Committed(Message, frozen=True):
    """The reply to ``Fetch``. ``more`` is set if the reply was truncated at the size limit, or the sender has the
    instance that follows the requested range."""

    commits: tuple[Commit, ...]
    more: bool = False


# --- per-instance state -----------------------------------------------------------------------------------------------

INITIAL: Final = 0
PREACCEPTED: Final = 1
ACCEPTED: Final = 2


class Instance(State):
    """An acceptor's state for an instance that it does not know to be committed.

    ============ ============= ===================================================================================
    OPODIS'25    here          meaning
    ============ ============= ===================================================================================
    phase        phase         INITIAL, PREACCEPTED or ACCEPTED
    bal          ballot        the highest ballot joined
    abal         accepted      the ballot of the last vote
    cmd          command, noop the proposed command, or None if unknown. ``noop`` marks a vote for a no-op
    dep          attributes    the attributes of the last vote
    initDep      initial_deps  the leader's initial dependencies; None if only Accept or Recover was received
    ============ ============= ===================================================================================

    ``quorum`` is the fast quorum chosen by the leader. ``age`` is the recovery timer, counted in calls of
    ``EPaxosCore._sweep``, and ``attempts`` counts recovery attempts for the exponential backoff. ``age`` and
    ``attempts`` are not persisted.
    """

    __slots__ = (
        "accepted", "age", "attempts", "attributes", "ballot", "command", "initial_deps", "noop", "phase", "quorum",
    )  # fmt: skip

    def __init__(
        self,
        phase: int,
        ballot: Ballot,
        accepted: Ballot,
        command: Command | None,
        noop: bool,
        deps: Dependencies,
        seq: int,
        initial_deps: Dependencies | None,
        quorum: int,
    ) -> None:
        self.phase = phase
        self.ballot = ballot
        self.accepted = accepted
        self.command = command
        self.noop = noop
        self.attributes = Attributes(deps, seq)
        self.initial_deps = initial_deps
        self.quorum = quorum
        self.age = 0
        self.attempts = 0

    def record(self) -> tuple[Any, ...]:
        """Return the durable fields, in the order of the constructor's arguments."""
        return (
            self.phase, self.ballot, self.accepted, self.command, self.noop, self.attributes.deps, self.attributes.seq,
            self.initial_deps, self.quorum,
        )  # fmt: skip

    def report(self, instance_id: InstanceId, ballot: Ballot) -> RecoverOk:
        """Return the RecoverOk that reports the last vote to the recoverer at ``ballot``."""
        return RecoverOk(instance_id, ballot, self.accepted, self.phase, *self.record()[3:])


def pre_accepted(message: PreAccept) -> Instance:
    """Return the state of an instance after pre-accepting ``message`` unchanged."""
    ballot = message.ballot
    deps = message.deps
    return Instance(PREACCEPTED, ballot, ballot, message.command, False, deps, message.seq, deps, message.quorum)


class Leading(State):
    """A leader's or recoverer's state for a proposal in phase 1 or 2."""

    __slots__ = (
        "accepting", "age", "attributes", "ballot", "first_reply", "proposal", "proposed", "quorum", "unanimous",
        "voters",
    )  # fmt: skip

    def __init__(self, proposal: PreAccept | Accept, voters: int) -> None:
        self.proposal = proposal
        """The request, kept for retransmission."""
        self.ballot = proposal.ballot
        self.quorum = proposal.quorum if isinstance(proposal, PreAccept) else 0
        """Bit mask of the replicas whose votes count for the fast path, or 0 if the fast path is disabled."""
        self.accepting = isinstance(proposal, Accept)
        """Whether this is phase 2."""
        self.proposed = Attributes(proposal.deps, proposal.seq)
        self.attributes = self.proposed
        """The union of the phase 1 votes."""
        self.voters = voters
        """Bit mask of the replicas that have voted."""
        self.unanimous = True
        """Whether all votes so far satisfy the fast-path condition."""
        self.first_reply: Attributes | None = None
        """The first vote from the fast quorum. Only the SOSP'13 rules use it (published.py)."""
        self.age = 0
        """Heartbeat intervals since the proposal was sent or last retransmitted."""


Conflict: TypeAlias = tuple[int, int, bool]
"""(row, number, settled): an instance that conflicts with the one being recovered, where neither depends on the other.
``settled`` is true if that instance is committed or, under the SOSP'13 rules, its command is accepted."""


class Recovery(State):
    """A recoverer's state for one instance at ``ballot``."""

    __slots__ = (
        "age",
        "ballot",
        "candidate",
        "conflicts",
        "members",
        "replies",
        "reported_conflicts",
        "stage",
        "votes",
    )

    COLLECTING: Final = 0
    """Collecting RecoverOk replies."""
    VALIDATING: Final = 1
    """Collecting the conflicts that could rule out a fast-path commit of the candidate."""
    WAITING: Final = 2
    """Waiting for uncommitted conflicting instances."""

    def __init__(self, ballot: Ballot, own: RecoverOk, me: int) -> None:
        self.ballot = ballot
        self.stage = Recovery.COLLECTING
        self.replies: dict[int, RecoverOk] = {me: own}
        self.members: tuple[int, ...] = ()
        """The recovery quorum Q, sorted."""
        self.candidate: RecoverOk | None = None
        """A reply with the value that may have been committed on the fast path."""
        self.votes = 0
        """The number of replicas in Q that pre-accepted the initial dependencies (|R| in the paper)."""
        self.reported_conflicts: dict[int, tuple[Conflict, ...]] = {}
        """The conflicts that each member of Q has reported."""
        self.conflicts: tuple[InstanceId, ...] = ()
        """The instances that the recovery waits for."""
        self.age = 0
        """Heartbeat intervals since the recovery started or last retransmitted."""
