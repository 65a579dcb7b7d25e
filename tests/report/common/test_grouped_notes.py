"""A screen names the combinations of a study once for all notes on them."""

from consensus_bench.report.notes import Note, grouped


def limited(opening, fact, advice=""):
    note = Note(opening + fact, advice)
    note.opening = opening
    return note


def test_notes_with_the_same_opening_are_joined_with_their_advice():
    notes = [limited("With 1: ", "A.", "wait."), "B.", limited("With 2: ", "C."), limited("With 1: ", "D."), "E."]
    assert grouped(notes) == ["With 1: A; wait. D.", "B.", "With 2: C.", "E."]
