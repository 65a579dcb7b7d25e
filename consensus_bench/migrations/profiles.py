"""Converts a stored hardware profile."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

_UNEVEN: Final = {"receive_us": 12.5, "send_us": 0.5}
_NUMBERED_PROFILES: Final = {
    "m5-large@2": {"base": "m5-large", **_UNEVEN},
    "m5-large@1": {"base": "m5-large", "execute_us": 0.0, "tcp_window_kb": 0.0, **_UNEVEN},
    "sosp13-large@1": {"base": "sosp13-large", "execute_us": 7.3, "batch_us": 0.0},
}


def migrate_profile(stored: Any) -> Any:
    """Write out the costs that a numbered name, or a single cost per message, stood for."""
    if isinstance(stored, str):
        return _NUMBERED_PROFILES.get(stored) or re.sub(r"(@[12])+$", "", stored)
    if not isinstance(stored, Mapping):
        return stored
    base = _NUMBERED_PROFILES.get(str(stored.get("base")), {})
    has_one_cost = len(stored.keys() & _UNEVEN) == 1 and stored.get("base", "m5-large") == "m5-large"
    kept = {key: value for key, value in stored.items() if not (base and key == "base")}
    return (_UNEVEN if has_one_cost else base) | kept
