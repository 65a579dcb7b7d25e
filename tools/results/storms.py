"""Simulate retry storms, for the guide (part "loads") and docs/internals/validation.md (part "osdi").

The machines are slowed to about 130 ops/s, because a storm's cost grows with its requests. Use the compiled engine.
"""

from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from consensus_bench.folder.tables import write_csv
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.report.formatting import display_name
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World
from tools.results.pages import RESULTS, ROOT, replace_block, run_parts, table
from tools.results.runs import capacities

PROFILE: Final = {"receive_us": 1040, "send_us": 1040, "execute_us": 1120, "dependency_us": 166, "conflict_us": 160}
_CLUSTER: Final = {"sites": ["Virginia:3"], "profile": PROFILE}
_TIMEOUT_S: Final = 3
_FAULT_AT_S: Final = 2
_LAST_S: Final = 10
"""A cluster has come back if, in this last part of the run, it serves ``_IN_TIME`` of the requests within a timeout."""
_IN_TIME: Final = 0.99

_PROTOCOLS: Final = ("multi-paxos", "raft", "epaxos")
_POLICIES: Final[Mapping[str, dict[str, Any]]] = {
    "Unlimited retries": {},
    "`--retries 4`": {"retries": 4},
    "`--retries 1`": {"retries": 1},
    "`--retries 0`": {"retries": 0},
    "`--backoff 3000`": {"backoff": 3000},
}
_SEEDS: Final = (1, 2, 3)
_RATES: Final = range(60, 135, 5)
_SHOWN_RATE: Final = 100
_SLOW_S: Final = 10
_AFTER_S: Final = 60


class Storm(NamedTuple):
    """How a run ended. The first four describe the requests of its last seconds."""

    in_time_share: float
    answered_share: float
    attempts: float
    """Per request."""
    median_s: float
    """The latency of the requests that got a response."""
    failed: int
    """In the whole run."""

    @property
    def came_back(self) -> bool:
        return self.in_time_share >= _IN_TIME


def ending(operations: Operations, end_s: float) -> Storm:
    """Measure the requests of the last seconds before ``end_s``. The load must go on until they have ended."""
    rows = operations.due_in(Window(round((end_s - _LAST_S) * NS_PER_S), round(end_s * NS_PER_S)))
    answered = rows[rows.is_answered]
    return Storm(
        in_time_share=int((answered.latency_ns <= _TIMEOUT_S * NS_PER_S).sum()) / len(rows),
        answered_share=len(answered) / len(rows),
        attempts=float(rows.attempts.mean()),
        median_s=float(np.median(answered.latency_ns)) / NS_PER_S if len(answered) else np.nan,
        failed=int(operations.has_failed.sum()),
    )


def highest(rates: Sequence[int], comes_back: Callable[[int], bool]) -> int:
    """Bisect for the highest of the ascending ``rates`` at which the cluster comes back."""
    first_lost = bisect_left(rates, True, key=lambda rate: not comes_back(rate))
    if not 0 < first_lost < len(rates):
        raise RuntimeError(f"the limit lies outside {rates[0]} to {rates[-1]} ops/s")
    return rates[first_lost - 1]


def _simulate(end_s: float, beyond_s: float, *, paced: bool = False, **given: Any) -> Storm:
    scenario = {**_CLUSTER, "client_timeout": 1000 * _TIMEOUT_S, "duration": end_s + beyond_s, "no_sweeps": True}
    [run] = plan(prepare(make_scenario(scenario | given)))
    outcome = run_and_check(World(replace(run.settings, drain_s=0.0, paced=paced)))
    if outcome.violated:
        raise RuntimeError(outcome.checks)
    return ending(outcome.operations, end_s)


@cache
def _slowed(protocol: str, policy: str, seed: int, rate: int) -> Storm:
    """Slow down all replicas, which treats protocols with and without a leader alike."""
    fault = f"slow-cpu:all@{_FAULT_AT_S}+{_SLOW_S},factor=5"
    given: dict[str, Any] = {"protocols": [protocol], "seed": seed, "rate": rate, "faults": [fault]}
    return _simulate(_FAULT_AT_S + _SLOW_S + _AFTER_S, _TIMEOUT_S, **given | _POLICIES[policy])


def highest_rate(protocol: str, policy: str, seed: int) -> int:
    """Return the highest load from which ``protocol`` comes back under a policy of the clients."""
    return highest(_RATES, lambda rate: _slowed(protocol, policy, seed, rate).came_back)


def rate_range(rates: Sequence[int]) -> str:
    """Format the results of the seeds."""
    return str(rates[0]) if min(rates) == max(rates) else f"{min(rates)} to {max(rates)}"


