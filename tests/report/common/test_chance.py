"""Which runs draw their own faults or leader, and which faults must strike every protocol."""

from types import SimpleNamespace

import pytest

from consensus_bench.measure.metrics.treatment import missed
from consensus_bench.report.common.outcomes.verdicts import is_left_to_chance


@pytest.mark.parametrize(
    ("settings", "has_leader", "expected"),
    [
        ({"leader": "best"}, True, False),
        ({"leader": "none"}, True, True),
        ({"leader": "none"}, False, False),
        ({"nemesis": {}}, False, True),
        ({"nemesis.every": 2}, True, True),
    ],
)
def test_a_nemesis_and_a_free_election_are_chance(settings, has_leader, expected):
    manifest = SimpleNamespace(settings=settings, leaderless=["epaxos"])
    assert is_left_to_chance(manifest, ["raft", "epaxos"] if has_leader else ["epaxos"]) == expected


def test_a_process_need_not_transfer_the_leadership_of_a_leaderless_protocol():
    injected = {"raft": ["crash", "hand-over"], "epaxos": ["crash"], "other": ["hand-over"]}
    assert missed(injected, are_listed=False) == {"other": {"raft", "epaxos"}}
