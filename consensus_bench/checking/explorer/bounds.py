"""The bounds of a search: cluster size, workload and fault budget."""

from collections.abc import Hashable
from typing import Annotated, Any, ClassVar, Literal

import msgspec

from consensus_bench.contract import ChangeMembers, Command, ConfigError, HandOver, Message
from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.fields import Config, Setting

KEY = "x"
"""The key that all commands use if they have only one, so that they conflict."""
MAX_KEYS = 8


class Bounds(Config, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A bounded configuration. Message loss, duplication and reordering are unbounded."""

    command: ClassVar[str] = "explore"

    # fmt: off
    replicas: Annotated[int, Setting("Set the number of replicas.", "COUNT", "Cluster", common=True, least=1)] = 3
    proposers: Annotated[int, Setting(
        "Let this many replicas receive client requests and fire timers.", "COUNT", "Cluster", common=True,
        least=1)] = 2
    commands: Annotated[int, Setting(
        "Submit this many commands, each from its own client.", "COUNT", "Load", common=True, least=1)] = 2
    keys_per_command: Annotated[int, Setting(
        "Give each command this many keys. With one, all share it. With more, each write shares only one with the "
        "next, and each read shares written ones.", "COUNT", "Load", least=1, most=MAX_KEYS)] = 1
    written_keys: Annotated[int | None, Setting(
        "Let a write change only this many of its keys, and read the others. The next command then writes the last key "
        "that it reads.", "COUNT", "Load", least=1, default_text="all")] = None
    reads: Annotated[int, Setting("Set how many of the commands are reads.", "COUNT", "Load", least=0)] = 0
    """The other commands are swaps: writes that return the previous value, which reveals the execution order."""
    requests: Annotated[Literal["spread", "anywhere"], Setting(
        "Assign commands to proposers round-robin, or let every command reach any number of proposers.", "", "Load",
    )] = "spread"
    """The second models retries. Each incarnation of a proposer receives a command at most once."""
    ballots: Annotated[int, Setting(
        "Limit the total number of ballots; in Raft, the highest term.", "COUNT", common=True, least=1)] = 2
    """Steps that would exceed the limit are pruned. EPaxos ballots of round 0 do not count."""
    rounds: Annotated[int | None, Setting(
        "Limit the round number of each (round, replica) ballot.", "COUNT", least=1, default_text="--ballots")] = None
    crashes: Annotated[int, Setting(
        "Allow this many crashes in total, each followed by a restart.", "COUNT", "Faults", common=True, least=0)] = 0
    damages: Annotated[int, Setting(
        "Allow this many of the crashes to erase the disk or corrupt a record.", "COUNT", "Faults", least=0)] = 0
    large_state: Annotated[bool, Setting(
        "Begin with data that a new member, or a replica with an erased disk, must first get as a snapshot.", "",
        "Faults")] = False
    orders: Annotated[tuple[str, ...], Setting(
        "Allow a leadership transfer (hand-over:REPLICA) or a membership change (members:REPLICA,...) to be requested "
        "once, at any replica (repeatable).", "ORDER", "Faults", repeated="order")] = ()
    timeouts: Annotated[int | None, Setting(
        "Limit the total number of timeouts.", "COUNT", least=0, default_text="unlimited")] = None
    timers: Annotated[tuple[str, ...], Setting(
        "Let only this timer fire (repeatable). NAME also selects timers named (NAME, ...).", "NAME",
        repeated="timer")] = ()
    first_leader: Annotated[int | None, Setting(
        "Make this replica campaign at startup.", "REPLICA", default_text="wait for an election timeout")] = None
    own_messages: Annotated[Literal["at-once", "network"], Setting(
        "Deliver self-addressed messages immediately, or through the unreliable network.")] = "at-once"
    lost: Annotated[tuple[str, ...], Setting(
        "Drop every message of this type (repeatable).", "MESSAGE", "Faults", repeated="lost")] = ()
    depth: Annotated[int | None, Setting("Limit the number of steps in an execution.", "COUNT", least=1)] = None
    states: Annotated[int, Setting(
        "Stop after about this many distinct states.", "COUNT", common=True, least=1)] = 5_000_000
    """The breadth-first search stops at the first depth at which it has visited this many states (about 80 bytes each).
    It stops earlier if completing the next depth would exceed four times this limit."""
    # fmt: on

    def validate(self) -> None:
        """Raise ``ConfigError`` if a bound is invalid."""
        super().validate()
        if self.damages > self.crashes:
            raise ConfigError(f"--damages {self.damages}: each needs a crash, but --crashes is {self.crashes}")
        self.make_orders()
        if self.proposers > self.replicas:
            raise ConfigError(f"--proposers {self.proposers}: there are only {self.replicas} replicas")
        if self.reads > self.commands:
            raise ConfigError(f"--reads {self.reads}: there are only {self.commands} commands")
        if (self.written_keys or 1) > self.keys_per_command:
            raise ConfigError(f"--written-keys {self.written_keys}: --keys-per-command is only {self.keys_per_command}")
        if self.first_leader is not None and not 0 <= self.first_leader < self.replicas:
            raise ConfigError(f"--first-leader {self.first_leader}: replicas are numbered 0 to {self.replicas - 1}")

    def make_commands(self) -> tuple[Command, ...]:
        """Return the commands, each from a different client."""
        writes = self.commands - self.reads
        commands = []
        for number in range(self.commands):
            kind, value = ("swap", number + 1) if number < writes else ("get", 0)
            key, *more_keys = self._keys_of_read(number) if number >= writes > 0 else self._keys_of(number)
            only_read = 0 if kind == "get" else self.read_keys
            commands.append(Command(number, 1, kind, key, value, more_keys=tuple(more_keys), only_read=only_read))
        return tuple(commands)

    @property
    def read_keys(self) -> int:
        """The number of keys that a write only reads."""
        return 0 if self.written_keys is None else self.keys_per_command - self.written_keys

    def _keys_of(self, number: int) -> list[str]:
        """Several keys chain the writes: neighbours conflict although their first keys differ, and no others do."""
        if self.keys_per_command == 1:
            return [KEY]
        first = number * (self.keys_per_command - 1)
        keys = [f"{KEY}{first + offset}" for offset in range(self.keys_per_command)]
        if self.read_keys:  # the link is the last written key, which a wrong count would take for a read
            keys.insert(self.keys_per_command - self.read_keys - 1, keys.pop(0))
        return keys

    def _keys_of_read(self, number: int) -> list[str]:
        """A read's result is the value of its first key, so that is the first write's. It also reads the last written
        key of the last write."""
        last_write = self._keys_of(self.commands - self.reads - 1)
        linked = [self._keys_of(0)[0], last_write[-1 - self.read_keys]]
        return [*dict.fromkeys([*linked, *reversed(self._keys_of(number))])][: self.keys_per_command]

    def may_submit(self, proposer: int, command: int) -> bool:
        """Whether command number ``command`` may be sent to ``proposer``."""
        return proposer < self.proposers and (self.requests == "anywhere" or command % self.proposers == proposer)

    def make_orders(self) -> tuple[Message, ...]:
        """Parse the admin commands into messages. Raises ``ConfigError`` for a malformed one."""
        return tuple(map(self._order, self.orders))

    def _order(self, text: str) -> Message:
        what, _, targets = text.partition(":")
        replicas = targets.split(",")
        if what not in ("hand-over", "members") or not all(r.isdecimal() and int(r) < self.replicas for r in replicas):
            raise ConfigError(
                f"--order {text}: write hand-over:REPLICA or members:REPLICA,REPLICA,...; "
                f"replicas are numbered 0 to {self.replicas - 1}"
            )
        if what == "members":
            return ChangeMembers(tuple(sorted({int(r) for r in replicas})))
        if len(replicas) > 1:
            raise ConfigError(f"--order {text}: a leadership transfer has exactly one target")
        return HandOver(int(targets))

    @property
    def last_round(self) -> int:
        """The highest round that a message may carry. The default is ``ballots``, because each new ballot raises the
        round by at most one."""
        return self.ballots if self.rounds is None else self.rounds


class Exploration(Bounds, frozen=True, kw_only=True):
    """The settings of ``explore``: the bounds, and how to search within them."""

    # fmt: off
    after: Annotated[str | None, Setting(
        "Start from the end of a trace, or after its first STEPS steps.", "FILE[:STEPS]", accepts="str | Path")] = None
    runs: Annotated[int | None, Setting(
        "Take this many random walks instead of searching exhaustively.", "COUNT", "Runs", common=True, least=1)] = None
    steps: Annotated[int, Setting("Limit the length of a random walk.", "COUNT", "Runs")] = 200
    seed: Annotated[int, Setting("Set the seed of the random walks.", "SEED", "Runs")] = 1
    jobs: Annotated[int, shared.JOBS] = 0
    properties: Annotated[tuple[str, ...], Setting(
        "Check only this invariant or reachability property (repeatable). Selecting an invariant does not disable the "
        "reachability checks, and vice versa.", "NAME", repeated="property")] = ()
    options: Annotated[dict[str, Any], shared.OPTIONS] = msgspec.field(default_factory=dict)
    trace: Annotated[str | None, Setting(
        "Write the counterexample to FILE.", "FILE", "Output", common=True, accepts="str | Path",
        default_text="results/runs/traces/PROTOCOL-PROPERTY.json")] = None
    draw: Annotated[bool, Setting(
        "Write a space-time diagram (SVG and PNG) next to the trace. Without a violation, both show a shortest "
        "execution that satisfies the last reachability property.", "", "Output", common=True)] = False
    # fmt: on

    @property
    def bounds(self) -> Bounds:
        return Bounds(**{name: getattr(self, name) for name in Bounds.__struct_fields__})

    def validate(self) -> None:
        """Check only the ranges. The search compares the bounds with each other, since ``after`` can change them."""
        Config.validate(self)


def round_of(message: Message) -> int:
    """Return the ballot round or term of ``message``, or 0 if it has neither."""
    ballot = getattr(message, "ballot", None)
    return int(ballot[0] if ballot is not None else getattr(message, "term", 0))


def own_ballot(source: int, message: Message) -> Hashable | None:
    """Return (instance, ballot) if ``message`` carries a ballot that its sender started, otherwise None."""
    ballot = getattr(message, "ballot", None)
    if ballot is None or ballot[1] != source or ballot[0] == 0:
        return None
    return (getattr(message, "instance", None), ballot)
