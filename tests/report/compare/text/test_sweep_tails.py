"""A statement on a sweep's p99 claims only the levels that were measured."""

import known_runs as known
import pytest

from consensus_bench.report.compare.text.lead_limits import lead_limits, unranked_tails


@pytest.mark.parametrize(
    ("levels", "text"),
    [
        ([100, 200, 100, 200], "Up to 200 ops/s, the p99 is 266 to 366 ms under Raft; 166 to 266 ms under EPaxos."),
        (
            [100, 200, 150, 300],
            "Up to 200 ops/s, the p99 is 266 to 366 ms under Raft; 166 ms (only measured at 150 ops/s) under EPaxos.",
        ),
        ([100, 100, 100, 300], "At 100 ops/s, the p99 is 266 to 366 ms under Raft; 166 ms under EPaxos."),
    ],
)
def test_a_single_level_is_not_given_as_a_range(levels, text, tmp_path):
    run = known.write(tmp_path, (known.summary, known.load))
    run.load["offered_ops"] = levels
    assert unranked_tails(run, "load") == [text]


@pytest.mark.parametrize(("ms", "end_ops"), [(92, None), (98, 200)])
def test_a_lead_that_one_seed_cannot_confirm_has_not_ended(ms, end_ops, tmp_path):
    run = known.write(tmp_path, (known.summary, known.load))
    run.load["offered_ops"] = [100, 200, 100, 200]
    run.load["sites_mean_ms"] = [100, 100, 50, ms]
    assert lead_limits(run, ["epaxos"]).mean_ops == end_ops


def test_a_saturated_level_has_no_latency_even_if_its_short_run_had_one(tmp_path):
    run = known.write(tmp_path, (known.summary, known.load))
    run.load["offered_ops"] = [100, 200, 100, 200]
    run.load["sites_mean_ms"] = [100, 100, 50, 50]
    run.load["saturated"] = [0, 0, 0, 1]
    assert unranked_tails(run, "load") == ["At 100 ops/s, the p99 is 266 ms under Raft; 166 ms under EPaxos."]
    assert lead_limits(run, ["epaxos"]).mean_ops == 200
