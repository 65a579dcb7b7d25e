"""Recovery of a Multi-Paxos replica from a corrupt or lost disk.

An acknowledged record must not be treated as never written (Alagappan et al., "Protocol-Aware Recovery for
Consensus-Based Storage", FAST 2018). There are two cases:

- The promised ballot, the incarnation, the known losses, the snapshot or the whole disk is unreadable. The replica has
  *lost its state*: it may have promised any ballot and accepted any value. It learns and executes chosen values, but
  does not vote, promise, campaign or serve Fetch.
- Only log slots are unreadable. The replica runs normally, but *abstains* from those slots: its promises do not count
  for them. It votes in phase 2, because accepting a value at or above its promised ballot overwrites the slot anyway.

Read repair.py first: in both cases, it gets the missing promise and values from the other replicas. losses.py keeps
forgotten replies out of quorums, and relay.py gets replies past a cut link. abstention.py elects a leader while some
acceptors abstain.
"""
