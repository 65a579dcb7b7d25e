"""Classifies the notes "refused: REASON" with which a replica rejects an admin command."""

import re
from enum import Enum


class Cause(Enum):
    """Each value is a pattern that distinguishes one reason from all others."""

    NOT_LEADER = "not the leader"
    TRANSFER_IN_PROGRESS = "transfer.* progress"
    INVALID_TARGET = "target.* member"
    UNRESPONSIVE_TARGET = "target.* unresponsive"
    INELIGIBLE_TARGET = "eligible"
    TRANSFER_TIMEOUT = "transfer.* timed out"
    CHANGE_IN_PROGRESS = "change.* progress"
    LEADER_CHANGED = "leadership.* changed"
    INVALID_MEMBERS = "member list"
    SAME_MEMBERS = "configuration.* already"
    UNRESPONSIVE_NEW_MEMBER = r"new member\b"
    NO_MAJORITY = "majority"


def cause_of(note: str) -> Cause:
    causes = [cause for cause in Cause if re.search(cause.value, note)]
    assert note.startswith("refused: ") and len(causes) == 1, note
    return causes[0]
