"""Gives the ``plan.json`` of any release today's keys."""

from collections.abc import Mapping
from typing import Any, Final

type _Data = dict[str, Any]

_LATER_KEYS: Final[_Data] = {
    **dict.fromkeys(("today", "with_best_leader", "best_placement", "system", "monthly_traffic")),
    **{key: [] for key in ("by_size", "traffic", "settings", "role_effects", "limits", "notes")},
    "per_kind_ms": {},
}
_LATER_IN_ROWS: Final[_Data] = {"per_site_ms": {}, "witnesses": [], "learners": [], "simulated": None}
_LATER_IN_SIMULATIONS: Final[_Data] = {"p99_ms": {}, "other_sites_trials_ms": {}, "crashed_site_trials_ms": {}}
_USERS: Final = ("lost_users", "other_users")


def migrate_plan(stored: Mapping[str, Any]) -> _Data:
    """Return ``stored`` with an empty value for all that its release did not compute."""
    plan = _LATER_KEYS | dict(stored)
    plan["advised"] = _row(stored.get("advised") or _advised(plan))
    plan["today"] = plan["today"] and _row(plan["today"])
    for key in ("plans", "by_size"):
        plan[key] = [*map(_row, plan[key])]
    plan["settings"] = [each | {"downtime": _downtime(each.get("downtime"))} for each in plan["settings"]]
    if system := plan["system"]:
        plan["system"] = system | {
            key: [*map(_failure, system.get(key, ()))] for key in ("failures", "failures_at_default")
        }
    return plan


def _advised(plan: _Data) -> _Data:
    """Releases up to 0.12.0 did not name the advised deployment. All verdicts on limits were its own."""
    first = min(plan["plans"], key=lambda row: row["leader"] is None)
    place = (first["replicas"], first["leader"])
    same_place = [row for row in plan["plans"] if (row["replicas"], row["leader"]) == place]
    advised = min(same_place, key=lambda row: (row["protocol"] == "multi-paxos", row["protocol"]))
    return {**advised, "limits": plan["limits"]}


def _row(stored: _Data) -> _Data:
    row = _LATER_IN_ROWS | stored
    return row | {"simulated": row["simulated"] and _LATER_IN_SIMULATIONS | row["simulated"]}


def _downtime(stored: _Data | None) -> _Data | None:
    """At first, a system's downtime was only that of the users who keep their replica."""
    if not stored:
        return None
    return stored | {"users": _failure(stored.get("users") or {"other_users": stored})}


def _failure(stored: _Data) -> _Data:
    users = {key: stored.get(key) and {"trials_ms": []} | stored[key] for key in _USERS}
    return {"next_leaders": []} | stored | users
