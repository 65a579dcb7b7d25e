"""Run randomized fault injection on each protocol, and write its summary to results/soak/PROTOCOL.

Interrupted runs resume from results/runs/. The exit status is 1 on a violation.
"""

import argparse
import shutil
import sys
from pathlib import Path
from typing import Final

from consensus_bench.checking.soak.campaign import DEFAULT_RUNS, Soak, run_soak
from consensus_bench.checking.soak.tables import statistic_label
from consensus_bench.folder.latency_tables import read_csv
from tools.results.pages import RESULTS, table

RUNS: Final = dict.fromkeys(("multi-paxos", "raft", "epaxos"), DEFAULT_RUNS)
PAGE: Final = """# Soak of {protocol}

[Randomized fault injection](../../../docs/guide/soak.md) with `consensus-bench soak {protocol} --runs {runs} --seed 1`
([data](summary.csv)). After the faults end, every operation must complete and all live replicas must converge.
Downtime during the faults is not measured.

Each run simulates a random scenario and then {schedules:.0f} *schedules*, which order messages, timeouts and crashes
arbitrarily. It adds a *liveness scenario*, such as a permanent partial partition, if the seed's kind applies to the
protocol.

{totals}

[Faults](../../../docs/reference/faults.md) describes each kind of fault.

{faults}
"""


def render(folder: Path) -> None:
    """Write summary.md from summary.csv."""
    summary = {row["statistic"]: row["value"] for row in read_csv(folder / "summary.csv")}
    protocol = summary.pop("protocol")
    totals = []
    faults = []
    for name, value in summary.items():
        if name.startswith("faults_"):
            faults.append((f"`{name.removeprefix('faults_')}`", f"{int(value):,}"))
        else:
            totals.append((statistic_label(name).capitalize(), f"{float(value):,.0f}"))
    tables = {"totals": table(["Statistic", "Value"], totals), "faults": table(["Fault", "Injections"], faults)}

    runs = int(summary["runs"])
    page = PAGE.format(protocol=protocol, runs=runs, schedules=int(summary["schedules"]) / runs, **tables)
    (folder / "summary.md").write_text(page, encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("protocols", nargs="*", default=tuple(RUNS))
    parser.add_argument("--runs", type=int, help="by default, as many as the committed summary has")
    parser.add_argument("--render", action="store_true", help="only rewrite the pages from the CSV files")
    arguments = parser.parse_args()
    status = 0
    for protocol in arguments.protocols:
        folder = RESULTS / "soak" / protocol
        if not arguments.render:
            runs = RUNS.get(protocol, DEFAULT_RUNS) if arguments.runs is None else arguments.runs
            out = RESULTS / "runs" / "soak" / f"{protocol}-{runs}"
            for failure in run_soak(Soak(protocol=protocol, runs=runs), out).failures:
                print(f"{protocol}: {failure.property}: {failure.detail}; reproduce with: {failure.replay}")
                status = 1
            folder.mkdir(exist_ok=True)
            shutil.copy(out / "summary.csv", folder)
        render(folder)
    return status


if __name__ == "__main__":
    sys.exit(main())
