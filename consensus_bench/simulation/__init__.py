"""A SimPy model of a replicated system on a WAN: machines, links, disks, clients and faults.

Only the slow actors are SimPy processes: a run's phases, open-loop arrivals, faults and user processes. A message or
timer is one event with one callback (events.py). The CPU, the NIC and the disk are FIFO queues, but no SimPy resources:
each remembers when it will be free, so a handler runs at once and *computes* when its output leaves.

One write, under a protocol with a leader:

1. clients.py: ``Population`` draws an operation from workload.py, and sends it to the client's nearest replica.
2. network.py: the ``Link`` adds its delay and jitter, and puts a ``Delivery`` into the event queue (clock.py).
3. hot_path.py: ``SimulatorContext.request`` holds the request back while the machine is overloaded. It then charges
   CPU time and calls the protocol's ``on_request``, with itself as ``ctx``.
4. A follower forwards the request. Each send passes the CPU, the NIC and a link, and ends in the receiver's
   ``deliver``, which calls the handler for the message's type.
5. The leader and its followers call ``ctx.persist``. disk.py computes when the record is durable, and a later
   ``ctx.send``, such as that of the acknowledgement, leaves no earlier.
6. With a quorum, the leader calls ``ctx.commit`` and ``ctx.execute``. durable_verifier.py passes both to the safety
   checks.
7. ``ctx.answer`` sends the result to the replica that the client contacted (routes.py), which responds.
8. ``ClientSite.on_response`` adds a row to the table in operations.py, from which latency and downtime are computed.
   After a timeout, the client tries the next replica instead; fallbacks.py decides when it returns.

Two chains of classes hold these parts. Each class extends the one to its left:

    WorldState (settings, clock, records) -> FaultFreeWorld (wiring, phases) -> World (faults, user processes)
    Hardware (costs, links, timers) -> Machine (start, crash, restart) -> FaultyMachine (pauses, slowdowns, clocks)

A run is ``World(settings).run()``. If it has faults, faults/injector.py wraps each link in a ``FaultyLink``, which acts
when a message arrives. groups/ runs many consensus groups on the same machines.
"""
