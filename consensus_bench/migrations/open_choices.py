"""Converts what scenarios up to format 15 left to their command: runs could end during a fault, and a study chose the
users, the client timeout and the duration of each combination separately."""

import re
from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.migrations.nested import Data, dotted, setting_tables, varied

_OWN: Final = "combinations"
"""Among a study's resolved settings, this has those that differ between its combinations."""
_FAULT_KEYS: Final = ("fault", "faults")
_ENDING_FAULT: Final = re.compile(r"\+|duration|times")
_MOVING_USERS: Final = ("replicas", "sites", "witnesses", "topology")

_LONGER_RUNS: Final = "is from an earlier release and has no duration; its runs now outlast their faults"
_SAME_CONDITIONS: Final = "is from an earlier release; its combinations now get the same users, timeout and duration"


def with_recorded_durations(data: Data, manifest: Mapping[str, Any]) -> Data:
    """Write out the durations that the combinations of a saved study had, where their faults determined them."""
    own = data.get(_OWN)
    recorded = _recorded_scenarios(manifest)
    if not isinstance(own, list) or _states(data, "duration") or not any(each.get("faults") for each in recorded):
        return data

    own = own or [{}] * len(recorded)
    if len(own) != len(recorded) or not all("duration" in each for each in recorded):
        return data
    return {**data, _OWN: [{"duration": ran["duration"], **chosen} for ran, chosen in zip(recorded, own, strict=True)]}


def changed_choices(data: Mapping[str, Any]) -> list[str]:
    """Return a note on each former choice that ``data`` leaves open, and that no setting can express."""
    changing = varied(data).keys()
    moves_users = not (changing.isdisjoint(_MOVING_USERS) or _states(data, "client_sites"))
    is_resolved = _OWN in data or "chosen" in data
    notes = []
    if not is_resolved and data.get("kind") != "elections" and (moves_users or not changing.isdisjoint(_FAULT_KEYS)):
        notes.append(_SAME_CONDITIONS)

    faults = [table.get(key) for table in setting_tables(data) for key in _FAULT_KEYS]
    own = data.get(_OWN)
    has_own = isinstance(own, list) and own and all("duration" in each for each in own)
    if _ENDING_FAULT.search(str(faults)) and not (has_own or _states(data, "duration")):
        notes.append(_LONGER_RUNS)
    return notes


def _states(data: Mapping[str, Any], key: str) -> bool:
    return key in data or key in varied(data)


def _recorded_scenarios(manifest: Mapping[str, Any]) -> list[Data]:
    """Return the settings of each combination in a study's ``manifest``, or none if it is malformed."""
    try:
        setup = manifest["setup"]
        return [dict(dotted(setup["scenario"] | each["setup"].get("scenario", {}))) for each in setup[_OWN]]
    except LookupError, TypeError, AttributeError:
        return []
