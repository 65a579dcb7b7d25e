"""The verdict when availability differs, but nobody wins."""

import pytest

from consensus_bench.report.answers.latency import latency_verdict
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency


@pytest.mark.parametrize(("growing", "reason"), [((), "more seeds"), (("raft", "epaxos"), "does not keep up")])
def test_an_unconfirmed_lead_is_not_blamed_on_a_backlog(growing: tuple[str, ...], reason: str) -> None:
    mean = Latencies("mean", {"raft": 290, "epaxos": 260}, {"raft": {1: 290}, "epaxos": {1: 260}})
    by_seed = {"raft": {1: 0.5, 2: 0.7}, "epaxos": {1: 0.75, 2: 0.75}}
    standing = Standing(availability={"raft": 0.6, "epaxos": 0.75}, availability_by_seed=by_seed, growing=growing)
    assert reason in latency_verdict(decide_latency(mean, None, standing))
