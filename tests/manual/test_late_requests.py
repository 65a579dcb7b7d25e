"""The recipe of docs/guide/failover.md counts the requests that an outage delays."""

import re
from functools import partial
from pathlib import Path

import pytest
from blank_figures import skip_rendering

import consensus_bench

PAGE = Path(__file__).parents[2] / "docs/guide/failover.md"


@pytest.mark.slow
@pytest.mark.xslow
def test_the_count_is_the_rate_times_the_part_of_the_outages_beyond_the_deadline(tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    monkeypatch.setattr(consensus_bench, "failover", partial(consensus_bench.failover, jobs=1, out=tmp_path / "run"))
    [code] = re.findall(r"(?s)```python\n(.*?)```", PAGE.read_text(encoding="utf-8"))
    names = {}
    exec(code, names)

    trials = names["result"].run.failover.query("site != 'ALL'")
    expected = (100 / 3 * (trials["downtime_ms"] - 300) / 1000).sum() / 5
    assert names["per_crash"]["raft"] == pytest.approx(expected, rel=0.15)
