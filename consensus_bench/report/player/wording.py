"""The verb phrases from which the captions of traces and of simulated runs are built."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from consensus_bench.contract.text import joined
from consensus_bench.report.player.scene import DOWN, LEADER, State

NO_VOTE: Final = "no vote"
_NO_LEADER: Final = "no leader"
_MAX_LISTED: Final = 3
_VOTES: Final = {"preaccepted": "pre-accepts", "accepted": "accepts"}


def dotted(value: Any) -> str:
    """Format a position or a ballot."""
    return ".".join(map(str, value)) if isinstance(value, tuple) else str(value)


def lane_roles(lanes: Sequence[str], options: Mapping[str, Any]) -> dict[int, tuple[str, str]]:
    """Return the name and role of each replica that the protocol's ``options`` make a witness or a learner."""
    return {
        replica: (name, role)
        for role, option in (("witness", options.get("witnesses")), ("learner", options.get("learners")))
        for replica, name in enumerate(lanes)
        if isinstance(option, list | tuple) and replica in option
    }


def with_roles(lanes: Sequence[str], options: Mapping[str, Any]) -> list[str]:
    """Add the role to the name of each witness and learner."""
    labels = {replica: f"{name} ({role})" for replica, (name, role) in lane_roles(lanes, options).items()}
    return [labels.get(replica, name) for replica, name in enumerate(lanes)]


def role_of(me: int, leader: int | None, lanes: Sequence[str], has_leaders: bool) -> str:
    """Name the role of replica ``me``, which follows ``leader``."""
    if leader is None:
        return _NO_LEADER if has_leaders else ""
    return LEADER if leader == me else f"follows {lanes[leader]}"


def listed(verb: str, objects: Sequence[str]) -> list[str]:
    """Return at most one phrase, which counts the ``objects`` if there are many."""
    if not objects:
        return []
    return [f"{verb} {joined(objects) if len(objects) <= _MAX_LISTED else f'{len(objects)} entries'}"]


def transitions(before: State, after: State) -> list[str]:
    """Describe a change of role, ballot and votes."""
    said = []
    if after.role != before.role and LEADER in (before.role, after.role):
        said.append("becomes leader" if after.role == LEADER else "steps down")
    elif after.role not in (before.role, "", _NO_LEADER, LEADER, DOWN):  # it follows another leader
        said.append(after.role)
    if after.ballot and after.ballot != before.ballot:
        said.append(f"moves to {after.ballot}")
    votes: dict[str, list[str]] = {}
    for at, cell in after.log.items():
        was = before.log.get(at)
        if was and was.text not in (cell.text, NO_VOTE):
            votes.setdefault("replaces", []).append(f"{was.text} with {cell.text}")
        elif cell.status in _VOTES and (not was or (was.status, was.note) != (cell.status, cell.note)):
            votes.setdefault(_VOTES[cell.status], []).append(cell.text)
    return said + [phrase for verb, objects in votes.items() for phrase in listed(verb, objects)]


def sends(sent: Iterable[tuple[str, int]], lanes: Sequence[str], replicas: int) -> list[str]:
    """Describe (message type, receiver) pairs in at most one phrase."""
    targets: dict[str, dict[str, None]] = {}
    for kind, to in sent:
        targets.setdefault(kind, {})[lanes[to]] = None
    parts = [f"{kind} to {'all' if len(to) == replicas - 1 > 1 else joined(to)}" for kind, to in targets.items()]
    return [f"sends {', '.join(parts)}"] if parts else []


def replies(kinds: Iterable[str]) -> list[str]:
    """Describe the message types of a step's ``ctx.reply`` calls in at most one phrase."""
    distinct = list(dict.fromkeys(kinds))
    return [f"replies {joined(distinct)} to the client"] if distinct else []
