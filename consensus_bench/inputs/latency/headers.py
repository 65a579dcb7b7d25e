"""Classifies column titles and selects the latency columns."""

import re
from collections.abc import Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.tabular.numbers import is_number
from consensus_bench.topology.matrix import BASE_STATISTICS

SOURCE_WORDS: Final = {"source", "src", "from", "origin", "sending", "sender", "probe", "von", "quelle", "origen"}
DESTINATION_WORDS: Final = {
    "destination", "dest", "dst", "to", "target", "receiving", "receiver", "host", "nach", "ziel", "destino",
}  # fmt: skip
ENDPOINT_WORDS: Final = SOURCE_WORDS | DESTINATION_WORDS
LATENCY_WORDS: Final = {
    "rtt", "rtts", "roundtrip", "latency", "latencies", "ping", "delay", "owd", "oneway", "latenz", "latence",
    "latencia", "latência",
}  # fmt: skip
SAMPLE_WORDS: Final = {
    "time", "timestamp", "date", "datetime", "ts", "round", "seq", "sequence", "run", "sample", "trial", "iteration",
    "attempt",
}  # fmt: skip
"""Titles of columns that distinguish repeated samples of one pair."""
OTHER_QUANTITIES: Final = {
    "jitter", "timeout", "timeouts", "timestamp", "timestamps", "interval", "loss", "lost", "count", "id", "index",
    "seq", "size", "bytes", "hops", "ttl", "distance", "bandwidth", "throughput", "threshold", "limit", "budget", "slo",
    "sla", "variance", "var", "error", "ratio", "rank", "clock", "resolution", "precision", "uptime", "sent",
    "received", "cost", "price", "status", "delta", "change",
}  # fmt: skip
"""Words that mark a column as something other than a latency."""
STATISTICS: Final = {
    "min": "min", "minimum": "min", "mean": "mean", "avg": "mean", "average": "mean", "median": "p50", "max": "max",
    "maximum": "max", "mdev": "mdev", "stddev": "mdev", "stdev": "mdev", "std": "mdev", "mittelwert": "mean",
    "durchschnitt": "mean", "moyenne": "mean",
}  # fmt: skip
UNITS: Final = {
    f"{prefix}{seconds}": unit
    for unit, prefixes in {"ns": ("n", "nano"), "us": ("u", "μ", "micro"), "ms": ("m", "milli"), "s": ("",)}.items()
    for prefix in prefixes
    for seconds in ("s", "sec", "secs", "second", "seconds", "sekunden")
    if prefix or seconds != "second"
} | {"minutes": "minutes"}
"""Maps each spelling of a unit to its symbol."""

_GENERIC: Final = {"value", "duration", "response"}
_PROBES: Final = {"tcp", "udp", "tls", "http", "https", "quic", "grpc", "ipv4", "ipv6", "link", "measured", "observed"}
ONE_WAY: Final = {"oneway", "owd"}
_FILLERS: Final = {"trip", "time", "network", "in", "probe", "icmp"}
_STATISTIC: Final = "|".join([*STATISTICS, r"p\d+"])
_JOINED: Final = re.compile(rf"({_STATISTIC})?(rtt|latency|ping|delay)({_STATISTIC})?([mun]s)?")


class _Evidence(IntEnum):
    """The confidence with which a column title identifies a latency."""

    GENERIC = 0  # value, duration, ms, baseline_rtt
    QUALIFIED = 1  # tcp_rtt_ms
    PLAIN = 2  # rtt_ms, avg


def words(text: str) -> list[str]:
    """Split text into normalized words. ``sourceRegion (ms)`` gives source, region, ms; ``avgrtt`` gives avg, rtt."""
    text = re.sub(r"([a-z])([A-Z])(?!\b(?<=\b[mun]S))", r"\1 \2", text).casefold()
    text = re.sub(r"(?:round[ _-]?trips?|two[ _-]?way)", "roundtrip", re.sub(r"(?:one|\b1)[ _-]?way", "oneway", text))
    found: list[str] = []
    for word in re.findall(r"[^\W_]+", re.sub(r"(?<=\w)['’]s\b", "", text)):
        joined = _JOINED.fullmatch(word)
        found += filter(None, joined.groups()) if joined else [word]
    return found


def is_statistic(word: str) -> bool:
    return bool(re.fullmatch(_STATISTIC, word))


@lru_cache(maxsize=1024)
def statistic(title: str) -> str | None:
    """Return the latency statistic that a title names ("rtt", "p50", "mean", ...), or None."""
    found = _classify(title)
    return found[0] if found else None


def is_plain_latency(text: str) -> bool:
    """Whether ``text`` names a latency or a statistic and nothing else, as "rtt_us" and "avg" do."""
    found = _classify(text)
    return found is not None and found[1] is _Evidence.PLAIN


@lru_cache(maxsize=1024)
def _classify(title: str) -> tuple[str, _Evidence] | None:
    tokens = set(words(title))
    statistics = set(filter(is_statistic, tokens))
    unknown = tokens - statistics - UNITS.keys() - LATENCY_WORDS - _GENERIC - _FILLERS
    if len(statistics) > 1 or unknown & (OTHER_QUANTITIES | ENDPOINT_WORDS | {"unit", "units"}):
        return None
    name = next((STATISTICS.get(word, word) for word in statistics), "rtt")
    if unknown:
        is_latency = tokens & (LATENCY_WORDS - {"ping", "delay"}) or (tokens & LATENCY_WORDS and tokens & UNITS.keys())
        return (name, _Evidence.QUALIFIED if unknown <= _PROBES else _Evidence.GENERIC) if is_latency else None
    if statistics or tokens & LATENCY_WORDS:
        return name, _Evidence.PLAIN
    return (name, _Evidence.GENERIC) if tokens & (_GENERIC | UNITS.keys()) else None


