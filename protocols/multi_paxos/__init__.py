"""Multi-Paxos, in three tiers. Each is a class that extends the one before; read them in this order.

1. ``core.py`` (``MultiPaxosCore``) is the papers' protocol, and runs on its own. ``flow_control.py`` decides how
   much it sends to a lagging follower.
2. ``extended.py`` (``ExtendedMultiPaxos``) adds the extensions. It calls:

       elections.py      PreVote
       leases.py         lease reads on the leader (Paxos Made Live, section 5.2)
       read_index.py     ReadIndex; with common/follower_reads.py, reads at followers
       quorum_reads.py   quorum reads on any replica (Charapko et al., 2019)
       transfer.py       leadership transfer and CheckQuorum; with common/succession.py, preferred leaders
       health.py         a slow leader gives way to a faster follower
       epochs.py         rejection of requests made to an earlier leader (Paxos Made Live, section 5.3)
       snapshots.py      log compaction (Paxos Made Live, section 5.5)
       thrifty.py        Accept messages to a quorum only
       repair/           recovery from a corrupt or lost disk

3. ``multi_paxos.py`` (``MultiPaxos``, the protocol ``multi-paxos``) adds the options that imitate etcd.

``options.py`` has the options of tiers 2 and 3.
"""

from consensus_bench.protocols.multi_paxos.core import MultiPaxosCore as MultiPaxosCore
from consensus_bench.protocols.multi_paxos.multi_paxos import MultiPaxos as MultiPaxos
from consensus_bench.protocols.multi_paxos.options import MultiPaxosOptions as MultiPaxosOptions
