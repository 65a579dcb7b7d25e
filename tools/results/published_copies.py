"""Simulates the copies of 1 GB whose times others have published, and rewrites their table in the manual."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import pandas as pd

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from tools.results.pages import RESULTS, ROOT, replace_block, run_parts, table

FOLDER: Final = RESULTS / "published-copies"
PUBLISHED: Final[dict[str, tuple[str, dict[str, Any]]]] = {
    "etcd, with a disk of 100 MB/s": (
        "[Within 15 s](https://etcd.io/docs/v3.4/op-guide/hardware/), as a guideline",
        {"profile": {"disk_mbps": 800}},
    ),
    "Zeebe of 2018, on one machine": ("[About 20 s](https://github.com/camunda/camunda/issues/938)", {}),
    "Zeebe of 2024, with a round trip of 100 ms": (
        "[Up to 120 s](https://github.com/camunda/camunda/issues/16768)",
        {"zone_rtt_ms": 100},
    ),
}
"""Each published time for 1 GB, with the settings that its source states."""


def simulated_s(state_bytes: int, settings: Mapping[str, Any]) -> float:
    """Return how long an empty member of ``raft-etcd`` takes to catch up, in one region and nearly without load."""
    scenario = {
        "protocols": ["raft-etcd"],
        "sites": ["us-east-1:3"],
        "state_size": state_bytes,
        "workload": {"rate": 5},
        "faults": ["crash:follower@2+1,disk=lose"],
        "duration": 5,
        "at": 2,
        "settle": 1,
        "seeds": 1,
    }
    [trial] = trials(prepare_failover({**scenario, **settings}))
    impact = run_trial(trial).impact
    assert impact is not None and impact.catch_up is not None and impact.catch_up.is_complete
    return impact.catch_up.ms / 1000


def _simulate(folder: Path) -> None:
    published = [(case, simulated_s(10**9, settings)) for case, (_, settings) in PUBLISHED.items()]
    pd.DataFrame(published, columns=["case", "simulated_s"]).to_csv(folder / "published.csv", index=False)


def published_table(folder: Path) -> str:
    """Tabulate the published times beside the simulated ones."""
    rows = pd.read_csv(folder / "published.csv").itertuples(index=False)
    cells = [(case, PUBLISHED[case][0], f"{seconds:.0f} s") for case, seconds in rows]
    return table(["Copying 1 GB", "Published", "`raft-etcd`"], cells, 2)


def _render(folder: Path) -> None:
    replace_block(ROOT / "docs/internals/validation.md", "published-copies", published_table(folder))


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    run_parts(__doc__, {"simulate": _simulate, "render": _render}, FOLDER)
