"""Every command that finds a maximum also finds the load at which all replicas keep up."""

import pytest

from consensus_bench.api.running import run_experiment

WINDOW_KB, SIZE_KB, FAR_RTT_S = 512, 16, 0.2
ONE_WINDOW_PER_ROUND_TRIP = WINDOW_KB / SIZE_KB / FAR_RTT_S


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("command", "own"),
    [
        ("throughput", {"load_rates": []}),
        ("study", {"kind": "throughput", "vary": {"size": [f"{SIZE_KB}KB"]}}),
        ("compare", {"conflict_levels": [], "duration": 2, "rate": 20}),
    ],
)
def test_the_far_replica_keeps_up_with_one_window_per_round_trip(command, own, tmp_path):
    table = tmp_path / "rtt.csv"
    table.write_text(f"source,destination,rtt_ms\nA,B,50\nA,C,{1000 * FAR_RTT_S}\nB,C,{1000 * FAR_RTT_S}\n")
    cluster = {"topology": table, "leader": "A", "client_sites": "A", "profile": {"tcp_window_kb": WINDOW_KB}}
    load = {"protocols": ["raft"], "size": f"{SIZE_KB}KB", "runs": 1, "jobs": 1, "out": tmp_path / "run"}
    result = run_experiment(command, None, cluster | load | own)

    loads = result.estimates.query("measure == 'keep_up_ops'")["value"]
    assert len(loads) and loads.between(0.8 * ONE_WINDOW_PER_ROUND_TRIP, 1.02 * ONE_WINDOW_PER_ROUND_TRIP).all()
    assert result.scores["max_throughput_ops"].item() > 2 * ONE_WINDOW_PER_ROUND_TRIP
    assert any("keep up" in line and f"{loads.iloc[0]:.0f}"[:2] in line for line in repr(result).splitlines())
