"""A failover study has the mean latencies that ``failover`` prints."""

import pytest
from blank_figures import skip_reports

import consensus_bench

COLUMNS = ["mean_before_ms", "mean_after_ms"]
SETTINGS = {
    "protocols": ["raft"], "sites": "Virginia,Oregon,Dublin", "leader": "Virginia", "clients": 1, "runs": 2,
    "election_timeout": (400, 800), "client_timeout": 600, "at": 2, "duration": 8, "jobs": 1,
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "reads"), [("crash-site:Virginia", 0), ("crash-leader", 50)])
@pytest.mark.xslow
def test_each_combination_has_the_latencies_of_failover(fault, reads, tmp_path, monkeypatch):
    skip_reports(monkeypatch)
    settings = SETTINGS | {"faults": [fault], "read_percent": reads}
    shares = [{"Virginia": 1, "Oregon": 1, "Dublin": 1}, {"Virginia": 3, "Oregon": 9, "Dublin": 1}]
    study = consensus_bench.study({"client_sites": shares}, kind="failover", **settings, out=tmp_path / "study")
    alone = consensus_bench.failover(client_sites=shares[1], **settings, out=tmp_path / "alone")

    columns = [f"{kind}_{name}" for kind in ("read", "write") for name in COLUMNS] if reads else COLUMNS
    even, uneven = study.scores[columns].to_numpy()
    assert uneven == pytest.approx(alone.scores[columns].to_numpy()[0], rel=1e-4)
    assert even != pytest.approx(uneven, rel=0.01)
    reported = study.estimates.query("site == 'ALL'")["value"].tolist()
    assert [pytest.approx(ms, rel=1e-4) in reported for ms in uneven] == [True] * len(columns)
