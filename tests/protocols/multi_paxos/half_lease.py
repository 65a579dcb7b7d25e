"""A subclass written for 0.7.0, where ``lease_ms`` was never 0."""

from consensus_bench.contract import ns
from consensus_bench.protocols.multi_paxos import MultiPaxos


class Cautious(MultiPaxos):
    """The leader relies on only half of its lease."""

    def __init__(self, me, cluster, options):
        assert options.lease_ms > 0
        super().__init__(me, cluster, options)
        self.leases.lease_ns = ns(options.lease_ms) // 2
