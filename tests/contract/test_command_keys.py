"""Commands with several keys: their conflicts, their bytes, and every form in which they are shown or stored."""

import msgspec
import pytest

from consensus_bench.checking.harness.formatting import show_detail
from consensus_bench.contract import NOOP, Command, Message, interferes
from consensus_bench.contract.text import Explained, explain
from consensus_bench.contract.values import sizer, wire_bytes
from consensus_bench.live.codec import Codec


class Carrier(Message, frozen=True):
    command: Command
    batch: tuple[Command, ...] = ()


def command(kind, first, *others, reads=()):
    return Command(0, 1, kind, first, 7, more_keys=(*others, *reads), only_read=len(reads))


@pytest.mark.parametrize(
    ("a", "b", "expected"),
    [
        (command("put", "x", "y"), command("put", "x"), True),
        (command("put", "x", "y"), command("get", "y"), True),
        (command("swap", "x", "z"), command("get", "y", "w", "z"), True),
        (command("get", "x", "y"), command("get", "y", "x"), False),
        (command("put", "x", "y"), command("put", "z", "w"), False),
        (command("put", 1, 2), command("put", "1", "2"), False),
        (command("put", "x", "y"), NOOP, False),
        (command("put", "x", reads="z"), command("put", "y", reads="z"), False),
        (command("put", "x", reads="z"), command("get", "z"), False),
        (command("put", "x", reads="z"), command("put", "z"), True),
        (command("put", "x", reads="z"), command("put", "y", "z", reads="w"), True),
        (command("put", "x", "y", reads="z"), command("get", "y"), True),
    ],
)
def test_commands_conflict_if_they_share_a_key_that_either_writes(a, b, expected):
    assert interferes(a, b) == interferes(b, a) == expected


def test_a_command_tells_its_written_keys_from_the_others():
    mixed, read = command("put", "w", "x", reads="yz"), command("get", "x", "y")
    assert (mixed.written_keys, mixed.read_keys) == (("w", "x"), ("y", "z"))
    assert (read.written_keys, read.read_keys) == ((), ("x", "y"))
    assert [mixed.writes(key) for key in mixed.keys] == [True, True, False, False]


def test_each_further_key_costs_its_bytes():
    one, three = command("put", "x"), command("put", "x", "abc", 5)
    assert three.keys == ("x", "abc", 5)
    for size in wire_bytes, sizer(Carrier):
        assert size(Carrier(three, (three, one))) - size(Carrier(one, (one, one))) == 2 * (3 + 8)


def test_all_keys_are_stored_sent_and_shown():
    several = command("swap", "x", "y", 3, reads="z")
    assert Codec().decode(Codec().encode(Carrier(several))) == Carrier(several)

    class Found(Explained, frozen=True):
        detail: str

    stored = msgspec.json.decode(msgspec.json.encode(Found(explain("{} fails", several))), type=Found)
    assert stored.parts[0].command == several
    assert show_detail(stored.explanation) == show_detail(f"{several} fails") == "swap x,y,3=7 (reads z) fails"
