"""After a leader's crash, a lead in throughput counts only if the rivals had a new leader at the same site."""

import pandas as pd
import pytest

from consensus_bench.report.answers.throughput import maximum_verdict
from consensus_bench.report.common.outcomes.capacities import capacities
from consensus_bench.report.winners.throughput import decide_throughput


@pytest.mark.parametrize(
    ("ours", "theirs", "kind", "follows_successor"),
    [
        ({"fir": 2000}, {"oak": 1760}, "uncertain", True),
        ({"fir": 2000}, {"oak": 1990}, "tie", False),
        ({"fir": 2000}, {"fir": 1760}, "win", False),
        ({"fir": 2000}, {"fir": 1760, "oak": 1600}, "win", False),
        ({"fir": 2000, "oak": 1760}, {"fir": 2000, "oak": 1760}, "tie", False),
        ({"fir": 2000}, {None: 1000}, "win", False),
    ],
)
def test_the_successors_site_wins_nothing(ours, theirs, kind, follows_successor) -> None:
    rows = [(name, site, ops) for name, seeds in (("a", ours), ("b", theirs)) for site, ops in seeds.items()]
    searches = pd.DataFrame(rows, columns=["protocol", "successor", "max_throughput_ops"])
    decision = decide_throughput(capacities(searches, ["a", "b"]))
    assert (decision.kind, decision.follows_successor) == (kind, follows_successor)
    assert ("--runs" in maximum_verdict(decision)) == follows_successor
