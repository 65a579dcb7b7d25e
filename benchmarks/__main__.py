"""Measures simulated commits and messages per CPU second.

Each case simulates five AWS regions with jitter, CPU, network and disk costs, and online safety checks. The "ceiling"
is the event rate of SimPy with no model. It is measured before and after each case, because on a shared machine only
rates relative to it are comparable.

Usage: ``python -m benchmarks [--quick] [--json FILE] [CASE...]``.
"""

import argparse
import json
import statistics
import sys
import time
from itertools import cycle, islice
from pathlib import Path
from typing import Any, ClassVar

import msgspec
import simpy

from benchmarks.cases import CASES, world_of
from consensus_bench.simulation.randomness import plain_stream


class SlimEvent(msgspec.Struct, gc=False):
    """The smallest event that ``Environment.step`` accepts."""

    callbacks: Any
    _ok: ClassVar[bool] = True


def ceiling(events: int) -> float:
    """Return bare SimPy's events per second, with 500 events pending that each schedule one successor."""
    env: Any = simpy.Environment()
    rng = plain_stream(1, "ceiling")
    delays = islice(cycle([rng.randrange(1, 1_000_000) for _ in range(1009)]), events + 500)
    schedule = env.schedule

    def fire(_event: Any) -> None:
        for delay in islice(delays, 1):
            schedule(SlimEvent(callbacks), 1, delay)

    callbacks = (fire,)
    for delay in islice(delays, 500):
        schedule(SlimEvent(callbacks), 1, delay)
    start = time.process_time()
    env.run()
    return events / (time.process_time() - start)


def measure(name: str, commits: int) -> dict[str, float]:
    """Run one case for about ``commits`` operations and measure its CPU time."""
    world = world_of(CASES[name], commits)
    start = time.process_time()
    world.run()
    seconds = time.process_time() - start
    done = len(world.operations)
    messages = sum(m.counters().sent for m in world.machines) + done  # plus one client request per operation
    world.close()
    return {"commits": done, "messages": messages, "seconds": seconds}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("cases", nargs="*", help=f"any of {', '.join(CASES)}".replace("%", "%%"))
    parser.add_argument("--quick", action="store_true", help="a quarter of the operations, one round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--json", type=Path, help="also write the results to this file")
    arguments = parser.parse_args()
    names = arguments.cases or list(CASES)
    unknown = [n for n in names if n not in CASES]
    if unknown:
        sys.exit(f"unknown case {unknown[0]}: choose from {', '.join(CASES)}")
    rounds = 1 if arguments.quick else arguments.rounds
    rows = []
    print(f"{'case':34} {'commits/s':>10} {'messages/s':>11} {'ceiling/s':>10} {'messages/ceiling':>17}")
    for name in names:
        results = []
        for _ in range(rounds):
            before = ceiling(300_000)
            result = measure(name, CASES[name].commits // (4 if arguments.quick else 1))
            result["ceiling"] = (before + ceiling(300_000)) / 2
            result["ratio"] = result["messages"] / result["seconds"] / result["ceiling"]
            results.append(result)
        middle = sorted(results, key=lambda r: r["ratio"])[len(results) // 2]
        row = {
            "case": name,
            "commits_per_s": middle["commits"] / middle["seconds"],
            "messages_per_s": middle["messages"] / middle["seconds"],
            "ceiling_per_s": middle["ceiling"],
            "ratio": statistics.median(r["ratio"] for r in results),
            "commits_per_s_at_1.14M": middle["commits"] / middle["seconds"] / middle["ceiling"] * 1.14e6,
        }
        rows.append(row)
        print(
            f"{name:34} {row['commits_per_s']:10,.0f} {row['messages_per_s']:11,.0f} {row['ceiling_per_s']:10,.0f}"
            f" {row['ratio']:17.3f}   {row['commits_per_s_at_1.14M']:,.0f} commits/s normalized to 1.14 M events/s",
            flush=True,
        )
    if arguments.json:
        arguments.json.write_bytes(msgspec.json.format(json.dumps(rows).encode(), indent=1) + b"\n")


if __name__ == "__main__":
    main()
