"""Formats protocol names, lists and numbers for all reports."""

import math
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from consensus_bench.contract.text import joined
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.simulation.profiles import DEFAULT_PROFILE

NAMES: Final = {
    "multi-paxos": "Multi-Paxos",
    "raft": "Raft",
    "raft-etcd": "Raft (etcd)",
    "raft-hashicorp": "Raft (HashiCorp)",
    "epaxos": "EPaxos",
    "epaxos-imdea": "EPaxos (IMDEA)",
    "mencius": "Mencius",
    "atlas": "Atlas",
    "basic-paxos": "Basic Paxos",
}
MISSING: Final = "n/a"
_BEFORE_UNIT: Final = re.compile(r"(?:(?<=\d)|(?<=\dk)) (?=%|(?:ms|s|ops/s)\b)")
_NO_BREAK: Final = "\0"
_names: Final[ContextVar[Mapping[str, str]]] = ContextVar("display_names", default=NAMES)


def display_name(protocol: str) -> str:
    """Return a built-in protocol's name as its paper spells it, such as "EPaxos". Other labels are unchanged."""
    return _names.get().get(protocol, protocol)


def display_names(protocols: Iterable[str]) -> str:
    """List protocols in a sentence, as in "Raft and EPaxos"."""
    return joined(map(display_name, protocols))


def machine_name(profile: str) -> str:
    """The default profile was not measured on the machine whose name it has."""
    return "a generic server" if profile == DEFAULT_PROFILE else profile


def machine_costs(profile: str, values: Mapping[str, object]) -> str:
    """Name a profile with those of its ``values`` that are costs."""
    costs = [f"{key} {value:g}" for key, value in values.items() if isinstance(value, int | float) and value]
    return f"{profile}: {', '.join(costs) or 'no overhead'}"


@contextmanager
def renamed(labels: Mapping[str, str]) -> Iterator[None]:
    """Within this block, ``labels`` are the display names of their protocols."""
    token = _names.set({**NAMES, **labels})
    try:
        yield
    finally:
        _names.reset(token)


def under_each(texts: Mapping[str, str], among: Iterable[str] = ()) -> str:
    """Combine the protocols' texts, as in "5 ms under Raft and Multi-Paxos; 3 ms under EPaxos".

    If they are only some of the protocols ``among`` which the reader compares, they are always named.
    """
    groups: dict[str, list[str]] = {}
    for protocol, text in texts.items():
        groups.setdefault(text, []).append(display_name(protocol))
    if len(groups) == 1 and {*among} <= {*texts}:
        [text] = groups
        return f"{text} under every protocol" if len(texts) > 1 else text
    return "; ".join(f"{text} under {joined(names)}" for text, names in groups.items())


def plural(count: int, noun: str) -> str:
    """Format a count with its noun, as in "1 trial" or "1,000 trials"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def percent(share: float | None) -> str:
    """Format a share as a percentage, rounding down so that only 1 gives 100%. A missing value gives ""."""
    if share is None or math.isnan(share):
        return ""
    return "100%" if share >= 1 else f"{math.floor(share * 1000) / 10:.1f}%"


def seconds(ms: float) -> str:
    """Format milliseconds as seconds, with the unit."""
    return f"{rounded(ms / 1000)} s"


def filled(text: str, width: int) -> str:
    """Wrap ``text`` at spaces only. A name such as ap-northeast-1 stays on one line, as does a number with its unit."""
    unbroken = _BEFORE_UNIT.sub(_NO_BREAK, text)
    return textwrap.fill(unbroken, width, break_long_words=False, break_on_hyphens=False).replace(_NO_BREAK, " ")


def number(value: float | None, digits: int = 1, infinite: str = "unbounded") -> str:
    """Format a number for a table. A missing value gives "", and an infinite one gives ``infinite``."""
    if value is None or math.isnan(value):
        return ""
    return infinite if math.isinf(value) else f"{value:,.{digits}f}"


def latency_cell(ms: float, infinite: str = "unbounded") -> str:
    """Format a latency with its unit, as in "141 ms"."""
    if not math.isfinite(ms):
        return MISSING if math.isnan(ms) else infinite
    return f"{rounded(ms)} ms"


def mean_count(mean: float) -> str:
    """Format a mean number of events, so that a rare one does not look like none."""
    return f"{mean:,.0f}" if mean >= 10 else f"{mean:.2g}"
