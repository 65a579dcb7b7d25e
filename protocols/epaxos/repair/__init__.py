"""Recovery of an EPaxos replica from a corrupt or lost disk.

A replica must not act as if it had never cast the votes that it has lost (Alagappan et al., "Protocol-Aware Recovery
for Consensus-Based Storage", FAST 2018). Each module has its own safety argument, and its class extends the next one's:

    repair.py       The disk or its metadata is lost. The replica runs a separate program, which collects the decision
                    of every instance in which it may have voted, and then restarts.
    abstention.py   Only instance records are corrupt. The replica runs normally but *abstains* from those instances: it
                    neither votes nor promises in them until it has their decisions.
    fences.py       The peers' side of a repair. Each keeps a *fence*: a promise that rejects the proposals that the
                    damaged replica sent before it lost its disk.
"""
