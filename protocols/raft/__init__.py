"""Raft, in three tiers. Each is a class that extends the one before; read them in this order.

1. ``core.py`` (``RaftCore``, with ``log.py``) is the paper's protocol, and runs on its own. ``flow_control.py`` decides
   how much it sends to a lagging follower.
2. ``extended.py`` (``ExtendedRaft``) adds the extensions. The numbers are sections of Ongaro's thesis, "Consensus:
   Bridging Theory and Practice" (Stanford, 2014). It calls:

       pre_vote.py      PreVote (9.6); a follower refuses candidates while it hears its leader (4.2.3)
       reads.py         ReadIndex (6.4) and leases (6.4.1); with common/follower_reads.py, reads at followers
       transfer.py      leadership transfer (3.10) and CheckQuorum (6.2); with common/succession.py, preferred leaders
       health.py        a slow leader gives way to a faster follower
       membership.py    membership changes by joint consensus (4.3); common/roles.py has witnesses and learners
       snapshots.py     log compaction (5.1)
       thrifty.py       acknowledgements from a quorum only
       repair/          recovery from a corrupt or lost disk

3. ``raft.py`` (``Raft``, the protocol ``raft``) adds the options that imitate etcd and hashicorp/raft. It calls:

       elections.py     hashicorp/raft's election timers, which poll the leader, and its connections
       common/ticks.py  etcd's election timers, which count ticks
       inflights.py     both libraries' limit on messages in flight, and hashicorp/raft's commit timer
       backoff.py       hashicorp/raft's growing waits for a follower that is down

``options.py`` has the options of tiers 2 and 3. The presets ``etcd.py`` and ``hashicorp.py`` only set their values.
"""

from consensus_bench.protocols.raft.options import RaftOptions as RaftOptions
from consensus_bench.protocols.raft.raft import Raft as Raft
