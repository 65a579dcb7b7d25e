"""What a sender counts toward the queues of its peers."""

from worlds import MS, Toy, toy_world, uniform

from consensus_bench.contract import Command


def queues():
    return toy_world(Toy, uniform(3, 20.0)).machines[0].context.send_queues


def test_a_payload_counts_once_however_often_it_is_sent():
    intake = queues().intake
    commands = [Command(client=0, sequence=number, kind="put", key=1, value=1, size=100) for number in (1, 1, 2, 1)]
    assert [*map(intake.new_bytes, commands)] == [100, 0, 100, 0]


def test_only_the_links_to_other_replicas_make_a_sender_busy():
    own = queues()
    own.note_queued(1, 5 * MS, 0)
    own.note_queued(1, 3 * MS, 0)
    own.note_queued(0, 9 * MS, 0)
    assert (own.busy_ns, own.drained_ns(0)) == (5 * MS, 5 * MS)
