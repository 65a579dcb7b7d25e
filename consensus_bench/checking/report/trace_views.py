"""The scenes of a broken variant, of a stored trace, which is also replayed, and of a correct run."""

from pathlib import Path

from consensus_bench.checking.attacks.attack import Attack
from consensus_bench.checking.attacks.registry import ATTACKS, run_extra_check
from consensus_bench.checking.harness.lesson import correct_run
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import Trace, read_trace
from consensus_bench.checking.report.missing_rule import mark_missing_rule
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.report.formatting import display_name, plural
from consensus_bench.report.player.scene import Scene


def attack_scene(attack: Attack, trace: Trace) -> Scene:
    """Show an execution of a broken variant, with the variant's walkthrough if that is about this execution."""
    return mark_missing_rule(_told(attack, trace), trace, attack)


def _told(attack: Attack, trace: Trace) -> Scene:
    subtitle = f"{display_name(attack.protocol)} without the assumption that {attack.assumption}."
    scene = trace_scene(trace, attack.name, subtitle, attack.story)
    [panel] = scene.panels
    if panel.story and panel.story[-1].last != trace.length:
        panel.story = []
    return scene


def replayed_scene(path: Path) -> Scene:
    """Show a trace as it was recorded, with a notice if the current code does not reproduce it."""
    trace = read_trace(path)
    if attack := ATTACKS.get(path.stem):
        scene = _told(attack, trace)
    else:
        protocol = display_name(trace.protocol.rpartition(":")[2])
        scene = trace_scene(trace, path.stem, f"{protocol} with {plural(trace.replicas, 'replica')}.")
    scene.notice = _divergence(trace)
    return scene if scene.notice else mark_missing_rule(scene, trace, attack)


def _divergence(trace: Trace) -> str:
    try:
        found = rerun(trace, find_protocol(trace.protocol))
    except ConfigError as error:
        return f"This is the recording; it could not be replayed: {error}"
    violation = found.execution.violation or run_extra_check(found.trace, found.execution)
    outcome = f"a violation of {violation.property}" if violation else "no violation"
    if found.divergence:
        return f"The replay diverges from this recording, and finds {outcome}. In the trace file, {found.divergence}"
    if (violation is None) != (trace.violation is None):
        return f"The replay diverges from this recording: it takes the same steps, but finds {outcome}."
    return ""


def network_scene(network: ManualNetwork) -> Scene:
    """Show the moves so far, and the messages in flight."""
    return trace_scene(network.trace(), in_flight={envelope.number for envelope in network.in_flight()})


def lesson_scene(spec: str) -> Scene:
    """Show an election and a commit."""
    return trace_scene(correct_run(spec), subtitle="One request to three replicas, without faults.")
