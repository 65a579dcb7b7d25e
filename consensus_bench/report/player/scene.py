"""The player's input format. Python selects the events and writes their captions; the script only lays them out.

Times are step numbers or milliseconds, depending on ``Scene.unit``. A *lane* is the line of a replica or a client site.
"""

from collections.abc import Mapping
from typing import Any, Final, Literal, TypeAlias

import msgspec

LEADER: Final = "leader"
DOWN: Final = "down"
_REJECTIONS: Final = ("Nack", "Refused", "Reject", "Conflict", "Declined", "Outdated", "NotAccepted")
REJECTED: Final = -1  # the tone of a rejection
_TONES: Final = 6
"""The number of colours for commands. Tones count from 1, in the order of ``colours.COLOURS``; 0 is grey."""

Mark: TypeAlias = Literal[
    "", "request", "timer", "crash", "elected", "commit", "answer", "conflict", "partition", "heal", "overwrite"
]


class _Record(msgspec.Struct, omit_defaults=True):
    """A struct whose JSON omits the fields that have their default."""


class Cell(msgspec.Struct, frozen=True, array_like=True):
    """The log entry at position ``at``. ``status`` is that of ``contract.Entry``."""

    at: str
    text: str
    status: str
    note: str = ""
    tone: int = 0


class Change(_Record):
    """The difference between two states of ``lane``. ``gone`` lists log positions, and None deletes a disk record."""

    lane: int
    role: str = ""
    ballot: str = ""
    log: list[Cell] = []
    gone: list[str] = []
    disk: list[tuple[str, str | None]] = []
    unsynced: list[str] = []


class State(msgspec.Struct, frozen=True):
    """One replica. ``log`` is keyed by position, and ``disk`` by the key of each record."""

    role: str = ""
    ballot: str = ""
    log: dict[str, Cell] = {}
    disk: dict[str, str] = {}
    unsynced: list[str] = []

    def since(self, before: State, lane: int) -> Change:
        """Return the change that turns ``before`` into this state."""
        log = [cell for at, cell in self.log.items() if before.log.get(at) != cell]
        gone = [at for at in before.log if at not in self.log]
        keys = [key for key in before.disk | self.disk if before.disk.get(key) != self.disk.get(key)]
        disk = [(key, self.disk.get(key)) for key in keys]
        return Change(lane, self.role, self.ballot, log, gone, disk, self.unsynced)


class Step(_Record):
    """An event at ``lane``. ``tag`` is written next to its ``mark``, and ``detail`` is shown on demand."""

    t: float
    lane: int
    caption: str
    changes: list[Change] = []
    mark: Mark = ""
    tag: str = ""
    detail: str = ""


class Arrow(msgspec.Struct, array_like=True):
    """A message. ``t1`` is None if it is never delivered; a ``lost`` one gets as far as ``t1``.

    ``hot`` marks the critical path.
    """

    source: int
    to: int
    t0: float
    t1: float | None
    kind: str
    fields: str = ""
    tone: int = 0
    hot: bool = False
    lost: bool = False


class Leg(_Record):
    """A part of the critical path: a message or, if ``lane`` is set, a wait there. ``name`` is short for ``text``."""

    t0: float
    t1: float
    text: str
    lane: int | None = None
    name: str = ""


class Passage(_Record):
    """A text about the steps ``first`` to ``last``."""

    first: int
    last: int
    text: str


class Partition(_Record):
    """From ``t0`` until ``t1``, or to the end, each of the ``sides`` is a group of lanes that is cut off."""

    t0: float
    sides: list[list[int]]
    text: str
    t1: float | None = None


class Panel(_Record):
    """One execution. ``initial`` holds the changes from empty states."""

    lanes: list[str]
    initial: list[Change] = []
    steps: list[Step] = []
    arrows: list[Arrow] = []
    title: str = ""
    result: str = ""
    summary: str = ""
    tone: int = 1
    path: list[Leg] = []
    story: list[Passage] = []
    cycle: Passage | None = None
    violation: str = ""
    disputed: str = ""
    """The position at which the property is violated. The cards always show it."""
    flying: list[Arrow] = []
    """The messages that are still in flight after the last step, in the order sent."""
    partitions: list[Partition] = []
    departure: Passage | None = None
    """The first step at which a broken variant differs from the intact protocol."""
    roles: dict[int, tuple[str, str]] = {}
    """For the lane of each witness and learner, the name and the role that its label consists of."""
    rival: tuple[str, int] | None = None
    """The label and the tone of a second command, which conflicts with the one that a compact panel follows."""


class Scene(_Record):
    """Panels on a shared axis. ``key`` names the scene in links, and ``tab`` in a player that has several.

    With ``compact``, each panel follows one operation, and a replica's card shows only the status of that operation.
    """

    title: str
    unit: Literal["step", "ms"]
    panels: list[Panel]
    subtitle: str = ""
    key: str = ""
    tab: str = ""
    compact: bool = False
    notice: str = ""
    footnote: str = ""


def name_and_tone(kind: str, fields: Mapping[str, Any], tone: int = 0) -> tuple[str, int]:
    """Name a message of any protocol. A rejection has its own tone, and a suffix if its type could also mean yes."""
    has_conflicts = kind == "TryPreAcceptReply" and fields.get("conflicts")
    if has_conflicts or fields.get("granted") is False or fields.get("success") is False:
        return f"{kind} (rejected)", REJECTED
    return kind, REJECTED if kind in _REJECTIONS else tone


def tone_of(number: int) -> int:
    """Return the tone of the command at index ``number``."""
    return number % _TONES + 1
