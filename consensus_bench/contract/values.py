"""Messages and commands, and their sizes on the wire.

Messages are immutable and hashable, and messages of different types are never equal, so the model checker can represent
the network as a set. Fields may be numbers, strings, commands, and tuples or frozensets of those.
"""

from collections.abc import Callable, Hashable
from functools import cache
from typing import Annotated, Any, Final, TypeAlias, get_args, get_origin, get_type_hints

import msgspec

ReplicaId: TypeAlias = int
Ballot: TypeAlias = Annotated[tuple[int, int], "ballot"]
"""A (round, replica) pair. Ballots are totally ordered, and each belongs to one replica. Diagrams show a field
of this type as ``round.replica``."""
Key: TypeAlias = int | str
Position: TypeAlias = Hashable
"""A Multi-Paxos slot, a Raft log index or an EPaxos (replica, number) instance."""
TimerName: TypeAlias = Hashable

FRAME_BYTES: Final = 66
"""Header bytes per message: 14 for Ethernet, 20 for IPv4 and 32 for TCP with timestamps."""
_COMMAND_BYTES: Final = 25
"""The size of a command without its keys and payload: 8 bytes each for client, sequence and value, and 1 for kind."""
_LENGTH_BYTES: Final = 2
"""The length prefix of a tuple or set."""


class Message(msgspec.Struct, frozen=True, gc=False):
    """Base class of protocol messages. Subclasses declare annotated fields; the class name determines the handler.

    The simulator charges CPU time for each byte, and for each entry of a field named ``deps``. A message that
    forwards client requests sets ``is_request: ClassVar[bool] = True`` so that an overloaded replica applies the same
    backpressure to it as to direct client requests. A partition delays such a message instead of dropping it."""


class Command(Message, frozen=True, gc=False):
    """One operation of one client, on one key or several.

    ``(client, sequence)`` identifies it: a retry carries the same pair and must be executed once. ``kind`` is ``"get"``
    (read), ``"put"`` (write ``value``) or ``"swap"`` (write ``value``, return the old one: an atomic
    read-modify-write). ``size`` is the payload in bytes, for the cost model only.

    A get reads all its ``keys``. A put or swap writes ``key`` and its ``more_keys``, except the last ``only_read`` of
    them, which it reads. The store follows only ``key``, and ``more_keys`` decide the order. No key occurs twice.
    """

    client: int
    sequence: int
    kind: str
    key: Key
    value: int = 0
    size: int = 16
    more_keys: tuple[Key, ...] = ()
    only_read: int = 0

    @property
    def keys(self) -> tuple[Key, ...]:
        """All keys of the command. A protocol that orders commands by key must order them by each."""
        return (self.key, *self.more_keys)

    @property
    def write_count(self) -> int:
        """How many of ``keys``, from the first on, the command writes."""
        return 0 if self.kind == "get" else 1 + max(0, len(self.more_keys) - self.only_read)

    @property
    def written_keys(self) -> tuple[Key, ...]:
        """The keys that the command writes. A protocol may instead treat all ``keys`` as written throughout."""
        return self.keys[: self.write_count]

    @property
    def read_keys(self) -> tuple[Key, ...]:
        """The keys that the command reads and does not write."""
        return self.keys[self.write_count :]

    def writes(self, key: Key) -> bool:
        """Whether the command writes ``key``, which must be one of its ``keys``."""
        return self.kind != "get" and (not self.only_read or key not in self.more_keys[-self.only_read :])

    def __repr__(self) -> str:
        more_keys = f", more_keys={self.more_keys!r}" if self.more_keys else ""
        only_read = f", only_read={self.only_read!r}" if self.only_read else ""
        return (
            f"Command(client={self.client!r}, sequence={self.sequence!r}, kind={self.kind!r}, key={self.key!r}, "
            f"value={self.value!r}, size={self.size!r}{more_keys}{only_read})"
        )


NOOP: Final = Command(client=-1, sequence=0, kind="noop", key="", size=0)
"""The no-op that fills an unused position. It is committed but never executed, and ``interferes`` is false for it."""


def interferes(a: Command, b: Command) -> bool:
    """Whether two commands conflict: they share a key that one of them writes (EPaxos, SOSP'13 section 4.1)."""
    if a.kind == "noop":
        return False
    if a.more_keys or b.more_keys:
        return not (set(a.written_keys).isdisjoint(b.keys) and set(b.written_keys).isdisjoint(a.keys))
    return a.key == b.key and (a.kind != "get" or b.kind != "get")


