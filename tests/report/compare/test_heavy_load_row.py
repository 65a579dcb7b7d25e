"""The row under a higher load states its reversal, in the table and in the first verdict."""

import known_runs as known
import pytest
from comparison_rows import printed, verdicts

from consensus_bench.report.memo import remembering

OTHERS = ["hot_key", "best_reads", "best_sites"]


def with_rows(folder, names):
    """Under each of the workloads ``names``, Raft has a mean of 200 ms and a p99 of 400 ms."""

    def workloads(protocol):
        mean_ms, p99_ms = (100, 500) if protocol == "epaxos" else (200, 400)
        for row in known.workloads(protocol):
            shift_ms = known.SEED[row["seed"]]
            values = {"sites_mean_ms": mean_ms + shift_ms, "sites_p99_ms": p99_ms + shift_ms, "offered_ops": 2000}
            if row["workload"] == "hot_key":
                yield from (row | values | {"workload": name, "reads": "lease"} for name in names)

    return known.write(folder, (*known.MAIN, *known.CRASHES, known.load, known.capacity, workloads))


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    with remembering():
        yield [with_rows(tmp_path_factory.mktemp("run"), names) for names in (OTHERS, [*OTHERS, "heavy_load"])]


@pytest.mark.slow
def test_the_first_verdict_has_that_under_a_higher_load(runs):
    before, after = map(verdicts, runs)
    assert "heavy_load" not in before[0]
    assert (after[0]["heavy_load"]["kind"], after[0]["heavy_load"]["where"]) == (
        "trade-off",
        {"workload": "heavy_load"},
    )
    assert "2,000 ops/s" in after[0]["text"]


@pytest.mark.slow
def test_it_stands_below_the_row_from_which_it_differs(runs):
    rows = {condition: values for (condition, key), values in printed(runs[1]).items() if key == "p99_ms"}
    assert [*rows] == ["execute", "commit", "heavy_load", *OTHERS]
    assert rows["heavy_load"] == {"raft": 400, "epaxos": 500}
