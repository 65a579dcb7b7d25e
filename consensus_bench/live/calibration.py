"""Measures this host's fsync time and CPU time per message, and saves them as a hardware profile for the simulator."""

import glob
import math
from collections.abc import Sequence
from pathlib import Path
from statistics import NormalDist, quantiles
from typing import Final

from consensus_bench.contract import ConfigError, PropertyViolated
from consensus_bench.files.output import check_output, writing
from consensus_bench.files.signatures import PROFILE
from consensus_bench.files.toml import to_toml
from consensus_bench.inputs.notices import warn_once
from consensus_bench.live.experiment import describe_host
from consensus_bench.live.run import LiveRun
from consensus_bench.live.scenario import LiveSetup
from consensus_bench.live.wire import Counters
from consensus_bench.scenario.run_list import plan

DEFAULTS: Final = {"protocols": ["raft"], "duration": 10.0}
_MIN_FSYNCS: Final = 10


def calibrate(live: LiveSetup, path: Path) -> dict[str, float]:
    """Run the scenario's protocols (except etcd) live, write the fitted profile to ``path`` and return its values."""
    runs = [run for run in plan(live.simulated) if run.protocol not in live.etcd]
    if not runs or live.simulated.scenario.faults:
        raise ConfigError("--calibrate needs a protocol other than etcd, and no faults")
    check_output(path.parent, glob.escape(path.name), kind=PROFILE)
    polls: list[Counters] = []
    for run in (LiveRun(run.settings) for run in runs):
        for check in run.measure().checks:
            if check.verdict == "violated":
                raise PropertyViolated(check.property, check.detail)
        if run.host.is_busy:
            warn_once("the host was too busy, so the costs may be too high; stop other programs or reduce --clients")
        polls += [poll for member in run.cluster.counters.values() for poll in member]
    costs = fit_costs(polls)
    profile = {"base": "zero", "name": "calibrated", "source": f"live --calibrate on {describe_host()}", **costs}
    with writing(path.parent) as stage:
        (stage / path.name).write_text(to_toml(profile), encoding="utf-8")
    return costs


def fit_costs(polls: Sequence[Counters]) -> dict[str, float]:
    """Fit a profile to replicas' counters. All CPU time outside sending counts as the cost of receiving.

    A log-normal distribution is fitted to the quartiles of the fsync times, so that a few stalls do not distort it.
    """
    fsyncs = [math.log(time_ns / 1e6) for poll in polls for time_ns in poll.fsyncs_ns]
    sent = sum(poll.sent for poll in polls)
    received = sum(poll.received for poll in polls)
    if len(fsyncs) < _MIN_FSYNCS or not sent or not received:
        raise ConfigError(f"--calibrate saw only {len(fsyncs)} fsyncs; increase --duration or the share of writes")
    lower, median, upper = quantiles(fsyncs)
    variance = ((upper - lower) / (2 * NormalDist().inv_cdf(0.75))) ** 2
    send_ns = sum(poll.send_cpu_ns for poll in polls)
    costs = {
        "receive_us": (sum(poll.cpu_ns for poll in polls) - send_ns) / received / 1e3,
        "send_us": send_ns / sent / 1e3,
        "fsync_ms": math.exp(median + variance / 2),
        "fsync_cv": min(10.0, math.sqrt(math.expm1(variance))),
    }
    return {name: round(cost, 3) for name, cost in costs.items()}
