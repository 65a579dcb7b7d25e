"""Infers the unit of a table's numbers, and whether they are RTTs or one-way latencies.

A column title takes precedence over the surrounding text. That text may contain a *statement* about the numbers
("Latency in µs", "All values are one-way") or only a *mention* ("Failover completes in seconds"). A mentioned unit is
used only if the size of the numbers supports it.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import dropwhile
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.headers import (
    ENDPOINT_WORDS,
    LATENCY_WORDS,
    OTHER_QUANTITIES,
    UNITS,
    is_statistic,
    statistic,
    words,
)

MS_PER_UNIT: Final = {"ns": 1e-6, "us": 1e-3, "ms": 1.0, "s": 1e3, "minutes": 6e4}
PLAUSIBLE_MS: Final = (1, 10_000)
"""A table without a unit is assumed to be in ms if its largest value is in this range."""
_POSSIBLE_MS: Final = (0.01, 5_000)
"""A mentioned unit remains a candidate if the table's largest value, converted from it to ms, is in this range."""

_SUBJECTS: Final = LATENCY_WORDS | {
    "pings", "delays", "values", "numbers", "figures", "cells", "entries", "unit", "units",
}  # fmt: skip
"""Words that can refer to the table's numbers."""
_NEUTRAL: Final = _SUBJECTS | {
    "all", "the", "these", "are", "is", "in", "as", "given", "shown", "expressed", "measured", "reported", "below",
    "here", "time", "times", "value", "matrix", "table", "data", "results", "measurements", "network", "note",
    "true", "listed",
}  # fmt: skip
"""Words that do not change the subject of a statement, as in "all values below are given in ms"."""
_PREPOSITIONS: Final = {
    "between", "of", "from", "across", "among", "for", "by", "per", "within", "at", "on", "over", "with",
}  # fmt: skip
_HEDGES: Final = {
    "if", "see", "get", "divide", "halve", "multiply", "convert", "doubled", "originally", "previously", "was", "were",
    "would", "todo", "not", "no", "old",
}  # fmt: skip
"""Words that suggest a clause does not describe the numbers as written, as in "divide by 2 for one-way"."""
_AMBIGUOUS_SYMBOLS: Final = ("s", "us", "ns")
"""Unit symbols that can also be ordinary words or parts of names."""
_CLAUSE_END: Final = re.compile(r"[\n;!?]|\.(?!\d)")
_FALSE_UNIT: Final = re.compile(
    r"(?<![\w./])\d[\d.,]*[ -]?[^\W\d]+"  # a quantity: "every 10 seconds"
    r"|(?<![^\W_])(?:us|ns|ms)[-.]\w[\w-]*|\b(?:US|NS|U\.S)\b"  # a name: "us-east-1"
    r"|\bus(?=\W+(?:and |or )?(?i:eu|europe|uk|asia|apac|canada)\b)"
    r"|(?i:(?<=\w)(?<!rtt)(?<!latency)(?<!time)(?<!delay)\(s\))|(?i:b|bit|bytes|ops|req)/s\b"  # a plural or a rate
)
"""Matches text that resembles a unit but does not give the unit of the table."""
_NEGATION: Final = r"\b(?:not|no|never|t|rather than|instead of) (?:(?:the|a|in) )?"
_HALF: Final = re.compile(
    r"\bhalf (?:of )?(?:the |an? )?(?:rtts?|roundtrip)"
    r"|\b(?:rtts?|roundtrip) (?:times? )?(?:half|halved|divided by (?:2|two))\b"
)
_TWICE: Final = re.compile(
    r"\b(?:twice|double|2x|2 x|2 times) (?:the )?oneway|\boneway (?:\w+ )?(?:x ?2|times 2|doubled)\b"
)
_ROUND_TRIP: Final = {"rtt", "rtts", "roundtrip", "ping", "pings"}


