"""The check of acknowledged writes against the order of execution."""

import pytest

from consensus_bench.contract import NOOP, Command
from consensus_bench.verification import Verifier
from consensus_bench.verification.acknowledged import Attempted, check_acknowledged

A, B, C = (Command(client, 1, "swap", "x", client) for client in (1, 2, 3))
ELSEWHERE, GET = Command(4, 1, "put", "y", 4), Command(5, 1, "get", "x", 0)
CASES = {
    "in order": ([A, B], [Attempted(A, 0, 1), Attempted(B, 2, 3, 1)], "holds", "holds"),
    "concurrent": ([B, A], [Attempted(A, 0, 2, 2), Attempted(B, 1, 3)], "holds", "holds"),
    "submitted at the response": ([B, A], [Attempted(A, 0, 1, 2), Attempted(B, 1)], "holds", "holds"),
    "other key": ([ELSEWHERE, A], [Attempted(A, 0, 1), Attempted(ELSEWHERE, 2, 3)], "holds", "holds"),
    "lost, not acknowledged": ([B], [Attempted(A, 0), Attempted(B, 2, 3)], "holds", "holds"),
    "a read need not appear": ([], [Attempted(GET, 0, 1)], "holds", "holds"),
    "missing": ([], [Attempted(A, 0, 1)], "not decided", "violated"),
    "missing, other key": ([ELSEWHERE], [Attempted(A, 0, 1), Attempted(ELSEWHERE, 2)], "not decided", "violated"),
    "missing and overtaken": ([B], [Attempted(A, 0, 1), Attempted(B, 2)], "violated", "violated"),
    "wrong result": ([A, B], [Attempted(A, 0), Attempted(B, 0, 3)], "violated", "violated"),
    "too late": ([B, A], [Attempted(A, 0, 1, 2), Attempted(B, 2)], "violated", "violated"),
    "too late, behind an old write": (
        [B, C, A], [Attempted(A, 0, 1, 3), Attempted(B, 2), Attempted(C, 0)], "violated", "violated",
    ),
}  # fmt: skip


@pytest.mark.parametrize("case", CASES)
def test_the_verdict_before_and_after_the_order_is_final(case):
    order, operations, before, after = CASES[case]
    assert check_acknowledged(order, operations).verdict == before
    assert check_acknowledged(order, operations, is_final=True).verdict == after


def test_the_final_writes_of_a_log_end_at_its_first_gap_and_omit_repetitions():
    verifier = Verifier(3, "log")
    for position, command in {1: B, 2: NOOP, 3: GET, 4: B, 5: A, 7: C}.items():
        verifier.committed(0, position, command)
    assert verifier.final_writes() == [B, A]


def test_the_final_writes_of_a_graph_are_those_executed():
    verifier = Verifier(3, "graph")
    for row, command in enumerate((A, B, C)):
        verifier.committed(0, (row, 0), command)
    verifier.executed(0, C)
    verifier.executed(0, A)
    assert verifier.final_writes() == [C, A]
