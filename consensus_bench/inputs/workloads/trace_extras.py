"""Chooses the optional columns of a trace: the size, the site and the count. Each changes the load.

A column is used only if its title is plain, its values fit, and no other column may have the same role.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import Quoting
from consensus_bench.inputs.tabular.numbers import is_missing
from consensus_bench.inputs.workloads.trace_cells import words_of
from consensus_bench.inputs.workloads.trace_columns import Choice, Column, undecided
from consensus_bench.inputs.workloads.trace_layout import NONE, TraceLayout, flag


class _Titles(NamedTuple):
    """Patterns for the words of a role's titles, joined without spaces where they must match as a whole."""

    firm: str
    """These can mean nothing else, so stated sites or a stated size do not override them."""
    plain: str
    """These speak only of the request or its client."""
    hinting: str
    """A word such as "sent" or "retry" beside these may change their meaning. They are rivals, but are never used."""


_TITLES: Final = {
    "size": _Titles(
        r"(value|payload|object|obj)?(size|len|length)|value|payload",
        r"(http|request|req|cs|value|val|payload|object|obj|blob|item|body|content|data|io|write|size|len|length|bytes)*",
        r"\b(size|bytes|len|length)\b",
    ),
    "site": _Titles(
        r"(client)?(site|region)|datacenter|dc|location|city|zone|origin|source",
        r"(client|user|caller|issue|source|src|origin|anon|aws|cloud|edge|geo|availability)*"
        r"(region|site|datacenter|dc|location|city|zone|az|pop|colo)(name|code|id)?",
        r"\b(region|site|datacenter|dc|location|city|zone|az|pop|colo)\b",
    ),
    "count": _Titles(
        r"repeats?(count)?|repetitions",
        r"(n|num)?((op|operation|req|request)s?)?(count|cnt)?",
        r"\b(count|cnt|weight|times|freq|frequency)$|^(n|(n |num ?)?(ops|operations|reqs|requests))$",
    ),
}
_OF_SOMETHING_ELSE: Final = re.compile(r"\b(key|id|headers?|batch|queue|category|total|response|resp|sc|time zone)\b")
"""A column with such a word is not even a rival. In a W3C log, "sc" is the response."""
_INCOMING: Final = re.compile(r"^in\b|\bin$")
"""Unlike in "size in bytes", the word is a direction here, which differs between a client's log and a server's."""


def with_extras(required: Choice, columns: Sequence[Column], layout: TraceLayout, file: str) -> Choice:
    """Add the optional columns that ``layout`` leaves open. Raises ``ConfigError`` if a role has rivals."""
    chosen = dict(required.columns)
    doubts = list(required.doubts)
    for role in (role for role in _TITLES if not getattr(layout, f"{role}_column")):
        taken = [each for name, found in chosen.items() for each in found if name != "key" or not is_firm(each, role)]
        titled = [each for each in columns if each not in taken and _is_titled(each, role)]
        rivals = _rivals(titled, role, columns)
        if len(rivals) > 1:
            raise ConfigError(f"{undecided(rivals, role, file)}, or use neither with {flag(f'{role}_column', NONE)}")

        if rivals and _is_plain(rivals[0], role):
            chosen[role] = rivals
        elif unused := [each for each in titled if not _has_only_defaults(each, role)]:
            doubts.append(_unused(unused, role, columns))
    return Choice(chosen, doubts)


def is_firm(column: Column, role: str) -> bool:
    """Whether the title can mean nothing but ``role``."""
    name = _name(column, role)
    return bool(re.fullmatch(_TITLES[role].firm, name)) and (
        name not in ("value", "payload") or bool(column.unit(role))
    )


def loose_title(columns: Sequence[Column], role: str) -> str:
    """A title that suggests ``role``, unless a firm one settles it. Stated sites or a stated size then come first."""
    rivals = _rivals([each for each in columns if _is_titled(each, role)], role, columns)
    is_settled = len(rivals) == 1 and is_firm(rivals[0], role)
    return "" if is_settled else next((each.title for each in rivals if len(rivals) > 1 or _is_plain(each, role)), "")


