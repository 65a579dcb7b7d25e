"""The markers ``CORRUPT`` and ``LOST`` can be copied, pickled and stored in replica state."""

import copy
import pickle

import pytest

from consensus_bench.contract import CORRUPT, LOST
from consensus_bench.contract.state import freeze


@pytest.mark.parametrize("mark", [CORRUPT, LOST])
def test_markers_are_singletons(mark: object) -> None:
    assert pickle.loads(pickle.dumps(mark)) is mark
    assert copy.copy(mark) is mark
    assert copy.deepcopy(mark) is mark


def test_markers_are_hashable_and_distinct() -> None:
    assert len({CORRUPT, LOST, None, ()}) == 4
    assert freeze(CORRUPT) != freeze(LOST)