def title_unit(title: str, where: str) -> str:
    """Return the unit in a column title, a matrix's corner cell or a JSON key, or "" if there is none."""
    tokens = words(_FALSE_UNIT.sub(" ", title))
    if tokens[:1] == ["us"] and len(tokens) > 1:
        tokens = tokens[1:]  # a leading "us" is the country, as in us_regions
    is_label = statistic(title) or "_" in title or all(_is_neutral(word) or word in ENDPOINT_WORDS for word in tokens)
    units = {
        UNITS[word]
        for position, word in enumerate(tokens)
        if word in UNITS
        if word not in _AMBIGUOUS_SYMBOLS or (is_label and all(map(_is_neutral, tokens[position:])))
    }
    units |= {UNITS[word] for word in re.findall(r"\s[(\[](?:in )?(s|us|ns)[)\]]", title)}
    is_unclear = any(
        re.fullmatch(r"\d*[uμn]s|\d+ms", word) for word in (words(title) if title.isupper() else tokens)[1:]
    )
    if not units and is_unclear and statistic(title):
        raise ConfigError(f"{where}: the unit in '{title}' is unclear: use --table-unit")
    return _single_unit(units, where)


def text_unit(notes: Sequence[str], largest: float, where: str) -> str:
    """Return the unit that the text around a table gives, or "" if it gives none.

    If no unit is stated, the candidates are ms and the mentioned units. Those that make the table's ``largest`` value
    implausible are dropped, and the result is "" if no mentioned unit is left. Raises ``ConfigError`` if several units
    remain.
    """
    if scaled := re.search(r"(?i)(?:latency|rtt|values) in (?:units of )?(?:0\.0*1|10+) ?[mμun]s\b", "\n".join(notes)):
        raise ConfigError(f"{where}: '{scaled[0]}': convert the numbers to ms, or use --table-unit")
    found = [each for note in notes for each in _units_in(note)]
    if stated := {unit for unit, is_stated in found if is_stated}:
        return _single_unit(stated, where)
    possible = {unit for unit, _ in found if _POSSIBLE_MS[0] <= largest * MS_PER_UNIT[unit] <= _POSSIBLE_MS[1]}
    if possible and PLAUSIBLE_MS[0] <= largest <= PLAUSIBLE_MS[1]:
        possible.add("ms")
    return _single_unit(possible, where)


def _single_unit(units: set[str], where: str) -> str:
    if len(units) > 1:
        raise ConfigError(f"{where}: the unit may be {' or '.join(sorted(units))}: use --table-unit")
    return min(units, default="")


def _is_neutral(word: str) -> bool:
    return word in _NEUTRAL or word in UNITS or is_statistic(word)


def _units_in(note: str) -> Iterator[tuple[str, bool]]:
    """Yield each candidate latency unit in ``note``, and whether it is stated or only mentioned."""
    for clause in _CLAUSE_END.split(_FALSE_UNIT.sub(" 0 ", note)):
        before: list[str] = []
        for phrase in re.split(r"[,()\[\]]| and ", clause):
            tokens = re.sub(_NEGATION + f"(?:{'|'.join(UNITS)})\\b", "", " ".join(words(phrase))).split()
            for position, word in enumerate(tokens):
                if word not in UNITS:
                    continue
                left = before + tokens[:position]
                right = tokens[position + 1 :]
                quantities = [other for other in left if other in LATENCY_WORDS or other in OTHER_QUANTITIES]
                if quantities and quantities[-1] in OTHER_QUANTITIES.intersection(tokens):
                    continue
                if _may_be_unit(word, tokens[:position], right):
                    yield UNITS[word], _is_stated(word, left, right, is_alone=tokens in ([word], ["in", word]))
            before += tokens


def _ends_phrase(right: Sequence[str]) -> bool:
    return not right or _is_neutral(right[0]) or right[0] in _PREPOSITIONS


def _may_be_unit(word: str, left: Sequence[str], right: Sequence[str]) -> bool:
    """Rule out symbols that are used as words, as in "in us east", "us latency" and "contact us"."""
    if word not in _AMBIGUOUS_SYMBOLS:
        return True
    is_adjective = bool(right) and not (
        right[0] in _PREPOSITIONS or right[0] in ("measured", "oneway", "roundtrip") or is_statistic(right[0])
    )
    return not is_adjective and (not left or _is_neutral(left[-1]))


def _is_stated(word: str, left: Sequence[str], right: Sequence[str], is_alone: bool) -> bool:
    """Return whether the unit ``word`` refers to the latencies.

    ``left`` and ``right`` are the words around it. ``is_alone`` is true if brackets or commas set it off.
    """
    if _HEDGES.intersection(left) or not _ends_phrase(right):
        return False
    is_subsecond = MS_PER_UNIT[UNITS[word]] <= 1  # seconds are common in unrelated prose
    if not is_subsecond and right and right[0] in _PREPOSITIONS and {*left} & LATENCY_WORDS <= {"time", "times"}:
        return False  # "time in seconds between probes"
    if word in _AMBIGUOUS_SYMBOLS:
        return bool(left) and _refers_to_latencies(left, loosely=is_alone)
    is_caption = is_alone or (word == "μs" and len(left) <= 2)  # "Our racks (µs)", "Laufzeit in µs"
    return (is_subsecond and is_caption and OTHER_QUANTITIES.isdisjoint(left)) or _refers_to_latencies(
        left, loosely=is_subsecond
    )