def _name(column: Column, role: str) -> str:
    """The title without separators or unit. A unit alone, as in "bytes", stands for a size."""
    unit = column.unit(role)
    if _INCOMING.search(" ".join(words_of(column.title))):
        return ""
    return "".join(word for word in column.words if word != unit) or ("size" if unit else "")


def _is_titled(column: Column, role: str) -> bool:
    return is_firm(column, role) or bool(re.search(_TITLES[role].hinting, " ".join(column.words)))


def _is_plain(column: Column, role: str) -> bool:
    name = _name(column, role)
    return is_firm(column, role) or bool(name and re.fullmatch(_TITLES[role].plain, name))


def _rivals(titled: Sequence[Column], role: str, columns: Sequence[Column]) -> list[Column]:
    """The columns that may have ``role``, without copies. One with only defaults so far counts if there is no other."""
    own = [each for each in titled if not _OF_SOMETHING_ELSE.search(" ".join(each.words))]
    fitting = [each for each in own if not _misfit(each, role, columns)]
    telling = [each for each in fitting if not _has_only_defaults(each, role)]
    plain = [each for each in fitting if _is_plain(each, role)]

    distinct: dict[tuple[str, ...], Column] = {}
    for each in sorted(telling or plain, key=lambda each: each not in plain):
        distinct.setdefault((each.unit(role), *each.values), each)
    return sorted(distinct.values(), key=lambda each: each.number)


def _has_only_defaults(column: Column, role: str) -> bool:
    return {*column.values} <= ({"1"} if role == "count" else set())


def _misfit(column: Column, role: str, columns: Sequence[Column]) -> str:
    """Say why the values do not suit ``role``, or return ""."""
    if role == "site":
        return "" if column.values else "it is empty"
    if role == "size":
        are_sizes = not column.values or column.mostly(lambda cell: is_missing(cell) or re.match(r"-?\d", cell))
        return "" if are_sizes else "its values are no sizes"

    counts = [int(cell.partition(".")[0]) for cell in column.values if re.fullmatch(r"[1-9]\d{0,17}(\.0*)?", cell)]
    if len(counts) < len(column.values):
        return "its values are not all whole numbers from 1"
    return "it is a running counter" if _is_counter(counts, column, columns) else ""


def _is_counter(counts: Sequence[int], column: Column, columns: Sequence[Column]) -> bool:
    """Whether the values number the requests: of the whole log, in any order, or of each key or connection."""
    distinct = len({*counts})
    keeps_rising = distinct > 2 and 3 * distinct >= len(counts) and column.is_ordered
    is_shuffled = distinct == len(counts) >= 10 and max(counts) - min(counts) < 2 * distinct
    groupings = [[""] * len(counts), *(each.values for each in columns if len(each.values) == len(counts))]
    return keeps_rising or is_shuffled or any(_steps_by_one(counts, groups) for groups in groupings)


def _steps_by_one(counts: Sequence[int], groups: Sequence[str]) -> bool:
    by_group = defaultdict(list)
    for count, group in zip(counts, groups, strict=True):
        by_group[group].append(count)
    steps = [after - before for own in by_group.values() for before, after in pairwise(own)]
    return 2 * len(steps) >= len(counts) > 1 and max(steps.count(1), steps.count(-1)) >= 0.8 * len(steps)


def _unused(titled: Sequence[Column], role: str, columns: Sequence[Column]) -> str:
    reasons = (
        f"{each.label} ({_misfit(each, role, columns) or 'its title may mean something else'})" for each in titled
    )
    return Quoting(
        f"the {role} is not taken from {', '.join(reasons)}; to use a column, add "
        f"{flag(f'{role}_column', 'COLUMN')}, or to confirm this, {flag(f'{role}_column', NONE)}",
        f"the {role} is not taken from a column that may hold it",
    )