def latency_columns(header: Row, body: Sequence[Row], chosen: int | None) -> dict[str, int]:
    """Map each statistic to the column whose title identifies it most clearly.

    ``chosen`` is the column that the user selected, if any. Raises ``ConfigError`` if two columns match equally well.
    """
    meaning_by_column: dict[int, tuple[str, _Evidence]] = {}
    for number, title in enumerate(header.cells):
        classified = _classify(title)
        if classified:
            meaning_by_column[number] = classified

    words_by_column = [set(words(title)) for title in header.cells]
    if chosen is not None:
        return _chosen_columns(chosen, meaning_by_column, words_by_column)
    if not meaning_by_column:  # pandas exports an unnamed Series with its values in the last column
        return {"rtt": len(header.cells) - 1}

    base_evidence = {
        number: evidence for number, (name, evidence) in meaning_by_column.items() if name in BASE_STATISTICS
    }
    bases = _base_columns(header, body, base_evidence)
    columns: dict[str, int] = {}
    for number, (name, evidence) in meaning_by_column.items():
        if number in bases:
            first = columns.setdefault(name, number)
            if first != number:
                raise _ambiguous_columns(header, first, number, "hold the same statistic")
        elif name not in BASE_STATISTICS:
            base_tokens = words_by_column[bases[0]]
            fits_direction = (words_by_column[number] & ONE_WAY) <= base_tokens
            if fits_direction and (evidence is _Evidence.PLAIN or _are_siblings(words_by_column[number], base_tokens)):
                columns.setdefault(name, number)
    return columns


def _chosen_columns(
    chosen: int, meaning_by_column: dict[int, tuple[str, _Evidence]], words_by_column: Sequence[set[str]]
) -> dict[str, int]:
    """Map statistics to the column that the user selected, and to its siblings that describe the spread."""
    base = "rtt"
    if chosen in meaning_by_column:
        base, _ = meaning_by_column[chosen]
    if base not in BASE_STATISTICS:
        return {"rtt": chosen}

    columns = {base: chosen}
    for number, (name, _) in meaning_by_column.items():
        if name not in BASE_STATISTICS and _are_siblings(words_by_column[number], words_by_column[chosen]):
            columns[name] = number
    return columns


def _are_siblings(one: set[str], other: set[str]) -> bool:
    """Return whether the words of two titles differ only in the statistic."""
    return all(map(is_statistic, one ^ other))


def _base_columns(header: Row, body: Sequence[Row], evidence: dict[int, _Evidence]) -> list[int]:
    """Return the best candidates for the main latency column: a plain RTT, a median or a mean."""
    if not evidence:
        raise ConfigError(
            f"{header.where}: the header has no column 'rtt_ms' (nor rtt_p50_ms, rtt_mean_ms): "
            "choose with --table-column"
        )

    words_by_column = [set(words(title)) for title in header.cells]
    numeric = [n for n in range(len(words_by_column)) if has_number(body, n)]
    counters = {n for n in evidence if words_by_column[n] in ({"ping"}, {"delay"})}  # may be a probe number or interval
    durations = {n for n in evidence if words_by_column[n] - UNITS.keys() == {"duration"}}  # may be the test's duration

    # Narrow the candidates by one preference at a time, each only if some candidate satisfies it.
    candidates = list(evidence)
    candidates = [n for n in candidates if n in numeric] or candidates
    candidates = [n for n in candidates if n not in durations] or candidates
    if any(evidence[n] > _Evidence.GENERIC and not words_by_column[n] & ONE_WAY for n in candidates):
        candidates = [n for n in candidates if not words_by_column[n] & ONE_WAY]
    if any(
        evidence[n] > _Evidence.GENERIC and words_by_column[n] & {"rtt", "roundtrip", "latency"} for n in candidates
    ):
        candidates = [n for n in candidates if n not in counters]
    strongest = max((evidence[n] for n in candidates), default=None)
    bases = [n for n in candidates if evidence[n] == strongest]

    for number in bases:
        if number in durations:
            other_words = OTHER_QUANTITIES | SAMPLE_WORDS | ENDPOINT_WORDS
            alternatives = [n for n in numeric if words_by_column[n] and not words_by_column[n] & other_words]
        elif number in counters:
            alternatives = bases
        else:
            continue
        for alternative in alternatives:
            if alternative != number:
                raise _ambiguous_columns(header, number, alternative, "may both be the latency")
    return bases


def has_number(body: Sequence[Row], column: int) -> bool:
    distinct_cells = {row.cell(column) for row in body}
    return any(map(is_number, distinct_cells))


def _ambiguous_columns(header: Row, first: int, second: int, reason: str) -> ConfigError:
    both = f"'{header.cells[first]}' and '{header.cells[second]}'"
    return ConfigError(f"{header.where}: {both} {reason}: keep one of these columns, or choose with --table-column")
