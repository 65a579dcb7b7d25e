"""A large state in the checkers: the replicas begin with data that only a snapshot can replace (docs/guide/state.md).

As in the simulator, a replica lacks that data if it has ever lost its disk or began as a spare, and its process has not
installed a snapshot yet. A copy is an ordinary message, so it may be lost, duplicated or delayed for any time.
"""

from typing import Final

from consensus_bench.contract import Command, ConfigError, Context, Options, PropertyViolated, Replica, Snapshot
from consensus_bench.contract.quorums import spare_replicas
from consensus_bench.contract.text import explain

STATE_BYTES: Final = 1 << 30


def spares_of(protocol: type[Replica], options: Options, size: int) -> int:
    """Return the bit mask of the replicas that begin without the state. The protocol must be able to copy it."""
    if not protocol.copies_state:
        raise ConfigError(f"{protocol.name} cannot copy a large state (copies_state)")
    return sum(1 << replica for replica in spare_replicas(options, size))


class LargeStateContext(Context):
    """The context of replica ``me`` in such a cluster. It also knows which requests were reads (``next_write``)."""

    __slots__ = ("lacking", "me", "reads")

    def __init__(self, lacking: int = 0) -> None:
        super().__init__()
        self.me = 0
        self.lacking = lacking
        """The bit mask of the replicas that lack the state."""
        self.reads: set[tuple[int, int]] = set()
        """The (client, sequence) of each read that some replica has received."""

    def state_bytes(self) -> int:
        return STATE_BYTES

    def lacks_state(self, replica: int) -> bool:
        return bool(self.lacking >> replica & 1)

    def is_read(self, client: int, sequence: int) -> bool:
        return (client, sequence) in self.reads

    def next_write(self, client: int, sequence: int) -> int:
        while self.is_read(client, sequence):
            sequence += 1
        return sequence

    def install(self, snapshot: Snapshot) -> None:
        self.lacking &= ~(1 << self.me)
        super().install(snapshot)

    def execute(self, command: Command) -> None:
        self._require_state(command)
        super().execute(command)

    def read(self, command: Command) -> None:
        self._require_state(command)
        super().read(command)

    def read_local(self, command: Command) -> None:
        self._require_state(command)
        super().read_local(command)

    def take_snapshot(self, position: int) -> None:
        if self.lacks_state(self.me):
            raise PropertyViolated(
                "validity", explain("{:replica} takes a snapshot without the initial state", self.me)
            )
        super().take_snapshot(position)

    def _require_state(self, command: Command) -> None:
        if self.lacks_state(self.me):
            template = "{:replica} serves {} without a copy of the initial state"
            raise PropertyViolated("validity", explain(template, self.me, command))
