"""Counts executed bytecodes per commit, in total and by function: ``python -m benchmarks.steps [CASE]``.

The counts are deterministic and track CPU time closely. They need the SimPy engine.
"""

import sys
from collections import Counter
from types import CodeType, FrameType
from typing import Any

from msgspec.structs import replace

from benchmarks.cases import CASES, world_of

COMMITS = 400
SHOWN = 25
"""The number of functions listed."""


def steps_of(case: str) -> tuple[int, Counter[CodeType]]:
    """Return the number of operations in a short run, and the bytecodes executed by each function."""
    world = world_of(replace(CASES[case], clients=10), COMMITS)
    steps: Counter[CodeType] = Counter()

    def count(frame: FrameType, event: str, _: Any) -> Any:
        frame.f_trace_opcodes = True
        frame.f_trace_lines = False
        steps[frame.f_code] += event == "opcode"
        return count

    sys.settrace(count)
    world.run()
    sys.settrace(None)
    return len(world.operations), steps


def main() -> None:
    commits, steps = steps_of(sys.argv[1] if sys.argv[1:] else "raft")
    print(f"{steps.total() / commits:8,.0f} bytecodes per commit")
    for code, number in steps.most_common(SHOWN):
        print(f"{number / commits:8,.0f} {code.co_qualname}")


if __name__ == "__main__":
    main()
