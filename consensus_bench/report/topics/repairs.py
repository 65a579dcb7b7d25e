"""What the repair of a lost disk means for a result. It reads the columns that runs and trials share."""

import math
from collections.abc import Iterator
from itertools import product
from typing import Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame
from consensus_bench.report.model import Doubt
from consensus_bench.report.topics.catch_up import NOTABLE_MS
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
    """Name the senders of a copy or of the log, if that makes Raft and Multi-Paxos take unlike times to catch up."""
    known = rows.reindex(columns=["protocol", "copies", "caught_up", "catch_up_ms", "leader_changes"])
    finished = known[known["caught_up"].eq(1)]

    rafts, paxoses = _median_times(finished[finished["copies"].gt(0)], manifest)
    if any(max(pair) > _UNLIKE * min(pair) for pair in product(rafts.values(), paxoses.values())):
        yield (
            f"Under {display_names([*rafts])} only the leader sends a copy of the state, once there is one. Under "
            f"{display_names([*paxoses])} any peer does, usually the nearest."
        )

    rafts, paxoses = _median_times(finished[finished["copies"].eq(0) & finished["leader_changes"].gt(0)], manifest)
    if any(raft >= max(NOTABLE_MS, _UNLIKE * paxos) for raft, paxos in product(rafts.values(), paxoses.values())):
        yield (
            f"Under {display_names([*rafts])} only a leader sends the log, so a replica may wait for the election. "
            f"Under {display_names([*paxoses])} any peer can."
        )


def _median_times(rows: Frame, manifest: Manifest) -> tuple[dict[str, float], dict[str, float]]:
    """Return the median times to catch up of the variants of Raft, and those of the variants of Multi-Paxos."""
    medians = rows.groupby("protocol")["catch_up_ms"].median()
    timed = {name: float(medians[name]) for name in manifest.protocols if name in medians}
    rafts = {name: ms for name, ms in timed.items() if "first_members" in manifest.options_of(name)}
    paxoses = {name: ms for name, ms in timed.items() if "phase1_quorum" in manifest.options_of(name)}
    return rafts, paxoses
