"""The row under a higher load states its reversal, and moves nothing that a script or a reader relies on."""

import known_runs as known
import pytest

from consensus_bench.report.compare.text.conclusions import answers, sweep_sentences, verdicts_as_data
from consensus_bench.report.compare.text.rows import printed_rows, score_rows
from consensus_bench.report.memo import remembering

OTHERS = ["hot_key", "best_reads", "best_sites"]


def with_rows(folder, names, epaxos_ms=(100, 500)):
    """Under each of the workloads ``names``, Raft has a mean of 200 ms and a p99 of 400 ms."""

    def workloads(protocol):
        mean_ms, p99_ms = epaxos_ms if protocol == "epaxos" else (200, 400)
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
def test_the_other_verdicts_keep_their_positions(runs):
    before, after = ([(each.metric, each.where) for each in answers(run)] for run in runs)
    assert after == [*before, ("latency", {"workload": "heavy_load"})]
    assert [metric for metric, _ in before[-2:]] == ["throughput", "failover"]


@pytest.mark.slow
def test_winners_keeps_its_length(runs):
    before, after = map(verdicts_as_data, runs)
    assert after[1:] == before[1:] and after[-1]["metric"] == "failover"
    assert "heavy_load" not in before[0]
    assert after[0]["heavy_load"] == answers(runs[1])[-1].as_data()


@pytest.mark.slow
def test_its_reversal_displaces_no_other(runs):
    before, (first, *after) = (answers(run)[0].exceptions for run in runs)
    assert (after, len(before)) == ([*before], 3)
    assert "2,000 ops/s" in first and "25 %" in first


@pytest.mark.slow
def test_only_its_tie_is_stated(tmp_path):
    main, *_, heavy = answers(with_rows(tmp_path, [*OTHERS, "heavy_load"], epaxos_ms=(200, 400)))
    assert (main.winners, heavy.decision.kind) == (("epaxos",), "tie")
    assert main.exceptions == (heavy.text,)


@pytest.mark.slow
def test_it_stands_below_the_row_from_which_it_differs(runs):
    rows = {row.key: row.values for row in printed_rows(score_rows(runs[1])) if row.key.endswith("_p99_ms")}
    assert [*rows] == [f"{key}_p99_ms" for key in ("commit", "execute", "heavy_load", *OTHERS)]
    assert rows["heavy_load_p99_ms"] == {"raft": 400, "epaxos": 500}


def test_it_replaces_the_ranges_of_a_sweep_with_one_seed(runs):
    assert [sum("the p99 is" in text for text in sweep_sentences(run, "load")) for run in runs] == [1, 0]
