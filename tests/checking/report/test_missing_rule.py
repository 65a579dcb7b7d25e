"""The player marks the step at which a broken variant first differs from the intact protocol."""

from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.checking.harness.trace import write_trace

ROOT = Path(__file__).parents[3]


def departure(source):
    [panel] = consensus_bench.view(source).scenes[0].panels
    return panel.departure and panel.departure.first


@pytest.mark.parametrize(
    ("name", "step"),
    [
        ("own-value", 7),  # the proposer ignores the report
        ("raft-figure-8", 24),  # the leader commits an old entry
        ("flexible-quorums-disjoint", 1),  # only an option differs
        ("epaxos-cycle-in-order-of-arrival", 10),  # only the order of execution differs
        ("dueling-proposers", None),
    ],
)
def test_a_stored_attack_is_marked(name, step):
    assert departure(ROOT / f"results/break/traces/{name}.json") == step


@pytest.mark.slow
def test_a_users_variant_is_marked_at_the_vote_that_it_should_refuse(tmp_path):
    found = consensus_bench.explore(
        f"{ROOT}/docs/examples/any_log.py:AnyLog", commands=1, timeouts=2, timers=["election"], jobs=1
    )
    write_trace(file := tmp_path / "mine.json", found.trace)
    [panel] = consensus_bench.view(file).scenes[0].panels
    assert [arrow.kind for arrow in panel.arrows if arrow.t0 == panel.departure.first] == ["Vote"]
    assert f'"departure":{{"first":{panel.departure.first},' in found._repr_html_()
