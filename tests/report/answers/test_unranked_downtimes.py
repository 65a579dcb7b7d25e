"""Medians that are far apart are given one by one, even if the trials do not rank them."""

from consensus_bench.report.answers.downtime import downtime_clauses
from consensus_bench.report.winners.decision import Decision


def test_a_range_does_not_hide_who_has_no_downtime():
    decision = Decision(kind="uncertain", tiers=(("a", "b", "c"),), values={"median": {"a": 2000, "b": 0, "c": 1800}})
    [clause] = downtime_clauses(decision)
    assert clause.startswith("b has no downtime in most trials, c is down for 1.8 s and a for 2.0 s, but")
