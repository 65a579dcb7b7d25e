"""The verdict of one checker on one property."""

from typing import Literal, TypeAlias

import msgspec

from consensus_bench.contract.text import Explained

Verdict: TypeAlias = Literal["holds", "violated", "not decided"]


class Check(Explained, frozen=True):
    """The result of checking one property. ``checked`` counts the commits, executions or operations examined.

    "not decided" means that the checker exhausted its budget. It does not count as a pass.
    """

    property: str
    verdict: Verdict
    checked: int
    detail: str = ""

    def as_row(self) -> dict[str, object]:
        """The keys of this check in ``checks.json``, which has ``detail`` only as text."""
        row: dict[str, object] = msgspec.to_builtins(self)
        row.pop("parts", None)
        return row
