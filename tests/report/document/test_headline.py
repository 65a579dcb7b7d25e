"""A headline states the verdict of its topic's rows."""

import math

import pytest
from example_topics import DOWNTIME, MEAN, P99, near, part, row, topic
from msgspec.structs import replace

from consensus_bench.report.document.headline import headline

STUCK = near(90).doubted("the load is not sustained", high=math.inf)


def said(*rows, **fields):
    found = headline(topic(*rows, **fields))
    return " ".join([found.text, *found.details, *found.further])


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (
            {"a": (111, 187), "b": (166, 288), "c": (166, 288)},
            "a is fastest: its mean is 111 ms, against 166 ms for the others.",
        ),
        (
            {"a": (166, 288), "b": (111, 187), "c": (112, 187)},
            "b and c are fastest: their mean is 111 to 112 ms, against 166 ms for a.",
        ),
        (
            {"a": (100, 200), "b": (101, 300)},
            "a wins: its p99 is 200 ms, against 300 ms for b. The mean is 100 ms for a and 101 ms for b.",
        ),
        (
            {"a": (114, 358), "b": (166, 288)},
            "A trade-off: the mean favours a; the p99 favours b. "
            "The mean is 114 ms for a and 166 ms for b. The p99 is 288 ms for b and 358 ms for a.",
        ),
        (
            {"a": (114, 198), "b": (114, 312), "c": (166, 200)},
            "a wins: over c by the mean, and over b by the p99. The mean is 114 ms for a and b, and 166 ms for c. "
            "The p99 is 198 ms for a, 200 ms for c and 312 ms for b.",
        ),
        ({"a": (166, 288), "b": (166, 288)}, "A tie: the mean is 166 ms."),
        (
            {"a": (near(100, 0.5), near(200, 0.5)), "b": (near(130, 0.5), near(260, 0.5))},
            "The order is unclear: the mean is 100 ms for a and 130 ms for b.",
        ),
        (
            {"a": (STUCK, STUCK), "b": (120, 200), "c": (160, 300)},
            "No protocol clearly beats all others: the mean is 90 ms for a, 120 ms for b and 160 ms for c. "
            "Under a, the load is not sustained. b beats c.",
        ),
        (
            {"a": (100, 200), "b": (130, 260), "c": (near(160, 0.5), near(320, 0.5))},
            "No protocol clearly beats all others: the mean is 100 ms for a, 130 ms for b and 160 ms for c. "
            "a beats b; against c, the order is unclear.",
        ),
        ({"a": (166, 288), "b": (replace(near(166), is_rough=True), 288)}, "A tie: the mean is ~166 ms."),
        ({"a": (166, 288)}, "Under a, the mean is 166 ms and the p99 288 ms."),
    ],
)
def test_each_kind_of_verdict_quotes_the_same_measure_of_every_protocol(cells, expected):
    assert said(row(**cells)) == expected


def test_verdicts_on_pairs_are_left_to_the_details():
    found = headline(topic(row(a=(100, 200), b=(130, 260), c=(near(160, 0.5), near(320, 0.5)))))
    assert (len(found.details), len(found.further)) == (0, 1)


def test_two_sentences_follow_a_verdict_and_the_doubts_are_among_them():
    with_other_winners = [row("x", a=(1, 2), b=(3, 4), c=(5, 6)), row("y", a=(5, 6), b=(3, 4), c=(1, 2))]
    slow = near(120).doubted("the timeout lengthens it", low=0)
    found = headline(topic(row(a=(STUCK, STUCK), b=(slow, slow), c=(160, 300)), *with_other_winners))
    assert len(found.details) == 2
    assert [why in found.details[0] for why in (STUCK.doubt, slow.doubt)] == [True, True]


@pytest.mark.parametrize(("labels", "count"), [("xy", 2), ("xyz", 0)])
def test_quoted_rows_follow_a_tie_together_or_not_at_all(labels, count):
    quoted = [replace(row(label, (MEAN,), a=(1,), b=(1,)), is_quoted=True) for label in labels]
    found = headline(topic(row(a=(100, 200), b=(100, 200)), row("w", a=(7, 8), b=(7, 8)), *quoted, deciding=(0, 1)))
    assert sum("1.0 ms" in each or " 1 ms" in each for each in found.details) == count


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_a_verdict_without_a_winner_quotes_a_row_without_one(order):
    time, rise = ((replace(measure, paired="sign"),) for measure in (MEAN, P99))
    rows = [
        row("x", time, a=(100,), b=(300,), c=(300,)),
        row("y", rise, a=(near(900, 0.5),), b=(700,), c=(near(950, 0.5),)),
    ]
    found = headline(topic(*(rows[at] for at in order), deciding=(0, 1)))
    assert ("900" in found.text, "100" in found.text) == (True, False)


def test_a_slower_third_protocol_leaves_a_trade_off_as_it_is():
    two = {"a": (114, 358), "b": (166, 288)}
    assert headline(topic(row(**two, c=(400, 900)))).text == headline(topic(row(**two))).text


@pytest.mark.parametrize(("whom", "count"), [("x1", 0), ("y1", 1)])
def test_a_doubt_is_left_to_a_note_that_has_it_for_the_same_protocol(whom, count):
    doubted = topic(row(x1=(STUCK, STUCK), y1=(120, 200)))
    found = headline(replace(doubted, notes=(f"{whom} is slow: the load is not sustained.",)))
    assert sum("not sustained" in each for each in (found.text, *found.details)) == count


def test_a_doubt_that_prevents_a_ranking_is_given_once_as_its_reason():
    assert said(row(a=(STUCK, STUCK), b=(120, 200))) == (
        "The protocols are not ranked, because under a, the load is not sustained: "
        "the mean is 90 ms for a and 120 ms for b."
    )


