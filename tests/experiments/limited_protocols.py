"""Safe Raft variants with a throughput limit or without failover, which the benchmarks must detect."""

from typing import Any

from consensus_bench.contract import Cluster, Context, TimerName
from consensus_bench.protocols.raft import Raft


class Throttled(Raft):
    """Each replica admits one request, forwarded or not, every 2 ms. No option reveals this limit."""

    __slots__ = ("admission",)

    def __init__(self, me: int, cluster: Cluster, options: Any) -> None:
        super().__init__(me, cluster, options)
        self.admission: list[Any] = []

    def on_request(self, ctx: Context, command: Any) -> None:
        if not self.admission:
            ctx.set_timer("admit", 2_000_000)
        self.admission.append(command)

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        if name != "admit":
            super().on_timer(ctx, name)
            return
        super().on_request(ctx, self.admission.pop(0))
        if self.admission:
            ctx.set_timer("admit", 2_000_000)


class NoElections(Raft):
    """Raises an exception instead of starting an election, like a prototype without failure handling."""

    __slots__ = ()

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        if name == "election":
            raise NotImplementedError
        super().on_timer(ctx, name)
