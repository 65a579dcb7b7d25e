"""Generate results/hashicorp: ``raft-hashicorp`` against hashicorp/raft.

The library runs in the Go program in tools/hashicorp. Only ``measure`` needs Go.
"""

import argparse
import csv
import json
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

import numpy as np

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.operations import Operations, window_of
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from tools.results.pages import RESULTS, ROOT, replace_block, table

FOLDER: Final = RESULTS / "hashicorp"
PROGRAM: Final = ROOT / "tools" / "hashicorp"
TRIAL_RATE: Final = 5.0
LIBRARY_TRIALS: Final = 600
SIMULATED_TRIALS: Final = 300
WARMUP_S: Final = 3.0
WRITES_PER_SITE: Final = 30
LATENCY_RUNS: Final = 30
"""Latency needs many short runs, because it depends on the spacing of the two messages in flight, which persists."""

MATRICES: Final[dict[str, tuple[float, ...]]] = {
    "near": (15.5, 16.5, 28),
    "three": (60, 80, 130),
    "five": (30, 70, 100, 160, 60, 120, 140, 130, 100, 150),
    "far": (180, 240, 210),
    "blind-three": (42, 95, 118),
    "blind-five": (110, 22, 145, 68, 125, 205, 84, 152, 77, 186),
}
"""Round-trip times in ms between the sites a-b, a-c, ..., b-c, ... Site a has the first leader."""
BLIND: Final = ("blind-three", "blind-five")
"""These matrices were first run after the model was finished."""

Figures = dict[str, float]


class Case(NamedTuple):
    """One measurement: downtime with a ``fault``, throughput with ``clients`` per site, and otherwise latency.

    ``rate`` is in writes per second and site, and ``timeout_ms`` is the minimum election timeout.
    """

    matrix: str
    timeout_ms: float = 1000
    fault: str = ""
    rate: float = 0
    clients: int = 0

    @property
    def name(self) -> str:
        load = f"{self.clients} clients" if self.clients else f"{self.rate:g}/s"
        return f"{self.matrix} {self.timeout_ms:g} ms {self.fault or load}"

    @property
    def seconds(self) -> float:
        return 5.0 if self.clients else max(2.0, WRITES_PER_SITE / self.rate)

    def runs(self, with_fault: int) -> int:
        return with_fault if self.fault else 1 if self.clients else LATENCY_RUNS


def _cases_of(matrix: str, *faults: tuple[str, float]) -> list[Case]:
    loads = [Case(matrix, rate=0.5), Case(matrix, rate=10), Case(matrix, rate=50), Case(matrix, clients=200)]
    return [*(Case(matrix, timeout_ms, fault, TRIAL_RATE) for fault, timeout_ms in faults), *loads]


CASES: Final = (
    *_cases_of("near", ("crash-leader", 1000)),
    *_cases_of("three", ("crash-leader", 1000), ("deaf-leader", 1000)),
    *_cases_of("five", ("pause-leader", 1000)),
    *_cases_of("far", ("crash-leader", 1000)),
    *_cases_of("blind-three", ("crash-leader", 5000), ("pause-leader", 500)),
    *_cases_of("blind-five", ("crash-leader", 700), ("pause-leader", 2000)),
)


