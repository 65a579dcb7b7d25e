"""An explicit-state model checker for small configurations of a protocol (docs/guide/exploring.md).

Why its reductions are sound:

- *Writing and sending are one step.* A message leaves only when all earlier writes of its sender are durable. Consider
  a crash after which the record of handler h is the last one on disk. Messages that waited for records up to h have
  left, possibly late, which is equivalent to network delay. Messages that waited for later records never left, and
  those handlers changed only memory, which the crash clears. To other replicas, this is an execution with instant
  writes in which the deliveries after h were lost.
- *Disk stalls matter only for messages that do not wait for the disk* (``send_unsynced``, and sends before a handler's
  first write). If a protocol has such messages, any replica's disk may stall: it persists nothing more, and only those
  messages leave. A stall ends in a crash, which counts against ``--crashes`` when the stall begins. The same holds
  for the commits and responses that ``Replica.responds_on_quorum`` lets overtake pending writes.
- *Crash and restart are one step*, because a stopped replica is indistinguishable from one that receives no messages.
- *Self-addressed messages arrive immediately.* This omits executions in which another message overtakes them, and is
  the only inexact reduction. ``--own-messages network`` includes those executions.
- *Requests are sent as late as possible, and responses arrive immediately.* Any other timing makes more operations
  overlap, which cannot make a linearizable history non-linearizable.
"""
