"""Simulates one fault injection (soak) scenario, and checks safety and liveness."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

import msgspec

from consensus_bench.checking.soak.bad_replica import check_bad_replica, with_dead_replica
from consensus_bench.checking.soak.checks import (
    check_convergence,
    check_leadership,
    check_liveness,
    check_repair,
    check_steady_state,
)
from consensus_bench.checking.soak.healthy_sites import check_healthy_sites, patience_ns
from consensus_bench.checking.soak.pairs import Combination, combination
from consensus_bench.checking.soak.read_kinds import served_kinds
from consensus_bench.checking.soak.slow_seeds import Activity
from consensus_bench.checking.soak.world import BOUND_S, SoakWorld
from consensus_bench.contract import Position
from consensus_bench.contract.registry import find_protocol, parse_options
from consensus_bench.contract.text import Explained
from consensus_bench.measure.execution import ANSWERED, run_and_check
from consensus_bench.measure.operations import Operations
from consensus_bench.measure.outcome import Outcome
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.effects import NO_EFFECT
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.recorder import Recorded, Recorder
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS, Settings
from consensus_bench.verification import Check

DRAIN_S: Final = 120.0
"""How long clients wait for outstanding responses after the load ends, unless the liveness deadline is later."""


class Verdict(Explained, frozen=True, omit_defaults=True):
    """The result of one run.

    - ``property``, ``detail``: the violation, if any; ``error`` holds the traceback of an exception.
    - ``undecided``: the inconclusive checks.
    - ``faults``: the number of faults of each kind that had an effect.
    - ``down``: the number of replicas that are down when the run ends.
    - ``longest_wait_ms``: the highest latency, counting only the time after the faults ended.
    - ``schedules``: the number of random event orders tested after the simulation; ``schedule`` is the one that failed,
      or 0.
    - ``liveness_scenario``: the name of the additional liveness scenario, if one ran. It runs only after all other
      checks have passed, so if this field is set, any violation comes from that scenario.
    - ``unanswered``: the number of operations that never completed.
    - ``exercised``: for each simulated scenario, its settings and the faults that had an effect.
    - ``reproducible``: false if a host's run failed, and then went differently when it was repeated.
    - ``invariants``: the invariants that a schedule could evaluate; ``checked_conflicts`` says if "conflicts" is one.
    - ``reads``: the kinds of read that a simulated scenario has served (read_kinds.py).
    - ``length``: the steps of the failed schedule, or else the operations of the last simulated scenario.
    """

    seed: int
    property: str = ""
    detail: str = ""
    error: str = ""
    undecided: str = ""
    replicas: int = 0
    operations: int = 0
    elections: int = 0
    faults: dict[str, int] = msgspec.field(default_factory=dict)
    down: int = 0
    longest_wait_ms: float = 0.0
    converged_ms: float = 0.0
    simulated_s: float = 0.0
    schedules: int = 0
    schedule: int = 0
    liveness_scenario: str = ""
    unanswered: int = 0
    exercised: tuple[Combination, ...] = ()
    reproducible: bool = True
    checked_conflicts: bool = False
    invariants: frozenset[str] = frozenset()
    length: int = 0
    reads: frozenset[str] = frozenset()

    def with_invariants(self, checked: frozenset[str]) -> Verdict:
        """Return a copy that also counts the ``checked`` invariants."""
        invariants = self.invariants | checked
        return msgspec.structs.replace(self, invariants=invariants, checked_conflicts="conflicts" in invariants)


def run_scenario(
    scenario: Scenario, stop: Callable[[], bool] = lambda: False, activity: Activity | None = None
) -> Verdict:
    """Run and check a scenario with one protocol and one seed."""
    [run] = plan(prepare(scenario))
    world = _world(scenario, run.settings)
    if activity:
        activity.begin(f"scenario {scenario.name}", world)
    result = run_and_check(world, stop)
    operations = result.operations
    return _verdict(scenario, world, result, operations)


class Recording(msgspec.Struct, frozen=True):
    """The data for a run's space-time diagram.

    ``faults`` holds (start_ns, end_ns, kind, target) and ``elections`` (time_ns, replica). A safety violation ends the
    run immediately, at ``end_ns``. The clients ran until ``stop_ns``, which a disk repair postpones.
    """

    sites: tuple[str, ...]
    messages: list[Recorded]
    faults: list[tuple[int, int, str, str]]
    elections: list[tuple[int, int]]
    end_ns: int
    verdict: Verdict
    stop_ns: int = 0
    disputed: Position = None
    """The position that the violation is about, if any."""
    fault_sites: Sequence[Collection[str]] = ()
    """The sites that each of the ``faults`` affects."""


def record(scenario: Scenario) -> Recording:
    """Like ``run_scenario``, but also record every message."""
    setup = prepare(scenario)
    [run] = plan(setup)
    world = _world(scenario, run.settings)
    recorder = Recorder(world)
    result = run_and_check(world)
    operations = result.operations
    verdict = _verdict(scenario, world, result, operations)
    faults = [(fault.start_ns, fault.end_ns, fault.kind, fault.target) for fault in world.fault_log]
    found = Recording(setup.sites, recorder.messages, faults, world.elections, world.env.now, verdict, world.stop_ns)
    fault_sites = world.injector.logged_sites if world.injector else ()
    return msgspec.structs.replace(found, disputed=world.disputed, fault_sites=fault_sites)


def _world(scenario: Scenario, settings: Settings) -> SoakWorld:
    patience = patience_ns(scenario, parse_options(find_protocol(settings.protocol), settings.options))
    drain_s = max(DRAIN_S, BOUND_S + patience / SECOND_NS)
    world = SoakWorld(msgspec.structs.replace(settings, drain_s=drain_s))
    world.patience_ns = patience
    return world


def _check_sites(scenario: Scenario, world: SoakWorld, operations: Operations) -> Check:
    """Check the healthy sites. With a bad replica, this takes a second run in which it is dead."""
    control = with_dead_replica(scenario, world)
    if control is None:
        return check_healthy_sites(scenario, world, operations)
    [run] = plan(prepare(control))
    dead = run_and_check(World(run.settings)).operations
    return check_bad_replica(scenario, world, operations, dead)


def _verdict(scenario: Scenario, world: SoakWorld, result: Outcome, operations: Operations) -> Verdict:
    effective = {fault.line for fault in world.fault_log if fault.outcome != NO_EFFECT}
    faults = [fault for fault in world.settings.faults if fault_line(fault) in effective]
    settings = msgspec.structs.asdict(world.options)
    if not world.protocol.counts_replies:
        settings["route"] = scenario.route
    verdict_with = partial(
        Verdict,
        seed=scenario.seeds[0],
        error=result.error,
        replicas=len(world.machines),
        operations=len(operations),
        length=len(operations),
        elections=len(world.elections),
        faults=dict(sorted(Counter(fault.kind for fault in world.fault_log if fault.outcome != NO_EFFECT).items())),
        down=len(world.machines) - len(world.live()),
        simulated_s=world.env.now / SECOND_NS,
        exercised=(combination(settings, faults, world.protocol.varied_options),),
        reads=served_kinds(scenario, world.options, operations),
    )
    violated = next((check for check in result.checks if check.verdict == "violated"), None)
    if violated is not None:
        return verdict_with(property=violated.property, detail=violated.explanation)
    liveness, longest_ns = check_liveness(world, operations)
    checks = (
        liveness,
        check_repair(world),
        check_steady_state(world, operations),
        check_convergence(world),
        check_leadership(world),
    )
    violated = next((check for check in checks if check.verdict == "violated"), None)
    if violated is None and (sites := _check_sites(scenario, world, operations)).verdict == "violated":
        violated = sites
    undecided = [c for c in result.checks if c.verdict == "not decided" and c.property != ANSWERED]
    return verdict_with(
        property=violated.property if violated else "",
        detail=violated.explanation if violated else "",
        undecided="; ".join(f"{check.property}: {check.detail}" for check in undecided),
        unanswered=world.population.in_flight(),
        longest_wait_ms=round(longest_ns / 1e6, 3),
        converged_ms=0.0 if world.converged_ns is None else round((world.converged_ns - world.heal_ns()) / 1e6, 3),
    )
