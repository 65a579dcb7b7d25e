"""Says why a replica adopts, rejects or commits. All captions of a trace, also the game's, get their reasons here.

A reason rests on what the replica held, received and sent, so it never cites a rule that a broken protocol skipped.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from consensus_bench.checking.harness.declarations import typed
from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.harness.trace import Committed, Envelope, Trace, TraceStep
from consensus_bench.checking.harness.trace_state import CHOSEN_BALLOT, BallotValue
from consensus_bench.checking.report.epaxos_reasons import epaxos_reasons
from consensus_bench.checking.report.labels import command_label, message_of
from consensus_bench.contract import Ballot, Command, ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.contract.text import joined
from consensus_bench.report.player.wording import dotted

_CORES: Final = [f"consensus_bench.protocols.{name}" for name in ("basic_paxos", "multi_paxos.core", "raft.core")]
_OTHER_QUORUMS: Final = ("phase2_quorum", "learners", "first_members")


class _Reason(NamedTuple):
    """A sentence, which may explain a ``commit``. Two reasons with the same ``fact`` would repeat each other."""

    text: str
    fact: object = None
    commit: Committed | None = None


def distinct(reasons: Sequence[_Reason]) -> list[_Reason]:
    """Keep the last reason for each fact."""
    last = {each.fact or each.text: each for each in reasons}
    return [each for each in reasons if each is last[each.fact or each.text]]


def reasons_of(trace: Trace) -> list[list[_Reason]]:
    """Return the reasons for each step of the diagram of a typed trace."""
    messages = _decoded(trace)
    counts_all = not any(map(trace.options.get, _OTHER_QUORUMS))
    counts_all &= not any(step.order and step.order.kind == "ChangeMembers" for step in trace.steps)
    chosen = majorities(trace.messages, messages, trace.replicas) if counts_all else {}
    histories = [_History(trace, messages, counts_all) for _ in range(trace.replicas)]
    of_epaxos = epaxos_reasons(trace, messages)
    reasons: list[list[_Reason]] = [[]]
    for step in trace.steps:
        if length_of([step]):
            reasons.append([])
        reasons[-1] += histories[step.replica].explain(step)
        reasons[-1] += [_Reason(each.text, each.fact) for each in of_epaxos.get(step.number, ())]
        for ballot, slot, command, voters in chosen.get(step.number, ()):
            cause = f"{_names(voters)}, a majority, accepted it at ballot {dotted(ballot)}"
            reasons[-1].append(_Reason(f"{_value(slot, command)} is chosen, because {cause}.", (ballot, slot, command)))
    return [*map(distinct, reasons[1:])]


def _decoded(trace: Trace) -> list[Any]:
    """Rebuild the shipped messages without importing the trace's protocol. Any other message becomes None."""
    for protocol in map(find_protocol, ("basic-paxos", "multi-paxos", "raft", "epaxos", "mencius", "atlas")):
        with suppress(ConfigError):
            return [each.decode(protocol) if message_of(each).shipped else None for each in trace.messages]
    return [None] * len(trace.messages)


def kind_of(message: object) -> str:
    """Return the type of a message of Paxos or Raft, or "". Other protocols use the same names in other senses."""
    return type(message).__name__.removeprefix("Partial") if type(message).__module__ in _CORES else ""


def values_in(message: Any) -> list[tuple[int | None, Command]]:
    """Return the slots and values of an Accept. Basic Paxos has no slots."""
    return [*enumerate(message.commands, message.slot)] if hasattr(message, "slot") else [(None, message.command)]


def majorities(envelopes: Sequence[Envelope], messages: Sequence[Any], replicas: int) -> dict[int, list[Any]]:
    """Return the ballot, slot, value and voters of each majority in Paxos, by the trace step that completes it."""
    proposed: dict[tuple[Any, int], Any] = {}
    voters: dict[Any, set[int]] = defaultdict(set)
    found: dict[int, list[Any]] = {}
    for envelope, message in zip(envelopes, messages, strict=True):
        if kind_of(message) == "Accept" and hasattr(message, "slot"):
            proposed[message.ballot, message.slot] = message
        elif kind_of(message) == "Accepted" and envelope.source not in voters[message]:
            voters[message].add(envelope.source)
            accept = proposed.get((message.ballot, message.slot)) if hasattr(message, "slot") else message
            if accept and len(voters[message]) == replicas // 2 + 1:
                found[envelope.step] = [(message.ballot, *value, set(voters[message])) for value in values_in(accept)]
    return found


