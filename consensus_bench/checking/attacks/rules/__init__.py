"""Broken protocol variants. Each class named ``Unsafe...`` removes one rule, usually by overriding one method.

Attacks and stored traces refer to them as ``package.module:ClassName``. The mutation tests also use them.
"""

from collections.abc import Callable
from typing import Any

from consensus_bench.contract import Replica, State


def with_part(protocol: type[Replica], **attributes: Any) -> Callable[[type[State]], Any]:
    """Return a decorator that turns a component class into a subclass of ``protocol`` that uses this component.

    The subclass takes the component's name and docstring. ``attributes`` are additional class attributes.
    """

    def make(part: type[State]) -> type[Replica]:
        part_types = {name: getattr(protocol, name) for name in dir(protocol) if name.endswith("_type")}
        matching = [name for name, kind in part_types.items() if issubclass(part, kind)]
        attribute = max(matching, key=lambda name: len(part_types[name].__mro__))
        metadata = {name: getattr(part, name) for name in ("__module__", "__qualname__", "__doc__")}
        return type(part.__name__, (protocol,), {**metadata, "__slots__": (), attribute: part, **attributes})

    return make
