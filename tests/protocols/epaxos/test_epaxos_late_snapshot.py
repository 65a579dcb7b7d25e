"""A late snapshot does not keep an EPaxos repair from finishing."""

import pytest

from consensus_bench.contract import LOST, NOOP, Cluster, Snapshot
from consensus_bench.contract.steps import Deliver, Recover, Timer, step
from consensus_bench.protocols.epaxos.epaxos import EPaxos, EPaxosOptions
from consensus_bench.protocols.epaxos.messages import Commit
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.repair.fences import FENCE_STRIDE, RepairReply
from consensus_bench.protocols.epaxos.snapshots import Image, Install


@pytest.mark.parametrize("executed_ahead", [False, True])
def test_a_repair_skips_the_gaps_that_only_a_snapshot_shows(executed_ahead: bool) -> None:
    """The peers skipped the gap of an earlier repair, sent a snapshot, and forgot the gap in a restart. Recovering its
    instances one by one would never end."""
    epaxos = EPaxos(2, Cluster(3), EPaxosOptions())
    step(epaxos, Recover({LOST: True}, 7))
    fences = ((1, (FENCE_STRIDE, 2)), (1, (2 * FENCE_STRIDE, 2)))
    for confirmed in (fences[:1], fences):
        for peer in (0, 1):
            step(epaxos, Deliver(peer, RepairReply(7, (-1, -1, 0), confirmed, ())))
    image = Image((-1, -1, EPOCH_SIZE), (), (-1, -1, 0), (), (), ((2, EPOCH_SIZE),))
    if executed_ahead:  # only an instance after the gap shows it
        image = Image((-1, -1, 0), ((2, EPOCH_SIZE + 1),), (-1, -1, 0), (), ())
        step(epaxos, Deliver(1, Commit((2, EPOCH_SIZE + 1), NOOP, (-1, -1, -1), 0)))
    step(epaxos, Deliver(1, Install(Snapshot(EPOCH_SIZE + 1, ()), image)))
    step(epaxos, Timer("tick"))
    assert not epaxos.repair.lost
    assert epaxos.next_number == 2 * EPOCH_SIZE + 1
