"""Compares the mean latencies of raft-etcd in one region with those of etcd and its library, by the load on the disks.

The part "measure" runs the etcd on the PATH, and delays each sync of its log by so long that the host hardly counts.
The part "simulate" needs Go. The part "render" rewrites the table in docs/internals/validation.md.
"""

import asyncio
import struct
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any, Final

import pandas as pd

from consensus_bench.live.etcd.binary import Binary, find_etcd
from consensus_bench.live.etcd.cluster import EtcdCluster
from consensus_bench.live.etcd.disk import StallableDisk, check_can_stall
from consensus_bench.live.run import LiveRun
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.by_kind import samples_by_kind, summarise_by_kind
from consensus_bench.measure.operations import window_of
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world_state import Settings
from tools.results.pages import RESULTS, ROOT, replace_block, run_parts, table

FOLDER: Final = RESULTS / "etcd-load"
PRESET: Final = "raft-etcd"
LIBRARY: Final = "lib-etcd-raft"
ETCD: Final = "etcd"
_LOADS: Final = (0.3, 1, 2, 4, 10)
"""In writes per fsync time."""
_DELAYED_MS: Final = 500
_FSYNCS_PER_RUN: Final = {_DELAYED_MS: 400, 5: 1200, 1: 1200}
"""The length of a run, by its fsync time in ms."""
_MEANS: Final = {"write": "mean_ms", "read": "read_mean_ms"}
"""The column of each kind of operation."""
_TOLERANCE: Final = 0.15
_POINT: Final = ["fsync_ms", "writes_per_fsync"]
_THREAD_AND_FILE: Final = struct.Struct("8xI20xQ")
"""The fields ``pid`` and ``data.args[0]`` of ``struct seccomp_notif``."""


class _DelayedLog(StallableDisk):
    """Delays the syncs of the write-ahead log, but not those of etcd's database, which the model lacks."""

    def _permit(self, listener: int, notification: bytes) -> None:
        thread, file = _THREAD_AND_FILE.unpack_from(notification)
        with suppress(FileNotFoundError):  # the member has exited
            is_log = Path(f"/proc/{thread}/fd/{file}").readlink().suffix == ".wal"
            delay_s = _DELAYED_MS / 1000 if is_log else 0
            asyncio.get_running_loop().call_later(delay_s, super()._permit, listener, notification)


class _DelayedCluster(EtcdCluster):
    def __init__(self, settings: Settings, sandbox: Sandbox, binary: Binary) -> None:
        super().__init__(settings, sandbox, binary)
        self._disks = [_DelayedLog() for _ in self.members]


class _DelayedRun(LiveRun):
    def _new_cluster(self, sandbox: Sandbox) -> EtcdCluster:
        return _DelayedCluster(self.settings, sandbox, find_etcd(None))


def run_of(protocol: str, fsync_ms: int, load: float) -> Run:
    """Return as many Poisson reads as writes at three members. Delayed syncs are constant, and need longer timeouts."""
    scenario: dict[str, Any] = {
        "protocols": [protocol],
        "sites": ["us-east-1:3"],
        "profile": {"fsync_ms": fsync_ms},
        "workload": {"rate": 2000 * load / fsync_ms, "reads": 0.5, "swaps": 0, "preloaded": False},
        "options": {"*": {"reads": "index"}},
        "seeds": 1,
        "warmup": 0.1 + 10 * fsync_ms / 1000,
        "duration": 0.1 + _FSYNCS_PER_RUN[fsync_ms] * fsync_ms / 1000,
        "client_timeout_ms": 10_000,
        "load_rates": [],
        "conflict_levels": [],
    }
    if fsync_ms == _DELAYED_MS:
        scenario["profile"]["fsync_cv"] = 0
        scenario["options"]["*"] |= {"heartbeat_ms": 2500, "election_timeout_ms": [12_500, 25_000]}
    return plan(prepare(make_scenario(scenario)))[0]


def _row(system: str, fsync_ms: int, load: float, result: Outcome) -> dict[str, Any]:
    if result.numbers is None or any(check.verdict != "holds" for check in result.checks):
        raise SystemExit(f"{system} at {load} writes per fsync: {result.checks}")

    window = window_of(run_of(PRESET, fsync_ms, load).settings)
    kinds = summarise_by_kind([samples_by_kind(result.operations, window, "execute", ["read", "write"])])
    point = {"system": system, "fsync_ms": fsync_ms, "writes_per_fsync": load}
    counts = {f"{kind}s": kinds[kind].count for kind in _MEANS}
    return point | counts | {column: round(kinds[kind].mean_ms, 2) for kind, column in _MEANS.items()}


def _measure(folder: Path) -> None:
    binary = find_etcd(None)
    check_can_stall(binary)
    rows = []
    for load in _LOADS:
        run = _DelayedRun(run_of(PRESET, _DELAYED_MS, load).settings)
        row = _row(ETCD, _DELAYED_MS, load, run.measure())
        rows.append(row | {"version": binary.version, "timer_lag_ms": round(run.host.timer_lag_ms, 1)})
    pd.DataFrame(rows).to_csv(folder / "measured.csv", index=False)


def simulated_row(protocol: str, fsync_ms: int, load: float) -> dict[str, Any]:
    """Simulate one point, and return its row of simulated.csv."""
    return _row(protocol, fsync_ms, load, measure(run_of(protocol, fsync_ms, load)))


def _simulate(folder: Path) -> None:
    points = [(protocol, ms, load) for protocol in (PRESET, LIBRARY) for ms in _FSYNCS_PER_RUN for load in _LOADS]
    rows = [simulated_row(*point) for point in points]
    pd.DataFrame(rows).to_csv(folder / "simulated.csv", index=False)


def means_ms(folder: Path = FOLDER, kind: str = "write") -> pd.DataFrame:
    """Return the mean latencies, with a column for each system and a row for each fsync time and load."""
    runs = pd.concat(pd.read_csv(folder / name) for name in ("measured.csv", "simulated.csv"))
    return runs.pivot_table(index=_POINT, columns="system", values=_MEANS[kind])


def errors(reference: str, folder: Path = FOLDER, kind: str = "write") -> pd.Series:
    """Return the preset's relative errors against ``ETCD`` or ``LIBRARY``, by fsync time and load."""
    means = means_ms(folder, kind)
    return (means[PRESET] / means[reference] - 1).dropna()


def table_of(folder: Path) -> str:
    """Tabulate each reference's mean and the preset's error. Errors beyond the tolerance are bold."""
    references = [(ETCD, _DELAYED_MS), *((LIBRARY, ms) for ms in _FSYNCS_PER_RUN)]
    rows = []
    for kind, (reference, fsync_ms) in product(_MEANS, references):
        means = means_ms(folder, kind)
        decimals = 0 if fsync_ms == _DELAYED_MS else 1
        cells = []
        for load, error in errors(reference, folder, kind).loc[fsync_ms].items():
            cell = f"{means[reference].loc[fsync_ms, load]:,.{decimals}f} ms, {100 * error:+z.0f} %"
            cells.append(cell if abs(error) <= _TOLERANCE else f"**{cell}**")
        rows.append([kind, reference, f"{fsync_ms} ms", *cells])
    return table(["Kind", "Reference", "fsync", f"{_LOADS[0]} writes per fsync", *map(str, _LOADS[1:])], rows, 2)


def _render(folder: Path) -> None:
    replace_block(ROOT / "docs/internals/validation.md", "etcd-load", table_of(folder))


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    run_parts(__doc__, {"measure": _measure, "simulate": _simulate, "render": _render}, FOLDER)