def _refers_to_latencies(tokens: Sequence[str], loosely: bool) -> bool:
    """Return whether the words refer to the latencies, as in "all values are".

    ``loosely`` also accepts a trailing qualifier, as in "RTT between our racks".
    """
    if all(map(_is_neutral, tokens)):
        return True
    subjects = [position for position, word in enumerate(tokens) if word in _SUBJECTS or word in ("measured", "times")]
    if not subjects or (LATENCY_WORDS.isdisjoint(tokens) and not OTHER_QUANTITIES.isdisjoint(tokens)):
        return False
    rest = list(dropwhile(_is_neutral, tokens[subjects[-1] :]))
    return not rest or (loosely and rest[0] in _PREPOSITIONS and OTHER_QUANTITIES.isdisjoint(rest))


def latency_kind(title: str, notes: Sequence[str], where: str) -> str:
    """Infer "rtt" or "one-way" from the title, or else from the notes. Return "" if neither gives evidence.

    Raises ``ConfigError`` if the evidence is contradictory or ambiguous, as the word "delay" alone is.
    """
    for texts in ([title], notes):
        clauses = [clause for text in texts for clause in _CLAUSE_END.split(text)]
        stated_kinds = [kind for clause in clauses for kind in _kinds_in(clause)]
        if "one-way" in stated_kinds and "rtt" not in stated_kinds:
            return "one-way"
        starts_with_rtt = stated_kinds[:1] == ["rtt"]
        if starts_with_rtt and "one-way" not in stated_kinds:
            return "rtt"
        if stated_kinds:
            raise ConfigError(
                f"{where}: the latencies may be one-way or round trips: "
                "use --table-latency one-way or --table-latency rtt"
            )

    if any({"delay", "delays"} & {*words(text)} for text in (title, *notes)):
        raise ConfigError(
            f"{where}: a delay may be one-way or a round trip: name the column one_way_ms or rtt_ms, "
            "or use --table-latency"
        )
    return ""


def _kinds_in(clause: str) -> Iterator[str]:
    """Yield "rtt" or "one-way" for a statement, and "ambiguous" for a mention of one-way latency or a negated RTT."""
    text = re.sub(r"[/÷]\s*2\b|\b1[/⁄]2\b", " half ", clause).replace("=", " is ")
    text = " ".join(words(text))

    # Reduce the ways to say it to the words "oneway" and "rtt".
    text = _HALF.sub("oneway", text)
    text = re.sub(r"\bowd\b", "oneway", text)
    text = _TWICE.sub("rtt", text)
    text = re.sub(_NEGATION + "oneway", "rtt", text)
    text, negated_rtts = re.subn(_NEGATION + r"(?:rtts?|roundtrip)\b", "", text)

    tokens = text.split()
    oneway_index = tokens.index("oneway") if "oneway" in tokens else len(tokens)
    left = tokens[:oneway_index]
    right = tokens[oneway_index + 1 :]

    if _ROUND_TRIP.intersection(left):
        yield "rtt"
    if "oneway" in tokens:
        yield "one-way" if _states_one_way(left, right) else "ambiguous"
    if _ROUND_TRIP.intersection(right):
        yield "rtt"
    if negated_rtts:
        yield "ambiguous"


def _states_one_way(left: list[str], right: list[str]) -> bool:
    """Return whether the words around "oneway" say that the numbers are one-way, and do not merely mention it."""
    is_explained = {"is", "are"} & {*right} and ("oneway" in right or not all(map(_is_neutral, right)))
    is_hedged = _HEDGES & {*left} or (_HEDGES - {"no"}) & {*right}
    is_object = {"for", "to", "from", "uses"} & {*left[-1:]}
    if is_explained or is_hedged or is_object:
        return False

    is_about_numbers = _refers_to_latencies(left, loosely=True) or bool(right) or len(left) == 1
    return _ends_phrase(right) and is_about_numbers
