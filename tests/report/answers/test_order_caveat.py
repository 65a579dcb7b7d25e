"""A lead in throughput that needs this project's execution order says so, and no other does."""

from pathlib import Path

import known_runs as known
import pandas as pd
import pytest
from msgspec.structs import replace

from consensus_bench.folder.contention import hot_write_share, quorum_round_ms
from consensus_bench.report import load
from consensus_bench.report.answers.real_code import estimate_caveats, throughput_caveats
from consensus_bench.report.compare.throughput import throughput_topic
from consensus_bench.report.memo import remembering
from consensus_bench.report.winners.decision import Decision

REFERENCE = Path(__file__).parents[3] / "results/reference"


def run_with(rtt_ms=100, **workload):
    """The default comparison, with its five sites on a line and a round trip of ``rtt_ms`` between neighbours."""
    run = load(REFERENCE)
    run.recorded = replace(run.recorded, workload=replace(run.recorded.workload, **workload))
    run.recorded.topology.rtt_ms.matrix[:] = [[rtt_ms * abs(a - b) for a in range(5)] for b in range(5)]
    return run


def is_stated(run, ops=85_000, order=("epaxos", "raft")):
    tiers = tuple((name,) for name in order)
    values = {"maximum": dict(zip(order, (ops, ops / 2), strict=True))}
    return bool(throughput_caveats(run, Decision(kind="win", tiers=tiers, values=values)))


def test_a_majority_is_two_hops_from_the_ends_of_a_line_and_one_from_the_others():
    assert quorum_round_ms(run_with().recorded) == (2 * 200 + 3 * 100) / 5


@pytest.mark.parametrize(
    ("workload", "share"),
    [
        ({"conflict": 10, "reads": 0.75}, 0.025),
        ({"inserts": True}, 0),
        ({"keys": "zipf", "records": 3, "zipf_constant": 1, "reads": 0.5}, 0.5 * 6 / 11),
        ({"keys": "zipf", "records": 3, "locality": 100}, 0),
        ({"keys": "hotspot", "conflict": 80, "hot_keys": 2, "hot_move_every": 500}, 0.4),
        ({"keys": "uniform"}, 0),
    ],
)
def test_the_share_of_the_hottest_key(workload, share):
    assert hot_write_share(run_with(**workload).recorded) == pytest.approx(share, rel=0.05)


def test_a_trace_has_the_share_of_its_stored_writes_to_a_shared_key():
    run = run_with(keys="trace")
    rows = 10 * [("a", "put", 1), ("b", "swap", 1), ("b", "get", 1)] + 70 * [("a", "put", 2)]
    run.operations = pd.DataFrame(rows, columns=["site", "kind", "key"])
    assert hot_write_share(run.recorded, rows) == 0.2
    assert [is_stated(run, ops) for ops in (530, 540)] == [False, True]


def test_the_line_needs_fifteen_writes_to_the_key_per_round_trip():
    assert [is_stated(run_with(), ops) for ops in (5300, 5400)] == [False, True]  # 2 % of them, in 140 ms


def test_the_line_needs_a_lead_a_hot_key_and_several_regions():
    assert not is_stated(run_with(), order=("raft", "epaxos"))
    assert not is_stated(run_with(conflict=0))
    assert not is_stated(run_with(rtt_ms=1, conflict=100))


def test_the_published_order_gets_no_line():
    run = run_with()
    run.recorded.options["epaxos"]["execution_order"] = "published"
    assert not is_stated(run)


@remembering()
def test_the_lead_of_the_default_comparison_has_the_line_as_a_note():
    assert [getattr(note, "kind", "") for note in throughput_topic(load(REFERENCE)).notes].count("caveat") == 1


@pytest.mark.parametrize(("conflict", "count"), [(2.0, 1), (0.0, 0)])
def test_a_search_has_the_line_only_with_a_hot_key(tmp_path, conflict, count):
    options = {"epaxos": known.OPTIONS | {"execution_order": "pairwise", "rules": "sosp13"}}
    run = known.write(tmp_path, [known.throughput], kind="throughput", options=options, workload={"conflict": conflict})
    [answer] = run.winners
    assert (answer["winners"], len(answer["caveats"])) == (["epaxos"], count)


def test_a_win_in_any_of_the_decisions_gets_the_line():
    win = Decision(kind="win", tiers=(("epaxos",), ("raft",)), values={"maximum": {"epaxos": 85_000}})
    assert throughput_caveats(run_with(), win, Decision(kind="tie"))


def test_a_tie_gets_no_line():
    assert not throughput_caveats(run_with(), Decision(kind="tie", tiers=(("raft", "epaxos"),)))


@pytest.mark.parametrize(
    ("conflict", "has_forwarded", "count"), [(2, True, 2), (0, True, 1), (2, False, 1), (0, False, 0)]
)
def test_the_caption_doubts_only_conflicts_and_followers_that_batch(conflict, has_forwarded, count):
    run = run_with(conflict=conflict)
    run.capacity = run.capacity[(run.capacity["variant"] != "forwarded") | has_forwarded]
    assert len([*estimate_caveats(run)]) == count
