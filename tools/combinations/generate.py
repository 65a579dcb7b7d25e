"""Generates plausible command lines from a seed. Each changes a few factors and leaves the rest at their defaults."""

import re
from collections.abc import Iterator
from itertools import combinations, cycle, islice
from random import Random
from typing import Final

from tools.combinations.command import Command
from tools.combinations.factors import CHEAP, FACTORS, IMPLAUSIBLE, NEEDS, RIVALS, SITES

type _Choice = dict[str, str]
"""The value of each chosen factor."""

_ORDER: Final = (
    "failover", "latency", "failover study", "plan", "failover", "throughput", "latency study", "elections", "latency",
    "failover", "sweeps", "throughput study", "failover", "latency", "failover", "plan", "latency", "failover",
    "latency study", "failover", "latency", "throughput", "failover", "latency", "failover",
)  # fmt: skip
_CANDIDATES: Final = 20
_FREE_FACTORS: Final = 3
_CHANCE: Final = {
    **dict.fromkeys(["sites", "protocols", "users", "vary", "target", "end"], 1.0),
    "fault": 0.85,
    "system": 0.6,
    **dict.fromkeys(["state", "retries", "keys", "roles"], 0.3),
}
"""These factors come on top of the free ones."""
_PARTS_OF_FAULT: Final = ("target", "end")


def commands(seed: int) -> Iterator[Command]:
    """Yield commands without end. Each is the one of several candidates that covers the most new pairs of values."""
    rng = Random(seed)
    covered: set[tuple[str, str]] = set()
    for kind in cycle(_ORDER):
        candidates = islice(_plausible_draws(kind, rng), _CANDIDATES)
        best = max(candidates, key=lambda chosen: _novelty(_pairs(kind, chosen), covered))
        covered |= _pairs(kind, best)
        yield _command(kind, best)


def _plausible_draws(kind: str, rng: Random) -> Iterator[_Choice]:
    while True:
        chosen = _draw(FACTORS[kind], rng)
        text = " ".join([kind, *chosen.values()])
        if not any(re.search(first, text) and re.search(second, text) for first, second in IMPLAUSIBLE):
            yield chosen


def _draw(factors: dict[str, list[str]], rng: Random) -> _Choice:
    free = [name for name in factors if name not in _CHANCE]
    names = [name for name, chance in _CHANCE.items() if name in factors and rng.random() < chance]
    chosen = {name: rng.choice(factors[name]) for name in names + rng.sample(free, _FREE_FACTORS)}

    allowed = dict(factors)
    for trigger, needs in NEEDS.items():
        if re.search(trigger, " ".join(chosen.values())):
            for name in (name for name in needs if name in factors):
                allowed[name] = [value for value in allowed[name] if re.search(needs[name], value)] or allowed[name]
                chosen[name] = chosen[name] if chosen.get(name) in allowed[name] else rng.choice(allowed[name])
    return {name: value for name, value in chosen.items() if "fault" in chosen or name not in _PARTS_OF_FAULT}


def _pairs(kind: str, chosen: _Choice) -> set[tuple[str, str]]:
    return {*combinations([kind, *sorted(chosen.values())], 2)}


def _novelty(pairs: set[tuple[str, str]], covered: set[tuple[str, str]]) -> float:
    return len(pairs - covered) / len(pairs)


def _command(kind: str, chosen: _Choice) -> Command:
    flags = " ".join(value for value in chosen.values() if value.startswith("--"))
    when = "" if "failover" in kind else f"@3{chosen.get('end', '')}"
    flags = flags.replace("{target}", chosen.get("target", "")).replace("{when}", when)
    flags = flags.replace("hand-over:leader", f"hand-over:leader{when[:2]}")  # it has no duration
    if "sites" in chosen:
        first, second, last = SITES[chosen["sites"]]
        flags = flags.format(first=first, second=second, last=last)
    return with_flags(Command.parse(CHEAP[kind]), flags)


def with_flags(command: Command, flags: str) -> Command:
    """Add ``flags``, and drop those that cannot stand beside them."""
    return command.without(*(flag for words, flag in RIVALS.items() if re.search(words, flags))).changed(flags)
