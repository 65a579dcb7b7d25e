"""A mean is not presented as steady if some of its latencies grow with the run."""

import math

import known_runs as known
import pytest

from consensus_bench.report.compare.text.circumstances import circumstances


@pytest.mark.parametrize(("infinite", "count"), [([], 0), (["sites_p99_ms"], 1), (["sites_p99_ms", "mean_ms"], 0)])
def test_a_finite_mean_with_an_unbounded_tail_is_said_to_grow(infinite, count, tmp_path):
    def edit(frames):
        known.change(frames["summary"], "protocol == 'raft'", **dict.fromkeys(infinite, math.inf))

    sentences = circumstances(known.write(tmp_path, (known.summary,), edit))
    assert [text.startswith("Under Raft, ") for text in sentences] == [True] * count
