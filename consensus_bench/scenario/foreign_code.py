"""Finds the code that a scenario names and that is not part of this package, without importing it."""

import re
from collections.abc import Iterable, Mapping
from importlib.metadata import entry_points
from typing import Any, Final

from consensus_bench.contract.registry import GROUP, GROUPED, split_entry

_SHIPPED: Final = re.compile(
    r"consensus_bench\.(protocols|examples|hosted\.libraries|checking\.attacks)(\.\w+)*(?<!\.py):\w+"
)
"""Matches the ``MODULE:NAME`` of this package's protocols and processes."""


def foreign_code(settings: Mapping[str, Any]) -> list[str]:
    """Return the protocols and processes that are not shipped. ``settings`` are in their stored form."""
    registered = {point.name: point.value for point in entry_points(group=GROUP)}
    protocols = [split_entry(entry)[1].removesuffix(GROUPED) for entry in _listed(settings.get("protocols", []))]
    specs = [*protocols, *_listed(settings.get("processes", []))]
    return [spec for spec in specs if not _SHIPPED.fullmatch(registered.get(spec, spec))]


def has_foreign_code(specs: Iterable[str]) -> bool:
    """Whether any of these protocols and processes is not shipped."""
    return bool(foreign_code({"protocols": [*specs]}))


def _listed(value: object) -> list[str]:
    return [str(each) for each in value] if isinstance(value, list | tuple) else [str(value)]
