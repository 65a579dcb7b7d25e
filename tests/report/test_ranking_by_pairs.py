"""The one rule for winners: known cases, and the properties that hold for any estimates."""

import math
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.report.model import Estimate, Measure, Row
from consensus_bench.report.ranking import verdict

MEAN = Measure(key="mean_ms", name="mean", number=str, better="lower", alike=0.05, paired="t")
P99 = Measure(key="p99_ms", name="p99", number=str, better="lower", paired="t")
seeded = settings(derandomize=True, max_examples=40, deadline=None)


def near(value, noise=0.01):
    return Estimate(value, value * (1 - noise), value * (1 + noise))


def ranked(**cells):
    cells = {
        name: tuple(each if isinstance(each, Estimate) else near(each) for each in own) for name, own in cells.items()
    }
    return verdict([Row(condition="own", label="own", measures=(MEAN, P99), cells=cells)])


estimates = st.builds(near, st.sampled_from([80, 97, 100, 103, 108, 160, math.inf]), st.sampled_from([0, 0.02, 0.3]))
clusters = st.dictionaries(st.sampled_from("abcd"), st.tuples(estimates, estimates), min_size=2)


@pytest.mark.parametrize(
    ("cell", "kind", "winners"),
    [
        ((80, 205), "win", ("a",)),
        ((103, 160), "win", ("a",)),
        ((130, 205), "win", ("b",)),
        ((math.inf, math.inf), "win", ("b",)),
        ((80, 260), "trade-off", ()),
        ((97, 195), "tie", ()),
        ((near(80, 0.3), 200), "uncertain", ()),
        ((near(100, 0.3), 200), "uncertain", ()),
        ((near(80).doubted("unanswered operations", high=math.inf), 200), "not ranked", ()),
        ((near(80).doubted("client timeout", low=0), 200), "win", ("a",)),
        ((80, math.nan), "not ranked", ()),
    ],
)
def test_two_protocols(cell, kind, winners):
    found = ranked(a=cell, b=(100, 200))
    assert (found.kind, found.winners) == (kind, winners)


def test_a_slower_third_protocol_leaves_a_trade_off():
    found = ranked(a=(80, 260), b=(100, 200), c=(300, 600))
    assert (found.kind, found.front, found.winners) == ("trade-off", ("a", "b"), ())


def test_close_protocols_share_a_win():
    assert ranked(a=(99, 201), b=(100, 200), c=(300, 600)).winners == ("a", "b")


@pytest.mark.parametrize(("share", "winners"), [(1, ("a",)), (0.9, ("b",))])
def test_a_decisive_measure_silences_the_others_only_if_it_differs(share, winners):
    in_time = Measure(key="share", name="share", number=str, better="higher", is_decisive=True)
    cells = {"a": (near(50), near(share)), "b": (near(100), near(1))}
    assert verdict([Row(condition="", label="", measures=(MEAN, in_time), cells=cells)]).winners == winners


@pytest.mark.parametrize(("mean", "kind"), [(50, "win"), (200, "uncertain")])
def test_an_unconfirmed_lead_in_a_decisive_measure_silences_only_the_rivals_leads(mean, kind):
    in_time = Measure(key="share", name="share", number=str, better="higher", is_decisive=True)
    cells = {"a": (near(mean), near(1, 0.2)), "b": (near(100), near(0.9, 0.2))}
    found = verdict([Row(condition="", label="", measures=(MEAN, in_time), cells=cells)])
    assert (found.kind, found.duels["b", "a"].kind) == (kind, "loss" if kind == "win" else kind)


def test_seeds_confirm_a_lead_although_the_ranges_overlap():
    quick = Estimate(100, 50, 150, {1: 80, 2: 100, 3: 120})
    slow = Estimate(110, 60, 160, {1: 90, 2: 111, 3: 129})
    assert ranked(a=(quick, 200), b=(slow, 200)).winners == ("a",)
    assert ranked(a=(quick, 200), b=(Estimate(110, 60, 160, {1: 129, 2: 111, 3: 90}), 200)).kind == "uncertain"


@seeded
@given(clusters)
def test_each_winner_beats_each_other_protocol_as_it_would_alone(cells):
    winners = ranked(**cells).winners
    for winner in winners:
        for loser in cells.keys() - {*winners}:
            assert ranked(**{winner: cells[winner], loser: cells[loser]}).winners == (winner,)


@seeded
@given(clusters, st.permutations("abcd"))
def test_neither_names_nor_their_order_change_a_verdict(cells, order):
    names = {old: new for old, new in zip(order, "wxyz", strict=True) if old in cells}
    first = ranked(**cells)
    second = ranked(**{new: cells[old] for old, new in names.items()})
    assert (second.kind, {*second.front}) == (first.kind, {names[old] for old in first.front})


@seeded
@given(clusters)
def test_a_doubt_never_awards_a_win(cells):
    name, (mean, p99) = next(iter(cells.items()))
    doubted = ranked(**cells | {name: (mean.doubted("why", low=0), p99.doubted("why", high=math.inf))})
    before = ranked(**cells).duels
    assert all(before[pair].kind == "win" for pair, each in doubted.duels.items() if each.kind == "win")


@seeded
@given(clusters)
def test_a_third_protocol_never_changes_the_verdict_between_two(cells):
    among_all = ranked(**cells)
    for pair in permutations(cells, 2):
        alone = ranked(**{name: cells[name] for name in pair})
        assert among_all.duels[pair].kind == alone.duels[pair].kind
        if {*pair} <= {*among_all.winners}:
            assert alone.kind in ("tie", "uncertain")
