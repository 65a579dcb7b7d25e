"""Raft repairs lost disks only while fewer than half of the voters have lost theirs."""

import pytest
from health_runs import FIVE, B, C, E, Run


@pytest.mark.parametrize(
    ("cluster", "lost", "recovers"),
    [
        ({"sites": FIVE[:4]}, B, True),
        ({"sites": FIVE[:4]}, f"{B},{C}", False),
        ({"sites": FIVE}, f"{B},{C}", True),
        ({"sites": FIVE, "learners": [E]}, f"{B},{C}", False),
    ],
    ids=["1 of 4", "2 of 4", "2 of 5", "2 of 4 and a learner"],
)
def test_half_of_the_voters_never_rejoin(cluster, lost, recovers):
    run = Run("raft", f"crash:{lost}@1+0.5,disk=lose", duration=4, rate=5, **cluster)
    answered = run.table.answered_ns[run.table.due_ns > 2e9]
    assert len(answered) and (answered >= 0).tolist() == [recovers] * len(answered)