class _History:
    """What one replica has been asked to propose, has received and has sent.

    With ``counts_all``, a quorum is a majority of all replicas.
    """

    def __init__(self, trace: Trace, messages: list[Any], counts_all: bool) -> None:
        self._trace = trace
        self._messages = messages
        self._counts_all = counts_all
        self._requests: list[Command] = []
        self._received: list[tuple[int, Any]] = []
        self._sent: list[Any] = []
        self._promised = (0, 0)
        self._leads = False

    def explain(self, step: TraceStep) -> Iterator[_Reason]:
        """Add the replica's next step, and yield its reasons."""
        source = self._trace.messages[step.message - 1].source if step.message else step.replica
        message: Any = self._messages[step.message - 1] if step.message else None
        phrases = []
        if not (self._leads and kind_of(message) == "Promise"):  # a leader has ended phase 1
            self._received.append((source, message))
        if request := message.command if kind_of(message) == "Forward" else step.command:
            self._requests.append(request)
        elif step.kind == "crash":
            self._requests.clear()
        elif step.kind == "restart" and self._has_forgotten(step):
            phrases.append(f"has forgotten that it promised {dotted(self._promised)}, because that is not on its disk")
        for reply in (self._messages[number - 1] for number in step.sent):
            phrases += self._reply(step, source, message, reply)
            self._sent.append(reply)
        yield from (_Reason(f"R{step.replica} {phrase}.") for phrase in phrases if phrase)
        if kind_of(message) in ("Accepted", "Appended") and {type(each.position) for each in step.committed} == {int}:
            yield self._commit(step, message)
        self._leads = step.state.leader == step.replica

    def _has_forgotten(self, step: TraceStep) -> bool:
        ballot = step.state.ballot
        return isinstance(ballot, BallotValue) and (ballot.round, ballot.replica) < self._promised

    def _reply(self, step: TraceStep, source: int, message: Any, reply: Any) -> Iterator[str]:
        match kind_of(message), kind_of(reply):
            case "Prepare", "Decided":
                yield f"makes no promise, because it has committed {command_label(reply.command)}"
            case _, "Promise" | "Accepted":
                if reply.ballot < self._promised:
                    yield f"serves ballot {dotted(reply.ballot)}, although it had promised {dotted(self._promised)}"
                self._promised = max(self._promised, reply.ballot)
            case _, "Accept" if reply not in self._sent:
                yield from (self._proposal(reply.ballot, slot, command) for slot, command in values_in(reply))
            case "RequestVote", "Vote" if message.term >= reply.term or reply.granted:
                yield self._vote(step, source, message, reply)
            case _ if type(reply).__name__ == "PreVoteReply" and hasattr(message, "last_log_term"):
                yield self._vote(step, source, message, reply)
            case _:
                yield _rejection(getattr(message, "append", message), reply)  # Raft may wrap an AppendEntries

    def _vote(self, step: TraceStep, candidate: int, request: Any, reply: Any) -> str:
        """Return "" for a denial whose cause the trace does not show, such as entries that a disk has lost."""
        is_vote = kind_of(reply) == "Vote"
        theirs = (request.last_log_term, request.last_log_index)
        deed = f"{'grants' if reply.granted else 'denies'} its {'vote' if is_vote else 'pre-vote'}"
        last = max(((term, index) for index, term in _terms(step).items()), default=None)  # a snapshot may hide it
        if is_vote and reply.term < request.term and not reply.granted:
            return f"{deed}, because a lease that it granted may still be valid"
        if last and (reply.granted or theirs < last):
            mine, other = (f"(last term {term}, index {index})" for term, index in (last, theirs))
            logs = f"R{candidate}'s log {other} is {'' if theirs < last else 'not '}behind its own {mine}"
            return f"{deed}; {logs}" if reply.granted else f"{deed}, because {logs}"
        if reply.granted:
            return deed
        if is_vote:
            has_voted = any(kind_of(each) == "Vote" and each.granted and each.term == reply.term for each in self._sent)
            return f"{deed}, because it has already voted in term {reply.term}" if has_voted else ""
        if request.term <= reply.term:
            return f"{deed}, because it is already in term {reply.term}"
        return "" if step.state.leader is None else f"{deed}, because its leader may still be active"

    def _all(self, kind: str) -> list[tuple[int, Any]]:
        return [(source, each) for source, each in self._received if kind_of(each) == kind]

    def _proposal(self, ballot: Any, slot: int | None, command: Command) -> str:
        proposes = f"proposes {_value(slot, command)}"
        promises = {source: each for source, each in self._all("Promise") if each.ballot == ballot}
        reports = [(at, source, value) for source, each in promises.items() for at, value in _reported(each, slot)]
        if not reports:
            return f"{proposes}; no value was reported by {_names(promises, 'or') if promises else 'anyone'}"
        at, source, value = max(reports, key=lambda report: report[0])
        is_chosen = typed(at, Ballot, shipped=True) == CHOSEN_BALLOT
        when = "as chosen" if is_chosen else f"with ballot {dotted(at)}"
        if value != command:
            return f"{proposes}, although R{source} reported {command_label(value)} {when}"
        if command in (self._requests if slot else self._requests[:1]):  # it would also do so without the rule
            return f"{proposes}, which R{source} also reported {when}"
        instead = f" instead of {command_label(self._requests[0])}" if self._requests and not slot else ""
        stake = "" if is_chosen else ", the highest. It may already be chosen"
        return f"{proposes}{instead}, because R{source} reported it {when}{stake}"

    def _commit(self, step: TraceStep, vote: Any) -> _Reason:
        slot = getattr(vote, "slot", None)
        fact = None
        last = next((each for each in step.committed if each.position == slot), step.committed[-1])
        if kind_of(vote) == "Appended":
            acks = [(source, each.match_index) for source, each in self._all("Appended") if each.term == vote.term]
            voters = {source for source, index in acks if index >= last.position}
            value = f"{command_label(last.command)} at index {last.position}"
            deed = "stored it"
            if (term := _terms(step).get(last.position, vote.term)) < vote.term:
                deed += f", although it is from term {term} and this is term {vote.term}"
        else:
            voters = {source for source, each in self._received if each == vote}
            value = _value(slot, last.command)
            deed = f"accepted it at ballot {dotted(vote.ballot)}"
            fact = (vote.ballot, slot, last.command)
        if not self._counts_all:
            cause = f", because {_names(voters)}"
        elif len(voters) > self._trace.replicas // 2:
            cause = f", because {_names(voters)}, a majority,"
        else:
            cause = f" without a majority: it knows only that {_names(voters)}"
            fact = None
        return _Reason(f"R{step.replica} commits {value}{cause} {deed}.", fact, last)


