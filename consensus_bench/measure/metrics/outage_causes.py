"""Sums up why several runs did not recover."""

import re
from collections.abc import Iterable
from statistics import mode
from typing import Final

SITES_OF_CAUSE: Final = re.compile(
    r"(?<=clients at ).+?(?= are cut off)"
    r"|(?<=requests to ).+?(?= wait for)"
    r"|(?:(?<=finished at )|(?<=, and at )).+?(?=, which)"
    r"|(?<= on ).+?(?= and [\w-]+ on |;|$)"
)
"""Where the column ``cause`` lists sites (simulation/faults/causes.py)."""
_MOST_NAMED: Final = 3


def usual_cause(causes: Iterable[str]) -> str:
    """Return the most frequent of ``causes``. If a fault's target varies, it names the sites of all such runs."""
    runs = [(tuple(SITES_OF_CAUSE.split(cause)), SITES_OF_CAUSE.findall(cause)) for cause in sorted(causes)]
    usual = mode(words for words, _ in runs)
    by_position = zip(*(sites for words, sites in runs if words == usual), strict=True)

    text = usual[0]
    for sites, words in zip(by_position, usual[1:], strict=True):
        text += " or ".join(sorted({*sites})) if len({*sites}) <= _MOST_NAMED else "varying sites"
        text += words
    return text
