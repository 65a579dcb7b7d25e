"""With identical election timeouts, Raft splits the vote forever, while in Multi-Paxos the highest ballot wins."""

import pytest

from consensus_bench.experiments.elections.run import elect_ns
from consensus_bench.scenario.election_setup import prepare
from consensus_bench.scenario.elections import Elections

ROUND_TRIP_MS = 70.0
TIMEOUT_MS = 300.0


@pytest.mark.parametrize(("protocol", "elect_ms"), [("raft", None), ("multi-paxos", TIMEOUT_MS + ROUND_TRIP_MS)])
def test_raft_splits_votes_forever_but_multi_paxos_elects(protocol: str, elect_ms: float | None) -> None:
    settings = Elections(
        protocol=protocol,
        servers=3,
        down=0,
        one_way=f"constant:{ROUND_TRIP_MS / 2}",
        election_timeout=(TIMEOUT_MS, TIMEOUT_MS),
    )
    elected = elect_ns(prepare(settings), 0)
    assert (None if elected is None else elected / 1e6) == elect_ms
