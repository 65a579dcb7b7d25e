"""Raft servers that restart on a damaged disk."""

from collections.abc import Mapping
from typing import Any

from raft_network import RaftNetwork

from consensus_bench.contract import LOST, Cluster, Effect
from consensus_bench.contract.steps import Recover, step
from consensus_bench.protocols.raft import Raft, RaftOptions

NOW = 7_000_000_000
PROCESS = 7
"""The identifier of the server's process after the restart (``ctx.incarnation``)."""


def restarted(records: Mapping[Any, Any], size: int = 3, me: int = 1) -> tuple[Raft, list[Effect]]:
    raft = Raft(me, Cluster(size), RaftOptions())
    return raft, step(raft, Recover(records, PROCESS), clock_ns=NOW)


def sent(effects: list[Effect], kind: type) -> list[Any]:
    return [b for _, _, b in effects if isinstance(b, kind)]


def damage(network: RaftNetwork, me: int, records: Mapping[Any, Any], restart: bool = True) -> None:
    """Crash ``me``, corrupt the keys in ``records`` (or wipe its disk if they include LOST), and by default restart
    it."""
    network.world.crash(me)
    network.world.damage(me, LOST if LOST in records else tuple(records))
    network.now_ns += 1
    if restart:
        network.world.restart(me)
