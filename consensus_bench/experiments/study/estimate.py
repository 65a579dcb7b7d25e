"""Estimates a study's running time and disk use before it starts."""

import time
from bisect import bisect_left
from itertools import accumulate
from typing import Final

import msgspec

from consensus_bench.experiments.study.parts import Part, shortened
from consensus_bench.experiments.study.spec import FIXED_OPERATIONS, Study, result_of
from consensus_bench.lab.time_estimate import LONG_S, running_time

BLOCK_BYTES: Final = 4096
"""The assumed file system block size, for estimating disk use."""


def estimate_costs(runs: list[Part]) -> tuple[list[Part], int]:
    """Return ``runs`` with each ``weight`` set to the estimated seconds, and the estimated bytes on disk per result.

    Two runs of each protocol are shortened and timed. With the protocol's runs sorted by weight, they are the runs at
    which the cumulative weight reaches 25 % and 75 % of the total.
    """
    _time_sample(runs[0])  # warm up, so that imports do not distort the timings
    seconds_per_weight: dict[str, float] = {}
    largest = 0
    for protocol in dict.fromkeys(run.protocol for run in runs):
        protocol_runs = sorted((run for run in runs if run.protocol == protocol), key=lambda run: run.weight)
        cumulative = list(accumulate(run.weight for run in protocol_runs))
        samples = [
            _time_sample(protocol_runs[bisect_left(cumulative, share * cumulative[-1])]) for share in (0.25, 0.75)
        ]
        seconds_per_weight[protocol] = sum(seconds for seconds, _ in samples) / len(samples)
        largest = max(largest, *(size for _, size in samples))
    timed = [msgspec.structs.replace(run, weight=run.weight * seconds_per_weight[run.protocol]) for run in runs]
    return timed, -(-largest // BLOCK_BYTES) * BLOCK_BYTES


def _time_sample(run: Part) -> tuple[float, int]:
    """Execute a shortened ``run``, and return the seconds per unit of weight and the result's size in bytes."""
    work = shortened(run)
    started = time.perf_counter()
    result = result_of(work)
    seconds = time.perf_counter() - started
    return seconds / (FIXED_OPERATIONS + work.weight), len(msgspec.msgpack.encode(result))


def plan_text(study: Study, runs: list[Part], todo: list[Part], jobs: int, result_bytes: int) -> str:
    """Describe the number of ``runs``, and the estimated time and disk space for those that are left ``todo``."""
    part = f"{len(runs):,} of {len(study.runs):,} runs" if len(runs) < len(study.runs) else f"{len(runs):,} runs"
    before = f", {len(runs) - len(todo):,} already finished" if len(todo) < len(runs) else ""
    grid = f"{len(study.points)} combination{'s' * (len(study.points) > 1)} of {', '.join(study.points[0][0])}"
    seconds = sum(run.weight for run in todo) / jobs
    prefix = "at least " if study.data.get("precision") else ""
    costs = f"{running_time(seconds, jobs)}, {_size(len(todo) * result_bytes)} on disk"

    seeds = len({run.seed for run in study.runs.values()})
    may_shorten = seconds >= LONG_S and seeds > 1 and not before  # a folder cannot drop its finished runs
    advice = f"; to shorten it, give --runs a number below {seeds}" if may_shorten else ""
    return f"{prefix}{part} ({grid}){before}: {costs}{advice}"


def _size(count: int) -> str:
    """Format an approximate number of bytes."""
    return f"about {count / 1e9:.1f} GB" if count >= 1e9 else f"about {max(1, round(count / 1e6))} MB"
