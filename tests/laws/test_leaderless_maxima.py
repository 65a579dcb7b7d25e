"""With large values, the maximum of a protocol without a leader is what its links carry."""

import pytest
from leader_maxima import findings_of, search_for

from consensus_bench.experiments.throughput.causes import cost

KB = 1024
FAR = "site,p,q,r\np,0,80,170\nq,80,0,240\nr,170,240,0\n"
pytestmark = [pytest.mark.slow, pytest.mark.xslow]


@pytest.mark.parametrize(
    ("protocol", "size_kb", "conflict", "seed", "rtt_ms"),
    [
        ("atlas", 1536, 2, 111, 240),
        ("epaxos", 768, 0, 131, 170),  # without conflicts, nobody waits for the longest link
        ("epaxos", 4096, 2, 1, 240),
        ("mencius", 4096, 2, 1, 240),
    ],
)
def test_the_maximum_is_that_of_the_tcp_window(protocol, size_kb, conflict, seed, rtt_ms, tmp_path):
    """Each of three sites sends its own third of the values over each of its links."""
    (tmp_path / "far.csv").write_text(FAR)
    settings = {"topology": str(tmp_path / "far.csv"), "sites": ["p", "q", "r"], "conflict": conflict, "seed": seed}
    search = search_for(protocol, size=size_kb * KB, **settings)
    found = findings_of(search).capacity

    assert found.ops == pytest.approx(3 * search.setup.profile.tcp_window_kb / size_kb / (rtt_ms / 1000), rel=0.05)
    assert found.resource == "TCP window"
    assert cost(search, found).link_rtt_ms == pytest.approx(rtt_ms, rel=0.03)
