"""Space-time diagrams show every event, with no overlapping text and no sentinel values."""

import json
import re
from itertools import combinations
from pathlib import Path
from typing import Any

import msgspec
import pytest
from matplotlib.backends.backend_agg import FigureCanvasAgg

from consensus_bench.checking.explorer.chain import draw_chain
from consensus_bench.checking.explorer.repetition import Repetition
from consensus_bench.checking.harness.formatting import show
from consensus_bench.checking.harness.trace import Committed, Envelope, Trace, TraceStep, Violation, read_trace
from consensus_bench.checking.harness.trace_state import Record
from consensus_bench.checking.report import soak
from consensus_bench.checking.report.attacks import step_descriptions
from consensus_bench.checking.report.labels import label_of
from consensus_bench.checking.report.model_check import step_lines
from consensus_bench.checking.report.repetition import repetition_figure
from consensus_bench.checking.report.spacetime import space_time, write_space_time
from consensus_bench.checking.soak.run import Recording, Verdict
from consensus_bench.contract import Command
from consensus_bench.migrations.trace_text import readable
from consensus_bench.migrations.trace_values import typed_record
from consensus_bench.migrations.traces import migrate_trace
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.epaxos.repair.repair import FENCE_STRIDE
from consensus_bench.protocols.raft.repair.repair import UNKNOWN
from consensus_bench.simulation.recorder import Recorded

FIVE, SEVEN = Command(1, 1, "put", "x", 5), Command(2, 1, "put", "x", 7)
TRACES = Path(__file__).parents[3] / "results" / "break" / "traces"
FAST = ("raft-early-acknowledgement",)
SENTINEL = re.compile(r"\d{10}|(?<!\w)-1\b|\bNone\b|Command\(|promised 0\.")


def envelope(number: int, step: int, source: int, to: int, kind: str, **fields: Any) -> Envelope:
    record = msgspec.convert(typed_record(kind, fields, shipped=True, text=kind), Record)
    return Envelope(number=number, step=step, source=source, to=to, kind=kind, fields=fields, text=kind, typed=record)


def typed(trace: Trace) -> Trace:
    """Infer the typed values from the text."""
    return msgspec.convert(migrate_trace(json.loads(msgspec.json.encode(trace)), lambda *_: True), Trace)


def trace() -> Trace:
    """A synthetic trace with a lost write, a duplicate, an undelivered message and conflicting commits."""
    command = {"client": 1, "sequence": 1, "kind": "put", "key": "x", "value": 5, "size": 16}
    steps = [
        TraceStep(number=1, kind="start", replica=0, text="", holds="nothing"),
        TraceStep(number=2, kind="request", replica=1, text="", command=FIVE, sent=(1,), written=("round = 1",)),
        TraceStep(
            number=3, kind="deliver", replica=0, text="", message=1, sent=(2,), durable=False,
            written=("promised = (1, 1)",), holds="ballot (1, 1)",
        ),
        TraceStep(number=4, kind="crash", replica=0, text=""),
        TraceStep(number=5, kind="restart", replica=0, text="", holds="nothing"),
        TraceStep(number=6, kind="deliver", replica=1, text="", message=2, sent=(3,),
                  committed=(Committed(position=0, command=FIVE),)),
        TraceStep(number=7, kind="deliver", replica=1, text="", message=2),
        TraceStep(number=8, kind="timer", replica=2, text="", timer="retry",
                  committed=(Committed(position=0, command=SEVEN),)),
    ]  # fmt: skip
    messages = [
        envelope(1, 2, 1, 0, "Prepare", ballot=[1, 1]),
        envelope(2, 3, 0, 1, "Promise", ballot=[1, 1], accepted_ballot=[0, 0], accepted=None),
        envelope(3, 6, 1, 2, "Accept", ballot=[1, 1], command=command),
    ]
    return typed(Trace(
        protocol="basic-paxos", replicas=3, length=7, messages=tuple(messages), steps=tuple(steps),
        violation=Violation(property="agreement", detail="replica 1 commits 5, replica 2 commits 7"),
    ))  # fmt: skip


def texts(figure: Any) -> list[Any]:
    return [text for axes in figure.axes for text in axes.texts if text.get_text()]


def labels(figure: Any) -> list[str]:
    return [text.get_text() for text in texts(figure)]


def assert_legible(figure: Any) -> None:
    renderer = FigureCanvasAgg(figure).get_renderer()
    boxes = [(text.get_text(), text.get_window_extent(renderer)) for text in texts(figure)]
    assert [(one, other) for (one, a), (other, b) in combinations(boxes, 2) if a.overlaps(b)] == []
    assert [text for text, box in boxes if figure.bbox.count_contains(box.corners()) < 4] == []
    assert [text for text, _ in boxes if SENTINEL.search(text)] == []


def test_every_event_is_labeled() -> None:
    figure = space_time(trace())
    assert set(labels(figure)) >= {
        "Prepare 1.1", "Promise 1.1", "Promise (duplicate)", "round = 1", "promised = 1.1", "(not synced)", "crash",
        "lost: promised = 1.1", "restart", "disk: empty", "retry timeout", "x=5 committed", "x=7 also committed",
        "x=5",
        "Violation of agreement: replica 1 commits 5, replica 2 commits 7", "replica 2", "clients",
    }  # fmt: skip
    assert "Accept 1.1 x=5" not in labels(figure), "an undelivered message has no label"
    assert_legible(figure)


