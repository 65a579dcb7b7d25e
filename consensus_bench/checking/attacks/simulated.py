"""Runs an *attack*, which removes one assumption from a protocol, in the simulator under client load.

The *control* is the same run with the assumption in place. Safety is checked as in a benchmark run. Liveness counts as
lost if, for every seed, no operation completes in the last ``silence_s`` seconds of the load. This is evidence from a
bounded run, not a proof.
"""

from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, SAFETY, UNDECIDED, Finding, Verdict
from consensus_bench.measure.execution import ANSWERED, run_and_check
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.outcome import Outcome
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import run_settings
from consensus_bench.scenario.scenario import Scenario, make_scenario_of
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.world import World

SITES: Final = ("us-east-1", "us-west-2", "eu-west-1")
LOAD: Final = {"preset": "conflict", "clients": 2, "conflict": 20.0, "swaps": 0.5, "reads": 0.25}
SEED_COUNT: Final = 3


class Simulated(msgspec.Struct, frozen=True, kw_only=True):
    """Simulates ``protocol`` with ``faults``. The control uses ``control_faults``, or the same faults if that is None.

    ``unsafe`` is a broken variant that replaces ``protocol`` in the attack. ``workload`` overrides keys of ``LOAD``.
    The control uses ``control_options`` instead of ``options``, and applies ``control_workload`` on top of
    ``workload``.
    """

    protocol: str
    unsafe: str = ""
    faults: tuple[str, ...]
    control_faults: tuple[str, ...] | None = None
    options: dict[str, Any] = {}
    control_options: dict[str, Any] = {}
    workload: dict[str, Any] = {}
    control_workload: dict[str, Any] = {}
    sites: tuple[str, ...] = SITES
    leader: str = SITES[0]
    duration_s: float = 10.0
    silence_s: float = 3.0
    seeds: tuple[int, ...] = tuple(range(1, SEED_COUNT + 1))

    def attack(self) -> Finding:
        """Simulate each seed with the assumption removed."""
        return self._runs(self.unsafe or self.protocol, self.faults, self.options, self.workload)

    def control(self, attacked: Finding) -> Finding:
        """Simulate the same seeds with the assumption in place."""
        workload = {**self.workload, **self.control_workload}
        faults = self.faults if self.control_faults is None else self.control_faults
        return self._runs(self.protocol, faults, self.control_options, workload)

    def _runs(
        self, protocol: str, faults: tuple[str, ...], options: dict[str, Any], workload: dict[str, Any]
    ) -> Finding:
        return _combine([self._run(protocol, faults, options, workload, seed) for seed in self.seeds])

    def _run(
        self, protocol: str, faults: tuple[str, ...], options: dict[str, Any], workload: dict[str, Any], seed: int
    ) -> Finding:
        scenario = make_scenario_of(
            Scenario,
            {
                "protocols": [f"attacked={protocol}"],
                "sites": list(self.sites),
                "leader": self.leader,
                # A new leader then answers the pending writes of a deposed leader's clients, which go on reading there.
                "route": "direct",
                "workload": {**LOAD, **workload},
                "duration": self.duration_s,
                "client_timeout_ms": 2_000.0,
                "options": {"attacked": options} if options else {},
                "seeds": [seed],
            },
            "",
        )
        setup = prepare(scenario)
        settings = run_settings(setup, setup.entries[0], seed, scenario.workload, scenario.duration, scenario.warmup)
        affected = msgspec.structs.replace(settings, faults=parse_faults(list(faults)))
        world = World(affected)
        result = run_and_check(world)
        return self._finding(result, len(world.elections))

    def _finding(self, result: Outcome, elections: int) -> Finding:
        violated = [check for check in result.checks if check.verdict == "violated"]
        if violated:
            return Finding(verdict=SAFETY, violated=violated[0].property, detail=violated[0].explanation)
        operations = result.operations
        served = operations.answered_ns[operations.is_answered]
        end_ns = round(self.duration_s * NS_PER_S)
        late = int(((served > end_ns - self.silence_s * NS_PER_S) & (served <= end_ns)).sum())
        incomplete = len(operations) - len(served)
        undecided = [c for c in result.checks if c.verdict != "holds" and c.property != ANSWERED]
        if late == 0:
            early = int((served <= end_ns).sum())
            after = int((served > end_ns).sum())
            detail = (
                f"no operation completes in the last {self.silence_s:g} s of the load ({early} complete earlier, and "
                f"{after} after the load ends)"
            )
            return Finding(verdict=LIVENESS, violated="progress", detail=detail)
        if undecided:
            return Finding(verdict=UNDECIDED, detail=undecided[0].detail)
        pending = f" and {incomplete} never complete" if incomplete else ""
        detail = (
            f"{late} of {len(operations)} operations complete in the last {self.silence_s:g} s of the load{pending}"
        )
        return Finding(verdict=HOLDS, detail=f"{detail}; leaders elected: {elections}")


def _combine(findings: list[Finding]) -> Finding:
    """Combine the findings of several seeds.

    A safety violation in any seed is conclusive. A loss of liveness is conclusive only if it occurs in every seed.
    """
    verdicts: list[Verdict] = [finding.verdict for finding in findings]
    verdict = min(verdicts, key=(SAFETY, UNDECIDED, LIVENESS, HOLDS).index)
    number = verdicts.count(verdict)
    first = findings[verdicts.index(verdict)]
    detail = f"{number} of {len(findings)} runs have this result. In the first of them, " + first.explanation
    conclusive = verdict != LIVENESS or number == len(findings)
    return first.with_detail(detail, verdict=verdict if conclusive else UNDECIDED)
