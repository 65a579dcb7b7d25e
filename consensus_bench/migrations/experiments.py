"""Converts a stored experiment of ``reproduce``."""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.migrations.nested import Data
from consensus_bench.migrations.scenarios import migrate_scenario

EXPERIMENT_VERSION: Final = 6

_SCENARIO_VERSIONS: Final = {1: 9, 2: 9, 3: 10, 4: 11, 5: 12}
"""The format of the scenarios in an experiment of each version."""
_UNCLASSIFIED: Final[dict[str, Data]] = {
    "EPaxos and Multi-Paxos: LAN throughput": {"network": "lan"},
    "LeaseGuard: leases against quorum checks": {"evidence": "simulation"},
    "QuePaxa: leader timeouts and recovery": {"evidence": "estimate"},
    "Raft: elections in a LogCabin cluster": {"network": "lan"},
    "Raft: elections on a simulated WAN": {"evidence": "simulation"},
    "Scalable but Wasteful: LAN throughput": {"network": "lan"},
    "etcd across availability zones": {"network": "lan"},
    "etcd: the documentation's benchmark": {"network": "lan"},
    "fantoch: the EPaxos fast path by conflict rate": {"evidence": "simulation"},
    "frankenpaxos: LAN throughput": {"network": "lan"},
}
"""Version 1 has neither ``evidence`` nor ``network``. These are the values of its shipped experiments, by title."""


def migrate_experiment(stored: Mapping[str, Any]) -> Data:
    """Convert all but the scenarios, which ``migrate_case`` converts once a case has been merged with its base."""
    implied = _UNCLASSIFIED.get(str(stored.get("title")), {}) if stored.get("version") == 1 else {}
    return implied | dict(stored)


def migrate_case(scenario: Mapping[str, Any], kind: str, version: int) -> Data:
    """Convert the ``scenario`` of a case of this ``kind``, from an experiment of this ``version``."""
    if version >= EXPERIMENT_VERSION:
        return dict(scenario)
    has_direct_route = version == 1 and "route" not in scenario
    stored = {"version": 3 if has_direct_route else _SCENARIO_VERSIONS[version], **scenario, "kind": kind}
    data = migrate_scenario(stored).data
    for key in ("kind", "defaults") if kind == "elections" else ("kind",):  # such a case has neither key
        data.pop(key, None)
    return data
