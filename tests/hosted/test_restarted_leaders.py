"""A host whose leader stays leader after a restart needs one exemption, and is still checked for everything else."""

import pytest

from consensus_bench.checking.random_runs.episodes import Episodes
from consensus_bench.checking.random_runs.random_run import ScheduleViolated
from consensus_bench.checking.random_runs.seeds import run_seeds

RESUMES = """
import json

class Host(Node):
    def __init__(self, start):
        term, vote, *self.led = json.loads(start["state"] or "[0, null]")
        super().__init__(start | {{"state": json.dumps([term, vote])}})

    def start(self, request):
        super().start(request)
        if self.led:
            self.follow(self.me)
            self.next, self.match = dict.fromkeys(self.peers, len(self.log)), dict.fromkeys(range(self.size), 0)
            self.extend([""])

    def follow(self, leader):
        super().follow(leader)
        if leader == self.me:
            self.effects.append(["state", self.term, 0, json.dumps([self.term, self.vote, True])])

    def send(self, to, kind, *fields, payloads=(), synced=True):
        super().send(to, kind, *fields, payloads=payloads, synced=synced or {waits_for_disk})

serve(Host, DESCRIPTION | {{"exempt_from": {exempt_from}}})
"""
EXEMPT = {"restarted leaders": "a leader stays leader"}
SEEDS = range(12)

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("exempt_from", "waits_for_disk", "invariant"), [({}, True, "restarted leaders"), (EXEMPT, False, "votes")]
)
def test_resuming_a_term_needs_the_exemption_and_durable_proposals(host, exempt_from, waits_for_disk, invariant):
    spec = host(RESUMES.format(exempt_from=exempt_from, waits_for_disk=waits_for_disk))
    with pytest.raises(ScheduleViolated, match=f"invariant '{invariant}'"):
        run_seeds(spec, SEEDS, style=Episodes)


def test_the_exemption_from_elections_includes_it(host):
    spec = host(RESUMES.format(exempt_from={"elections": "a leader stays leader"}, waits_for_disk=True))
    assert run_seeds(spec, range(1), style=Episodes).recoveries > 0


@pytest.mark.xslow
def test_an_exempt_leader_may_reuse_the_positions_of_entries_that_it_never_sent(host):
    summary = run_seeds(host(RESUMES.format(exempt_from=EXEMPT, waits_for_disk=True)), SEEDS, style=Episodes)
    assert summary.records_lost > 0
