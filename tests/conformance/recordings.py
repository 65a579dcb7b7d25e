"""The protocol configurations under test, and recordings of randomized runs for step-by-step replay."""

from functools import cache
from pathlib import Path
from typing import Any

from consensus_bench.checking.random_runs import Faults, Load, Observer, Scheduler
from consensus_bench.contract import Effect, Message, Replica
from consensus_bench.contract.context import BROADCAST_UNSYNCED
from consensus_bench.contract.registry import find_protocol, is_hosted, make_options, protocol_names
from consensus_bench.contract.steps import Input, Recover, Start

EXAMPLE = f"{Path(__file__).parents[2] / 'docs' / 'examples' / 'fixed_primary.py'}:FixedPrimary"
PROTOCOLS = Path(__file__).parents[2] / "protocols"
CORES = [
    f"{PROTOCOLS / 'multi_paxos' / 'core.py'}:MultiPaxosCore",
    f"{PROTOCOLS / 'raft' / 'core.py'}:RaftCore",
    f"{PROTOCOLS / 'epaxos' / 'core.py'}:EPaxosCore",
]
"""The protocols without their extensions."""
VARIANTS: dict[str, list[dict[str, Any]]] = {
    "epaxos": [{}, {"rules": "sosp13"}, {"rules": "sosp13", "toq": True}, {"thrifty": True}],
    "mencius": [{}, {"out_of_order": False}],
    "multi-paxos": [{}, {"batch_size": 4, "batch_ms": 5.0, "window": 6}],
    "raft": [{}, {"pre_vote": False, "check_quorum": False}, {"batch_size": 4, "batch_ms": 5.0, "window": 6}],
}
"""Options that change a protocol enough to need a separate test run."""
IN_PYTHON = [name for name in protocol_names() if not is_hosted(name)]
SUBJECTS = [(name, settings) for name in [*IN_PYTHON, *CORES, EXAMPLE] for settings in VARIANTS.get(name, [{}])]
SUBJECT_IDS = [
    " ".join([name.rpartition("/")[2], *(f"{key}={value}" for key, value in settings.items())])
    for name, settings in SUBJECTS
]
MILD_FAULTS = Faults(crash=0.0, partition=0.0, drop=0.01, duplicate=0.01, late=0.0, early=0.02, retry=0.002, steps=400)


class Incarnation:
    """A replica's run from one start or restart to the next crash, as the (input, clock, effects) of each step."""

    def __init__(self, replica: int) -> None:
        self.replica = replica
        self.steps: list[tuple[Input, int, list[Effect]]] = []


class Recording(Observer):
    """Records all incarnations and sent messages of a run."""

    def __init__(self) -> None:
        self.incarnations: list[Incarnation] = []
        self.messages: dict[Message, int] = {}
        """Each message with its hash when it was sent."""
        self._current: dict[int, Incarnation] = {}

    def stepped(self, replica: int, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        """Record one step."""
        if isinstance(event, (Start, Recover)):
            self._current[replica] = Incarnation(replica)
            self.incarnations.append(self._current[replica])
        self._current[replica].steps.append((event, clock_ns, list(effects)))
        for tag, _, b in effects:
            if tag <= BROADCAST_UNSYNCED:
                self.messages.setdefault(b, hash(b))


def scheduler(
    spec: str, settings: dict[str, Any], seed: int, size: int = 3, faults: Faults | None = None, **more: Any
) -> Scheduler:
    """Return an unstarted run of the protocol."""
    protocol = find_protocol(spec)
    return Scheduler(protocol, make_options(protocol, settings, size), size, seed, faults=faults, **more)


def record(
    spec: str, settings: dict[str, Any], seed: int, faults: Faults | None = None, load: Load | None = None
) -> tuple[Scheduler, Recording]:
    """Complete a run and return it with its recording. Both are shared between tests."""
    return _record(spec, tuple(settings.items()), seed, faults, load)


@cache
def _record(
    spec: str, settings: tuple[tuple[str, Any], ...], seed: int, faults: Faults | None, load: Load | None
) -> tuple[Scheduler, Recording]:
    recording = Recording()
    run = scheduler(spec, dict(settings), seed, faults=faults, load=load, observer=recording)
    run.run()
    return run, recording


def new_replica(run: Scheduler, me: int) -> Replica:
    """Return a newly constructed replica of the run's cluster."""
    return run.protocol(me, run.world.cluster, run.options)
