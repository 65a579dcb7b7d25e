"""The README's account of how far to trust each result. It gives errors as factors: real / simulated."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import combinations
from statistics import mean
from typing import Final

from consensus_bench.experiments.config.scenario import DEFAULT_TOPOLOGY
from consensus_bench.reproduce.report import Reproduction
from consensus_bench.topology import load_topology
from tools.results import etcd_load
from tools.results.accuracy import errors_by_protocol, preset_errors
from tools.results.pages import RESULTS, table

_CLOSE: Final = 0.1
_NEARBY_MS: Final = 40
_PROTOCOLS: Final = ("Multi-Paxos", "Raft", "EPaxos")


def _factors(errors: Iterable[float | None]) -> list[float]:
    return [1 / (1 + error) for error in errors if error is not None]


def factor_range(errors: Iterable[float | None]) -> str:
    """Give the lowest and the highest real value, as multiples of their predictions."""
    factors = _factors(errors)
    return f"{min(factors):.1f} to {max(factors):.1f}"


def close_count(errors: Sequence[float | None]) -> str:
    """Count the predictions that were close. One without a result was not."""
    close = sum(error is not None and abs(error) <= _CLOSE for error in errors)
    return f"{close} of {len(errors)} predictions were within {100 * _CLOSE:.0f} %"


def _nearby_errors() -> list[float]:
    """Compare the default matrix with independent pings, in both directions."""
    default = load_topology(DEFAULT_TOPOLOGY)
    pings = load_topology("aws-2020")
    errors = []
    for a, b in combinations(pings.sites, 2):
        pinged_ms = (pings.rtt(a, b) + pings.rtt(b, a)) / 2
        default_ms = (default.rtt(a, b) + default.rtt(b, a)) / 2
        if pinged_ms < _NEARBY_MS:
            errors.append(default_ms / pinged_ms - 1)
    return errors


def authors_lead(run: Reproduction) -> float:
    """Return by how much EPaxos' mean was below that of Multi-Paxos in its authors' code, at the default load."""
    values = run.of("authors-code")
    paxos_ms = mean(value.published for value in values if value.case == "Paxos, Original")
    epaxos = [value for value in values if value.case == "EPaxos, Original, not blind, 2 % conflicts"]
    [epaxos_ms] = [value.published for value in epaxos if value.measure == "sites_mean_ms"]
    return 1 - epaxos_ms / paxos_ms


def _worst(run: Reproduction, experiment: str, case: str = "") -> str:
    errors = [value.deviation for value in run.of(experiment) if value.case.startswith(case)]
    return f"up to {max(_factors(errors)):.2g}"


def trust_section() -> str:
    """Return the README's table, and its paragraph on EPaxos."""
    run = Reproduction(RESULTS / "reproduce")
    errors = errors_by_protocol()
    leaders = close_count(errors["Raft", "Latency"] + errors["Multi-Paxos", "Latency"])
    throughputs = [error for protocol in _PROTOCOLS for error in errors[protocol, "Throughput"]]
    replicant = _worst(run, "independent-failover", "Multi-Paxos, Replicant")
    summerset = _worst(run, "independent-failover", "EPaxos, Summerset")

    rows = [
        (
            "Latency of Raft and Multi-Paxos",
            "High between distant regions, at moderate load",
            f"{leaders}. Near saturation, Jetpack's Raft took {_worst(run, 'raft-aws-tail')} times as long.",
        ),
        (
            "Latency of EPaxos",
            "Optimistic",
            "In its [authors' code](docs/leaderless.md#real-code-is-slower), the lead in the mean "
            f"shrinks to {100 * authors_lead(run):.0f} %.",
        ),
        (
            "Latency between nearby regions",
            "Fair; use your own pings",
            f"AWS' round trips took {factor_range(_nearby_errors())} times as long.",
        ),
        (
            "Latency within one region",
            "Fair for the mean; do not use the p99",
            f"With busy disks, etcd's mean was {factor_range(etcd_load.errors(etcd_load.ETCD))} times as long. "
            "Real p99s are higher, because we model no process pauses.",
        ),
        (
            "Failover of Raft",
            "Fair",
            f"etcd and hashicorp/raft were down {factor_range(preset_errors()['Failover'])} times as long as their "
            "simulated [presets](docs/options.md#presets).",
        ),
        (
            "Failover of Multi-Paxos and EPaxos",
            "Low: a best case",
            f"Replicant's Multi-Paxos was down {replicant} times as long. "
            f"Under conflicts, Summerset's EPaxos stalled {summerset} times as long, and on all keys.",
        ),
        (
            "Throughput",
            "Low, also for the ranking: CPU costs vary by implementation",
            f"etcd, LogCabin and research code reached {factor_range(throughputs)} times as much.",
        ),
    ]
    epaxos = (
        "No real code validates the findings' improved EPaxos. Other options imitate real EPaxos code; for their "
        f"latency, {close_count(errors['EPaxos', 'Latency'])}."
    )
    header = ("Result", "Trust", "Reality against the simulation")
    return f"{table(header, rows, texts=3)}\n\n{epaxos}"
