"""Choosing deliveries by hand, and what the model checker makes of a dropped message."""

import pytest

import consensus_bench
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.contract import Command, ConfigError

ONE_VOTE = "consensus_bench.checking.attacks.rules.basic_paxos:UnsafeOneVote"
IMPOSSIBLE = [
    ("deliver", 1, 0, "Promis"),
    ("deliver", 0, 1, "Promise"),
    ("deliver", 0, 0, "Prepare"),
    ("deliver", 0, 1, "Prepare", 1),
    ("duplicate", 0, 2, "Prepare", 2),
    ("drop", 0, 1, "Prepare"),
    ("fire", 0, "election"),
    ("crash", 3),
    ("crash", -1),
]
MISNAMED = [
    ("submit", 0, Command(7, 1, "swap", "x", 7)),
    ("deliver_all", 0, 3),
    ("cut", 0, 3),
    ("exchange", [0, 1], ["Promis"]),
    ("lose", [4]),
]


def prepared(**keywords: bool) -> ManualNetwork:
    network = ManualNetwork("basic-paxos", **keywords)
    network.submit(0, network.commands[0])
    network.deliver(0, 1, "Prepare")
    return network


@pytest.mark.parametrize("move", IMPOSSIBLE + MISNAMED, ids=str)
def test_a_strict_network_rejects_an_impossible_move(move):
    network = prepared(strict=True)
    with pytest.raises(ConfigError):
        getattr(network, move[0])(*move[1:])
    assert (network.trace().length, len(network.in_flight())) == (2, 2)


@pytest.mark.parametrize("move", IMPOSSIBLE, ids=str)
def test_by_default_an_impossible_move_is_skipped_with_a_warning_at_the_caller(move):
    network = prepared()
    with pytest.warns(UserWarning, match="skipped") as caught:
        getattr(network, move[0])(*move[1:])
    assert (network.trace().length, network.skipped_steps, caught[0].filename) == (2, 1, __file__)


def test_the_error_and_the_network_list_the_messages_in_flight():
    network = prepared(strict=True)
    with pytest.raises(ConfigError, match="0 2 Prepare, 1 0 Promise"):
        network.deliver(1, 0, "Promis")
    assert "0 2 Prepare, 1 0 Promise" in repr(network)


def test_each_of_several_equal_messages_can_be_addressed():
    network = ManualNetwork("basic-paxos", strict=True)
    for _ in range(3):
        network.fire(0, "retry")
    queries = [each for each in network.in_flight() if each.to == 1]
    assert [network.nth(each) for each in queries] == [None, 2, 3]
    network.drop(0, 1, "Query")
    network.duplicate(0, 1, "Query", 3)
    network.deliver(0, 1, "Query")
    trace = network.trace()
    assert [step.message for step in trace.steps[-2:]] == [queries[2].number, queries[1].number]
    assert [each for each in network.in_flight() if each.to == 1] == queries[2:]
    assert not rerun(trace, network.execution.protocol).divergence


@pytest.mark.parametrize(("drops", "steps", "length"), [(False, 5, 6), (True, 5, None), (True, 4, 6)])
def test_a_search_does_not_deliver_a_message_that_its_prefix_dropped(tmp_path, drops, steps, length):
    """R1 commits x=2 on the promise of R2. Its only other Prepare goes to R0, which has decided by step 5."""
    network = ManualNetwork(ONE_VOTE, strict=True)
    for proposer in (0, 1):
        network.submit(proposer, network.commands[proposer])
        network.deliver(proposer, 2, "Prepare")
    network.deliver(2, 0, "Promise")
    if drops:
        network.drop(2, 1, "Promise")
    write_trace(tmp_path / "trace.json", network.trace())
    report = explore(ONE_VOTE, Bounds(timeouts=0), after=(read_trace(tmp_path / "trace.json"), steps))
    assert (report.trace and report.trace.length) == length


def test_a_network_shows_itself_with_its_messages_in_flight():
    network = prepared()
    network.duplicate(1, 0, "Promise")
    network.drop(0, 2, "Prepare")
    [panel] = consensus_bench.view(network).scenes[0].panels
    assert [(arrow.kind, arrow.t1) for arrow in panel.arrows] == [("Prepare", 2), ("Prepare", None), ("Promise", 3)]
    assert [arrow.kind for arrow in panel.flying] == ["Promise", "Accept", "Accept"]
    assert "<trace-player" in network._repr_html_()
