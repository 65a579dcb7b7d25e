"""What the repair of a lost disk means for a result. It reads the columns that runs and trials share."""

import math
from collections.abc import Iterator
from typing import Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame
from consensus_bench.report.model import Doubt
from consensus_bench.simulation.faults.effects import is_blocked_repair

BLOCKED: Final = Doubt("a limit of the implementation blocks the repair of a disk", 0.0, math.inf)
_UNLIKE: Final = 1.25
"""Two times to catch up need an explanation if one is this many times the other."""


def with_blocked_repair(rows: Frame) -> set[str]:
    """Return the protocols whose repair waited for more than a quorum in some run. They neither win nor lose."""
    if "cause" not in rows:
        return set()
    return {name for name, cause in zip(rows["protocol"], rows["cause"], strict=True) if is_blocked_repair(cause)}


def sender_notes(rows: Frame, manifest: Manifest) -> Iterator[str]:
    """Name the senders of a copy, if Raft and Multi-Paxos took unlike times to catch up from one."""
    known = rows.reindex(columns=["protocol", "copies", "caught_up", "catch_up_ms"])
    copied = known[known["copies"].gt(0) & known["caught_up"].eq(1)]
    medians = copied.groupby("protocol")["catch_up_ms"].median()
    timed = [name for name in manifest.protocols if name in medians]
    rafts = [name for name in timed if "first_members" in manifest.options_of(name)]
    paxoses = [name for name in timed if "phase1_quorum" in manifest.options_of(name)]
    ratios = [medians[raft] / medians[paxos] for raft in rafts for paxos in paxoses]
    if any(max(ratio, 1 / ratio) > _UNLIKE for ratio in ratios):
        yield (
            f"Under {display_names(rafts)} only the leader sends a copy of the state, once there is one. Under "
            f"{display_names(paxoses)} any peer does, usually the nearest."
        )
