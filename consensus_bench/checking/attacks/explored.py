"""Model-checks a deliberately broken protocol (an *attack*) to find a shortest counterexample within small bounds.

As a *control*, the correct protocol is model-checked within the same bounds, up to the depth of the counterexample. The
counterexample's schedule is then replayed on the correct protocol.
"""

from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks.attack import HOLDS, UNDECIDED, Finding, finding_of
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import EXTENT_LABELS, Report, explore
from consensus_bench.checking.explorer.properties import property_label
from consensus_bench.checking.harness.events import event_of
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.shrinking import run_possible
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.contract.registry import find_protocol, make_options

NO_PRE_VOTE: Final[dict[str, Any]] = {"pre_vote": False, "check_quorum": False}
"""Disables PreVote and CheckQuorum, so that an election timeout starts an election immediately, as in the papers."""


class Explored(msgspec.Struct, frozen=True, kw_only=True):
    """Model-checks the broken variant ``unsafe`` and the correct protocol ``safe`` within ``bounds``.

    ``settings`` apply to both, and ``unsafe_settings`` only to the variant.
    """

    unsafe: str
    safe: str
    bounds: Bounds
    settings: dict[str, Any] = {}
    unsafe_settings: dict[str, Any] = {}

    def attack(self) -> Finding:
        """Model-check the broken variant."""
        return _finding(explore(self.unsafe, self.bounds, {**self.settings, **self.unsafe_settings}))

    def control(self, attacked: Finding) -> Finding:
        """Model-check the correct protocol to the depth of the counterexample, then replay its schedule."""
        found = _finding(explore(self.safe, msgspec.structs.replace(self.bounds, depth=attacked.steps), self.settings))
        if found.verdict != HOLDS or attacked.trace is None:
            return found
        same = same_schedule(attacked.trace, self.safe, self.settings)
        if same.verdict != HOLDS:
            return same
        return found.with_detail(found.explanation + "; " + same.explanation, trace=same.trace)


def _finding(report: Report) -> Finding:
    if report.trace is not None:
        return finding_of(report.trace)
    if report.extent == "closed":
        if report.missing:
            return Finding(verdict=UNDECIDED, detail=f"never reached: {', '.join(map(property_label, report.missing))}")
        return Finding(verdict=HOLDS, detail=f"checked safety only, in all {report.states:,} states within the bounds")
    if report.extent == "depth bound":
        covered = f"all executions of up to {report.depth} steps ({report.states:,} states)"
        return Finding(verdict=HOLDS, detail=f"checked safety only, in {covered}")
    reason = EXTENT_LABELS.get(report.extent, report.extent)
    return Finding(verdict=UNDECIDED, detail=f"the search stopped after {report.states:,} states ({reason})")


def same_schedule(trace: Trace, spec: str, settings: dict[str, Any]) -> Finding:
    """Replay the schedule of ``trace`` on another protocol.

    Steps that are not enabled there, such as the delivery of a message that it never sends, are skipped.
    """
    protocol = find_protocol(spec)
    execution = Execution(protocol, make_options(protocol, settings, trace.replicas), trace.cluster, trace.commands)
    execution.start()
    steps = [step for step in trace.steps if step.kind not in ("start", "restart") and not step.own]
    attacked = find_protocol(trace.protocol)
    taken = run_possible(execution, [event_of(trace, step, attacked) for step in steps])
    return finding_of(
        execution.trace(spec, settings, execution.violation),
        f"replaying the counterexample causes no violation ({len(taken)} of its {len(steps)} steps are still possible)",
    )
