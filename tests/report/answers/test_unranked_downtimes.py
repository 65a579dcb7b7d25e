"""Medians that are far apart are given one by one, even if the trials do not rank them."""

import math

import pandas as pd

from consensus_bench.report.answers.downtime import downtime_clauses
from consensus_bench.report.answers.endings import stall_sentences
from consensus_bench.report.winners.decision import Decision


def test_a_range_does_not_hide_who_has_no_downtime():
    decision = Decision(kind="uncertain", tiers=(("a", "b", "c"),), values={"median": {"a": 2000, "b": 0, "c": 1800}})
    [clause] = downtime_clauses(decision)
    assert clause.startswith("b has no downtime in most trials, c is down for 1.8 s and a for 2.0 s, in no")


def test_a_trial_that_ends_in_an_outage_is_not_among_those_without_downtime():
    trials = {"protocol": "a", "key_stall_ms": [3000, 0, 0], "other_sites_ms": [math.inf, 0, math.inf]}
    assert stall_sentences(pd.DataFrame(trials)) == ["a stopped a key in 1 of 3 trials, for 3.0 s."]


def test_nor_is_one_with_a_short_gap():
    trials = {"protocol": "a", "key_stall_ms": [1900, 0, 0], "other_sites_ms": [1900, 0, 490]}
    assert stall_sentences(pd.DataFrame(trials))[0].endswith("the other trials had gaps of up to 0.49 s.")


def test_a_few_stalls_get_their_range_and_six_their_median():
    def said(stalls_ms):
        trials = {"protocol": "a", "key_stall_ms": [*stalls_ms, 0], "other_sites_ms": 0}
        return stall_sentences(pd.DataFrame(trials))[0].partition(" for ")[2]

    assert (said([840, 1200]), said([840, 1200, 1700] * 2)) == ("0.84 to 1.2 s.", "1.2 s.")
