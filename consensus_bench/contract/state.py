"""Value semantics for replica state: ``clone``, ``key`` and equality are derived from ``__slots__``."""

from collections.abc import Hashable
from typing import Any, ClassVar, Self

import msgspec

from consensus_bench.contract.errors import ConfigError

_ATOMS = frozenset({int, str, bool, float, bytes, type(None), frozenset})


def _is_hashable(value: Any) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


def _copy(value: Any) -> Any:
    kind = type(value)
    if kind in _ATOMS:
        return value
    if kind is tuple:
        return value if _is_hashable(value) else tuple(v if _is_hashable(v) else _copy(v) for v in value)
    if kind is list:
        return [_copy(v) for v in value]
    if kind is dict:
        return {k: _copy(v) for k, v in value.items()}
    if kind is set:
        return set(value)
    if isinstance(value, State):
        return value.clone()
    if isinstance(value, msgspec.Struct) and value.__struct_config__.frozen:
        return value
    raise TypeError(
        f"replica state cannot hold a {kind.__name__}: use a State, frozen Struct, list, dict, set or tuple"
    )


def freeze(value: Any) -> Hashable:
    """Return a hashable form of ``value`` that preserves equality, except that ``1``, ``1.0`` and ``True`` differ."""
    kind = type(value)
    if kind is int or kind is str or value is None:
        return value  # type: ignore[no-any-return]
    if kind is tuple:
        return tuple(map(freeze, value))
    if kind is list:
        return ("list", *map(freeze, value))
    if kind is dict:
        return ("dict", frozenset((freeze(k), freeze(v)) for k, v in value.items()))
    if kind is set or kind is frozenset:
        return ("set", frozenset(map(freeze, value)))
    if isinstance(value, State):
        return value.key()
    return (kind.__qualname__, value)


_slots: dict[type, tuple[tuple[str, ...], tuple[str, ...]]] = {}


def slots(kind: type) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the slot names of a ``State`` subclass as (variables, constants), with inherited slots first."""
    known = _slots.get(kind)
    if known is not None:
        return known
    names: dict[str, None] = {}
    for base in reversed(kind.__mro__):
        own = base.__dict__.get("__slots__", None)
        # A compiled class has no __slots__; __mypyc_attrs__ lists its attributes, including inherited ones.
        names.update(dict.fromkeys(sorted(base.__dict__.get("__mypyc_attrs__", ())) if own is None else own))
    names.pop("__hash__", None)  # mypyc lists it as an attribute
    constants = {name for base in kind.__mro__ for name in base.__dict__.get("constants", ())}
    variables = tuple(name for name in names if name not in constants)
    _slots[kind] = variables, tuple(name for name in names if name in constants)
    return _slots[kind]


def _slots_of(state: State) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the ``slots`` of ``state``. Raises ``ConfigError`` if it has an attribute that they omit."""
    kind = type(state)
    if undeclared := getattr(state, "__dict__", None):
        names = (*vars(kind).get("__slots__", ()), *undeclared)
        raise ConfigError(f"{kind.__name__} has undeclared state: add the line __slots__ = {names} to the class")
    return slots(kind)


class State:
    """Base class of replicas and their components, such as logs and dependency graphs.

    A subclass lists the attributes that it adds in ``__slots__``. Slots listed in ``constants`` must be immutable:
    ``clone`` shares them and ``key`` omits them.
    """

    __slots__ = ()
    constants: ClassVar[tuple[str, ...]] = ()

    def __init_subclass__(cls, **kwargs: Any) -> None:
        cls.prepare()

    @classmethod
    def prepare(cls) -> None:
        """Hook that is called when a subclass is defined."""

    def clone(self) -> Self:
        """Return a deep copy of the mutable state. Constants and immutable values are shared. This includes frozen
        structs, so their fields must be immutable too."""
        kind = type(self)
        copy = kind.__new__(kind)
        variables, constants = _slots_of(self)
        for name in variables:
            setattr(copy, name, _copy(getattr(self, name)))
        for name in constants:
            setattr(copy, name, getattr(self, name))
        return copy

    def key(self) -> tuple[Hashable, ...]:
        """Return a hashable value that is equal for equal states of the same type."""
        return (type(self).__qualname__, *[freeze(getattr(self, name)) for name in _slots_of(self)[0]])

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and isinstance(other, State) and self.key() == other.key()

    __hash__ = None  # type: ignore[assignment]  # mutable: use key()
