"""The quiet after the load ends is a gap only if nobody was served before it."""

import numpy as np
import pytest

from consensus_bench.measure.metrics.availability import whole_gaps
from consensus_bench.measure.operations import Operations, Window

MS = 1_000_000
WINDOW = Window(0, 6000 * MS)
AT_A_CRASHED_REPLICA = [(2000, 12_000), (5500, 15_500)]


@pytest.mark.parametrize(("served_until_ms", "longest_ms"), [(6000, 200), (4000, 12_000 - 3850)])
def test_clients_that_wait_for_their_timeout_do_not_silence_the_others(served_until_ms, longest_ms):
    served = [(at, at + 50) for at in range(0, served_until_ms, 200)]
    due, response = MS * np.array(sorted(served + AT_A_CRASHED_REPLICA)).T
    rows = Operations.from_columns(len(due), due_ns=due, answered_ns=response)

    begin, end = whole_gaps(rows, WINDOW)
    assert (end - begin).max() == longest_ms * MS
