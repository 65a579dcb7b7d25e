"""Says why a replica of Paxos or Raft adopts, rejects or commits.

A reason rests on what the replica held, received and sent, so it never cites a rule that a broken protocol skipped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from consensus_bench.checking.game.progress import chosen_at, kind_of, values_in
from consensus_bench.checking.harness.declarations import typed
from consensus_bench.checking.harness.execution import Execution, length_of
from consensus_bench.checking.harness.trace import TraceStep
from consensus_bench.checking.harness.trace_state import CHOSEN_BALLOT, BallotValue
from consensus_bench.checking.report.labels import command_label
from consensus_bench.contract import Ballot, Command
from consensus_bench.report.common.formatting import joined
from consensus_bench.report.player.wording import dotted


def reasons_of(execution: Execution) -> list[str]:
    """Return the reasons for each step of the diagram, or "" where it needs none."""
    histories, chosen = [_History(execution) for _ in execution.servers], chosen_at(execution)
    reasons: list[list[str]] = [[]]
    for step in execution.steps:
        if length_of([step]):
            reasons.append([])
        reasons[-1] += [f"R{step.replica} {phrase}." for phrase in histories[step.replica].explain(step)]
        for ballot, slot, command, voters in chosen.get(step.number, ()):
            cause = f"{_names(voters)}, a majority, accepted it at ballot {dotted(ballot)}"
            reasons[-1].append(f"{_value(slot, command)} is chosen, because {cause}.")
    return [" ".join(dict.fromkeys(each)) for each in reasons[1:]]


class _History:
    """What one replica has been asked to propose, has received and has sent."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._requests: list[Command] = []
        self._received: list[tuple[int, Any]] = []
        self._sent: list[Any] = []
        self._promised, self._leads = (0, 0), False

    def explain(self, step: TraceStep) -> Iterator[str]:
        """Add the replica's next step, and yield its reasons as verb phrases."""
        envelopes, messages = self._execution.envelopes, self._execution.messages
        source = envelopes[step.message - 1].source if step.message else step.replica
        message: Any = messages[step.message - 1] if step.message else None
        if not (self._leads and kind_of(message) == "Promise"):  # a leader has ended phase 1
            self._received.append((source, message))
        if request := message.command if kind_of(message) == "Forward" else step.command:
            self._requests.append(request)
        elif step.kind == "crash":
            self._requests.clear()
        elif step.kind == "restart" and self._has_forgotten(step):
            yield f"has forgotten that it promised {dotted(self._promised)}, because that is not on its disk"
        for reply in (messages[number - 1] for number in step.sent):
            yield from self._reply(step, source, message, reply)
            self._sent.append(reply)
        if step.committed and kind_of(message) in ("Accepted", "Appended"):
            yield self._commit(step, message)
        self._leads = step.state.leader == step.replica

    def _has_forgotten(self, step: TraceStep) -> bool:
        ballot = step.state.ballot
        return isinstance(ballot, BallotValue) and (ballot.round, ballot.replica) < self._promised

    def _reply(self, step: TraceStep, source: int, message: Any, reply: Any) -> Iterator[str]:
        match kind_of(message), kind_of(reply):
            case "Prepare" | "Accept" | "Heartbeat", "Nack" if message.ballot < reply.ballot:
                yield f"rejects ballot {dotted(message.ballot)}, because it promised {dotted(reply.ballot)}"
            case "Prepare", "Decided":
                yield f"makes no promise, because it has committed {command_label(reply.command)}"
            case _, "Promise" | "Accepted":
                if reply.ballot < self._promised:
                    yield f"serves ballot {dotted(reply.ballot)}, although it had promised {dotted(self._promised)}"
                self._promised = max(self._promised, reply.ballot)
            case _, "Accept" if reply not in self._sent:
                yield from (self._proposal(reply.ballot, slot, command) for slot, command in values_in(reply))
            case "AppendEntries" | "RequestVote", "Refused" | "Vote" if message.term < reply.term:
                yield f"rejects term {message.term}, because it is in term {reply.term}"
            case "AppendEntries", "Conflict":
                index = message.prev_log_index
                yield f"rejects it, because it has no entry of term {message.prev_log_term} at index {index}"
            case "RequestVote", "Vote":
                yield _vote(step, source, message, reply.granted)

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

    def _commit(self, step: TraceStep, vote: Any) -> str:
        last = step.committed[-1]
        if kind_of(vote) == "Appended":
            acks = [(source, each.match_index) for source, each in self._all("Appended") if each.term == vote.term]
            voters = {source for source, index in acks if index >= last.position}
            value, deed = f"{command_label(last.command)} at index {last.position}", "stored it"
            if (term := _terms(step).get(last.position, vote.term)) < vote.term:
                deed += f", although it is from term {term} and this is term {vote.term}"
        else:
            voters = {source for source, each in self._received if each == vote}
            value, deed = command_label(last.command), f"accepted it at ballot {dotted(vote.ballot)}"
        if len(voters) > len(self._execution.servers) // 2:
            return f"commits {value}, because {_names(voters)}, a majority, {deed}"
        return f"commits {value} without a majority: it knows only that {_names(voters)} {deed}"


def _vote(step: TraceStep, candidate: int, request: Any, is_granted: bool) -> str:
    index, term = max(_terms(step).items(), default=(0, 0))
    is_behind = (request.last_log_term, request.last_log_index) < (term, index)
    if not (is_granted or is_behind):
        return f"denies its vote, because it has already voted in term {request.term}"
    theirs = f"R{candidate}'s log (last term {request.last_log_term}, index {request.last_log_index})"
    logs = f"{theirs} is {'' if is_behind else 'not '}behind its own (last term {term}, index {index})"
    return f"grants its vote; {logs}" if is_granted else f"denies its vote, because {logs}"


def _terms(step: TraceStep) -> dict[Any, int]:
    return {entry.position: getattr(entry.ballot, "round", 0) for entry in step.state.log}


def _reported(promise: Any, slot: int | None) -> list[tuple[Any, Command]]:
    if slot is None:
        return [(promise.accepted_ballot, promise.accepted)] if promise.accepted else []
    return [(ballot, command) for at, ballot, command in promise.accepted if at == slot]


def _value(slot: int | None, command: Command) -> str:
    return command_label(command) + (f" in slot {slot}" if slot else "")


def _names(replicas: Iterable[int], word: str = "and") -> str:
    return joined([f"R{replica}" for replica in sorted(replicas)], word)
