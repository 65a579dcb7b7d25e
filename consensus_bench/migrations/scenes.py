"""Converts a stored ``scenes.json``.

Format 2 added a panel's ``roles`` and a leg's ``name``. Format 3 added a panel's ``rival``, which may be missing.
"""

import re
from copy import deepcopy
from typing import Any, Final

SCENES_FORMAT: Final = 3


def migrate_scenes(stored: dict[str, Any]) -> dict[str, Any]:
    """Return the scenes in today's format. Those of an unknown format are returned as they are."""
    if stored.get("format") not in (1, 2):
        return stored

    scenes = deepcopy(stored.get("scenes", []))
    if stored["format"] == 1:
        for scene in scenes:
            for panel in scene["panels"]:
                _add_what_was_only_text(panel)
    return stored | {"scenes": scenes, "format": SCENES_FORMAT}


def _add_what_was_only_text(panel: dict[str, Any]) -> None:
    for lane, label in enumerate(panel["lanes"]):
        if found := re.fullmatch(r"(.*) \((witness|learner)\)", label, re.DOTALL):
            panel.setdefault("roles", {})[str(lane)] = [found[1], found[2]]
    for leg in panel.get("path", []):
        if ":" in leg["text"]:
            leg["name"] = leg["text"].partition(":")[0]
