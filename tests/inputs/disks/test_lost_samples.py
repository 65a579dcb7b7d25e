"""A query repeats the previous sample of a bucket if one is lost. That is neither a restart nor a stall."""

import json
import math

import pytest

from consensus_bench.inputs.disks.counters import histograms_of
from consensus_bench.inputs.disks.query_results import read_query_results

BOUNDS = ("0.064", "1.024", "2.048", "+Inf")
PER_SECOND = 20
STEP_S = 600


def increase(rows):
    result = [
        {
            "metric": {"__name__": "fsync_bucket", "le": bound},
            "values": [[1_700_000_000 + STEP_S * step, str(row[number])] for step, row in enumerate(rows)],
        }
        for number, bound in enumerate(BOUNDS)
    ]
    text = json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}})
    [histogram] = histograms_of(read_query_results(text).series, "fsync")
    return histogram


@pytest.mark.parametrize("old_stalls", [0, 1000])
@pytest.mark.parametrize("bucket", range(len(BOUNDS)))
@pytest.mark.parametrize("restarts", [False, True])
def test_a_lost_sample_adds_no_fsyncs_and_no_stalls(old_stalls, bucket, restarts):
    """No old stall is in the last bucket: there, an outdated first count cannot be told from new stalls."""
    gain = PER_SECOND * STEP_S
    for lost in range(6):
        rows = [[10**8 + gain * step + old_stalls * number for number in (0, 1, 2, 2)] for step in range(6)]
        rows += [[gain * step] * 4 for step in (1, 2) if restarts]
        rows[lost][bucket] -= 30 * PER_SECOND

        found = increase(rows)

        assert found.counts[1.024] == found.counts[math.inf] == PER_SECOND * found.seconds
        assert found.seconds >= STEP_S * (len(rows) - (2 if lost in (0, 5) else 1))
