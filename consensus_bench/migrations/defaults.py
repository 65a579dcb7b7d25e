"""The defaults that protocols' options had in earlier formats. Scenarios, manifests and traces share this table.

Changing an option's default, or adding an option that is on by default, needs a row.
"""

from __future__ import annotations

from typing import Any, Final

FIRST_RELEASE: Final = 0
SECOND_RELEASE: Final = 1
"""The files of these two state no format. All later numbers are those of the scenarios' key ``version``."""

_FORMER_OPTIONS: Final[tuple[tuple[int, str, dict[str, Any]], ...]] = (
    # The format that changed the defaults, the protocol, and the values that all lower formats imply.
    (1, "multi-paxos", {"pre_vote": False, "check_quorum": False}),
    (1, "epaxos", {"execution_order": "published", "last_votes": False}),
    (2, "multi-paxos", {"fast_retransmit": False, "window": 10_000}),
    (2, "raft", {"window": 10_000}),
    (4, "raft-etcd", {"follower_reads": False, "one_read_batch": False}),
    (4, "raft-etcd", {"broadcast_commit": False, "whole_ticks": False}),
    (6, "raft-etcd", {"timeout_per_term": False, "sync_blocks_leader": False, "sync_blocks_follower": False}),
    (8, "raft-etcd", {"election_on_removal": False, "transfer_drops_writes": False}),
    (8, "raft-hashicorp", {"election_on_removal": False}),
    (8, "multi-paxos", {"lease_ms": 1000.0}),
    (10, "raft", {"respond_on_quorum": False}),
    (10, "multi-paxos", {"respond_on_quorum": False}),
    (10, "epaxos", {"respond_on_quorum": False}),
    (10, "raft-etcd", {"forward_after_sync": False}),
    (11, "raft-etcd", {"sync_in_loop": False}),
)


def former_options(version: int) -> dict[str, dict[str, Any]]:
    """Return the defaults of the format ``version`` that have changed since, by the name of a shipped protocol.

    They also hold for the protocols that derive from that one.
    """
    found: dict[str, dict[str, Any]] = {}
    for changed_in, protocol, values in _FORMER_OPTIONS:
        if version < changed_in:
            found[protocol] = values | found.get(protocol, {})
    return found
