"""Recovery of a Raft server from a corrupt or lost disk.

The server may have lost votes and entries that others rely on (contract/storage.py; Alagappan et al., "Protocol-Aware
Recovery for Consensus-Based Storage", FAST 2018). Until it is repaired it does not campaign, and acknowledges only
entries that are on its disk. Several disks can fail, together or in sequence, and old messages can arrive at any time.

Read repair.py first. A server that has lost its vote asks all others for their terms. One that has lost entries votes
only for logs that reach its *goal*, an upper bound on what it lost, and gets the entries back from a leader. Each other
module resolves one situation in which that would wait forever, and has its own safety argument:

    barrier.py   A peer that is down or removed does not report its term. The server waits for a *barrier* instead: an
                 entry that is created and committed after its restart.
    salvage.py   No leader can be elected without the unreadable entries. *Salvage* fetches them from any peer, and
                 keeps the readable entries after them.
    survey.py    No log reaches the goal. A *survey* of the peers' logs lowers the goal, if it shows that the lost
                 entries were never committed.
"""
