"""The replies of a host: its description and its effects. Decoding a reply validates it."""

from typing import Annotated, Final, Literal, TypeAlias

from msgspec import Meta, Struct

VERSION: Final = 1
"""The version of the host protocol."""

MAX_BYTES: Final = 1 << 28
"""The maximum length of a reply, and the maximum size of a message or a payload in it."""
NO_COUNTING: Final = "a host program cannot run a protocol whose clients count replies; write it as a Python class"

_Natural: TypeAlias = Annotated[int, Meta(ge=0)]
_Position: TypeAlias = Annotated[int, Meta(ge=1)]
_Rows: TypeAlias = list[tuple[_Natural, str]]


class Option(Struct, frozen=True, forbid_unknown_fields=True):
    """An option that a host declares."""

    default: bool | int | float | str
    about: str = ""
    minimum: int = 0


class Description(Struct, frozen=True, forbid_unknown_fields=True):
    """The reply to ``hello``."""

    protocol: int
    library: str
    messages: tuple[Annotated[str, Meta(pattern=r"^[A-Za-z][A-Za-z0-9]*\Z")], ...]
    version: str = ""
    about: str = ""
    forwards: tuple[str, ...] = ()
    snapshot_messages: tuple[str, ...] = ()
    features: tuple[Literal["reads", "snapshots", "snapshot_status", "transfer"], ...] = ()
    adopts: Literal["", "log", "entry"] = ""
    exempt_from: dict[str, str] = {}
    options: dict[Annotated[str, Meta(pattern=r"^[a-z][a-z0-9_]*\Z")], Option] = {}


class _Effect(Struct, array_like=True, tag=str.lower, forbid_unknown_fields=True, gc=False):
    """An array whose first element is the class's name in lower case."""


class Send(_Effect):
    to: _Natural
    kind: str
    term: int
    size: Annotated[int, Meta(ge=0, le=MAX_BYTES)]
    body: str
    payloads: list[str]
    synced: bool


class State(_Effect):
    round: int
    owner: int
    text: str


class Append(_Effect):
    first: _Position
    rows: _Rows


class Compact(_Effect):
    position: _Position
    term: _Natural
    data: str


class Install(Compact):
    pass


class Sync(_Effect):
    pass


class Commit(_Effect):
    first: _Position
    rows: _Rows


class Readable(_Effect):
    name: str
    position: _Natural


class Leader(_Effect):
    replica: Annotated[int, Meta(ge=-1)]


class Note(_Effect):
    fact: str


class Reply(_Effect, tag="reply", forbid_unknown_fields=False):
    """What ``Context.reply`` would be. It is decoded only to be refused."""


class Error(_Effect):
    text: str


Effect: TypeAlias = Send | State | Append | Compact | Install | Sync | Commit | Readable | Leader | Note | Reply | Error
