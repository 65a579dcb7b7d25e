"""Records a correct execution for teaching: an election, if the protocol has one, and the commit of one command."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.harness.manual import ManualNetwork, ViolationFound
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.contract import Command, ConfigError

_REPLICAS: Final = 3
_MAX_TIMEOUTS: Final = 60
_MAX_STEPS: Final = 500


def correct_run(spec: str) -> Trace:
    """Deliver all messages in order, and fire timers only while the protocol makes no progress without them."""
    command = Command(0, 1, "swap", "x", 1)
    network = ManualNetwork(spec, {}, _REPLICAS, [command])
    execution = network.execution

    def leader() -> int | None:
        return network.replica(0).view().leader

    def has_responded() -> bool:
        return any(step.answered for step in execution.steps)

    def respond_if_possible() -> bool:
        if not has_responded() and any(execution.completions(command)):
            network.respond(command)
        return has_responded()

    with suppress(ViolationFound):
        if execution.protocol.has_leader:
            _advance(network, lambda: leader() is not None)
        for replica in range(_REPLICAS) if execution.protocol.counts_replies else [leader() or 0]:
            network.submit(replica, command)
        respond_if_possible()
        _advance(network, respond_if_possible)
        if not has_responded():
            raise ConfigError(f"{spec}: the client gets no response, although no message is lost")
    return execution.trace(spec, {}, execution.violation)


def _advance(network: ManualNetwork, is_done: Callable[[], bool]) -> None:
    """Fire the timers of replica 0 in turn until ``is_done``. Fire those of the others only if that fails."""
    execution = network.execution
    for turn in range(_MAX_TIMEOUTS):
        network.settle(lambda _: length_of(execution.steps) < _MAX_STEPS)
        if is_done():
            return
        for replica in range(1 if turn < _MAX_TIMEOUTS // 2 else _REPLICAS):
            if timers := sorted(execution.servers[replica].timers, key=lambda name: (name != "election", str(name))):
                network.fire(replica, timers[turn % len(timers)])
