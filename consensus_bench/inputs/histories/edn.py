"""Parses the subset of EDN (https://github.com/edn-format/edn) that Jepsen histories use.

Vectors and lists become tuples, maps become ``Map``, sets become frozensets, and ``nil`` becomes None. Keywords and
symbols have their own types; ``true`` is a symbol so that it does not equal 1. Tags are dropped. Numbers of different
types never compare equal: 1, 1.0 and 1M are distinct.
"""

import json
import re
from collections.abc import Hashable, Iterator
from contextlib import suppress
from decimal import Decimal, InvalidOperation
from functools import lru_cache
from typing import Any, Final

import msgspec

ATOM: Final = r'[^\s,;"\[\]{}()]+'
_TOKEN: Final = re.compile(
    rf"""(?P<space>[\s,]+|;[^\n]*)
      | (?P<string>"(?:\\.|[^"\\])*")
      | (?P<open>\#\{{|[\[{{(])
      | (?P<close>[\]}})])
      | (?P<discard>\#_)
      | (?P<tag>\#:?[^\W\d_][^\s,;"\[\]{{}}()]*)
      | (?P<atom>\\\S\w*|{ATOM})""",
    re.VERBOSE | re.DOTALL,
)
_CLOSES: Final = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f", '"': '"', "\\": "\\"}
MAX_DIGITS: Final = 1000  # longer integers are kept as symbols, since values are only compared
_INTEGER: Final = re.compile(r"[+-]?\d+N?")
_FLOAT: Final = re.compile(r"[+-]?\d+(\.\d*)?([eE][+-]?\d+)?M?")


class EdnError(ValueError):
    """Text that is not EDN. ``at`` is the offset in the text."""

    def __init__(self, at: int, text: str) -> None:
        super().__init__(text)
        self.at = at


class Keyword(msgspec.Struct, frozen=True):
    """An EDN keyword, such as ``:name``."""

    name: str

    def __repr__(self) -> str:
        return f":{self.name}"


class Symbol(msgspec.Struct, frozen=True):
    """An EDN symbol, or ``true`` or ``false``."""

    name: str

    def __repr__(self) -> str:
        return self.name


class Float(float):
    """A float that equals no integer."""

    __slots__ = ()
    __hash__ = float.__hash__

    def __eq__(self, other: object) -> bool:
        return isinstance(other, float) and float(self) == float(other)

    def __ne__(self, other: object) -> bool:
        return not self == other


class BigDecimal(msgspec.Struct, frozen=True):
    """An exact decimal, such as ``1.5M``."""

    value: Decimal

    def __float__(self) -> float:
        return float(self.value)

    def __repr__(self) -> str:
        return f"{self.value}M"


class Map(dict[Hashable, Any]):
    """A hashable map, as in Clojure. It must not be modified after parsing."""

    __slots__ = ()

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))


def read(text: str, max_depth: int | None = None) -> Iterator[Any]:
    """The values of ``text``. Raises ``EdnError``."""
    at = 0
    while found := read_value(text, at, max_depth):
        value, at = found
        yield value


def read_value(text: str, at: int = 0, max_depth: int | None = None) -> tuple[Any, int] | None:
    """Return the next value from offset ``at`` and its end offset, or None at the end. Raises ``EdnError``."""
    open_: list[tuple[str, int, list[Any]]] = []  # bracket, its offset, members
    discards: list[int] = []  # the nesting depth of each pending #_
    while at < len(text):
        match = _TOKEN.match(text, at)
        if match is None:
            raise EdnError(at, 'a string is not closed: a " is missing')
        here = at
        at = match.end()
        token = match.group()
        kind = match.lastgroup
        if kind in ("space", "tag"):
            continue
        if kind == "discard":
            discards.append(len(open_))
            continue
        if kind == "open":
            if len(open_) == max_depth:
                raise EdnError(here, f"nested more than {max_depth} levels deep")
            open_.append((token, here, []))
            continue
        if kind == "close":
            if not open_ or _CLOSES[open_[-1][0]] != token:
                expected = f"expected {_CLOSES[open_[-1][0]]!r}" if open_ else "no bracket is open"
                raise EdnError(here, f"unmatched {token!r}: {expected}")
            value = _collection(*open_.pop())
        else:
            value = _string(token, here) if kind == "string" else _atom(token)
        if discards and discards[-1] == len(open_):
            discards.pop()
        elif open_:
            open_[-1][2].append(value)
        else:
            return value, at
    if open_:
        raise EdnError(open_[-1][1], f"the {open_[-1][0]!r} opened here is not closed")
    return None


def read_simple(text: str) -> Any:
    """Parse one atom, string or vector, faster than ``read_value``. Maps, sets and lists are not supported."""
    first = text[0]
    if first == "[":
        if '"' not in text and "[" not in text[1:]:
            tokens = text[1:-1].replace(",", " ").split()
            return tuple([int(token) if token.isdecimal() and len(token) < 19 else _atom(token) for token in tokens])
    elif first != '"':
        return int(text) if text.isdecimal() and len(text) < 19 else _atom(text)
    elif "\\" not in text:
        return text[1:-1]
    found = read_value(text)
    assert found is not None
    return found[0]


def write(value: Any) -> str:
    """Format ``value`` as EDN, for diagnostics."""
    if value is None:
        return "nil"
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False)
    if isinstance(value, tuple):
        return f"[{' '.join(map(write, value))}]"
    if isinstance(value, frozenset):
        return f"#{{{' '.join(map(write, value))}}}"
    if isinstance(value, Map):
        return f"{{{', '.join(f'{write(key)} {write(member)}' for key, member in value.items())}}}"
    return repr(value)


def _collection(bracket: str, at: int, members: list[Any]) -> Any:
    if bracket == "#{":
        return frozenset(members)
    if bracket != "{":
        return tuple(members)
    if len(members) % 2:
        raise EdnError(at, "a map must have a value for each key")
    return Map(zip(members[::2], members[1::2], strict=True))


def _string(token: str, at: int) -> str:
    def unescape(match: re.Match[str]) -> str:
        code = match.group(1)
        if len(code) == 5:
            return chr(int(code[1:], 16))
        if code not in _ESCAPES:
            raise EdnError(at, f"invalid escape \\{code} in a string")
        return _ESCAPES[code]

    return re.sub(r"\\(u[0-9a-fA-F]{4}|.)", unescape, token[1:-1], flags=re.DOTALL)


@lru_cache(maxsize=1 << 16)
def _atom(token: str) -> Hashable:
    if token == "nil":
        return None
    if token.startswith(":"):
        return Keyword(token[1:])
    if _INTEGER.fullmatch(token):
        return int(token.rstrip("N")) if len(token) <= MAX_DIGITS else Symbol(token)
    if _FLOAT.fullmatch(token):
        with suppress(InvalidOperation):  # an exponent out of range
            return BigDecimal(Decimal(token[:-1])) if token.endswith("M") else Float(token)
    return Symbol(token)
