"""A row and a verdict say which runs they come from, and how those differ from the setup."""

from __future__ import annotations

import math

import pandas as pd
import pytest
import run_folder

from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES
from consensus_bench.report.compare.reader import ComparisonRun
from consensus_bench.report.compare.samples.decisions import throughput_decision
from consensus_bench.report.compare.samples.recovery import OWN_WORKLOAD, silenced_by_workload
from consensus_bench.report.compare.text.conclusions import answers
from consensus_bench.report.compare.text.crash_verdict import crash_answers
from consensus_bench.report.compare.text.deviations import deviation_lines, sweep_deviation_lines
from consensus_bench.report.compare.text.rows import _failover, _throughput, printed_rows
from consensus_bench.report.memo import remembering

SURVIVING, CRASHED, HOT = RECOVERIES
MANIFEST = run_folder.manifest(("raft", "epaxos"), 2)
INTERRUPTED = {("raft", CRASHED): [1300] * 3, ("epaxos", CRASHED): [1600] * 3}
FINISHED = INTERRUPTED | {
    ("raft", SURVIVING): [1200, 1250, 1300, 1350, 2000],
    ("epaxos", SURVIVING): [0] * 3,
    ("raft", HOT): [1300] * 3,
    ("epaxos", HOT): [1900] * 3,
}


def compared(folder, trials=FINISHED, own=None, best=("tuned", "tuned"), deviations=(), **manifest):
    """``own`` has the surviving sites' downtimes in the closed-loop trials."""
    fields = ("measures", "protocol", "setting", "used")
    stored = [dict(zip(fields, each, strict=True)) for each in deviations]
    run = ComparisonRun(run_folder.write(folder), MANIFEST | {"crash": {"clients": 2}, "deviations": stored} | manifest)

    rows = []
    for (name, metric), times in trials.items():
        others = (own or {}).get(name) if metric == CRASHED else None
        rows += [(name, seed, metric, ms, others and others[seed]) for seed, ms in enumerate(times)]
    rows = pd.DataFrame(rows, columns=["protocol", "seed", "metric", "downtime_ms", "surviving_sites_ms"])
    milestones = ["detect_ms", "last_leader_ms", "elect_ms", "election_rounds"]
    run.crash_trials = rows.assign(**dict.fromkeys(milestones, math.nan))
    run.scorecard_samples = rows.rename(columns={"downtime_ms": "value"}).astype({"seed": str})

    medians = rows.pivot_table("downtime_ms", "protocol", "metric", "median")
    medians = medians.reindex(run.protocols, columns=[*RECOVERIES, SURVIVING_SITES])
    rates = {"max_throughput_ops": 900.0, "max_throughput_configured_ops": 900.0, "max_throughput_best_ops": 970.0}
    run.scorecard = medians.reset_index().assign(best_variant=best, **rates)
    searches = [
        (name, 1, variant, 970.0 if variant == own_best else 900.0, int(variant == "unbatched"), size, "CPU")
        for name, own_best in zip(run.protocols, best, strict=True)
        for variant, size in (("unbatched", 1), ("thrifty", 1), ("batched", 100), ("tuned", 100))
    ]
    columns = ["protocol", "seed", "variant", "max_throughput_ops", "as_configured", "batch_size", "bottleneck"]
    run.capacity = pd.DataFrame(searches, columns=columns).assign(low_ops=900.0, high_ops=970.0)
    return run


@remembering()
def rows_on(run, topic):
    return {row.key: row for row in {"failover": _failover, "throughput": _throughput}[topic](run)}


@pytest.mark.parametrize(
    ("own", "medians", "keeps_serving"),
    [
        ({"epaxos": [0, 0, 700], "raft": [1300] * 3}, {"raft": 1300, "epaxos": 0}, True),
        ({"epaxos": [1970, 1744, 465], "raft": [1400] * 3}, {"raft": 1400, "epaxos": 1744}, False),
        ({"epaxos": [0, 0, 1900], "raft": [1400] * 3}, {"raft": 1400, "epaxos": 0}, False),
    ],
)
def test_a_protocol_that_stalls_under_the_workload_does_not_keep_serving(own, medians, keeps_serving, tmp_path) -> None:
    with remembering():
        [answer] = crash_answers(compared(tmp_path, own=own))
    assert answer.decision.values["median"] == medians
    assert ("serves through a leader crash" in answer.text) == (not answer.exceptions) == keeps_serving


