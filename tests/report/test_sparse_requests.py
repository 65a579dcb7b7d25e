"""A pause between sparse requests is no outage of all clients."""

import pandas as pd
import pytest
from comparison_rows import printed

import consensus_bench
from consensus_bench.folder.typed_manifest import RecordedWorkload
from consensus_bench.report.common.outcomes.caveats import has_sparse_requests
from consensus_bench.report.study.rows import StudyRows
from consensus_bench.report.topics.availability import availability_row

CRASH = {"sites": ["Virginia", "Ohio", "Oregon"], "fault": "crash:leader@6+3", "jobs": 1}


@pytest.mark.parametrize(
    ("workload", "site_ops", "expected"),
    [
        ({"rate": 36}, [12, 12, 12], True),
        ({"rate": 39}, [13, 13, 13], False),
        ({"rate": 1000}, [990, 5, 5], True),
        ({"rate": 5}, [5], False),
        ({"keys": "trace"}, [2, 2, 2], True),
        ({"clients": 1}, [2, 2, 2], False),
        ({"clients": 1, "think_ms": 500}, [2, 2, 2], True),
    ],
)
def test_the_sites_beside_the_busiest_must_send_often(workload, site_ops, expected):
    rows = pd.DataFrame({"site": range(len(site_ops)), "throughput_ops": site_ops})
    assert has_sparse_requests(RecordedWorkload(**workload), rows) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("rate", "is_printed"), [(5, False), (60, True)])
def test_a_comparison_gives_the_gap_at_all_sites_only_if_it_is_an_outage(tmp_path, rate, is_printed):
    consensus_bench.compare(rate=rate, protocols=["raft", "epaxos"], no_sweeps=True, out=tmp_path, **CRASH)
    run = consensus_bench.load(tmp_path)
    keys = {key for _, key in printed(run)}
    assert ("outage_ms" in keys, "site_outage_ms" in keys) == (is_printed, True)
    assert (run.scores.loc["epaxos", "silence_ms"] < 500) == is_printed


@pytest.mark.slow
def test_a_study_gives_that_gap_only_in_its_busy_rows(tmp_path):
    consensus_bench.study(vary={"rate": [5, 60]}, protocols=["raft"], runs=1, out=tmp_path, **CRASH)
    rows = [availability_row(each.runs) for each in StudyRows(tmp_path).combinations.values()]
    labels = [[detail.label for detail in row.details] for row in rows]
    assert ["longest outage, all sites" in each for each in labels] == [False, True]


@pytest.mark.slow
def test_both_commands_explain_a_tie_that_only_an_outage_causes(tmp_path):
    crash = {"sites": ["Tokyo:3"], "fault": "crash:follower@4+4", "protocols": ["raft", "epaxos"], "jobs": 1}
    compared = consensus_bench.compare(rate=2, no_sweeps=True, out=tmp_path / "compare", **crash)
    [answer] = compared.winners
    assert answer["kind"] == "not ranked" and "timeout" in " ".join(answer["notes"])
    assert "median_ms" not in " ".join(compared.scores.columns)

    studied = consensus_bench.study(vary={"rate": [2]}, out=tmp_path / "study", **crash)
    assert [each["kind"] for each in studied.winners] == ["not ranked"]
