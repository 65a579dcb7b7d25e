"""Tells whether an object that was loaded from a file would behave like the user's live one."""

import copyreg
import dis
import gc
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from enum import Enum
from functools import partial
from importlib import import_module
from importlib.util import resolve_name
from inspect import getattr_static, isdatadescriptor
from logging import Logger
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType, NoneType
from typing import Any, Final, NamedTuple

_PLAIN: Final = (NoneType, bool, int, float, str, bytes)
_BOOKKEEPING: Final = frozenset({
    "__module__", "__doc__", "__dict__", "__weakref__", "__firstlineno__", "__slotnames__", "__init_subclass__",
    "__annotations__", "__annotate__", "__annotate_func__", "__annotations_cache__", "_abc_impl",
    "__dataclass_fields__", "__dataclass_params__", "__msgspec_cache__",
})  # fmt: skip
"""Attributes that do not affect a class or function once it is defined."""
_PADDING: Final = ("PUSH_NULL", "NOP", "EXTENDED_ARG")
"""The same text compiles to more or fewer of these instructions in a notebook's cell than in a file."""
_LOOKAHEAD: Final = 20
"""How many instructions after a global may select one of its fields."""
_IMPORTERS: Final = frozenset({"import_module", "__import__"})

type _Parts = Callable[[Any, object], Sequence[object]]


class Imported(NamedTuple):
    """A class or function from one import of the user's ``modules``. Inside ``active``, they are that import's."""

    value: object
    modules: Collection[str] = ()
    active: Callable[[], AbstractContextManager[object]] = nullcontext


def alike(live: object, saved: object) -> bool:
    """Whether the two have equal code and values, including all that their code can reach."""
    return all(ours is theirs or _is_equal(ours, theirs) for ours, theirs in _leaves(live, saved, _parts, _parts))


def common_values(one: Imported, other: Imported) -> Iterator[object]:
    """Yield the plain values that two imports of a class or function both use, and the names of what they share.

    What differs between them, such as the time of the import, is left out. So is a shared metaclass, because that of
    ``Replica`` depends on the engine.
    """
    for ours, theirs in _leaves(one.value, other.value, partial(_data, one), partial(_data, other)):
        if _is_equal(ours, theirs):
            yield ours
        elif ours is theirs and not _is_metaclass(ours):
            yield ours.name if isinstance(ours, Enum) else getattr(ours, "__name__", "")


def _is_metaclass(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, type)


def _is_equal(ours: object, theirs: object) -> bool:
    return type(ours) in _PLAIN and repr(ours) == repr(theirs)


def _leaves(one: object, other: object, of_one: _Parts, of_other: _Parts) -> Iterator[tuple[object, object]]:
    """Take both apart side by side. Yield each pair that is plain, is one object, or differs in its number of parts."""
    compared: dict[tuple[int, int], object] = {}  # holds each pair, so that its ids are not reused
    todo = [(one, other)]
    while todo:
        ours, theirs = todo.pop()
        if ours is theirs or type(ours) in _PLAIN or type(theirs) in _PLAIN:
            yield ours, theirs
            continue
        if (id(ours), id(theirs)) in compared:
            continue

        compared[id(ours), id(theirs)] = ours, theirs
        our_parts = of_one(ours, theirs)
        their_parts = of_other(theirs, ours)
        if len(our_parts) == len(their_parts):
            todo += [*zip(our_parts, their_parts, strict=True), (type(ours), type(theirs))]
        else:
            yield ours, theirs