def _rejection(request: Any, reply: Any) -> str:
    is_no = not getattr(reply, "granted", False)
    match type(reply).__name__:
        case "Nack" if getattr(request, "ballot", reply.ballot) < reply.ballot:
            return f"rejects ballot {dotted(request.ballot)}, because it promised {dotted(reply.ballot)}"
        case "Reject":
            return f"rejects it, because it promised ballot {dotted(reply.promised)} for these slots"
        case "Refused" if hasattr(reply, "instance"):
            return f"rejects it, because it promised a higher ballot in instance {dotted(reply.instance)}"
        case "Refused" | "Vote" if is_no and getattr(request, "term", reply.term) < reply.term:
            return f"rejects term {request.term}, because it is in term {reply.term}"
        case "Conflict" if kind_of(request) == "AppendEntries":
            index = request.prev_log_index
            return f"rejects it, because it has no entry of term {request.prev_log_term} at index {index}"
        case "TryPreAcceptReply" if reply.conflicts:
            return "rejects it, because it knows a conflicting command"
        case "Declined":
            return "declines, because it is not eligible to lead"
        case "Outdated":
            return "rejects the request, because it is from another epoch"
    return ""


def _terms(step: TraceStep) -> dict[Any, int]:
    return {each.position: getattr(each.ballot, "round", 0) for each in step.state.log if type(each.position) is int}


def _reported(promise: Any, slot: int | None) -> list[tuple[Any, Command]]:
    if slot is None:
        return [(promise.accepted_ballot, promise.accepted)] if promise.accepted else []
    return [(ballot, command) for at, ballot, command in promise.accepted if at == slot]


def _value(slot: int | None, command: Command) -> str:
    return command_label(command) + (f" in slot {slot}" if slot else "")


def _names(replicas: Iterable[int], word: str = "and") -> str:
    return joined([f"R{replica}" for replica in sorted(replicas)], word)
