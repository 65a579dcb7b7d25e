"""Shows everything that happens in a time window, in the player or in Perfetto."""

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.report.formatting import display_name
from consensus_bench.report.player.scene import Scene
from consensus_bench.reruns.critical_path import timer_name
from consensus_bench.reruns.panels import PanelBuilder
from consensus_bench.reruns.stored_run import Subject
from consensus_bench.simulation.calls import Call, RecordedWorld, Sent

_MAX_CALLS: Final = 2000
"""The number of handler calls up to which a window stays legible, and its page small."""
_THREADS_PER_PROCESS: Final = 1000


class Window(NamedTuple):
    """The part of a recorded world from ``start_ns`` to ``end_ns``."""

    subject: Subject
    world: RecordedWorld
    start_ns: int
    end_ns: int

    def calls(self) -> list[Call]:
        """Return the calls in the window."""
        return [call for call in self.world.calls if self.start_ns <= call.at_ns <= self.end_ns]


def window_scene(window: Window, disputed: str = "") -> Scene:
    """Show every call and message. Raises ``ConfigError`` if there are none or too many."""
    subject, world, start_ns, end_ns = window
    calls = window.calls()
    protocol = subject.run.protocol
    if not 0 < len(calls) <= _MAX_CALLS:
        remedy = f"at most {_MAX_CALLS:,} can be drawn; shorten it or use --format perfetto" if calls else "lengthen it"
        raise ConfigError(f"--between: {protocol} has {len(calls):,} events in this window; {remedy}")
    messages = [sent for sent in world.messages if sent.arrive_ns >= start_ns and sent.leave_ns <= end_ns]
    responses = [sent for sent in messages if sent.is_response and sent.arrive_ns <= end_ns]
    return Scene(
        f"From {start_ns / 1e9:g} to {end_ns / 1e9:g} s", "ms",
        [PanelBuilder(subject, world, 0, None, disputed=disputed).build(calls, messages, responses)],
        f"All events of the run with seed {subject.run.seed}.", key=protocol, tab=display_name(protocol),
        footnote="6:12 is request 12 of client 6.",
    )  # fmt: skip


def chrome_trace(windows: Iterable[Window]) -> dict[str, Any]:
    """Export in the Chrome trace format, with a track per replica, a slice per call and a flow per message."""
    return {"traceEvents": [event for pid, window in enumerate(windows, 1) for event in _events(pid, window)]}


def _events(pid: int, window: Window) -> Iterator[dict[str, Any]]:
    run = window.subject.run
    replicas = window.subject.replicas
    yield {"ph": "M", "name": "process_name", "pid": pid, "args": {"name": f"{display_name(run.protocol)}, {run.name}"}}
    # As in Linux, thread and process numbers share one namespace.
    tracks = [{"pid": pid, "tid": pid * _THREADS_PER_PROCESS + me} for me in range(len(replicas))]
    for track, name in zip(tracks, replicas, strict=True):
        yield {"ph": "M", "name": "thread_name", "args": {"name": name}, **track}
    free_ns = [0] * len(replicas)
    places: dict[Call | None, dict[str, Any]] = {}
    for call in window.calls():
        start_ns = max(call.at_ns, free_ns[call.replica])  # a handler runs on arrival, but its work waits for the CPU
        end_ns = free_ns[call.replica] = max(call.done_ns, start_ns + 3)
        here = places[call] = {**tracks[call.replica], "cat": "replica", "ts": start_ns / 1000}
        name = {"deliver": type(call.given).__name__, "timer": f"{timer_name(call.given)} timer"}.get(
            call.kind, call.kind
        )
        details = {"input": str(call.given)[:200], "queued_us": (start_ns - call.at_ns) / 1000}
        # An importer may round a time down by 1 ns. Slices must not overlap then, nor become too short for a flow.
        yield {"ph": "X", "name": name, "dur": (end_ns - start_ns - 1) / 1000, "args": details, **here}
        if isinstance(call.cause, Sent) and call.parent in places:
            flow = {"name": name, "id": pid << 32 | call.number}
            yield {"ph": "s", **flow, **places[call.parent]}
            yield {"ph": "f", "bp": "e", **flow, **here}
