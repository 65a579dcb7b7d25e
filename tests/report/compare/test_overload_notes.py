"""An overloaded comparison says how much of the load it serves."""

import pytest

import consensus_bench


@pytest.mark.slow
def test_a_full_link_is_not_blamed_on_the_warm_up(tmp_path):
    given = {"protocols": ["raft"], "sites": "Virginia,Dublin,Tokyo", "size": 1_000_000, "runs": 1, "duration": 8}
    run = consensus_bench.compare(**given, rate=100, no_sweeps=True, jobs=1, out=tmp_path)
    served_ops = run.summary.query("site == 'ALL' and metric == 'execute'")["throughput_ops"].iloc[0]
    assert served_ops < 90
    assert any(f"100 ops/s, but serves {served_ops:.0f}" in note.fact for note in run.notes)
    assert not any("--warmup" in note.advice for note in run.notes)
