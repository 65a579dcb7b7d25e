"""The conditions, warnings and caveats of a result. ``Folder.notes`` lists them for every output."""

from collections.abc import Iterable
from copy import copy
from typing import Literal, Self

from consensus_bench.inputs.notices import Doubt

_Kind = Literal["warning", "condition", "caveat"]


class Note(str):
    """A ``fact`` about a result, and ``advice`` for whoever can repeat the run. Only the advice may name a flag.

    A "warning" makes a number doubtful. A "condition" says what was simulated or what happened, and a "caveat" how real
    code differs from the model. A note is also its own text, so that it can stand among other sentences.
    Advice in lower case continues the fact's sentence.
    """

    fact: str
    advice: str
    kind: _Kind
    metric: str = ""
    """What it concerns: "latency", "throughput", "failover", or "" for all. Beyond its scorecard, a comparison also has
    the "crash trials" and the sweeps "load" and "conflict"."""
    fault: str = ""
    """The fault of a failover run that it concerns, or "" for all."""
    opening: str = ""
    """The start of its fact that names a study's combinations, such as "With 400 ops/s: ", or "" for all."""

    def __new__(cls, fact: str, advice: str = "", kind: _Kind = "warning") -> Self:
        opening = f"{fact.removesuffix('.')};" if fact and advice[:1].islower() else fact
        note = super().__new__(cls, " ".join(filter(None, [opening, advice])))
        note.fact = fact
        note.advice = advice
        note.kind = kind
        return note

    def concerns(self, *metrics: str, fault: str = "") -> bool:
        """Whether it belongs beside the numbers of these ``metrics`` and that ``fault``, by default any."""
        has_metric = not metrics or self.metric in ("", *metrics)
        has_fault = not fault or self.fault in ("", fault)
        return has_metric and has_fault

    def as_data(self) -> dict[str, str]:
        """Return its fields as one object for JSON."""
        return {"kind": self.kind, "metric": self.metric, "fault": self.fault, "fact": self.fact, "advice": self.advice}


def condition(fact: str, advice: str = "") -> Note:
    """Return a note that only informs."""
    return Note(fact, advice, "condition")


def open_question(lack: Literal["operations", "seeds", "trials"], question: str, flag: str = "") -> Note:
    """Say what a run has too little data for, as in "Too few seeds to rank the latency; raise --runs."

    ``flag`` replaces the usual one, and may have a value, as in "--runs 60". No number is wrong, so it is no warning.
    """
    flag = flag or ("--duration" if lack == "operations" else "--runs")
    return condition(f"Too few {lack} to {question}.", f"{'use' if ' ' in flag else 'raise'} {flag}.")


def input_note(warning: str) -> Note:
    """Return a warning on the inputs as a note. Its text may name flags and files, so all of it counts as advice."""
    note = Note("", str(warning))
    note.fact = warning.fact if isinstance(warning, Doubt) else ""
    return note


def as_notes(sentences: Iterable[str], kind: _Kind = "warning", metric: str = "", fault: str = "") -> list[Note]:
    """Make each sentence a note. One that already is a note keeps the fields that it has."""
    notes = []
    for sentence in filter(None, sentences):
        note = copy(sentence) if isinstance(sentence, Note) else Note(sentence, kind=kind)
        note.metric = note.metric or metric
        note.fault = note.fault or fault
        notes.append(note)
    return notes


def grouped(sentences: Iterable[str]) -> list[Note]:
    """Join the notes that have the same opening, so that it is printed once."""
    groups: dict[str | int, list[Note]] = {}
    for index, note in enumerate(as_notes(sentences)):
        groups.setdefault(note.opening or index, []).append(note)

    notes = []
    for first, *others in groups.values():
        text = " ".join([first, *(each.removeprefix(first.opening) for each in others)])
        notes += as_notes([text], first.kind, first.metric, first.fault) if others else [first]
    return notes


def notes_among(sentences: Iterable[str]) -> list[Note]:
    """Return the lines of a setup or an explanation that must stay with the numbers, which are those that are notes."""
    return [each for each in sentences if isinstance(each, Note)]


def facts(sentences: Iterable[str]) -> str:
    """Join ``sentences`` for a caption: each once, and without advice."""
    kept = (" ".join(note.fact.split()) for note in as_notes(sentences) if note.fact)
    ended = (each if each.endswith(".") else f"{each}." for each in kept)
    return " ".join(dict.fromkeys(ended))
