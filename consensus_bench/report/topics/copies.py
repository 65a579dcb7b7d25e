"""What copies of the state mean for a result. It reads the columns that runs and trials share."""

import math
from collections.abc import Iterator

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.model import Doubt
from consensus_bench.report.topics.repairs import sender_notes


def leaves_copy(trials: Frame) -> Series:
    """Mark the trials that did not wait for the end of a copy, because others time it."""
    known = trials.reindex(columns=["copies", "catch_up_ms"])
    return known["copies"].gt(0) & known["catch_up_ms"].isna()


def kept_log(rows: Frame, manifest: Manifest, protocol: str) -> Doubt | None:
    """Return the doubt about a protocol that never compacts its log, and so avoided the copy that some rivals made."""
    if "copies" not in rows or "trailing_entries" in manifest.options_of(protocol):
        return None
    rivals = {*rows.loc[rows["copies"].gt(0), "protocol"]}
    has_returned = rows.loc[rows["protocol"].eq(protocol), "copies"].notna().any()
    if not (rivals and has_returned) or protocol in rivals:
        return None
    return Doubt("an unlimited log avoided a copy of the state", high=math.inf, rivals=rivals)


def copy_notes(rows: Frame, manifest: Manifest) -> Iterator[str]:
    """Name the protocols that avoided a copy, those in a snapshot loop, and those whose copy was cut short."""
    if "copies" not in rows:
        return
    if keeping := [name for name in manifest.protocols if kept_log(rows, manifest, name)]:
        yield f"{display_names(keeping)} cannot win: with an unlimited log, no replica needed a copy of the state."

    yield from sender_notes(rows, manifest)

    behind = rows[rows["caught_up"].eq(0) & rows["copies"].gt(0)]
    is_looping = behind["complete_copies"].gt(0) & behind["copies"].gt(1)
    if looping := _protocols(behind[is_looping], manifest):
        yield (
            f"A replica is in a snapshot loop under {display_names(looping)}: the log is compacted during each copy of "
            "the state, so it needs another. Raise trailing_entries, or snapshot_every if it is set."
        )
    cut_short = _protocols(behind[~is_looping & behind["catch_up_ms"].lt(math.inf)], manifest)
    if cut_short:
        yield f"The run ended before a replica had caught up from a copy of the state under {display_names(cut_short)}."


def _protocols(rows: Frame, manifest: Manifest) -> list[str]:
    return [name for name in manifest.protocols if rows["protocol"].eq(name).any()]
