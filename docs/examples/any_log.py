"""Raft without its election restriction, as an exercise for the model checker (docs/guide/exploring.md#attacks)."""

from typing import Any

from consensus_bench.protocols.raft.core import RaftCore


class AnyLog(RaftCore):
    """Votes for a candidate even if its log is not up to date, contrary to section 5.4.1 of the Raft paper."""

    __slots__ = ()

    def _is_up_to_date(self, candidate: Any) -> bool:
        return True
