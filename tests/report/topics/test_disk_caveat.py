"""A verdict that rests on responding without the leader's disk says so, and no other does."""

import msgspec
import pytest

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.real_code import leader_disk_caveats
from consensus_bench.simulation.faults.parsing import parse_fault

MANIFEST = Manifest(
    protocols=["raft", "raft-etcd", "epaxos"],
    options={name: {"respond_on_quorum": name != "raft-etcd"} for name in ("raft", "raft-etcd", "epaxos")},
    leaders={"raft": "a", "raft-etcd": "a", "epaxos": None},
    leaderless=["epaxos"],
)


@pytest.mark.parametrize(
    ("fault", "winner", "is_stated"),
    [
        ("stalling-disk:leader@1", "raft", True),
        ("slow-fsync:a@1", "raft", True),
        ("slow-fsync:b@1", "raft", False),
        ("slow-fsync:all@1", "raft", False),
        ("crash:leader@1", "raft", False),
        ("stalling-disk:leader@1", "raft-etcd", False),
        ("stalling-disk:leader@1", "epaxos", False),
    ],
)
def test_the_caveat(fault, winner, is_stated):
    assert bool(leader_disk_caveats(MANIFEST, [winner], [msgspec.to_builtins(parse_fault(fault))])) == is_stated
