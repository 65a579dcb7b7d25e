"""Follower activity tracking and the choice of a leadership transfer target."""

import pytest
from refusal_causes import Cause, cause_of

from consensus_bench.protocols.common.leadership import ACTIVE_HEARTBEATS, Leadership


def elected_by(*voters: int) -> Leadership:
    leadership = Leadership(4, 1_000, 300)
    leadership.begin(voters, 7)
    return leadership


def test_a_server_is_active_until_it_misses_enough_heartbeats() -> None:
    leadership = elected_by(0, 1)
    for _ in range(ACTIVE_HEARTBEATS):
        leadership.tick()
    assert [leadership.is_active(server) for server in range(4)] == [True, True, False, False]
    leadership.tick()
    leadership.heartbeats_since_response[2] = 0
    assert [leadership.is_active(server) for server in range(4)] == [False, False, True, False]
    assert (leadership.election_timeout_heartbeats, leadership.responded_upto) == (4, 7)


def test_transfer_target_is_chosen_by_activity_then_log_length_then_order() -> None:
    leadership = elected_by(0, 1, 2)
    assert leadership.best_transferee([3, 2, 1]) == 2
    assert leadership.best_transferee([3, 2, 1], [9, 8, 7, 9]) == 1
    assert leadership.best_transferee([3], [9, 8, 7, 9]) == 3, "an inactive server is the last resort"
    assert leadership.best_transferee([]) is None


@pytest.mark.parametrize(
    ("is_leader", "to", "reason"),
    [
        (False, 1, "not the leader"),
        (True, 0, "not another member"),
        (True, None, "not another member"),
        (True, 3, "unresponsive"),
        (True, 1, ""),
    ],
)
def test_a_transfer_that_cannot_succeed_is_refused(is_leader: bool, to: int | None, reason: str) -> None:
    refusal = elected_by(0, 1, 2).rejection_reason(is_leader, (1, 2, 3), to)
    assert reason in refusal and bool(reason) == bool(refusal)


def test_one_transfer_at_a_time() -> None:
    leadership = elected_by(0, 1, 2)
    leadership.transferee = 2
    assert cause_of("refused: " + leadership.rejection_reason(True, (1, 2, 3), 1)) == Cause.TRANSFER_IN_PROGRESS