def loads(folder: Path) -> None:
    """Find the highest load from which each protocol comes back, under each policy of the clients."""
    maxima = capacities(**_CLUSTER, protocols=_PROTOCOLS)
    stored = []
    cells = [["Maximum throughput", *(str(maxima[name]) for name in _PROTOCOLS), ""]]
    for policy in _POLICIES:
        row = [policy]
        for protocol in _PROTOCOLS:
            rates = [highest_rate(protocol, policy, seed) for seed in _SEEDS]
            stored += [(protocol, policy.strip("`-"), *each) for each in zip(_SEEDS, rates, strict=True)]
            row.append(rate_range(rates))
        failed = median(_slowed("raft", policy, seed, _SHOWN_RATE).failed for seed in _SEEDS)
        cells.append([*row, f"{failed:,.0f}"])

    write_csv(folder / "loads.csv", ("protocol", "clients", "seed", "highest_rate_ops"), stored)
    columns = ["Ops/s", *map(display_name, _PROTOCOLS), f"Failed requests of Raft at {_SHOWN_RATE} ops/s"]
    (folder / "loads.md").write_text(table(columns, cells) + "\n", encoding="utf-8")  # worked.py puts it on the page


class _Trigger(NamedTuple):
    """An experiment of section 5.2 of "Metastable Failures in the Wild" (OSDI 2022), with its artifact's values."""

    label: str
    cpus_left: float
    """Of the primary's two."""
    seconds: int
    published_ops: int
    recovers: bool


_BASELINE_OPS: Final = 6200
_TRIGGERS: Final = (
    _Trigger("a. 78 % less CPU for 10 s", 0.45, 10, _BASELINE_OPS, recovers=True),
    _Trigger("b. 80 % less for 10 s", 0.4, 10, _BASELINE_OPS, recovers=False),
    _Trigger("c. 80 % less for 9 s", 0.4, 9, _BASELINE_OPS, recovers=True),
    _Trigger("d. As b, at 68 % of the load", 0.4, 10, 4200, recovers=True),
)
_FITTED_RATES: Final = range(80, 112)
_FIT_S: Final = 90
"""The paper's figure shows this much after the trigger begins, and its runs last for ``_WHOLE_S``."""
_WHOLE_S: Final = 440


def _triggered(trigger: _Trigger, rate: float, seconds: int, beyond_s: int = _TIMEOUT_S) -> Storm:
    """The artifact's client sends evenly spaced writes to the primary, which stays the primary."""
    return _simulate(
        _FAULT_AT_S + seconds, beyond_s, paced=True, protocols=["raft"], seed=1, route="leader", retries=4,
        rate=rate * trigger.published_ops / _BASELINE_OPS, election_timeout="10000,11000",
        faults=[f"slow-cpu:leader@{_FAULT_AT_S}+{trigger.seconds},factor={2 / trigger.cpus_left}"],
        options={"*": {"transfer_on_step_down": False}},
    )  # fmt: skip


def osdi(folder: Path) -> None:
    """Fit the load, as the lowest at which experiment b stays overloaded. Then simulate all four at that load."""
    collapse = _TRIGGERS[1]
    rate = 1 + highest(_FITTED_RATES, lambda rate: _triggered(collapse, rate, _FIT_S).came_back)
    while _triggered(collapse, rate, _WHOLE_S).came_back:  # it was only slow to recover
        rate += 1
    storms = [_triggered(each, rate, _WHOLE_S, 5 * _TIMEOUT_S) for each in _TRIGGERS]
    maximum = capacities(**_CLUSTER, protocols=["raft"], route="leader")["raft"]

    stored = [(each.label[0], rate, maximum, *storm) for each, storm in zip(_TRIGGERS, storms, strict=True)]
    write_csv(folder / "osdi.csv", ("experiment", "fitted_rate_ops", "maximum_ops", *Storm._fields), stored)

    words = {True: "recovers", False: "stays overloaded"}
    rows = [
        [each.label, words[each.recovers], words[storm.came_back]]
        for each, storm in zip(_TRIGGERS, storms, strict=True)
    ]
    storm = storms[_TRIGGERS.index(collapse)]
    rows += [
        ["Load, as a share of the maximum", "not stated", f"{100 * rate / maximum:.0f} % (fitted)"],
        ["b. Attempts, as a multiple of the load", "3.2", f"{storm.attempts:.1f}"],
        ["b. Responses within the timeout", "10 %", f"{100 * storm.in_time_share:.0f} %"],
        ["b. Responses at any time", "10 %", f"{100 * storm.answered_share:.0f} %"],
    ]
    replace_block(
        ROOT / "docs/internals/validation.md", "storms", table(["Experiment", "MongoDB", "Simulated Raft"], rows, 3)
    )


if __name__ == "__main__":
    run_parts(__doc__, {"loads": loads, "osdi": osdi}, RESULTS / "storms")
