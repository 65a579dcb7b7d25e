"""A human-readable log of a random run."""

from consensus_bench.checking.harness.observer import Observer
from consensus_bench.contract import Effect, ReplicaId
from consensus_bench.contract.context import describe
from consensus_bench.contract.steps import Deliver, Input, Recover, Request, Start, Timer


class Transcript(Observer):
    """Collects one line per event."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def stepped(self, replica: ReplicaId, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        """Log the input, followed by its indented effects."""
        match event:
            case Deliver(source, message):
                line = f"{source} -> {replica}: {message}"
            case Request(command):
                line = f"client {command.client} -> {replica}: {command}"
            case Timer(name):
                line = f"timer {name} of {replica}"
            case Recover(disk):
                line = f"restart {replica} from {len(disk)} durable values"
            case Start():
                line = f"start {replica}"
        self.lines.append(line)
        self.lines.extend("    " + describe(effect) for effect in effects)

    def happened(self, what: str) -> None:
        """Log an event other than a handler call, such as a lost message or a crash."""
        self.lines.append(what)
