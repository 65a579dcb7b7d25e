"""Schedules in which replicas lose their disks, and need a copy of a large state (harness/large_state.py)."""

from typing import Final

import msgspec

from consensus_bench.checking.random_runs.episodes import Episodes
from consensus_bench.checking.random_runs.faults import EpisodeFaults
from consensus_bench.contract import ReplicaId

_ERASED: Final = 0.7
"""The fraction of damaged disks that are certainly lost entirely."""


class Replacements(Episodes):
    """Episodes with a large state, frequent disk losses and late messages, among them earlier copies."""

    style = "Replacements"
    large_state = True

    def _draw_faults(self) -> EpisodeFaults:
        pick = self.random.choice
        drawn = super()._draw_faults()
        return msgspec.structs.replace(drawn, damage=pick((0.3, 0.7)), crash=pick((0.2, 0.5)), late=pick((0.3, 0.8)))

    def damage(self, me: ReplicaId, erases: bool = False) -> None:
        super().damage(me, erases or self.random.random() < _ERASED)
