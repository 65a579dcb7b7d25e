"""Diagrams take their labels from declarations and typed values, and never from the text of a trace."""

import json
from pathlib import Path
from typing import NamedTuple

import pytest
from checking_helpers import as_version_2
from msgspec import convert
from msgspec.structs import replace

import consensus_bench
from consensus_bench.checking.harness import execution, formatting
from consensus_bench.checking.harness.declarations import StateReader, typed, typed_struct
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.lesson import correct_run
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import Envelope, read_trace, write_trace
from consensus_bench.checking.harness.trace_state import DiskRecord, InstanceValue
from consensus_bench.checking.report.attacks import step_descriptions
from consensus_bench.checking.report.labels import label_of, record_label, value_label
from consensus_bench.checking.report.repetition import _Row
from consensus_bench.checking.report.step_notes import event_notes, state_notes
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.contract import CORRUPT, LOST, Ballot, Cluster, Command, ConfigError, Message
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.migrations.trace_text import disk_record
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.epaxos.repair.repair import FENCE_STRIDE
from consensus_bench.protocols.multi_paxos.core import Fetch, Prepare

ROOT = Path(__file__).parents[3]
TRACES = ROOT / "results/break/traces"
MUTANTS = ROOT / "tests/mutants/executions"
OWN_PROTOCOL = """
from consensus_bench.contract import AtPosition, Ballot, Command, Entry, Message, Replica, View


class Offer(Message, frozen=True):
    epoch: Ballot
    voters: tuple[int, int]
    first: int
    command: Command


class Taken(Message, frozen=True):
    span: tuple[int, int]
    term: int
    committed: bool


class Pairs(Replica):
    name = "pairs"
    messages = (Offer, Taken)
    __slots__ = ("entry", "epoch")

    def __init__(self, me, cluster, options):
        super().__init__(me, cluster, options)
        self.epoch, self.entry = (0, 0), None

    def on_start(self, ctx):
        pass

    def recover(self, ctx, disk):
        pass

    def on_timer(self, ctx, name):
        pass

    def on_request(self, ctx, command):
        self.epoch, self.entry = (3, 1), Entry("accepted", command, (3, 1))
        ctx.persist("voters", (1, 2))
        for to in (1, 2):
            ctx.send(to, Offer(self.epoch, (1, 2), 7, command))

    def on_offer(self, ctx, source, message):
        self.epoch, self.entry = message.epoch, Entry("accepted", message.command, message.epoch)
        ctx.persist("offer", message)
        ctx.send(source, Taken((0, 2), 0, False))

    def on_taken(self, ctx, source, message):
        assert source == 1, AtPosition("a second answer, for position 99", 7)

    def view(self):
        return View({7: self.entry} if self.entry else {}, self.epoch)
"""


def recorded(path):
    """Replay a stored trace, and return the trace that the current code writes."""
    found = rerun(trace := read_trace(path), find_protocol(trace.protocol))
    return found.execution.trace(trace.protocol, {}, found.execution.violation)


def drawn(trace):
    """Return what the player and the static diagram show, except the sentence of the violation."""
    [panel] = trace_scene(trace).panels
    notes = [event_notes(trace, step) + state_notes(trace, step) for step in trace.steps]
    return replace(panel, violation=""), notes, [*map(label_of, trace.messages)], step_descriptions(trace)


def label(message):
    kind = type(message).__name__
    return label_of(
        Envelope(number=1, step=1, source=0, to=1, kind=kind, fields={}, text="", typed=typed_struct(message))
    )


@pytest.fixture
def own_trace(tmp_path):
    (file := tmp_path / "pairs.py").write_text(OWN_PROTOCOL)
    protocol, command = find_protocol(f"{file}:Pairs"), Command(0, 1, "put", "x", 5)
    run = Execution(protocol, make_options(protocol, {}, 3), Cluster(3), [command])
    run.start()
    run.call("request", 0, command)
    for number, to in enumerate((1, 2, 0, 0), 1):
        run.call("deliver", to, number)
    write_trace(tmp_path / "pairs.json", run.trace(f"{file}:Pairs", {}, run.violation))
    file.unlink()  # the labels need no code
    return read_trace(tmp_path / "pairs.json")


def test_a_users_protocol_is_drawn_as_it_is_declared(own_trace):
    panel, notes, labels, steps = drawn(own_trace)
    offer, taken = "epoch 3.1 voters [1, 2] first 7 x=5", "span [0, 2] term 0 not committed"
    assert [arrow.fields for arrow in panel.arrows] == [offer, offer, taken, taken]
    assert labels[1:3] == [f"Offer {offer}", f"Taken {taken}"]
    assert "Taken(span=(0, 2), term=0, committed=False)" in steps[-1]
    [leader], [follower] = (step.changes for step in panel.steps[:2])
    assert (leader.ballot, leader.disk) == ("ballot 3.1", [("voters", "voters = (1, 2)")])
    assert follower.disk == [("offer", "offer = (epoch=3.1, voters=(1, 2), first=7, x=5)")]
    assert [line.text for line in notes[3]] == ["voters = (1, 2)"]
    assert panel.disputed == "7"


def test_a_livelock_diagram_hides_no_field_of_a_users_message(own_trace):
    assert _Row(own_trace).message_label(own_trace.messages[0]) == label_of(own_trace.messages[0])


def test_an_older_trace_of_a_users_protocol_keeps_every_field(own_trace):
    older = as_version_2(own_trace)
    assert label_of(older.messages[0]) == "Offer epoch [3, 1] voters [1, 2] first 7 x=5"


def test_an_older_trace_of_a_subclass_has_the_labels_of_the_shipped_protocol():
    trace = read_trace(TRACES / "raft-figure-8.json")
    older = as_version_2(replace(trace, protocol="gone.py:Mine"))
    assert drawn(older)[2] == drawn(trace)[2]