def handler_name(message_type: type) -> str:
    """Return the name of a message type's handler, such as ``on_append_entries`` for ``AppendEntries``."""
    letters = [f"_{c.lower()}" if c.isupper() else c for c in message_type.__name__]
    return "on" + "".join(letters)


def _value_bytes(value: Any) -> int:
    kind: Any = type(value)
    if kind is int or kind is float:
        return 8
    if kind is Command:
        key_bytes = len(value.key) if type(value.key) is str else 8
        if value.more_keys:
            key_bytes += sum(map(_value_bytes, value.more_keys))
        return _COMMAND_BYTES + int(value.size) + key_bytes
    if kind is tuple or kind is frozenset:
        return _LENGTH_BYTES + sum(map(_value_bytes, value))
    if kind is str:
        return len(value)
    if hasattr(value, "__struct_fields__"):
        return sum(_value_bytes(getattr(value, f)) for f in value.__struct_fields__)
    return 1  # bool, None


def wire_bytes(message: Message) -> int:
    """Return the size of ``message`` in a plain binary encoding, including packet headers."""
    return FRAME_BYTES + sum(_value_bytes(getattr(message, f)) for f in message.__struct_fields__)


_FIXED: Final[dict[Any, int]] = {int: 8, float: 8, bool: 1, type(None): 1}


def size_of(hint: Any, value: str, names: dict[str, Any]) -> tuple[int, str]:
    """Return the wire size of a field of type ``hint`` as (fixed bytes, Python expression for the variable bytes).

    ``value`` is the source text that accesses the field. For example, ``tuple[int, ...]`` and "m.deps" give (2, "8 *
    len(m.deps)"). The expression is "" for a fixed-size type. Functions that it calls are added to ``names``.
    """
    if hint in _FIXED:
        return _FIXED[hint], ""
    if hint is Command:
        first_key = f"(8 if type({value}.key) is int else len({value}.key))"
        more_keys = f"sum([len(k) if isinstance(k, str) else 8 for k in {value}.more_keys])"
        return _COMMAND_BYTES, f"{value}.size + {first_key} + ({more_keys} if {value}.more_keys else 0)"

    origin = get_origin(hint)
    arguments = get_args(hint)
    if origin is tuple and len(arguments) == 2 and arguments[1] is Ellipsis:
        item_type, _ = arguments
        item_fixed, item_variable = size_of(item_type, "v", names)
        terms: list[str] = []
        if item_fixed:
            terms.append(f"{item_fixed} * len({value})")
        if item_variable:
            terms.append(f"sum([{item_variable} for v in {value}])")
        return _LENGTH_BYTES, " + ".join(terms)

    if origin is tuple:
        parts = [size_of(argument, f"{value}[{i}]", names) for i, argument in enumerate(arguments)]
        fixed, variable = _total_size(parts)
        return _LENGTH_BYTES + fixed, variable

    if hasattr(hint, "__struct_fields__"):
        hints = get_type_hints(hint)
        parts = [size_of(hints[name], f"{value}.{name}", names) for name in hint.__struct_fields__]
        return _total_size(parts)

    names["_value_bytes"] = _value_bytes
    return 0, f"_value_bytes({value})"


def _total_size(parts: list[tuple[int, str]]) -> tuple[int, str]:
    """Add up results of ``size_of``."""
    fixed_bytes = sum(fixed for fixed, _ in parts)
    expression = " + ".join(variable for _, variable in parts if variable)
    return fixed_bytes, expression


@cache
def sizer(message_type: type[Message]) -> int | Callable[[Any], int]:
    """Return the wire size of a fixed-size message type, or else a function that computes it.

    The size equals that from ``wire_bytes``, except for a ``Command`` sent on its own. The function is generated
    once from the annotations because every send needs it.
    """
    compiled: Callable[[Any], int] | None = getattr(message_type, "wire_bytes", None)  # see fast/translate.py
    if compiled is not None:
        return compiled
    names: dict[str, Any] = {}
    fixed, rest = size_of(message_type, "m", names)
    fixed += FRAME_BYTES
    if not rest:
        return fixed
    function: Callable[[Any], int] = eval(f"lambda m: {fixed} + {rest}", names)  # noqa: S307 - built from annotations
    return function
