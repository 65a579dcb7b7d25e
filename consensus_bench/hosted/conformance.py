"""A short check that a host is deterministic and restarts from its disk, which every long run relies on."""

from collections import deque
from itertools import zip_longest
from typing import Any, Final

from consensus_bench.contract import Cluster, Command, Context, Effect, Message, ProtocolBug, ReplicaId
from consensus_bench.contract import context as tags
from consensus_bench.contract.errors import HostError
from consensus_bench.hosted.process import HostFailed, excerpt
from consensus_bench.hosted.replica import Hosted

_SIZE: Final = 3
_ROUNDS: Final = 200
"""The ticks that a cluster may take to commit a write: 20 election timeouts by default."""
_MAX_STEPS: Final = 50_000


class _Cluster:
    """Three replicas on a perfect network, which records their effects."""

    def __init__(self, protocol: type[Hosted]) -> None:
        self.protocol = protocol
        self.history: list[tuple[str, list[Effect]]] = []
        self.disks: list[dict[Any, Any]] = [{} for _ in range(_SIZE)]
        self.replicas: list[Hosted] = []
        self.executed: list[list[Command]] = []
        self.incarnation = -1
        self.network: deque[tuple[ReplicaId, ReplicaId, Message]] = deque()

    def boot(self) -> None:
        """Start all replicas, or crash and restart them."""
        self.incarnation += 1
        self.executed = [[] for _ in range(_SIZE)]
        self.replicas = [self.protocol(me, Cluster(_SIZE, (), 0), self.protocol.options_type()) for me in range(_SIZE)]
        for me in range(_SIZE):
            if self.incarnation:
                self.call(me, "recover", dict(self.disks[me]))
            else:
                self.call(me, "on_start")

    def call(self, me: ReplicaId, handler: str, *arguments: Any) -> None:
        """Run one handler and apply its effects."""
        if len(self.history) > _MAX_STEPS:
            raise ProtocolBug("its replicas never stop sending messages")
        ctx = Context()
        ctx.incarnation = self.incarnation
        getattr(self.replicas[me], handler)(ctx, *arguments)
        self.history.append((f"{handler} of replica {me}", ctx.effects))
        for tag, a, b in ctx.effects:
            if tag in (tags.SEND, tags.SEND_UNSYNCED):
                self.network.append((me, a, b))
            elif tag == tags.PERSIST:
                self.disks[me][a] = b
            elif tag == tags.FORGET:
                del self.disks[me][a]
            elif tag == tags.EXECUTE:
                self.executed[me].append(a)
            elif tag == tags.INSTALL:
                raise ProtocolBug("it installed a snapshot, although none was taken")

    def write(self, command: Command, expected: list[Command], when: str) -> None:
        """Submit ``command`` until all replicas have executed it. They must then have executed ``expected``."""
        for tick in range(_ROUNDS):
            self.call(tick % _SIZE, "on_request", command)
            for me in range(_SIZE):
                self.call(me, "on_timer", "tick")
            while self.network:
                source, to, message = self.network.popleft()
                self.call(to, self.protocol.handlers[type(message)], source, message)
            if all(command in executed for executed in self.executed):
                if any(executed != expected for executed in self.executed):
                    raise ProtocolBug(f"{when}, an earlier write is lost: write it to the log, and commit it again")
                return
        raise ProtocolBug(f"{when}, three connected replicas do not all commit a write within {_ROUNDS} ticks")


def _history(protocol: type[Hosted]) -> list[tuple[str, list[Effect]]]:
    cluster = _Cluster(protocol)
    writes = [Command(0, sequence, "put", 0, sequence) for sequence in (1, 2, 3)]
    for number, command in enumerate(writes):
        cluster.boot()
        cluster.write(command, writes[: number + 1], "after a restart" if number else "after the first start")
    return cluster.history


def check_conformance(protocol: type[Hosted]) -> None:
    """Raise ``HostError`` unless the host commits, survives restarts, and repeats itself in one process and in two."""
    try:
        first = _history(protocol)
        again = _history(protocol)
        protocol.process().close()
        for other in (again, _history(protocol)):
            for (step, effects), (_, repeated) in zip(first, other, strict=True):
                for a, b in zip_longest(effects, repeated):
                    if a != b:
                        one, two = (excerpt(tags.describe(each)) if each else "nothing" for each in (a, b))
                        raise ProtocolBug(f"it is not deterministic: {step} gave {one}, and then {two}")
    except (ProtocolBug, HostFailed) as error:
        problem = str(error).removeprefix(f"host {protocol.name}: ")
        raise HostError(f"host {protocol.name} fails the conformance check: {problem}") from error
