"""Compares how a real etcd and ``raft-etcd`` react to a stall of the leader's disk. live.py runs the trials."""

from math import comb
from pathlib import Path
from typing import Final

import pandas as pd

from consensus_bench.folder.latency_tables import ALL
from consensus_bench.simulation.faults.parsing import parse_fault
from tools.results.pages import table

TIMEOUTS_MS: Final = (500, 1000)
_STALLS: Final = (0.7, 1.0, 1.3, 1.6, 2.2)
"""In election timeouts."""
_AT_S: Final = 0.5
_DOWNTIME_TOLERANCE: Final = 0.15
_TAIL: Final = 0.025
"""The probability on each side of a 95 % interval."""


def flags(timeout_ms: int) -> tuple[str, ...]:
    """Return the lines of flags for one election timeout."""
    faults = [f"--fault stalling-disk:leader@{_AT_S}+{stall * timeout_ms / 1000:g}" for stall in _STALLS]
    return (
        "--protocols etcd --topology aws-2025 --sites us-east-1:3 --rate 7 --client-timeout 1000 --runs 20 --jobs 3",
        f"--election-timeout {timeout_ms},{2 * timeout_ms} --heartbeat {timeout_ms // 10} --warmup 0.25 --at {_AT_S} "
        f"--duration {_AT_S + 4 * timeout_ms / 1000 + 0.5:g}",
        " ".join(faults[:3]),
        " ".join(faults[3:]),
    )


def trials_of(run: Path, timeout_ms: int) -> pd.DataFrame:
    """Return the measured and the simulated trials of a live folder."""
    sides = {"measured": run, "simulated": run / "simulated"}
    trials = pd.concat(pd.read_csv(folder / "failover.csv").assign(side=side) for side, folder in sides.items())
    trials = trials[trials["site"] == ALL]
    stall_ms = [parse_fault(fault).time_ns("duration") // 1_000_000 for fault in trials["fault"]]
    trials = trials.assign(timeout_ms=timeout_ms, stall_ms=stall_ms).sort_values(["side", "stall_ms", "seed"])
    return trials[["timeout_ms", "stall_ms", "side", "seed", "leader_changes", "unavailable_ms"]].round(1)


def points(folder: Path) -> pd.DataFrame:
    """Return a row for each timeout and stall, with the share of new leaders and the mean downtime of both sides."""
    trials = pd.concat(map(pd.read_csv, folder.glob("stalls-*.csv")))
    rows = []
    for (timeout_ms, stall_ms), own in trials.groupby(["timeout_ms", "stall_ms"]):
        measured, simulated = (own[own["side"] == side] for side in ("measured", "simulated"))
        changes = int((measured["leader_changes"] > 0).sum())
        low, high = share_interval(changes, len(measured))
        measured_ms = measured["unavailable_ms"].mean()
        simulated_ms = simulated["unavailable_ms"].mean()
        rows.append({
            "timeout_ms": timeout_ms, "stall_ms": stall_ms, "share": changes / len(measured), "low": low, "high": high,
            "simulated_share": (simulated["leader_changes"] > 0).mean(), "measured_ms": measured_ms,
            "simulated_ms": simulated_ms, "deviation": simulated_ms / measured_ms - 1,
        })  # fmt: skip
    found = pd.DataFrame(rows)
    return found.assign(
        share_agrees=found["simulated_share"].between(found["low"], found["high"]),
        downtime_agrees=found["deviation"].abs() <= _DOWNTIME_TOLERANCE,
    )


def share_interval(count: int, trials: int) -> tuple[float, float]:
    """Return the exact (Clopper-Pearson) 95 % interval of a share, to a thousandth."""

    def chance(counts: range, share: float) -> float:
        return sum(comb(trials, k) * share**k * (1 - share) ** (trials - k) for k in counts)

    shares = [step / 1000 for step in range(1001)]
    at_most = range(count + 1)
    at_least = range(count, trials + 1)
    plausible = [share for share in shares if min(chance(at_most, share), chance(at_least, share)) >= _TAIL]
    return plausible[0], plausible[-1]


def table_of(folder: Path, timeout_ms: int) -> str:
    """Return the table of one election timeout. Values beyond the tolerance are bold."""
    cells = []
    for point in points(folder).query(f"timeout_ms == {timeout_ms}").to_dict("records"):
        share = f"{100 * point['simulated_share']:.0f}"
        deviation = f"{100 * point['deviation']:+.1f} %"
        cells.append([
            f"{point['stall_ms']:,}", share if point["share_agrees"] else f"**{share}**",
            f"{100 * point['share']:.0f} ({100 * point['low']:.0f} to {100 * point['high']:.0f})",
            f"{point['simulated_ms']:,.0f}", f"{point['measured_ms']:,.0f}",
            deviation if point["downtime_agrees"] else f"**{deviation}**",
        ])  # fmt: skip
    columns = ["Stall, ms", "New leader: simulated, %", "Measured, %", "Downtime: simulated, ms", "Measured, ms"]
    return table([*columns, "Deviation"], cells)


def summary_rows(folder: Path) -> list[list[str]]:
    """Return the rows of the manual's summary, if the stalls have been measured."""
    if not any(folder.glob("stalls-*.csv")):
        return []
    found = points(folder)
    gaps = 100 * (found["simulated_share"] - found["share"])
    errors = 100 * found["deviation"]
    return [
        [
            "etcd's leader changes under disk stalls",
            f"{gaps.min():+.0f} to {gaps.max():+.0f} points",
            f"{found['share_agrees'].sum()} of {len(found)}",
        ],
        [
            "etcd's downtime under disk stalls",
            f"{errors.min():+.1f} to {errors.max():+.1f} %",
            f"{found['downtime_agrees'].sum()} of {len(found)}",
        ],
    ]
