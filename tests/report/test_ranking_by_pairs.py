"""The one rule for winners: known cases, and the properties that hold for any estimates."""

import math
from itertools import permutations
from statistics import fmean

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from consensus_bench.report.model import Estimate, Measure, Row
from consensus_bench.report.ranking import duel, gap, verdict

MEAN = Measure(key="mean_ms", name="mean", number=str, better="lower", alike=0.05, paired="t")
P99 = Measure(key="p99_ms", name="p99", number=str, better="lower", paired="t")
seeded = settings(derandomize=True, max_examples=40, deadline=None)


def near(value, noise=0.01):
    return Estimate(value, value * (1 - noise), value * (1 + noise))


def row(**cells):
    cells = {
        name: tuple(each if isinstance(each, Estimate) else near(each) for each in own) for name, own in cells.items()
    }
    return Row(condition="own", label="own", measures=(MEAN, P99), cells=cells)


def ranked(**cells):
    return verdict([row(**cells)])


def of_seeds(*values):
    """Its range is unbounded, so only the seeds can decide."""
    return Estimate(fmean(values), by_seed=dict(enumerate(values)))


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
        ((80, near(260, 0.3)), "trade-off", ()),  # a deficit needs no confirmation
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


@pytest.mark.parametrize(("spread", "kinds"), [(0.2, ("uncertain", "uncertain")), (0.01, ("win", "loss"))])
def test_only_a_confirmed_lead_in_a_decisive_measure_excuses_a_deficit(spread, kinds):
    in_time = Measure(key="share", name="share", number=str, better="higher", is_decisive=True)
    cells = {"a": (near(50), near(900), near(1, spread)), "b": (near(100), near(200), near(0.9, spread))}
    found = verdict([Row(condition="", label="", measures=(MEAN, P99, in_time), cells=cells)])
    assert (found.duels["a", "b"].kind, found.duels["b", "a"].kind) == kinds


def test_seeds_confirm_a_lead_although_the_ranges_overlap():
    quick = Estimate(100, 50, 150, {1: 80, 2: 100, 3: 120})
    slow = Estimate(110, 60, 160, {1: 90, 2: 111, 3: 129})
    assert ranked(a=(quick, 200), b=(slow, 200)).winners == ("a",)
    assert ranked(a=(quick, 200), b=(Estimate(110, 60, 160, {1: 129, 2: 111, 3: 90}), 200)).kind == "uncertain"


@pytest.mark.parametrize(
    ("ours", "theirs", "kind"),
    [
        # With two seeds, the interval of a difference is its mean plus or minus 12.7 times half of its range.
        (of_seeds(1, 2), of_seeds(1.50, 2.54), "win"),  # 0.52 +- 0.25
        (of_seeds(1, 2), of_seeds(1.50, 2.60), "uncertain"),  # 0.55 +- 0.64
        (of_seeds(1), of_seeds(9), "uncertain"),
        (of_seeds(1, 2).doubted("why"), of_seeds(1.50, 2.54), "not ranked"),
        (of_seeds(1, 2), of_seeds(1.50, 2.54).doubted("why"), "not ranked"),
        # A value that may be too good can lose by its seeds, but not win.
        (of_seeds(1, 2), of_seeds(1.50, 2.54).doubted("why", high=math.inf), "win"),
        (of_seeds(1, 2).doubted("why", high=math.inf), of_seeds(1.50, 2.54), "not ranked"),
        (of_seeds(1, 2), of_seeds(1.50, 2.54).doubted("why").doubted("and", high=math.inf), "not ranked"),
        # One seed differs by over 10 %. The whole interval must lie within 5.1, a tenth of the larger mean.
        (of_seeds(1.0, 100), of_seeds(1.2, 100.4), "tie"),  # 0.3 +- 1.3
        (of_seeds(1.0, 100), of_seeds(1.2, 100.95), "uncertain"),  # 0.58 +- 4.76
        (of_seeds(1.2, 100.95), of_seeds(1.0, 100), "uncertain"),
    ],
)
def test_two_seeds_decide_by_the_interval_of_their_difference(ours, theirs, kind):
    assert duel([row(a=(ours, 200), b=(theirs, 200))], "a", "b").kind == kind


@pytest.mark.parametrize(
    ("one", "other", "share"),
    [(75, 100, 0.25), (0, 3, 1), (0, 0, 0), (7, 7, 0), (-3, 0, 1), (-100, -75, 0.25), (-1, 4, 1.25), (2, math.inf, 1)],
)
def test_a_gap_is_a_share_of_the_value_that_is_larger_in_magnitude(one, other, share):
    assert gap(one, other) == gap(other, one) == gap(-one, -other) == share


def test_a_win_lists_its_leads_with_their_margins():
    leads = ranked(a=(75, 100), b=(100, 200)).duels["a", "b"].leads
    assert [(lead.measure, lead.margin) for lead in leads] == [(MEAN, 0.25), (P99, 0.5)]


@pytest.mark.parametrize(("least", "ours", "kind"), [(0.25, 75, "win"), (0.25, 76, "uncertain")])
def test_the_least_margin_is_enough_to_lead(least, ours, kind):
    measures = (replace(MEAN, least=least), P99)
    assert duel([replace(row(a=(ours, 200), b=(100, 200)), measures=measures)], "a", "b").kind == kind


def test_an_equal_value_is_no_deficit_even_if_any_margin_counts():
    measures = (replace(MEAN, least=0), P99)
    assert duel([replace(row(a=(100, 100), b=(100, 200)), measures=measures)], "a", "b").kind == "win"


def test_a_row_is_skipped_only_for_its_pairs_and_only_if_another_row_decides():
    first = row(a=(50, 200), b=(100, 200), c=(100, 200))
    second = replace(row(a=(900, 200), b=(100, 200), c=(100, 200)), skips=frozenset({frozenset("ab")}))
    assert [duel([first, second], "a", rival).kind for rival in "bc"] == ["win", "trade-off"]
    assert duel([second], "a", "b").kind == "loss"


def test_a_doubt_holds_only_against_the_rivals_that_it_names():
    unfair = near(50).doubted("why", high=math.inf, rivals={"b"})
    duels = ranked(a=(unfair, 200), b=(100, 200), c=(100, 200)).duels
    assert [duels[tuple(pair)].kind for pair in ("ab", "ba", "ac", "ca")] == ["not ranked", "not ranked", "win", "loss"]


def test_a_protocol_without_a_cell_in_a_deciding_row_might_have_won():
    found = verdict([row(a=(50, 200), b=(100, 200), c=(100, 200)), row(a=(50, 200), b=(100, 200))])
    assert (found.kind, found.front, found.duels["a", "b"].kind) == ("not ranked", ("a", "b", "c"), "win")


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


@pytest.mark.parametrize(
    ("third", "kind"),
    [((116, near(240, 0.9)), "uncertain"), ((130, near(240, 0.9)), "trade-off"), ((116, near(400, 0.9)), "trade-off")],
)
def test_there_is_no_trade_off_if_one_protocol_is_behind_in_nothing(third, kind):
    assert ranked(raft=(166, 270), epaxos=(115, 304), third=third).kind == kind
