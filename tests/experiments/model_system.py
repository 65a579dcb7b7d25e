"""An analytical stand-in for the simulator, with round numbers and known limits."""

from math import ceil, inf
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from consensus_bench.experiments.throughput.prober import KEY_CHECK
from consensus_bench.measure.metrics.backlog import Backlog
from consensus_bench.measure.metrics.lag import Lag
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.measure.outcome import Numbers, Outcome
from consensus_bench.measure.probes import Probe
from consensus_bench.measure.steady_state import Service
from consensus_bench.simulation.fault_free_world import Usage

ROUND = {
    "topology": str(Path(__file__).with_name("round_numbers.csv")), "sites": ["A", "B", "C"], "leader": "A",
    "protocols": ["raft"], "profile": {"base": "zero", "receive_us": 50, "execute_us": 10}, "jitter": "none",
    "seeds": 1, "jobs": 1,
}  # fmt: skip
"""The RTTs are 20 (A-B), 60 (A-C) and 80 ms (B-C). A write takes 160 µs of the leader's CPU, for 6,250 ops/s."""
FOUR_SITES = {"sites": ["A", "B", "C", "D"], "client_sites": ["A", "B", "C"]}
LATENCY_MS = 50


def probe(offered, served=None, cpu=0.0, *, p99_ms=4 * LATENCY_MS, slowdown=1, starves=False, **usage):
    """The first replica has the given usage, and spends 80 % of its CPU on messages. The others use half as much."""
    served = offered if served is None else served
    commits = round(served)
    first = Usage(cpu, 0, 0, 3 * commits, 2 * commits, 300 * commits, 0, message_cpu=0.8 * cpu)
    other = Usage(cpu / 2, 0, 0, commits, commits, 100 * commits, 0)
    latency = Latencies(commits, LATENCY_MS, p95_ms=3 * LATENCY_MS, p99_ms=p99_ms)
    numbers = Numbers(commits, served, latency, latency, None, [replace(first, **usage), other, other], {}, [(0, 0)])
    return Probe(
        slowdown, replace(numbers, backlog=Backlog(offered, served, served < offered, starves), lags=[Lag(0)] * 3)
    )


class Model(NamedTuple):
    """The CPU and the window limit its throughput. Slowed machines do not scale the other limits."""

    limit_ops: float = inf
    key_ops: float = inf
    livelock_ops: float = inf
    lag_ops: float = inf
    overloaded_share: float = 1.0
    """An overloaded CPU serves only this share of its capacity."""

    def __call__(self, run):
        settings = run.settings
        rate = settings.workload.rate
        cost_us = settings.profile.execute_us + 3 * settings.profile.receive_us / settings.options.get("batch_size", 1)
        served = min(rate, self.limit_ops, settings.options.get("window", inf) / (LATENCY_MS / 1000))
        cpu = served * cost_us / 1e6
        if cpu > 1:
            served *= self.overloaded_share / cpu
        is_one_key = settings.workload.keys == "conflict" and settings.workload.conflict == 100
        collapse_ops = self.key_ops if is_one_key else self.livelock_ops
        if rate > collapse_ops:
            served, cpu = collapse_ops / 5, 0.1

        numbers = probe(rate, served, cpu, p99_ms=4 * LATENCY_MS / max(1 - cpu, 0.01)).numbers
        numbers = replace(numbers, lags=[Lag(0), Lag(0), Lag(0, rate > self.lag_ops)])
        if numbers.execute.p99_ms >= settings.client_timeout_ms:
            numbers = replace(numbers, retried=ceil(numbers.commits / 100))
        if run.lead_in:  # the fault has taken the first site, and its leadership
            numbers = replace(numbers, service=Service((1, 2), (0,), 700), elections=[(0, 0), (1, 1)])
        return Outcome([], numbers)


def run_line(run):
    """What a planned run simulates, and for how long."""
    s = run.settings
    values = [
        run.name,
        run.purpose,
        f"{s.workload.rate:.6g}/s",
        f"{s.warmup_s:.6g}-{s.duration_s:.6g}+{s.drain_s:.6g} s",
    ]
    values += [f"{s.profile.receive_us:.4g} us", s.route, *(f"{f.kind}@{f.at}+{f.duration}" for f in s.faults)]
    options = ("batch_size", "batch_ms", "window", "heartbeat_ms", "thrifty")
    values += [f"{name}={s.options[name]:.6g}" for name in options if name in s.options]
    if run.lead_in:
        values += [f"light={run.lead_in.rate:g}/s until={run.lead_in.until_s:.6g} silent={run.lead_in.silent}"]
        values += [f"timeout={s.client_timeout_ms:g}"]
    if run.row == KEY_CHECK:
        values += [f"{name}={getattr(s.workload, name):.3g}" for name in ("conflict", "reads", "swaps", "size")]
    return " ".join(values) + (f" weight={run.weight:.4g}" if run.weight else "")
