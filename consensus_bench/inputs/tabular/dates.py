"""Dates in cells. A form such as 04.03.2026, which has two readings, is refused."""

import re
from datetime import datetime
from typing import Final

_MONTHS: Final = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"]
_NAMED_MONTH: Final = re.compile(rf"(?:[A-Z]{{3}},? )?(\d\d?)[-/ ]({'|'.join(_MONTHS)})[-/ ](\d{{4}})[:T ]")
_ZONE: Final = re.compile(r" ?(?:([-+]\d\d:?\d\d)(?: [-+\w]+)?|UTC|GMT)(?: M=\S+)?$")
"""Matches a time zone. Go prints an offset, the zone's name and a reading of the monotonic clock."""


def parse_date(cell: str) -> datetime:
    """Parse ISO 8601, Go's default format, the common log format or an HTTP date. Raises ``ValueError``."""
    text = cell.upper().strip("[]")
    if named := _NAMED_MONTH.match(text):
        text = f"{named[3]}-{_MONTHS.index(named[2]) + 1:02}-{named[1]:0>2} {text[named.end() :]}"
    text = re.sub(r"(?<=\d[ T])(?=\d:)", "0", text.replace("/", "-"))
    return datetime.fromisoformat(_ZONE.sub(lambda zone: zone[1] or "Z", text))
