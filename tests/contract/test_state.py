"""Cloning replica state."""

from consensus_bench.contract import State


class Votes(State):
    __slots__ = ("ballot", "by_ballot")


def test_a_clone_copies_mutable_values_inside_tuples():
    votes = Votes()
    votes.ballot, votes.by_ballot = (1, 0), ((1, [0]), (range(2), {0: {1}}))
    clone = votes.clone()
    assert clone == votes and clone.ballot is votes.ballot
    clone.by_ballot[0][1].append(2)
    clone.by_ballot[1][1][0].add(2)
    assert votes.by_ballot == ((1, [0]), (range(2), {0: {1}}))
