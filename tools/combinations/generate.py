"""Generates plausible command lines from a seed. Each changes a few factors and leaves the rest at their defaults."""

import shlex
from collections.abc import Iterator
from itertools import combinations, cycle
from random import Random
from typing import Final, NamedTuple

from tools.combinations.factors import FACTORS, IMPLAUSIBLE, SITES, USERS, VARY

_ORDER: Final = (
    "sweeps", "failover", "latency", "sweeps", "throughput", "plan", "sweeps", "study", "failover",
    "sweeps", "elections", "throughput", "latency", "sweeps", "plan", "study", "failover",
)  # fmt: skip
_CANDIDATES: Final = 40
_EXTRA_CHANCE: Final = {"protocols": 0.6, "system": 0.6, "fault": 0.25}
"""Users change these factors more often than the others."""
_SLOW: Final = "--set profile.receive_us=300 --set profile.execute_us=500"
"""On such machines, a throughput search needs few operations."""
_REGIONS: Final = "Virginia,Ohio,Oregon,Dublin,Frankfurt,London,Tokyo,Mumbai,Singapore"


class Command(NamedTuple):
    kind: str
    arguments: list[str]


def commands(seed: int) -> Iterator[Command]:
    """Yield commands without end. Each is the one of several candidates that covers the most new pairs of values."""
    rng = Random(seed)
    covered: set[tuple[str, str]] = set()
    for kind in cycle(_ORDER):
        candidates = [_draw(kind, rng) for _ in range(_CANDIDATES)]
        best = max(filter(_is_plausible, candidates), key=lambda chosen: _novelty(_pairs(kind, chosen), covered))
        covered |= _pairs(kind, best)
        yield Command(kind, _arguments(kind, best, rng))


def _draw(kind: str, rng: Random) -> dict[str, str]:
    factors = FACTORS[kind]
    names = rng.sample(sorted(factors), 3)
    names += [name for name, chance in _EXTRA_CHANCE.items() if name in factors and rng.random() < chance]
    chosen = {name: rng.choice(factors[name]) for name in names}

    if kind == "plan":
        chosen["users"] = rng.choice(USERS)
    elif kind != "elections":
        chosen["sites"] = rng.choice([*SITES])
    if kind == "study":
        key = rng.choice([*VARY])
        chosen["vary"] = f"--vary {key}={VARY[key]}"
    return chosen


def _is_plausible(chosen: dict[str, str]) -> bool:
    text = " ".join(chosen.values())
    return not any(first in text and second in text for first, second in IMPLAUSIBLE)


def _pairs(kind: str, chosen: dict[str, str]) -> set[tuple[str, str]]:
    return {*combinations([kind, *sorted(chosen.values())], 2)}


def _novelty(pairs: set[tuple[str, str]], covered: set[tuple[str, str]]) -> float:
    return len(pairs - covered) / len(pairs)


def _light_load(flags: str) -> str:
    if any(word in flags for word in ("--clients", "--rate", "vary clients", "vary rate")):
        return ""
    is_fast = any(word in flags for word in ("us-east-1:3", "Paris", "by local", "100 --read-by lease"))
    return "--rate 100" if is_fast else "--clients 2"


def _arguments(kind: str, chosen: dict[str, str], rng: Random) -> list[str]:
    """Add the flags that keep the command cheap, and name the sites."""
    flags = " ".join(chosen.values())
    load = _light_load(flags)
    duration = 8 if "fault" in chosen or "leader none" in flags else 4
    runs = f"--runs {rng.choice((1, 2))} --duration {duration}"
    has_large_values = "size 64KB" in flags or "1MB" in flags
    study_by_kind = {"--kind throughput": f"{_SLOW} --runs 1", "--kind failover": f"{load} --runs 2"}
    line = {
        "latency": f"compare {flags} {load} {runs} --no-sweeps",
        "sweeps": f"compare {flags} {load} --runs 1 --duration 6 {_SLOW}",
        "failover": f"failover {flags} {load} --runs 3",
        "throughput": f"throughput {flags} {'' if has_large_values else _SLOW}",
        "study": f"study {flags} {study_by_kind.get(chosen.get('kind', ''), f'{load} {runs}')}",
        "plan": f"plan {flags} --candidates {_REGIONS}",
        "elections": f"elections {flags} --runs 100",
    }[kind]

    if "sites" in chosen:
        first, second, last = SITES[chosen["sites"]]
        line = line.format(first=first, second=second, last=last)
    return shlex.split(line)
