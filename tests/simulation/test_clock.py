"""The clock of either engine orders events and runs processes exactly like a plain SimPy environment."""

import math
import random
from typing import Any

import pytest
import simpy

from consensus_bench.contract import PropertyViolated
from consensus_bench.simulation.clock import Clock, new_clock
from consensus_bench.simulation.events import NORMAL, Alarm


def _schedule(env: Any, callback: Any, what: int, delay: int) -> None:
    """Schedule a lightweight event on a Clock, or an equivalent SimPy event on a plain environment."""
    alarm: Any = Alarm(callback, what)
    if not isinstance(env, Clock):
        alarm = env.event()
        alarm._ok, alarm._value = True, None
        alarm.callbacks.append(lambda _: callback(Alarm(callback, what)))
    env.schedule(alarm, NORMAL, delay)


def _history(env: Any, seed: int, stops: list[int]) -> list[tuple[Any, ...]]:
    """Trace lightweight events interleaved with processes that wait and interrupt each other."""
    rng = random.Random(seed)
    seen: list[tuple[Any, ...]] = []

    def fire(event: Any) -> None:
        seen.append((env.now, "lightweight", event.what))
        if event.what < 200:
            _schedule(env, fire, event.what + 10, rng.randrange(0, 5))

    def worker(name: str) -> Any:
        for _ in range(20):
            try:
                yield env.timeout(rng.randrange(0, 7)) | env.timeout(3)
                seen.append((env.now, name))
            except simpy.Interrupt as interrupt:
                seen.append((env.now, name, interrupt.cause))

    def interrupter(victim: Any) -> Any:
        for number in range(4):
            yield env.timeout(5)
            if victim.is_alive:
                victim.interrupt(number)

    for number in range(5):
        _schedule(env, fire, number, number % 3)
    for name in ("a", "b"):
        env.process(interrupter(env.process(worker(name))))
    for stop in stops:
        env.run(until=stop)
        seen.append((env.now, "stopped"))
    return seen


@pytest.mark.parametrize("seed", range(10))
def test_event_order_matches_simpy(seed: int) -> None:
    stops = [1, 2, 7, 8, 30, 1000]
    assert _history(new_clock(), seed, stops) == _history(simpy.Environment(), seed, stops)


def test_rejects_running_until_the_past() -> None:
    clock = new_clock()
    clock.run(until=10)
    with pytest.raises(ValueError, match="10"):
        clock.run(until=10)


def test_a_process_exception_propagates() -> None:
    clock = new_clock()

    def failing() -> Any:
        yield clock.timeout(5)
        raise RuntimeError("process failed")

    clock.process(failing())
    with pytest.raises(RuntimeError, match="process failed"):
        clock.run(until=10)


def test_run_until_an_event_returns_its_value() -> None:
    clock = new_clock()
    assert clock.run(until=clock.timeout(5, "there")) == "there"
    assert clock.now == 5


@pytest.mark.parametrize("environment", [new_clock, simpy.Environment])
def test_resuming_an_aborted_run(environment: Any) -> None:
    """The stop event of the aborted run stays scheduled and ends the next run."""
    clock = environment()

    def failing(delay: float) -> Any:
        yield clock.timeout(delay)
        raise RuntimeError("process failed")

    clock.process(failing(2.0))
    with pytest.raises(RuntimeError):
        clock.run(until=10)
    assert clock.run(until=20) is None
    assert clock.now == 10
    clock.process(failing(3.0))
    with pytest.raises(RuntimeError):
        clock.run(until=clock.timeout(5, "there"))
    assert clock.run(until=40) == "there"
    assert clock.now == 15


def test_delays_are_whole_numbers() -> None:
    clock = new_clock()
    clock.timeout(math.inf)
    assert clock.run(until=clock.timeout(2.6, "there")) == "there"
    assert clock.now == 3
    clock.run(until=1e9)
    assert type(clock.now) is int and clock.now == 1_000_000_000


@pytest.mark.parametrize("delay", [0.5, 1e-9, math.nan])
def test_rejects_a_delay_that_would_not_advance_time(delay: float) -> None:
    with pytest.raises(ValueError, match="delay"):
        new_clock().timeout(delay)


def test_a_simulator_process_aborts_the_run_with_its_own_exception() -> None:
    clock, violation, later = new_clock(), PropertyViolated("agreement", "detail"), []

    def failing(due: simpy.Event) -> Any:
        yield due
        raise violation

    clock.spawn(failing(clock.timeout(5)))
    clock.push(5, Alarm(later.append))
    with pytest.raises(PropertyViolated) as raised:
        clock.run()
    assert raised.value is violation and not later


def test_clear_discards_scheduled_events() -> None:
    clock, seen = new_clock(), []
    clock.push(5, Alarm(lambda _: clock.clear()))
    clock.push(6, Alarm(seen.append))
    clock.run()
    assert (clock.now, clock.peek(), seen) == (5, math.inf, [])
