"""A leader sends a lagging follower what it has withheld, once, and as far as the follower's link has room."""

import sys

import pytest

from consensus_bench.contract import Cluster, Command, Context
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import Accept, Accepted, Chosen, Fetch, Nack, Promise

SIZE = 1000


class SlowLink(Context):
    """Replica 2 lags. Its link has room for ``room`` messages, and notes the slots of each."""

    def __init__(self):
        super().__init__()
        self.room = 0
        self.slots = []

    def keeping_up(self, targets, message):
        return tuple(target for target in targets if target != 2)

    def catch_up_room(self, to):
        return min(self.room, 1) * 2 * (SIZE + 48) if self.room < sys.maxsize else self.room

    def send_unsynced(self, to, message):
        if to == 2 and isinstance(message, Accept | Chosen):
            first = message.slot if isinstance(message, Accept) else message.first
            self.slots.append((type(message), first, len(message.commands)))
            self.room -= self.room < sys.maxsize

    def taken(self):
        slots, self.slots = self.slots, []
        return slots


@pytest.fixture
def leader():
    """It has withheld slots 1 to 6, of which 1 to 5 are chosen."""
    paxos, ctx = MultiPaxos(0, Cluster(3, first_leader=0), MultiPaxosOptions()), SlowLink()
    paxos.on_start(ctx)
    for source in (0, 1):
        paxos.on_promise(ctx, source, Promise(paxos.promised, ()))
    for slot in range(1, 7):
        paxos.on_request(ctx, Command(client=1, sequence=slot, kind="put", key=slot, value=slot, size=SIZE))
        for source in (0, 1) if slot < 6 else ():
            paxos.on_accepted(ctx, source, Accepted(paxos.promised, slot))
    assert (paxos.slot_out, ctx.taken()) == (6, [])
    return paxos, ctx


def test_chosen_values_are_sent_first_and_then_open_proposals(leader):
    paxos, ctx = leader
    ctx.room = 9
    paxos.on_timer(ctx, "heartbeat")
    assert ctx.taken() == [(Chosen, 1, 2), (Chosen, 3, 2), (Chosen, 5, 1), (Accept, 6, 1)]


def test_a_value_in_flight_is_sent_again_only_if_it_is_requested_twice(leader):
    paxos, ctx = leader
    ctx.room = 2
    paxos.on_timer(ctx, "heartbeat")
    ctx.taken()
    for answer in ([], [(Chosen, 3, 3)]):
        paxos.on_fetch(ctx, 2, Fetch(3))
        assert ctx.taken() == answer


def test_the_messages_that_were_in_flight_before_a_repeated_request_prompt_no_further_chunks(leader):
    paxos, ctx = leader
    ctx.room = 2
    paxos.on_timer(ctx, "heartbeat")
    ctx.taken()
    for slot in (1, 1, 3):
        paxos.on_fetch(ctx, 2, Fetch(slot))
    assert ctx.taken() == [(Chosen, 1, 5)]


def test_a_former_leader_sends_nothing_unasked_and_nothing_twice(leader):
    paxos, ctx = leader
    ctx.room = 2
    paxos.on_timer(ctx, "heartbeat")
    ctx.taken()
    paxos.on_nack(ctx, 1, Nack((9, 1)))
    ctx.room = 9
    paxos.on_fetch(ctx, 2, Fetch(3))
    assert ctx.taken() == []


def test_a_follower_that_was_unreachable_is_answered_at_once(leader):
    paxos, ctx = leader
    ctx.room = 2
    paxos.on_timer(ctx, "heartbeat")
    ctx.taken()
    ctx.room = sys.maxsize
    paxos.on_request(ctx, Command(client=1, sequence=7, kind="put", key=7, value=7, size=SIZE))
    paxos.on_fetch(ctx, 2, Fetch(3))
    assert ctx.taken() == [(Chosen, 3, 3)]


def test_the_log_is_retained_for_a_follower_whose_values_are_in_flight(leader):
    paxos, ctx = leader
    paxos.snapshots.retention.needed[2] = (1, 0)
    ctx.room = 2
    paxos.on_timer(ctx, "heartbeat")
    ctx.clock_ns = 7
    paxos.on_fetch(ctx, 2, Fetch(3))
    assert paxos.snapshots.retention.needed == {2: (3, 7)}
