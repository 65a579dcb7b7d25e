"""What a handler can ask its context about other replicas, if there is a large state (harness/large_state.py).

Handlers are memoized by their local state, which does not show these *facts*. A step is therefore run once for each
combination of answers that it can get, and the environment admits only the one that is true. The facts form a bit mask:
bit r says that replica r lacks the state, and the bits after those that a read has been received, by command.
"""

from collections.abc import Sequence

import msgspec

from consensus_bench.checking.harness.large_state import LargeStateContext
from consensus_bench.contract import Command


class Guard(msgspec.Struct, frozen=True):
    """A step is possible only if, of the facts in the mask ``asked``, exactly those in ``answers`` hold."""

    asked: int = 0
    answers: int = 0

    def admits(self, facts: int) -> bool:
        return facts & self.asked == self.answers


def read_fact(replicas: int, command: int) -> int:
    """Return the fact that some replica has received the read with the index ``command``."""
    return 1 << replicas + command


class AskingContext(LargeStateContext):
    """Answers from ``facts``, and notes in ``asked`` which of them a handler has used."""

    __slots__ = ("_read_facts", "asked", "facts")

    def __init__(self, replicas: int, commands: Sequence[Command]) -> None:
        super().__init__()
        self.facts = 0
        self.asked = 0
        self._read_facts = {
            (command.client, command.sequence): read_fact(replicas, number)
            for number, command in enumerate(commands)
            if command.kind == "get"
        }

    def begin(self, me: int, lacks_state: bool, facts: int) -> None:
        """Prepare for a step of replica ``me``, which knows its own lack of the state."""
        self.me = me
        self.lacking = lacks_state << me
        self.facts = facts
        self.asked = 0

    def lacks_state(self, replica: int) -> bool:
        return super().lacks_state(replica) if replica == self.me else self._holds(1 << replica)

    def is_read(self, client: int, sequence: int) -> bool:
        return self._holds(self._read_facts.get((client, sequence), 0))

    def _holds(self, fact: int) -> bool:
        self.asked |= fact
        return bool(self.facts & fact)