def test_a_row_that_is_not_ranked_says_why_and_leaves_the_headline_to_the_other():
    anything = near(100).doubted("clients wait", 0, math.inf)
    latency = row("the fault", measures=(MEAN,), a=(anything,), b=(anything,), c=(anything,))
    downtime = row(measures=(DOWNTIME,), a=(1000,), b=(2000,), c=(near(3000, 0.9),))
    assert said(latency, downtime, deciding=(0, 1)) == (
        "No protocol clearly beats all others: the downtime is 1.0 s for a, 2.0 s for b and 3.0 s for c. "
        "The mean with the fault is not ranked, because clients wait. a beats b by the downtime."
    )


@pytest.mark.parametrize(
    ("means", "electing", "ending"),
    [
        ((10, 200, 205), "bc", "against 200 to 205 ms for the others, which elect."),
        ((10, 200, 300), "bc", "against 200 ms for b and 300 ms for c, which elect."),
        ((10, 200, 205), "abc", "for the others."),
        ((10, 200, 205), "b", "for the others."),
        ((10, 10, 205), "c", "against 205 ms for c, which elects."),
        ((10, 10, 10), "abc", "the mean is 10 ms. All elect."),
        ((10, 10, 10), "ab", "the mean is 10 ms."),
    ],
)
def test_a_reason_is_given_if_just_the_losers_have_it_or_all_in_a_tie(means, electing, ending):
    own = row(measures=(MEAN,), **{name: (ms,) for name, ms in zip("abc", means, strict=True)})
    assert said(replace(own, reasons=dict.fromkeys(electing, ("elects", "elect")))).endswith(ending)


def test_only_the_rows_with_another_verdict_are_named():
    rows = [
        row(a=(100, 200), b=(150, 300)),
        row("reads", a=(50, 100), b=(150, 300)),
        row("load", a=(100, 400), b=(150, 300)),
        row("conflicts", a=(200, 400), b=(150, 300)),
    ]
    assert headline(topic(*rows)).details == ("With conflicts, b wins.", "With load, there is a trade-off.")


def test_an_abridged_headline_names_only_the_rows_with_other_winners_if_there_are_any():
    own, load = row(a=(100, 200), b=(150, 300)), row("load", a=(100, 400), b=(150, 300))
    conflicts = row("conflicts", a=(200, 400), b=(150, 300))
    assert headline(topic(own, load, conflicts, is_brief=True)).details == ("With conflicts, b wins.",)
    assert headline(topic(own, load, is_brief=True)).details == ("With load, there is a trade-off.",)


@pytest.mark.parametrize(("trip", "disk", "cause"), [(90, 10, "the trip"), (10, 90, None)])
def test_the_part_with_the_largest_lead_is_named_if_it_is_the_same_against_all(trip, disk, cause):
    parts = (
        replace(part("trip", a=0, b=80, c=trip), phrase="the trip"),
        replace(part("disk", a=50, b=20, c=disk), phrase="the disk"),
    )
    text = said(row(measures=(MEAN,), details=parts, a=(50,), b=(100,), c=(trip + disk,)))
    assert text.partition("due to ")[2] == (f"{cause}." if cause else "")


@pytest.mark.parametrize(("conflicts", "cause"), [(7, "the quorum."), (20, "")])
def test_no_part_is_the_main_cause_if_another_makes_up_most_of_the_difference(conflicts, cause):
    """The quorum and the trip together make a difference of only 8 ms."""
    parts = (
        replace(part("trip", a=50, b=0), phrase="the trip"),
        replace(part("quorum", a=12, b=70), phrase="the quorum"),
        replace(part("conflicts", a=0, b=conflicts), phrase="conflicts"),
    )
    assert said(row(measures=(MEAN,), details=parts, a=(62,), b=(70 + conflicts,))).partition("due to ")[2] == cause


def test_a_win_that_rests_on_two_rows_says_which_decides_against_whom():
    downtime = row("a crash", measures=(DOWNTIME,), a=(0,), b=(1800,), c=(0,))
    latency = row("the fault", measures=(MEAN,), a=(200,), b=(200,), c=(900,))
    text = headline(topic(downtime, latency, deciding=(0, 1))).text
    assert text == "a wins: over b by the downtime with a crash, and over c by the mean with the fault."


def test_rows_that_decide_together_are_all_quoted():
    downtime = row(measures=(DOWNTIME,), a=(0,), b=(1800,))
    text = said(downtime, row("the fault", measures=(MEAN,), a=(215,), b=(1255,)), deciding=(0, 1))
    assert "downtime is zero (none), against 1.8 s for b." in text
    assert "215 ms for a and 1,255 ms for b" in text


@pytest.mark.parametrize(("words", "quoted"), [("no recovery", "unbounded (no recovery)"), ("unbounded", "unbounded")])
def test_a_headline_has_the_words_that_its_table_has_for_a_value(words, quoted):
    endless = row(measures=(replace(DOWNTIME, words={math.inf: words}),), a=(1800,), b=(math.inf,))
    assert said(endless).endswith(f"downtime is 1.8 s, against {quoted} for b.")


def test_a_tie_qualifies_a_win_only_in_the_same_kind_of_quantity():
    own = row(a=(100, 200), b=(150, 300))
    level = row("reads", a=(100, 200), b=(100, 200))
    without_outage = row("a fault", measures=(DOWNTIME,), a=(0,), b=(0,))
    assert headline(topic(own, level, without_outage)).details == ("With reads, the protocols tie.",)
