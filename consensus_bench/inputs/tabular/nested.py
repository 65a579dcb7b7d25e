"""Tables in nested data: JSON, JSON Lines and YAML."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, NoReturn

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.sheet import Row, Sheet, rows_of

MAX_DEPTH: Final = 32
_COMMENT_OR_FENCE: Final = re.compile(r"^[ \t]*(?:#|//|```)(.*)$", re.M)
_JSON_START: Final = re.compile(r'(?:\s|(?:#|//|```).*\n)*+(?:\{(?![%{:#])|\[\s*[\[\]{"]|\[[\d\s.]+,)')
"""A brace before one of ``%{:#`` is a tag of a page's template, such as ``{% include note.html %}``."""
_OBJECT: Final = r'[ \t\[\],]*+(?=\{\s*"[^"\n]*"\s*:)'
_NEXT_OBJECT: Final = re.compile(_OBJECT)
OBJECT_ON_A_LINE: Final = re.compile(f"^{_OBJECT}", re.M)
_DECODER: Final = json.JSONDecoder()
_NUMBERS_AS_TEXT: Final = json.JSONDecoder(parse_int=str, parse_float=str)
_NOT_SPACE: Final = re.compile(r"\S")
_METADATA_KEY: Final = re.compile(r"(?:^|_)(?:units?|description|title|note|comment|metric|type|direction)$", re.I)

type Tables = dict[str, Iterable[Iterable[Any]]]
"""Maps JSON keys to tables, each given as its rows, header first. The key is "" if the whole value is one table."""
type Shapes = Callable[[Any], Tables]
"""A function that extracts the tables at the top level of a parsed JSON or YAML value."""


class _Records:
    """A list of objects as a table. Its first row holds their keys."""

    def __init__(self, objects: list[dict[str, Any]]) -> None:
        self.objects = objects

    def __iter__(self) -> Iterator[Iterable[Any]]:
        keys = list(dict.fromkeys(key for row in self.objects for key in row))
        return chain([keys], (map(row.get, keys) for row in self.objects))


def records(data: Any) -> Tables:
    """Convert a list of objects or a list of rows to a table."""
    if not isinstance(data, list) or not data:
        return {}
    if all(isinstance(row, dict) for row in data):
        return {"": _Records(data)}
    return {"": data} if all(isinstance(row, list) for row in data) else {}


def is_json(text: str) -> bool:
    return bool(_JSON_START.match(text))


def json_value(text: str, at: int, decoder: json.JSONDecoder = _DECODER) -> tuple[Any, int]:
    """The JSON value at offset ``at``, which others may follow, and its end. Raises only ``json.JSONDecodeError``."""
    try:
        return decoder.raw_decode(text, at)
    except json.JSONDecodeError:
        raise
    except RecursionError:
        raise json.JSONDecodeError("nested more than 100 levels deep", text, at) from None
    except ValueError:
        raise json.JSONDecodeError("a number with thousands of digits cannot be read", text, at) from None


def json_objects(
    text: str, before: re.Pattern[str], convert: Callable[[dict[str, Any]], Any], what: str
) -> Iterator[tuple[Any, int, int]]:
    """Yield each JSON object in a program's output, with its start and end.

    An object follows a match of ``before``, or another object. ``convert`` is the decoder's ``object_hook``. If an
    object is damaged, or ``convert`` fails on it, a ``ConfigError`` says that it is not ``what``.
    """
    decoder = json.JSONDecoder(object_hook=convert)
    found = before.search(text)
    while found:
        start = found.end()
        try:
            value, end = decoder.raw_decode(text, start)
        except ConfigError:
            raise
        except (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError) as error:
            line = text.count("\n", 0, start) + 1
            raise ConfigError(f"the JSON from line {line} is not {what}") from error
        yield value, start, end
        found = _NEXT_OBJECT.match(text, end) or before.search(text, end)


def json_sheets(text: str, file: str, shapes: Shapes) -> list[Sheet]:
    """The tables in one JSON value, or in a sequence of values (JSON Lines)."""
    values, lines = _json_values(_COMMENT_OR_FENCE.sub("", text), file)
    data = values if len(values) > 1 else values[0]
    level = [data] if isinstance(data, dict | list) else []
    for _ in range(MAX_DEPTH):
        inner = chain.from_iterable(value.values() if isinstance(value, dict) else value for value in level)
        level = [value for value in inner if isinstance(value, dict | list)]
    if level:
        _raise_too_deep(file)
    notes = tuple(_COMMENT_OR_FENCE.findall(text))
    sheets = list(_sheets(data, file, shapes, (), notes)) if len(values) == 1 else []
    return sheets or list(_sheets(values, file, shapes, (), notes, lines))


def _json_values(text: str, file: str) -> tuple[list[Any], list[int]]:
    """The consecutive JSON values in ``text``, and the line on which each starts."""
    values: list[Any] = []
    lines = []
    line = 1
    start = 0
    end = 0
    while found := _NOT_SPACE.search(text, end):
        line += text.count("\n", start, found.start())
        one_per_line = end > 0 and text.find("\n", start, end) < 0
        start = found.start()
        try:
            value, end = json_value(text, start, _NUMBERS_AS_TEXT)
        except json.JSONDecodeError as error:  # the parser notices a truncated line only on a later one
            reason = error.msg.removesuffix(" at")
            raise ConfigError(f"{file}:{line if one_per_line else error.lineno}: invalid JSON: {reason}") from error
        if values and not (isinstance(value, dict | list) and type(value) is type(values[0])):
            raise ConfigError(f"{file}:{line}: invalid JSON: Extra data")
        values.append(value)
        lines.append(line)
    return values or [None], lines or [1]


def yaml_sheets(text: str, file: str, shapes: Shapes) -> list[Sheet]:
    import yaml  # type: ignore[import-untyped]

    try:
        depth = 0
        for event in yaml.parse(text, yaml.BaseLoader):
            depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
            if depth > MAX_DEPTH:
                _raise_too_deep(file)
            if isinstance(event, yaml.AliasEvent):
                raise ConfigError(f"{file}:{event.start_mark.line + 1}: YAML aliases are not supported")
        data = yaml.load(text, yaml.BaseLoader)  # builds only strings, lists and maps
    except yaml.YAMLError as error:
        raise ConfigError(f"{file}: invalid YAML: {' '.join(str(error).split())}") from error
    return list(_sheets(data, file, shapes, (), tuple(re.findall(r"(?<!\S)#(.*)", text))))


def _raise_too_deep(file: str) -> NoReturn:
    raise ConfigError(f"{file}: nested more than {MAX_DEPTH} levels deep") from None


def _sheets(
    data: Any, file: str, shapes: Shapes, path: tuple[str, ...], notes: tuple[str, ...], lines: Sequence[int] = ()
) -> Iterator[Sheet]:
    """Yield the tables in ``data``, at any depth. If ``data`` is a list, ``lines`` may give the line of each item.

    Text fields in the enclosing objects, such as "unit": "ms", are collected in each table's ``Sheet.notes``.
    """
    members = data if isinstance(data, dict) else {}
    maps = [members, *(value for key, value in members.items() if _is_metadata(key, value))]
    notes += tuple(
        f"{key}: {value}" if value is not True else key
        for each in maps
        for key, value in each.items()
        if value is True or (isinstance(value, str) and value != "false")
    )
    members = {key: value for key, value in members.items() if not _is_metadata(key, value)}
    tables = shapes(members or data)
    for key, rows in tables.items():
        yield Sheet(_numbered(rows, file, lines), ".".join(filter(None, (*path, key))), notes=notes)
    if not tables:
        for key, value in members.items():
            yield from _sheets(value, file, shapes, (*path, key), notes)


def _numbered(table: Iterable[Iterable[Any]], file: str, lines: Sequence[int]) -> Iterator[Row]:
    """Number the rows by their lines if these are known. The keys of records are not a row of the file."""
    added = int(isinstance(table, _Records))
    items = table.objects if isinstance(table, _Records) else table
    has_lines = isinstance(items, list) and len(items) == len(lines)
    for row in rows_of(table, f"{file}: row "):
        number = max(1, row.number - added)
        if has_lines:
            yield Row(f"{file}:", lines[number - 1], row.cells, row.is_comment)
        else:
            yield Row(row.origin, number, row.cells, row.is_comment)


def _is_metadata(key: str, value: Any) -> bool:
    """Return whether ``value`` is a map of metadata, such as units or a description, rather than measurements."""
    if not isinstance(value, dict):
        return False
    if key.casefold() in ("meta", "metadata", "units"):
        return True
    items = (item for inner in value.values() for item in (inner if isinstance(inner, list) else [inner]))
    return any(map(_METADATA_KEY.search, value)) and not any(isinstance(item, dict | list) for item in items)