@pytest.mark.parametrize(("hot_key_ms", "is_qualified"), [(9000, True), (600, False)])
def test_the_shortest_downtime_does_not_hide_a_longer_stall_of_the_hot_key(hot_key_ms, is_qualified, tmp_path):
    loaded = {"raft": [1200, 1250, 1300, 1350, 1400] * 2, "epaxos": [0] * 4 + [100, 200, 300, 400, 500, 600, 700] * 2}
    trials = FINISHED | {(name, SURVIVING_SITES): times for name, times in loaded.items()}
    trials |= {("raft", RECOVERIES[2]): [1300] * 9, ("epaxos", RECOVERIES[2]): [hot_key_ms] * 9}
    run = compared(tmp_path, trials, crash={"keeps_workload": True})
    with remembering():
        [answer] = crash_answers(run)
    assert (answer.decision.winners, "hot key" in answer.text) == (("epaxos",), is_qualified)
    assert (
        rows_on(run, "failover")["failover_surviving_sites_p95_ms"].pair[1]["epaxos"].endswith("none in 4 of 18 trials")
    )


@pytest.mark.parametrize(("outages", "median_ms", "winners"), [(0, 0, ("epaxos",)), (1, 0, ("epaxos",)), (8, 1300, ())])
def test_the_row_and_the_verdict_come_from_the_trials_with_the_workload(outages, median_ms, winners, tmp_path):
    loaded = {"raft": [1200, 1250, 1300, 1350, 1400] * 2, "epaxos": [1300] * outages + [0] * (9 - outages)}
    trials = FINISHED | {(name, SURVIVING_SITES): times for name, times in loaded.items()}
    run = compared(tmp_path, trials, own={"epaxos": [5000] * 3}, crash={"keeps_workload": True})
    with remembering():
        [answer] = crash_answers(run)
    assert (answer.decision.values["median"], answer.decision.winners) == ({"raft": 1300, "epaxos": median_ms}, winners)

    rows = rows_on(run, "failover")
    assert rows[SURVIVING_SITES].values["epaxos"] == median_ms and not {SURVIVING, OWN_WORKLOAD} & rows.keys()
    _, cells = rows["failover_surviving_sites_p95_ms"].pair
    assert {0: "none in 9", 1: "none in 8 of 9; max 1.3 s", 8: "none in 1 of 9"}[outages] in cells["epaxos"]
    assert sorted(run.downtimes().query("protocol == 'epaxos'")["downtime_ms"]) == sorted(loaded["epaxos"])
    assert run.scores.loc["epaxos", [SURVIVING, SURVIVING_SITES]].tolist() == [0, median_ms]


@pytest.mark.parametrize(("share", "is_shown"), [(0.5, False), (0.75, True)])
def test_the_crashed_site_is_shown_if_most_users_are_there(share, is_shown, tmp_path):
    run = compared(tmp_path, crashed_share=share)
    with remembering():
        [answer] = crash_answers(run)
    printed = {row.key: row.values for row in printed_rows(rows_on(run, "failover").values())}
    assert printed.get(CRASHED) == ({"raft": 1300, "epaxos": 1600} if is_shown else None)
    assert ("crashed site" in answer.text, "75 %" in "".join(answer.exceptions)) == (is_shown, is_shown)
    assert answer.winners == ("epaxos",)


@pytest.mark.parametrize(("share", "shown"), [(0.996, "99 %"), (1, "100 %")])
def test_the_users_at_the_crashed_site_are_not_rounded_up_to_all(share, shown, tmp_path):
    with remembering():
        [answer] = crash_answers(compared(tmp_path, crashed_share=share))
    assert answer.exceptions[0].startswith(shown)


def test_only_a_protocol_that_is_down_anyway_has_its_longer_stalls_counted(tmp_path):
    with remembering():
        [answer] = crash_answers(compared(tmp_path, own={"epaxos": [1970, 1744, 0], "raft": [3000, 1200, 2100]}))
    found = [("unshared keys" in text, "2 of 3" in text) for text in answer.exceptions]
    assert found == [(True, True), (False, True)]


def test_a_row_keeps_its_label_when_the_others_are_missing(tmp_path) -> None:
    run = compared(tmp_path, INTERRUPTED)
    assert "at the clients' site" in crash_answers(run)[0].text
    alone = rows_on(run, "failover")
    assert [*alone] == [CRASHED]
    assert alone[CRASHED].label == rows_on(compared(tmp_path), "failover")[CRASHED].label


