"""Converts a stored trace.

Version 1 records only the options that were set. Version 3 adds ``cycle``, version 4 ``dropped`` and the typed values,
version 5 the ``parts`` of a violation, version 6 replies to clients, version 7 the ``more_keys`` of a command, and
version 8 its ``only_read``.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from consensus_bench.migrations.defaults import FIRST_RELEASE, SECOND_RELEASE, former_options
from consensus_bench.migrations.nested import Data
from consensus_bench.migrations.trace_text import StateParser, disputed_position, readable, with_parts
from consensus_bench.migrations.trace_values import typed_record

type IsShipped = Callable[[str, set[tuple[str, str]]], bool]
"""Whether a protocol, which sends these fields of these kinds of message, is or extends a shipped one."""

_FIRST: Final = "e1476ae"
_SECOND: Final = "7157d31"
"""The commits of the two releases that wrote version 1."""
_PACKAGE: Final = "consensus_bench."
_MOVED_MODULES: Final = {f"{_PACKAGE}attacks.": f"{_PACKAGE}checking.attacks."}
"""A trace names a broken variant by its path, so one that moves or is renamed needs a row."""

FORMER_NAMES: Final = {
    "Recall": "RepairQuery",
    "Recalled": "RepairReply",
    "Forgotten": "LostInstances",
    "Refetch": "RepairFetch",
    "life": "process",
    "question": "process",
    "previous_index": "prev_log_index",
    "previous_term": "prev_log_term",
}
"""The current names of the shipped messages and their fields. They apply only where a class lacks the recorded name."""
_HAD_PLACE: Final = ({"place", "command"}, {"place", "items", "results"})
"""The keys of a commit and of a snapshot in the first release, which called a position a place."""


def migrate_trace(stored: Mapping[str, Any], is_shipped: IsShipped) -> Data:
    """Convert a trace. A malformed one is left for the reader to reject."""
    trace = dict(stored)
    with suppress(LookupError, TypeError, AttributeError):
        if trace.setdefault("version", 1) == 1:
            trace = _with_release(trace)
        for former, current in _MOVED_MODULES.items():
            trace["protocol"] = trace["protocol"].replace(former, current)

        if "decides" not in trace:
            return _with_typed_values(trace, is_shipped)
        if trace["version"] < 5 and trace.get("violation") and not trace["violation"].get("parts"):
            trace["violation"] = with_parts(trace["violation"], has_sentinels=False)
    return trace


def implied_options(version: int, release: str) -> dict[str, dict[str, Data]]:
    """Return the values of the options that a trace does not record, by shipped protocol.

    The result has one such table for each release that may have written the trace, the likelier first.
    """
    if version > 1:  # it records every option that existed
        added = former_options(2)
        del added["multi-paxos"]["lease_ms"]
        return {"": added}
    tables = {_SECOND: former_options(SECOND_RELEASE), _FIRST: former_options(FIRST_RELEASE)}
    return {release: tables[release]} if release in tables else tables


def _with_release(stored: Data) -> Data:
    """Infer the release of a version 1 trace from the names that it uses."""
    trace: Data = _with_positions(stored)
    if trace != stored or trace["protocol"].startswith(f"{_PACKAGE}attacks."):
        return {"release": _FIRST, **trace}
    has_commits = any(step.get("committed") for step in trace["steps"])
    if has_commits or trace["protocol"].startswith(_PACKAGE) or trace.get("write_ns"):
        return {"release": _SECOND, **trace}
    return trace


def _with_positions(value: Any) -> Any:
    if isinstance(value, dict):
        names = {"place": "position"} if value.keys() in _HAD_PLACE else {}
        return {names.get(key, key): _with_positions(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [*map(_with_positions, value)]
    return value.replace("Snapshot(place=", "Snapshot(position=") if isinstance(value, str) else value


def _with_typed_values(trace: Data, is_shipped: IsShipped) -> Data:
    envelopes = trace.get("messages", ())
    sent = {(envelope["kind"], name) for envelope in envelopes for name in envelope["fields"]}
    shipped = is_shipped(trace["protocol"], sent)

    found = {
        **trace,
        "decides": "graph" if any(name == "instance" for _, name in sent) else "log",
        "messages": [
            {**each, "typed": typed_record(each["kind"], each["fields"], shipped, readable(each["text"]))}
            for each in envelopes
        ],
        "steps": [*map(StateParser(trace.get("commands", ())).typed_step, trace["steps"])],
    }
    if violation := trace.get("violation"):
        found["violation"] = with_parts(violation, has_sentinels=shipped)
        if violation.get("position") is None:
            found["violation"]["position"] = disputed_position(violation["detail"])
    return found