def _data(source: Imported, value: Any, other: object) -> Sequence[object]:
    """Like ``_parts``, but without what depends on the version of Python: instructions, and what it adds to a class."""
    if isinstance(value, FunctionType):
        code, scope = value.__code__, value.__globals__
        with source.active():
            used = sorted(dict([*_globals_read(code, scope), *_imports_made(code, scope, source.modules)]).items())
        return _place(code), used, value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value)
    if isinstance(value, ModuleType):
        with source.active():
            return [(name, _global(name, vars(value))) for name in sorted(vars(value)) if name[:2] != "__"]
    if isinstance(value, type):
        own = {name: item for name, item in vars(value).items() if name[:2] != "__" or isinstance(item, FunctionType)}
        return value.__name__, value.__bases__, dict(sorted(own.items())), getattr(value, "__struct_defaults__", ())
    return [str(value)] if isinstance(value, PurePath) else _parts(value, other)


def _place(code: CodeType) -> tuple[str, int, int]:
    """Tell apart the functions among which an argument may choose. Lambdas may share a line."""
    column = max(end or 0 for *_, end in code.co_positions()) if code.co_name == "<lambda>" else 0
    return code.co_name, code.co_firstlineno, column


def _globals_read(code: CodeType, scope: dict[str, Any]) -> Iterator[tuple[str, object]]:
    """Yield the name and value of each global that ``code`` reads.

    Of ``ARGS.delay`` or ``CONFIG["delay"]``, only that field counts, because another may be the number of the shard.
    """
    steps = [each for each in dis.get_instructions(code) if each.opname not in _PADDING]
    for number, each in enumerate(steps):
        if isinstance(each.argval, CodeType):
            yield from _globals_read(each.argval, scope)
        elif each.opname in ("LOAD_GLOBAL", "LOAD_NAME") and each.argval in scope and each.argval[:2] != "__":
            yield _field_read(each.argval, _global(each.argval, scope), steps[number + 1 : number + _LOOKAHEAD])


def _global(name: str, scope: dict[str, Any]) -> object:
    """Read a global as code does. Until then, ``scope`` has only a placeholder for a lazy import."""
    with suppress(Exception):  # the import may fail in any way, in code that never runs
        return eval(name, scope)  # noqa: S307 (only a name)
    return None


def _imports_made(code: CodeType, scope: dict[str, Any], own: Collection[str]) -> Iterator[tuple[str, object]]:
    """Yield what ``code`` imports from the user's ``own`` modules while it runs, each after its dotted name."""
    for name, attributes in _imports_in(code):
        with suppress(Exception):  # as in ``_global``
            if (absolute := resolve_name(name, scope.get("__package__"))) in own:
                module = __import__(absolute, fromlist=attributes) if attributes else import_module(absolute)
                found = {f".{each}": getattr(module, each) for each in attributes} or {"": module}
                yield from ((f"import {absolute}{each}", value) for each, value in found.items())


def _imports_in(code: CodeType) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each module that ``code`` may import, with the names that it takes from it."""
    steps = [each for each in dis.get_instructions(code) if each.opname not in _PADDING]
    for number, each in enumerate(steps):
        if isinstance(each.argval, CodeType):
            yield from _imports_in(each.argval)
        elif each.opname == "IMPORT_NAME":
            level, attributes = (step.argval for step in steps[number - 2 : number])
            yield "." * level + each.argval, attributes or ()
        elif each.opname == "LOAD_CONST" and isinstance(each.argval, str) and _IMPORTERS & {*code.co_names}:
            yield each.argval, ()


def _field_read(name: str, value: Any, steps: Sequence[dis.Instruction]) -> tuple[str, object]:
    """Follow the attributes and constant keys that ``steps`` begin by reading from ``value``."""
    match [(each.opname, each.argval, each.argrepr) for each in steps[:2]]:
        case [("LOAD_CONST", key, _), ("BINARY_OP", _, "[]")] if _has_key(value, key):
            return _field_read(f"{name}.{key!r}", value[key], steps[2:])
        case [("LOAD_ATTR", "get", _), ("LOAD_CONST", key, _)] if _is_looked_up(value, steps[2:]):
            return f"{name}.get({key!r})", [value[key]] if key in value else []
        case [("LOAD_ATTR", attribute, _), _] if _is_field(value, attribute):
            return _field_read(f"{name}.{attribute}", getattr(value, attribute), steps[1:])
    return name, value


def _has_key(value: object, key: object) -> bool:
    return type(value) is dict and isinstance(key, str) and key in value


def _is_looked_up(value: object, steps: Sequence[dis.Instruction]) -> bool:
    """Whether ``steps`` finish a call of a dict's ``get``, with at most a constant as its default."""
    others = (each.opname for each in steps if each.opname not in ("LOAD_CONST", "LOAD_SMALL_INT"))
    return type(value) is dict and next(others, "") == "CALL"


