"""Finds a user's changes to the shipped protocols. Workers import these afresh, and compiled code ignores changes."""

import inspect
import re
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import GROUPED, find_protocol, is_hosted, split_entry
from consensus_bench.fast.loader import DISABLE, engine_name

_PROTOCOLS: Final = "consensus_bench.protocols."
_LIBRARIES: Final = frozenset({"consensus_bench", "msgspec", "mypy_extensions", *sys.stdlib_module_names})
_CONSTANT: Final = re.compile(r"^(\w+): Final = ([\w-].*)", re.MULTILINE)


def refuse_lost_patches(entries: Iterable[str], *, has_workers: bool) -> None:
    """Raise ``ConfigError`` if the runs of these protocols would not see a patch."""
    ignores_patches = has_workers or engine_name() == "compiled"
    patch = next(patches_of(entries), "") if ignores_patches else ""
    if patch:
        raise ConfigError(
            f"{patch} was replaced, which worker processes and the compiled engine ignore; "
            f"change a subclass instead, or use jobs=1 with {DISABLE}=1"
        )


def patches_of(entries: Iterable[str]) -> Iterator[str]:
    """Yield the replaced names in the shipped packages that these protocols build on."""
    specs = [split_entry(entry)[1].removesuffix(GROUPED) for entry in entries]
    bases = [base for spec in specs if not is_hosted(spec) for base in find_protocol(spec).__mro__]
    packages = {base.__module__.split(".")[2] for base in bases if base.__module__.startswith(_PROTOCOLS)}
    prefixes = tuple(_PROTOCOLS + package for package in (*packages, "common") if packages)

    for module in [module for name, module in sys.modules.items() if name.startswith(prefixes)]:
        for name, value in _constants(module).items():
            if vars(module).get(name) != value:
                yield f"{module.__name__}.{name}"
        owners: list[ModuleType | type] = [module, *filter(inspect.isclass, vars(module).values())]
        for owner in owners:
            yield from (f"{owner.__name__}.{name}" for name, value in vars(owner).items() if _is_users(value))


@cache
def _constants(module: ModuleType) -> dict[str, object]:
    """The numbers and strings that the module's source assigns."""
    values = dict(vars(module))
    lines = _CONSTANT.findall(Path(values["__file__"]).read_text(encoding="utf-8")) if "__file__" in values else []
    for name, expression in lines:
        values[name] = eval(expression, values)  # noqa: S307 (this package's own source)
    return {name: values[name] for name, _ in lines}


def _is_users(value: object) -> bool:
    """Whether ``value`` is a function or class from the user's code."""
    code = getattr(value, "__func__", value)
    home = code.__globals__.get("__name__") if inspect.isfunction(code) else getattr(code, "__module__", "")
    return home in sys.modules and home.partition(".")[0] not in _LIBRARIES
