"""Batching that only one side has, and that the user did not choose, names no winner."""

import pandas as pd
import pytest
import run_folder
from msgspec.structs import replace

from consensus_bench.report.compare.samples.decisions import choice_decision, throughput_decision
from consensus_bench.report.compare.text.throughput_answer import maximum_answer
from consensus_bench.report.load import load


@pytest.fixture
def run(tmp_path):
    return load(run_folder.write(tmp_path, ("raft", "epaxos")))


def searched(run, *rows, **settings):
    table = pd.DataFrame(rows, columns=["protocol", "batch_size", "as_configured", "max_throughput_ops"])
    ops = table["max_throughput_ops"]
    variant = table["batch_size"].map({1: "unbatched", 100: "batched"})
    run.capacity = table.assign(variant=variant, low_ops=ops, high_ops=ops, bottleneck="CPU")
    run.recorded = replace(run.recorded, settings=run.recorded.settings | settings)


@pytest.mark.parametrize(
    ("options", "kind", "winners"), [({}, "tie", ()), ({"raft": {"batch_size": 100}}, "depends on options", ("raft",))]
)
def test_a_preset_beats_an_unbatched_rival_only_if_the_user_set_its_batches(run, options, kind, winners):
    rows = [("raft", 100, 1, 81), ("epaxos", 1, 1, 21), ("epaxos", 100, 0, 81)]
    searched(run, *rows, protocols=["raft=raft-etcd", "epaxos"], options=options)
    assert (throughput_decision(run).kind, choice_decision(run, "configured").winners) == (kind, winners)


@pytest.mark.parametrize(
    ("is_chosen", "rival_ops", "winners"), [(0, 14, ()), (0, 30, ("epaxos",)), (0, 7, ("raft",)), (1, 30, ("raft",))]
)
def test_a_protocol_without_batching_meets_unbatched_rivals(run, is_chosen, rival_ops, winners):
    searched(run, ("raft", 1, 1 - is_chosen, 14), ("raft", 100, is_chosen, 90), ("epaxos", 1, 1, rival_ops))
    assert throughput_decision(run).winners == winners


def test_a_preset_is_not_ranked_against_a_protocol_without_batching(run):
    searched(run, ("raft", 100, 1, 81), ("epaxos", 1, 1, 21), protocols=["raft=raft-etcd", "epaxos"])
    assert throughput_decision(run).kind == "not ranked"


@pytest.mark.parametrize(("thrifty_ops", "exceptions"), [(15, 0), (20, 1), (30, 1)])
def test_an_unbatched_lead_has_an_exception_if_thrifty_quorums_end_it(run, thrifty_ops, exceptions):
    searched(run, ("raft", 1, 0, thrifty_ops), ("raft", 1, 1, 14), ("raft", 100, 0, 90), ("epaxos", 1, 1, 20))
    run.capacity.loc[0, "variant"] = "thrifty"
    answer = maximum_answer(run)
    assert (answer.winners, answer.where, len(answer.exceptions)) == (
        ("epaxos",),
        {"options": "configured"},
        exceptions,
    )