class Lease(NamedTuple):
    ballot: Ballot
    span: tuple[int, int]


class Nested(Message, frozen=True):
    maybe: Ballot | None = None
    votes: tuple[tuple[int, Ballot], ...] = ()
    seen: frozenset[Ballot] = frozenset()


class Plain(Message, frozen=True):
    ballot: tuple[int, int]
    deps: tuple[int, ...]


class Stamped(Message, frozen=True):
    ballot: Ballot
    index: int


class Extended(Prepare, frozen=True):
    pass


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        (Nested((2, 1), ((4, (1, 0)),), frozenset({(1, 2)})), "Nested maybe 2.1 votes [[4, 1.0]] seen [1.2]"),
        (Nested(), "Nested maybe none votes [] seen []"),
        (Plain((1, 2), (-1, 4)), "Plain [1, 2] deps [-1, 4]"),
        (Stamped((1 << 40, 2), -1), f"Stamped {1 << 40}.2 index -1"),
        (Fetch(7), "Fetch first 7"),
        (Prepare((2, 1), 7), "Prepare 2.1"),
    ],
)
def test_only_declared_ballots_are_shown_as_ballots(message, expected):
    assert label(message) == expected


def test_a_users_subclass_of_a_message_shows_the_inherited_fields():
    assert label(Extended((2, 1), 7)).startswith("Extended 2.1 first 7 ")


WRITE = Command(0, 1, "swap", "x", 1)


@pytest.mark.parametrize(
    ("protocol", "key", "value", "expected"),
    [
        ("raft", "vote", (1, None), "term 1, no vote"),
        ("raft", "vote", CORRUPT, "vote = unreadable"),
        ("raft", LOST, True, "damage marker"),
        ("multi-paxos", 2, (CHOSEN, WRITE), "log[2] = (chosen: x=1)"),
        ("basic-paxos", "accepted", ((1, 1), WRITE), "accepted = (1.1, x=1)"),
        ("epaxos", ("fences", 1), ((4, (FENCE_STRIDE + 2, 1)),), "(fences, 1) = ((4, fence1+2.1))"),
        ("epaxos", (0, 3), (2, (1, 1), (1, 1), WRITE, False, (-1, 4), 0, None, 7),
         "0.3 = (accepted x=1 after 1.4, promised 1.1)"),
    ],
)  # fmt: skip
def test_a_shipped_disk_record_has_one_label_as_a_value_and_as_older_text(protocol, key, value, expected):
    record = StateReader(find_protocol(protocol)).record(key, value)
    older = convert(disk_record(f"{formatting.show(key)} = {formatting.show(value)}"), DiskRecord)
    assert (record_label(record), record_label(older)) == (expected, expected)


def test_a_named_tuple_declares_the_parts_of_a_disk_record():
    assert value_label(typed(Lease((2, 1), (2, 1)))) == "(2.1, (2, 1))"


@pytest.mark.parametrize(
    ("name", "position"),
    [("raft-old-leader-obeyed", 1), ("raft-figure-8", 2), ("raft-retry-executed-twice", 2),
     ("epaxos-pre-acceptance-not-on-disk", InstanceValue(0, 0))],
)  # fmt: skip
def test_rewording_a_violation_changes_no_diagram(name, position):
    trace = recorded(TRACES / f"{name}.json")
    reworded = replace(trace, violation=replace(trace.violation, detail="trouble at position 99"))
    assert (trace.violation.position, drawn(reworded)) == (position, drawn(trace))
    assert drawn(reworded)[0].disputed == value_label(position)


@pytest.mark.parametrize("name", ["raft-figure-8", "epaxos-single-ballot", "promise-not-on-disk-multi-paxos"])
def test_another_format_of_values_changes_no_diagram_and_no_replay(name, tmp_path, monkeypatch):
    expected = drawn(recorded(TRACES / f"{name}.json"))
    original = recorded(TRACES / f"{name}.json")
    with monkeypatch.context() as patch:
        patch.setattr(execution, "show", lambda value: f"<{formatting.show(value)[::-1]}>")
        patch.setattr(execution, "show_view", lambda view: f"{len(view.entries)} entries")
        run = rerun(original, find_protocol(original.protocol))
    write_trace(file := tmp_path / "other.json", run.execution.trace(original.protocol, {}, run.execution.violation))
    other = read_trace(file)
    assert (run.divergence, other.steps[-1].disk == original.steps[-1].disk) == ("", False)
    assert (drawn(other), consensus_bench.view(file).scenes[0].notice) == (expected, "")


@pytest.mark.parametrize(
    "path",
    [TRACES / "raft-figure-8.json", TRACES / "epaxos-single-ballot.json", TRACES / "any-reported-value.json",
     MUTANTS / "raft-IgnoresCorruptRecords.json", MUTANTS / "epaxos-IgnoresCorruptRecords.json",
     MUTANTS / "multi-paxos-IgnoresDiskLoss.json"],
    ids=lambda path: path.stem,
)  # fmt: skip
def test_the_text_of_an_older_trace_gives_the_same_diagram(path, monkeypatch):
    monkeypatch.chdir(ROOT)
    trace = recorded(path)
    older = as_version_2(replace(trace, violation=replace(trace.violation, position=None)))
    assert drawn(older)[:3] == drawn(trace)[:3]


def test_a_malformed_typed_value_is_rejected(tmp_path):
    write_trace(file := tmp_path / "trace.json", correct_run("raft"))
    data = json.loads(file.read_text())
    data["steps"][-1]["state"]["ballot"] = ["ballot", "one", 0]
    file.write_text(json.dumps(data))
    with pytest.raises(ConfigError, match=r"state\.ballot"):
        read_trace(file)