def _is_field(value: object, attribute: str) -> bool:
    """Whether reading the attribute runs no code, which could read the other attributes."""
    if isinstance(value, ModuleType):
        return hasattr(value, attribute)
    stored = getattr_static(value, attribute, None)
    is_slot = isdatadescriptor(stored) and not isinstance(stored, property) and hasattr(value, attribute)
    return is_slot or (attribute in getattr(value, "__dict__", ()) and not hasattr(stored, "__get__"))


def _parts(value: Any, other: object) -> Sequence[object]:
    """What decides whether ``value`` behaves like ``other``."""
    if type(value) in (list, tuple):
        return list(value)
    if type(value) in (set, frozenset):
        return sorted(value, key=repr)
    if type(value) is dict:
        return [item for item in value.items() if item[0] not in _BOOKKEEPING]
    if isinstance(value, FunctionType):
        code = value.__code__
        is_rewritten = "@pytest_ar" in code.co_names  # pytest has expanded its assertions
        if is_rewritten and isinstance(other, FunctionType) and other.__code__.co_qualname == code.co_qualname:
            code = other.__code__
        steps = _steps(code, value.__globals__)
        return steps, value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value)
    if isinstance(value, type):
        defaults = getattr(value, "__struct_defaults__", ())  # msgspec keeps them outside the attributes
        return value.__name__, value.__bases__, dict(sorted(vars(value).items())), defaults
    if isinstance(value, ModuleType):
        return [item for item in sorted(vars(value).items()) if not item[0].startswith("__")]
    return () if isinstance(value, Logger) else _state(value)


def _state(value: Any) -> Sequence[object]:
    """What ``pickle`` would store. For a property, a lock and the like, it is the objects that they hold."""
    reduce: Any = copyreg.dispatch_table.get(type(value))
    try:
        reduced = reduce(value) if reduce else value.__reduce_ex__(4)
    except Exception:
        return gc.get_referents(value)
    if isinstance(reduced, str):  # only a name, as for a cached function
        return reduced, getattr(value, "__wrapped__", None)
    return [list(part) if isinstance(part, Iterator) else part for part in reduced]


def _steps(code: CodeType, scope: dict[str, Any]) -> list[tuple[str, Any]]:
    """The instructions of ``code``, with each global and each attribute of a module replaced by its value."""
    instructions = [each for each in dis.get_instructions(code) if each.opname not in _PADDING]
    offsets = [each.offset for each in instructions]
    steps: list[tuple[str, Any]] = [("variables", code.co_varnames)]
    for each in instructions:
        operation = each.opname.replace("_BORROW", "")
        argument = each.argval
        if operation in ("LOAD_GLOBAL", "LOAD_NAME") and argument != "__name__":
            argument = scope if argument in ("globals", "eval") else scope.get(argument, argument)
        elif operation == "LOAD_ATTR" and isinstance(steps[-1][1], ModuleType):
            argument = getattr(steps.pop()[1], argument, argument)
        elif operation == "STORE_NAME" and argument == "__firstlineno__":
            steps.pop()
        elif isinstance(argument, CodeType):
            argument = _steps(argument, scope)
        elif each.opcode in dis.hasjrel:
            argument = bisect_left(offsets, argument)
        steps.append((operation, argument))
    return steps
