"""Counts the promises and votes that a replica has collected. It reads messages, so it needs no protocol's state."""

from typing import Final

import msgspec

from consensus_bench.checking.harness.trace import Envelope, Trace
from consensus_bench.checking.harness.trace_state import Value
from consensus_bench.checking.report.labels import command_label, commands_in, message_of, value_label

_REPLIES: Final = {
    "Promise": "promises",
    "RecoverOk": "promises",
    "Accepted": "votes",
    "AcceptOk": "votes",
    "Vote": "votes",
    "PreAcceptOk": "pre-accepts",
    "PreAcceptReply": "pre-accepts",
}
_MAX_SHOWN: Final = 3


class Tally(msgspec.Struct):
    """The replicas that have sent a ``kind`` of reply about a ``subject``, such as "ballot 1.0"."""

    kind: str
    subject: str
    voters: dict[int, str] = {}
    """For each voter, the values that it reports, or ""."""


def tallies_of(trace: Trace, replica: int) -> list[Tally]:
    """Return the latest tallies of the replica's highest ballot or term, since its last crash."""
    replies: list[Envelope] = []
    for step in trace.steps:
        if step.replica == replica and step.kind == "crash":
            replies = []
        elif step.replica == replica and step.message is not None:
            envelope = trace.messages[step.message - 1]
            if envelope.kind in _REPLIES and envelope.fields.get("granted", True):
                replies.append(envelope)
    highest = max(map(_rank, replies), default=())
    tallies: dict[tuple[str, str], Tally] = {}
    for envelope in replies:
        if _rank(envelope) == highest or "instance" in envelope.fields:  # each instance has its own ballots
            fields = message_of(envelope).fields
            key = (_REPLIES[envelope.kind], _subject(fields))
            tallies.setdefault(key, Tally(*key)).voters[envelope.source] = _reported(fields)
    return [*tallies.values()][-_MAX_SHOWN:]


def _rank(envelope: Envelope) -> tuple[int, ...]:
    ballot = envelope.fields.get("ballot", envelope.fields.get("term"))
    return tuple(part for part in (ballot if isinstance(ballot, list) else [ballot]) if isinstance(part, int))


def _subject(fields: dict[str, Value]) -> str:
    name = next((name for name in ("instance", "slot", "ballot", "term") if name in fields), None)
    return "" if name is None else f"{name} {value_label(fields[name])}"


def _reported(fields: dict[str, Value]) -> str:
    """Name the values in a Promise. That of Multi-Paxos has one for each slot."""
    labels = [command_label(command) for command in commands_in(fields.get("accepted"))]
    return ", ".join(labels if len(labels) <= _MAX_SHOWN else ["...", *labels[-_MAX_SHOWN:]])
