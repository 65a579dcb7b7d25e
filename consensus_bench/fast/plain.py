"""The base class that replaces ``msgspec.Struct`` for messages and events in the mypyc-compiled build."""

from typing import Any, ClassVar

from mypy_extensions import mypyc_attr


@mypyc_attr(acyclic=True)
class Plain:
    """A native struct that compares by type and fields. ``__struct_types__`` holds the field annotations."""

    __struct_types__: ClassVar[dict[str, str]] = {}
    __struct_fields__: ClassVar[tuple[str, ...]] = ()

    @classmethod
    def __init_subclass__(cls) -> None:
        types = cls.__struct_types__
        for name, value in ("__annotations__", types), ("__struct_fields__", tuple(types)):
            setattr(cls, name, value)

    def _values(self) -> tuple[Any, ...]:
        return tuple([getattr(self, name) for name in self.__struct_fields__])

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and isinstance(other, Plain) and self._values() == other._values()

    def __hash__(self) -> int:
        return hash(self._values())

    def __repr__(self) -> str:
        fields = [f"{name}={getattr(self, name)!r}" for name in self.__struct_fields__]
        return f"{type(self).__name__}({', '.join(fields)})"