@pytest.mark.parametrize(("is_complete", "downtimes"), [(False, []), (True, [1300] * 3 + [1600] * 3)])
def test_an_interrupted_run_has_no_downtime_for_the_surviving_sites(is_complete, downtimes, tmp_path) -> None:
    trials = compared(tmp_path, INTERRUPTED, complete=is_complete).downtimes()
    assert [*trials["downtime_ms"].dropna()] == downtimes
    assert [*trials["fault_site_ms"]] == [1300] * 3 + [1600] * 3


@pytest.mark.parametrize(
    ("own", "silenced"),
    [
        ({}, {}),
        ({"epaxos": [0, 0, 999], "raft": [2000, 2099, 2099]}, {}),
        ({"epaxos": [0, 0, 1000]}, {"epaxos": [1000]}),
        ({"epaxos": [0, 300, 400]}, {"epaxos": [300, 400]}),
        ({"raft": [1300, 2100, math.inf]}, {"raft": [2100, math.inf]}),
    ],
)
def test_the_users_workload_gets_a_row_if_it_silences_a_site(own, silenced, tmp_path) -> None:
    run = compared(tmp_path, own=own)
    assert silenced_by_workload(run) == silenced
    rows = rows_on(run, "failover")
    assert rows[SURVIVING].best == (None if "epaxos" in silenced else "epaxos")
    row = rows.get(OWN_WORKLOAD)
    assert bool(row) == bool(silenced)
    assert all(row.values[name] == own[name][1] for name in silenced)


@pytest.mark.parametrize(("best", "says_batching"), [(("tuned", "batched"), True), (("thrifty", "tuned"), False)])
@pytest.mark.slow
def test_an_unbatched_estimate_is_not_labelled_as_batched(best, says_batching, tmp_path) -> None:
    row = rows_on(compared(tmp_path, best=best), "throughput")["max_throughput_best_ops"]
    assert row.label.strip() == ("with batching" if says_batching else "with the best options")
    assert row.values == {"raft": 970, "epaxos": 970}


@pytest.mark.parametrize(("unbatched_ops", "kind"), [(900.0, "tie"), (600.0, "depends on options")])
@pytest.mark.slow
def test_an_option_that_slows_a_protocol_gives_its_rival_no_lead(unbatched_ops, kind, tmp_path) -> None:
    run = compared(tmp_path)
    searches = run.capacity
    ops = searches["max_throughput_ops"].mask(searches["batch_size"] == 1, unbatched_ops)
    ops = ops.mask((searches["protocol"] == "raft") & (searches["variant"] == "batched"), 590.0)
    run.capacity = searches.assign(max_throughput_ops=ops, low_ops=ops, high_ops=ops)
    with remembering():
        assert throughput_decision(run).kind == kind


def test_each_block_states_its_own_deviations(tmp_path) -> None:
    without_faults = [(each, "raft", "faults", None) for each in ("unbatched", "tuned", "load", *RECOVERIES)]
    others = [
        ("tuned", "raft", "route", "nearest"),
        ("thrifty", "raft", "options.batch_size", 1),  # no row shows it
        (SURVIVING, "raft", "load", {"rate": 1250.0}),
        (CRASHED, "raft", "load", {"clients": 2, "think_ms": 0}),
        (SURVIVING, "epaxos", "workload.conflict", 0),
        (CRASHED, "epaxos", "options.later", True),
        ("conflict", "raft", "faults", None),
    ]
    run = compared(tmp_path, deviations=[*without_faults, *others])
    assert deviation_lines(run, "latency") == ()
    assert deviation_lines(run, "throughput") == (
        "Measured without the listed faults.",
        'The row "with batching" was measured with route=nearest.',
    )
    assert deviation_lines(run, "failover") == (
        "Measured in separate trials, without the listed faults, "
        "and with 1,250 ops/s or 2 closed-loop clients per site (no think time).",
        "The surviving sites were measured with unshared keys.",
        "The crashed site was measured with later=true.",
    )
    with remembering():
        assert answers(run)[-1].exceptions[-3:] == deviation_lines(run, "failover")
    assert sweep_deviation_lines(run, "load") == ("The load sweep was measured without the listed faults.",)
    assert sweep_deviation_lines(run, "load", "conflict") == ("The sweeps were measured without the listed faults.",)