@pytest.mark.parametrize(
    "name",
    [pytest.param(p.stem, marks=() if p.stem in FAST else pytest.mark.slow) for p in sorted(TRACES.glob("*.json"))],
)
def test_a_stored_counterexample_is_legible_and_complete(name: str) -> None:
    stored = read_trace(TRACES / f"{name}.json")
    figure = space_time(stored)
    assert_legible(figure)
    delivered = [stored.messages[step.message - 1].kind for step in stored.steps if step.message and not step.own]
    assert sorted(kind for label in labels(figure) if (kind := label.split()[0]) in delivered) == sorted(delivered)
    assert labels(figure)[: stored.length] == [str(number + 1) for number in range(stored.length)]
    assert len(step_descriptions(stored)) == stored.length
    assert not SENTINEL.search("\n".join([*step_descriptions(stored), *step_lines(stored)]))


def test_a_crowded_diagram_grows_until_every_label_fits() -> None:
    messages = [envelope(n, 1, 0, 1, "Wide", payload="WWWWWWWW " * 6) for n in range(1, 9)]
    steps = [TraceStep(number=1, kind="timer", replica=0, text="", timer="$tick$")]
    steps += [TraceStep(number=n + 1, kind="deliver", replica=1, text="", message=n) for n in range(1, 9)]
    figure = space_time(
        typed(Trace(protocol="any", replicas=2, length=9, messages=tuple(messages), steps=tuple(steps)))
    )
    assert_legible(figure)
    assert sum(label.startswith("Wide") for label in labels(figure)) == 8


@pytest.mark.slow
def test_livelock_diagrams_are_legible() -> None:
    duel = read_trace(TRACES / "dueling-proposers.json")
    for repetition in (draw_chain(), Repetition(duel, 30, len(duel.steps), "higher rounds")):
        figure = repetition_figure(repetition)
        assert_legible(figure)
        assert sum(label.startswith("Cycle:") for label in labels(figure)) == 1


def test_simultaneous_faults_of_a_soak_have_separate_labels() -> None:
    faults = [
        (10**6, 10**7, kind, target) for kind, target in (("crash", "a"), ("lying-fsync", "a"), ("partition", "a|b"))
    ]
    messages = [Recorded(0, 1, "Vote", 0, 10**7)]
    figure = soak.space_time(Recording(("a", "b"), messages, faults, [(10**6, 1), (10**6 + 1, 1)], 10**7, Verdict(1)))
    assert labels(figure) == ["crash a", "lying-fsync a", "partition a|b"]
    assert_legible(figure)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (show((1, CHOSEN, FIVE)), "(1, chosen, put x=5)"),
        (f"M(term={UNKNOWN}, leader_index={NEVER})", "M(term=unknown, leader_index=none)"),
        ("M(instance=(0, 0), deps=(-1, 3, 0))", "M(instance=(0, 0), deps={1.3, 2.0})"),
        ("M(accepted_ballot=(0, 0))", "M(accepted_ballot=none)"),
        (show((FENCE_STRIDE + 2, 1)), "(fence1+2, 1)"),
        ("(put x=-1)", "(put x=-1)"),
    ],
)
def test_sentinels_are_replaced_by_their_meaning(text: str, expected: str) -> None:
    assert readable(text) == expected


@pytest.mark.parametrize(
    ("fields", "label"),
    [
        ({"ballot": [2, 1]}, "M 2.1"),
        ({"term": 3, "entries": [{"term": 1, "command": {"kind": "noop", "key": ""}}]}, "M term 3 [no-op]"),
        ({"granted": True, "last_index": 4}, "M granted last index 4"),
        ({"granted": False, "transfer": False, "commit_index": 0}, "M (rejected)"),
        ({"term": UNKNOWN, "leader_index": NEVER}, "M"),
        ({"upto": [-1, 2, -1]}, "M up to 1.2"),
        ({"deps": [-1, -1], "quorum": 7}, "M"),
        ({"deps": [-1, 4]}, "M after 1.4"),
        ({"accepted": [[1, [*CHOSEN], {"kind": "put", "key": "x", "value": 2}]]}, "M accepted [slot 1: x=2 chosen]"),
        ({"accepted": None, "accepted_ballot": [0, 0]}, "M"),
    ],
)  # fmt: skip
def test_message_labels(fields: dict[str, Any], label: str) -> None:
    assert label_of(envelope(1, 1, 0, 1, "M", **fields)) == label


def test_a_promise_names_the_reported_value_before_its_ballot() -> None:
    fields = {"ballot": [2, 1], "accepted_ballot": [1, 0], "accepted": {"kind": "put", "key": "x", "value": 2}}
    assert label_of(envelope(1, 1, 0, 1, "Promise", **fields)) == "Promise 2.1 reports x=2 at 1.0"


def lost_in_memory(trace: Trace) -> Trace:
    """Return ``trace`` without the disk write of the promise."""
    steps = list(trace.steps)
    steps[2] = msgspec.structs.replace(steps[2], durable=True, written=(), writes=())
    return msgspec.structs.replace(trace, steps=tuple(steps))


def test_volatile_state_is_shown_as_lost_at_a_restart() -> None:
    shown = labels(space_time(lost_in_memory(trace()), ["1-6: A walkthrough."]))
    assert {"promised 1.1", "(in memory)", "1-6: A walkthrough."} <= set(shown)
    assert [label for label in shown if label.startswith("lost")] == ["lost: promised 1.1"]


@pytest.mark.slow
def test_written_files_are_reproducible(tmp_path: Path) -> None:
    text = write_space_time(trace(), tmp_path, "picture")
    assert text.startswith("<svg")
    assert (tmp_path / "picture.png").stat().st_size > 10_000
    assert (tmp_path / "picture.svg").read_bytes() and text == write_space_time(trace(), tmp_path, "again")