def _sites(rtts_ms: Sequence[float]) -> str:
    size = next(size for size in range(2, 27) if size * (size - 1) // 2 == len(rtts_ms))
    return "abcdefghijklmnopqrstuvwxyz"[:size]


def _downtimes(samples_ms: Sequence[float]) -> Figures:
    return {f"downtime p{percent}": float(np.percentile(samples_ms, percent)) for percent in (50, 90)}


def _latencies(samples_ms: Iterable[Any], sites: str) -> Figures:
    return {f"latency {site}": float(np.median(each)) for site, each in zip(sites, samples_ms, strict=True)}


def library(case: Case, binary: Path) -> Figures:
    """Run hashicorp/raft."""
    sites = _sites(MATRICES[case.matrix])
    rtt_ms = np.zeros((len(sites), len(sites)))
    rtt_ms[np.triu_indices(len(sites), 1)] = MATRICES[case.matrix]
    request = case._asdict() | {"rtt_ms": (rtt_ms + rtt_ms.T).tolist(), "seconds": case.seconds}
    request["trials"] = case.runs(LIBRARY_TRIALS)
    out = binary.with_name("result.json")
    subprocess.run([binary, "-out", out], input=json.dumps(request), text=True, check=True, stdout=subprocess.DEVNULL)
    found = json.loads(out.read_text(encoding="utf-8"))
    if case.fault:
        return _downtimes(found["downtimes_ms"])
    if case.clients:
        return {"throughput": sum(map(len, found["latencies_ms"])) / case.seconds}
    return _latencies(found["latencies_ms"], sites)


def simulated(case: Case, runs: int = SIMULATED_TRIALS) -> Figures:
    """Simulate ``raft-hashicorp`` with the default profile, and with clients beside their servers as in the library."""
    sites = _sites(MATRICES[case.matrix])
    low = case.timeout_ms
    with TemporaryDirectory() as folder:
        links = zip(combinations(sites, 2), MATRICES[case.matrix], strict=True)
        path = Path(folder) / "matrix.csv"
        path.write_text("source,destination,rtt_ms\n" + "".join(f"{a},{b},{ms}\n" for (a, b), ms in links), "utf-8")
        load = {"clients": case.clients} if case.clients else {"rate": case.rate * len(sites)}
        scenario = {
            "topology": str(path),
            "sites": list(sites),
            "leader": "a",
            "protocols": ["raft-hashicorp"],
            "options": {"*": {"heartbeat_ms": low / 10, "election_timeout_ms": [low, 2 * low]}},
            "workload": load,
            "jitter": "none",
            "local_rtt_ms": 0.0,
        }
        return _failover(case, scenario, runs) if case.fault else _steady(case, scenario, case.runs(runs))


def _failover(case: Case, scenario: dict[str, Any], runs: int) -> Figures:
    timeout_s = case.timeout_ms / 1000
    at_s = 2 + timeout_s
    timing = {"warmup": 1.0, "at": at_s, "duration": at_s + 2 + 7 * timeout_s}
    samples_ms = []
    for trial in trials(prepare_failover({**scenario, **timing, "faults": [case.fault], "seeds": runs})):
        result = run_trial(trial)
        assert result.impact is not None, result.verdict
        samples_ms.append(max(downtime_of(result.impact.outages[site]) for site in trial.sites[1:]))
    return _downtimes(samples_ms)


def _steady(case: Case, scenario: dict[str, Any], runs: int) -> Figures:
    timing = {"warmup": WARMUP_S, "duration": WARMUP_S + case.seconds, "load_rates": "off", "conflict_levels": "off"}
    sites = _sites(MATRICES[case.matrix])
    samples = []
    for seed in range(1, runs + 1):
        run = plan(prepare(make_scenario({**scenario, **timing, "seeds": [seed]})))[0]
        result = measure(run)
        operations = result.operations
        assert not result.violated, result
        if case.clients:
            return {"throughput": operations.throughput(window_of(run.settings))}
        samples.append(operations.measured(window_of(run.settings)))
    by_site = Operations.joined(samples).by_site(sites).values()
    return _latencies((each.latency_ns / NS_PER_MS for each in by_site), sites)


def read(name: str) -> dict[str, Figures]:
    """Return the committed figures of "library" or "simulated", by the name of their case."""
    found: dict[str, Figures] = {}
    with (FOLDER / f"{name}.csv").open(encoding="utf-8", newline="") as file:
        for row in csv.DictReader(file):
            found.setdefault(row["case"], {})[row["figure"]] = float(row["value"])
    return found


def _save(name: str, case: Case, figures: Figures) -> None:
    print(name, case.name, {figure: round(value, 1) for figure, value in figures.items()}, flush=True)
    path = FOLDER / f"{name}.csv"
    found = (read(name) if path.exists() else {}) | {case.name: figures}
    kept = [each.name for each in CASES if each.name in found]
    lines = [f"{each},{figure},{value:.1f}\n" for each in kept for figure, value in found[each].items()]
    FOLDER.mkdir(exist_ok=True)
    path.write_text("case,figure,value\n" + "".join(lines), encoding="utf-8")


def errors(cases: Iterable[Case]) -> list[float]:
    """Return the relative error of each committed figure of ``cases``."""
    real = read("library")
    model = read("simulated")
    return [model[case.name][figure] / value - 1 for case in cases for figure, value in real[case.name].items()]


def _percent(error: float) -> str:
    return f"{round(100 * error):+d} %".replace("+0", "0")


def _matrix_cells(matrix: str) -> list[str]:
    rtts_ms = MATRICES[matrix]
    return [
        f"{len(_sites(rtts_ms))} sites, {min(rtts_ms):g} to {max(rtts_ms):g} ms",
        "yes" if matrix in BLIND else "no",
    ]


def tables() -> Mapping[str, str]:
    """Return the tables of results/hashicorp/hashicorp.md, by the name of their block."""
    real = read("library")
    downtime = []
    load = []
    for case in (case for case in CASES if case.fault):
        pairs = zip(real[case.name].values(), errors([case]), strict=True)
        cells = [cell for ms, error in pairs for cell in (f"{ms / 1000:.2f} s", _percent(error))]
        downtime.append([*_matrix_cells(case.matrix), f"`{case.fault}`", f"{case.timeout_ms / 1000:g} s", *cells])
    for matrix in MATRICES:
        *open_loops, closed_loop = _cases_of(matrix)
        worst = [_percent(max(errors([case]), key=abs)) for case in (*open_loops, closed_loop)]
        load.append([*_matrix_cells(matrix), *worst[:-1], f"{real[closed_loop.name]['throughput']:,.0f}/s", worst[-1]])
    where = ("Round trips", "Blind")
    return {
        "downtime": table((*where, "Fault", "T", "Median", "Error", "p90", "Error"), downtime, texts=3),
        "load": table((*where, "Latency error: 0.5/s", "10/s", "50/s", "Throughput", "Error"), load, texts=2),
    }


def main() -> None:
    """Run the parts that the command line names, and rewrite the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=("measure", "simulate", "render"), help="default: all")
    parser.add_argument("--only", default="", metavar="TEXT", help="run the cases whose name contains TEXT")
    given = parser.parse_args()
    cases = [case for case in CASES if given.only in case.name]
    if given.part in (None, "measure"):
        with TemporaryDirectory() as folder:
            binary = Path(folder) / "reference"
            subprocess.run(["go", "test", "-c", "-o", binary, "."], cwd=PROGRAM, check=True)
            for case in cases:
                _save("library", case, library(case, binary))
    if given.part in (None, "simulate"):
        for case in cases:
            _save("simulated", case, simulated(case))
    if given.part in (None, "render"):
        for name, text in tables().items():
            replace_block(RESULTS / "hashicorp/hashicorp.md", name, text)


if __name__ == "__main__":
    main()
