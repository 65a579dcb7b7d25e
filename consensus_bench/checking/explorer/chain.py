"""An EPaxos execution livelock: a repeatable schedule in which commands commit but never execute.

A committed command executes after its dependencies, together with its strongly connected component (Moraru et al., SOSP
2013, section 4.3.2). Nothing executes as long as every command transitively depends on an uncommitted one.

Here two replicas alternately receive interfering commands. In each turn one replica receives the next command, and then
the previous command commits everywhere. The receiving replica already knows the new command when it votes on the
previous one, so the previous command depends on the new one.

A cycle search cannot find this livelock, because committed commands accumulate and no global state recurs. Only part of
the state repeats: the uncommitted instances and the messages in flight.
"""

from collections.abc import Hashable
from typing import Any, Final

import msgspec

from consensus_bench.checking.explorer.bounds import KEY
from consensus_bench.checking.explorer.repetition import Repetition
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.contract import Command, Entry

REPLICAS: Final = 3
PERIOD: Final = 2
"""The number of turns after which the schedule repeats."""
TURNS: Final = 24
WARMUP_TURNS: Final = 3
"""The number of turns before the pattern starts to repeat. The first commands are different, because they do not yet
depend on earlier commands of both replicas."""
SETTINGS: Final[dict[str, Any]] = {"execution_order": "published"}
"""The livelock needs the execution order of the EPaxos paper. In the default order, the first of two mutually dependent
commands does not wait for the second."""


class Chain(msgspec.Struct, frozen=True):
    """The outcome of ``turns`` turns.

    ``committed`` counts the commands committed at every replica, ``executed`` those executed at any replica under load,
    and ``executed_after_pause`` those executed everywhere once clients stop. ``comes_back`` is true if the uncommitted
    instances, messages in flight and timers repeat every ``PERIOD`` turns, up to a shift of instance numbers.
    """

    turns: int
    committed: int
    executed: int
    executed_after_pause: int
    comes_back: bool


class _Turns:
    """Runs the schedule. With ``with_timers``, every timer of every replica fires in each turn."""

    def __init__(self, turns: int, with_timers: bool, settings: dict[str, Any]) -> None:
        self.commands = tuple(
            Command(turn % PERIOD, turn // PERIOD + 1, "swap", KEY, turn + 1) for turn in range(turns + 1)
        )
        self.network = ManualNetwork("epaxos", settings, REPLICAS, self.commands, warn=False)
        self.execution = self.network.execution
        self.with_timers = with_timers
        self.submit(0)

    def submit(self, number: int) -> None:
        """Submit command ``number`` to the replica whose turn it is."""
        self.network.submit(number % PERIOD, self.commands[number])

    def turn(self, number: int) -> None:
        """Submit the next command, then commit the previous one."""
        self.submit(number + 1)
        last = _instance(number)
        following = _instance(number + 1)
        self.network.settle(lambda envelope: envelope.fields.get("instance") == last)
        if self.with_timers:
            for replica, server in enumerate(self.execution.servers):
                for timer in sorted(server.timers, key=str):
                    self.network.fire(replica, timer)
            self.network.settle(lambda envelope: envelope.fields.get("instance") != following)

    def count(self, *statuses: str) -> list[int]:
        """Count each replica's commands that have one of these statuses."""
        views = [server.replica.view() for server in self.execution.servers if server.replica is not None]
        return [sum(entry.status in statuses for entry in view.entries.values()) for view in views]

    def pending(self, turns: int) -> Hashable:
        """Return the state that the next turn depends on, with instance numbers relative to the last turn."""
        base = turns // PERIOD

        def relative(value: Any) -> Any:
            if isinstance(value, list | tuple):  # one dependency per leader, or -1
                return tuple(None if part == -1 else part - base for part in value)
            return value

        in_flight = sorted(
            (e.source, e.to, e.kind, e.fields["instance"][0], e.fields["instance"][1] - base,
             repr(relative(e.fields.get("deps"))))
            for e in self.network.in_flight()
        )  # fmt: skip
        uncommitted = []
        for server in self.execution.servers:
            entries: dict[Any, Entry] = {} if server.replica is None else dict(server.replica.view().entries)
            uncommitted += [
                sorted(
                    (row, number - base, entry.status, repr(entry.ballot), repr(relative(entry.extra)))
                    for (row, number), entry in entries.items()
                    if entry.status not in ("committed", "executed")
                )
            ]
        timers = tuple(frozenset(server.timers) for server in self.execution.servers)
        return (tuple(in_flight), tuple(map(tuple, uncommitted)), timers)


def _instance(number: int) -> list[int]:
    return [number % PERIOD, number // PERIOD]


def endless_chain(turns: int = TURNS, settings: dict[str, Any] = SETTINGS) -> Chain:
    """Run the schedule, firing every timer in each turn. Then stop the clients and deliver the remaining messages."""
    run = _Turns(turns, with_timers=True, settings=settings)
    shapes = []
    for number in range(turns):
        run.turn(number)
        shapes.append(run.pending(number + 1))
    committed = min(run.count("committed", "executed"))
    executed = max(run.count("executed"))
    settled = shapes[WARMUP_TURNS - 1 :]
    comes_back = all(shape == before for shape, before in zip(settled[PERIOD:], settled, strict=False))
    run.network.settle(lambda _: True)
    return Chain(turns, committed, executed, min(run.count("executed")), comes_back)


def draw_chain() -> Repetition:
    """Record the schedule without timers for a diagram: the initial turns, one period and one more turn."""
    run = _Turns(WARMUP_TURNS + PERIOD + 1, with_timers=False, settings=SETTINGS)
    ends = []
    for number in range(WARMUP_TURNS + PERIOD + 1):
        run.turn(number)
        ends.append(len(run.execution.steps))
    trace = run.execution.trace("epaxos", SETTINGS, None)
    begins = ends[WARMUP_TURNS - 1] + 1
    changed = "instance numbers increased by 1"
    return Repetition(trace, begins, ends[WARMUP_TURNS + PERIOD - 1], changed, begins)


SCHEDULES: Final = {"epaxos": (endless_chain, draw_chain)}
"""Protocols whose livelock is scripted instead of searched for, with the functions that run and record it."""
