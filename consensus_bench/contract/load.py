"""What a server can measure about its own load."""

import msgspec


class Load(msgspec.Struct, frozen=True):
    """A replica's load at one instant (``Context.load``).

    - ``received``: the number of messages and requests so far.
    - ``receive_ns``: the CPU time that it takes to receive one.
    - ``waiting_ns``: how long a client request waits for the CPU, including the time that backpressure holds it.
    - ``queued_ns``: for each replica, how long a message to it would wait behind earlier work, apart from an fsync.
    """

    received: int
    receive_ns: int
    waiting_ns: int
    queued_ns: tuple[int, ...]
