"""The building blocks for a new protocol, beyond ``consensus_bench.contract`` (docs/guide/adding-a-protocol.md)."""

from consensus_bench.protocols.common.flow_control import chunk_bytes, command_bytes, count_fitting, resend_bytes
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.common.sessions import Sessions
from consensus_bench.protocols.common.steady_clock import SteadyClock
from consensus_bench.protocols.epaxos.attributes import ConflictIndex, Dependencies, InstanceId, contains, union
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import Commit
from consensus_bench.protocols.epaxos.streams import Streams

__all__ = [
    "Commit", "ConflictIndex", "Dependencies", "DependencyGraph", "InstanceId", "Sessions", "SteadyClock", "Streams",
    "chunk_bytes", "command_bytes", "contains", "count_fitting", "majority", "resend_bytes", "union",
]  # fmt: skip
