"""Each decision gets the claim that its samples support. The expected numbers are worked out by hand."""

import math
import re
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from text_checks import numbers

from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.answers.answer import ONE_DRAW, ONE_SEED, Answer, one_seed_note
from consensus_bench.report.answers.downtime import downtime_clauses, downtime_verdict, timeout_clauses, timeout_part
from consensus_bench.report.answers.latency import (
    latency_exception,
    latency_verdict,
    longest_outage,
    price_of_availability,
)
from consensus_bench.report.answers.real_code import failover_caveats, imdea_caveats, latency_caveats
from consensus_bench.report.answers.throughput import (
    batching_condition,
    lone_leader_verdict,
    maximum_verdict,
    target_verdict,
)
from consensus_bench.report.common.notes import Note
from consensus_bench.report.common.outcomes.capacities import capacities, with_assumed_cost
from consensus_bench.report.winners.decision import Decision
from consensus_bench.report.winners.downtime import decide_downtime
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency
from consensus_bench.report.winners.throughput import Capacity, decide_throughput

INF = math.inf
ANY = Standing()


def statistic(name, values, spread=0.0):
    ms = dict(zip("abc", values, strict=False))
    seeds = {each: {1: ms[each] * (1 - spread * n), 2: ms[each] * (1 + spread * n)} for n, each in enumerate(ms)}
    return Latencies(name, ms, seeds)


def latency(means, tails=None, standing=ANY, spread=0.0):
    return decide_latency(statistic("mean", means, spread), tails and statistic("p99", tails, spread), standing)


def available(a, b, growing=()):
    seeds = {"a": {1: a, 2: a}, "b": {1: b, 2: 2 * a - b if growing is None else b}}
    return Standing(availability={"a": a, "b": b}, availability_by_seed=seeds, growing=growing or ())


@pytest.mark.parametrize(
    ("decision", "text"),
    [
        (latency([60, 100]), "a is faster here: its mean is 40 % lower."),
        (latency([60, 100, 102]), "a is faster here: its mean is 40 % lower."),
        (latency([90, 136, 100]), "a is faster here: its mean is 10 % lower than that of c."),
        (latency([79, 80, 100]), "a and b are faster here: their mean is 20 % lower."),
        (latency([100, 100], [150, 200]), "a is faster here: its p99 is 25 % lower."),
        (latency([104, 100], [150, 200]), "Here, a's p99 is 25 % lower, but its mean is not."),
        (latency([98, 100], [150, 200]), "a is faster here: its p99 is 25 % lower."),
        (latency([60, INF]), "a is faster here."),
        (latency([60, 60, 100], [100, 300, 200]), "a is faster here: its p99 is 50 % lower than that of c."),
        (
            decide_latency(statistic("mean", [61, 60, 100]), statistic("p99", [100, 300, 200], 0.4), ANY),
            "Here, a and b have the lower mean, but b's p99 seems 50 % higher.",
        ),
        (latency([102, 100]), "a and b tie here, at a mean of 100 to 102 ms."),
        (latency([100, 101, 103]), "a, b and c tie here, at a mean of 100 to 103 ms."),
        (latency([20, 100]), "a is faster here: its mean is 80 % lower."),
        (latency([60, 100], [300, 200]), "Here, a has the lower mean, b the lower p99."),
        (latency([80, 100], spread=0.5), "No protocol is clearly faster here."),
        (latency([60]), "a's mean latency here is 60 ms."),
        (latency([60, 90], standing=available(0.5, 1)), "b has the highest availability (responses within 1 s)."),
        (latency([60, 90], standing=available(0.6, 0.5, None)), "Late responses prevent a ranking"),
        (latency([60, 90], standing=Standing(left_out={"a": "stale reads"})), "Not comparable: the mean latency"),
        (latency([60, 90], standing=Standing(left_out={"a": "saturated"})), "Not ranked: the mean latency"),
    ],
)
def test_a_verdict_on_latency(decision, text):
    assert latency_verdict(decision, "here").startswith(text)


@pytest.mark.parametrize(
    ("decision", "text"),
    [
        (latency([150, 100], [200, 200]), "Here, a's mean is 50 % higher."),
        (latency([110, 100], [100, 200]), "Here, a's mean is 10 % higher, but its p99 is still lower."),
        (latency([150, 100, 130]), "Here, a's mean is 50 % higher than that of b."),
        (latency([150, 100, 75]), "Here, a's mean is 100 % higher than that of c."),
        (latency([INF, 100]), "b is faster here."),
        (latency([100, 100]), "a and b tie here, at a mean of 100 ms."),
    ],
)
def test_an_exception_says_how_far_the_usual_winner_falls_behind(decision, text):
    assert latency_exception(latency([60, 100]), decision, "here") == text


@pytest.mark.parametrize(
    ("usual", "decision", "claims"),
    [
        (latency([100, 100], [150, 200]), latency([150, 100], [240, 200]), ["p99", "20"]),
        (latency([100, 100], [150, 200]), latency([150, 100], [200, 200]), ["no clear lead", "p99", "mean", "50"]),
        (latency([60, 100], [150, 200]), latency([150, 100], [240, 200]), ["mean", "50"]),
        (latency([60, 100], [150, 200]), latency([100, 100], [240, 200]), ["no clear lead", "mean", "p99", "20"]),
    ],
)
def test_an_exception_first_says_what_becomes_of_the_usual_lead(usual, decision, claims):
    assert re.findall(r"no clear lead|mean|p99|\d+", latency_exception(usual, decision, "here")) == claims


@pytest.mark.parametrize("usual", [latency([100, 100, 100]), latency([60, 60, 100])])
def test_without_one_usual_winner_an_exception_is_a_verdict(usual):
    decision = latency([150, 150, 100])
    assert latency_exception(usual, decision, "here") == latency_verdict(decision, "here")


@pytest.mark.parametrize(("lower", "other"), [("mean", "p99"), ("p99", "mean")])
def test_an_unconfirmed_side_of_a_trade_off_is_only_possible(lower, other):
    statistics = {lower: statistic(lower, [60, 100]), other: statistic(other, [240, 200], spread=0.5)}
    decision = decide_latency(statistics["mean"], statistics["p99"], ANY)
    assert latency_verdict(decision) == f"a has the lower {lower}, but its {other} seems 20 % higher."


@pytest.mark.parametrize(
    ("decision", "reasons"),
    [
        (latency([60, 100]), []),
        (latency([60, 90], standing=available(0.5, 1)), ["is_by_availability"]),
        (latency([math.inf, 90], standing=Standing(loads={"a": 900, "b": 100})), ["has_unequal_loads"]),
        (
            latency([90, 90], standing=Standing(availability={"a": 0.9, "b": 0.9}, medians={"a": 20, "b": 40})),
            ["ties_only_by_outage"],
        ),
        (latency([104, 100], [150, 200]), ["leads_only_in_tail"]),
    ],
)
def test_a_decision_says_why_it_was_made(decision, reasons):
    names = ["is_by_availability", "has_unequal_loads", "ties_only_by_outage", "leads_only_in_tail"]
    assert [name for name in names if getattr(decision, name)] == reasons


def maxima(*values):
    """Each value is a maximum, or a maximum with its range."""
    found = (value if isinstance(value, tuple) else (value,) * 3 for value in values)
    return {name: Capacity(*each) for name, each in zip("abc", found, strict=False)}


def throughput(*values, others=()):
    return decide_throughput(maxima(*values), other_options=[maxima(*each) for each in others])


@pytest.mark.parametrize(
    ("decision", "text"),
    [
        (throughput(180, 100, 101), "With these options, a sustains 1.8× the throughput of b and c."),
        (throughput(180, 60, 100), "With these options, a sustains 1.8× the throughput of c."),
        (throughput(206, 200, 100), "With these options, a and b sustain 2.0× the throughput of c."),
        (throughput((200, 200, INF), 100), "With these options, a sustains at least 2.0× the throughput of b."),
        (throughput(200, 0), "Only a sustains any load under these conditions."),
        (throughput(200, 100, others=[(20, 10)]), "a has the highest throughput whatever the options."),
        (throughput(200, 100, others=[(10, 10)]), "a has the highest throughput with the best options."),
        (throughput(100, 100, others=[(20, 10)]), "No clear winner: the order depends on the options."),
        (throughput(102, 100, others=[(10, 10)]), "a and b tie at 100/s to 102/s with the best options."),
        (throughput(100, 100), "a and b tie at 100/s."),
        (throughput((170, 120, 240), 140), "No clear winner: a reaches 170/s (120/s to 240/s), and b 140/s;"),
        (throughput(140, 141, (170, 120, 240)), "No clear winner: c reaches 170/s (120/s to 240/s), and the others"),
        (throughput(200, (150, 100, 230)), "No clear winner: b reaches 150/s (100/s to 230/s), and a 200/s;"),
        (throughput((170, 142, 240), 140), "No clear winner: a reaches 170/s (142/s to 240/s), and b 140/s;"),
        (
            throughput((159, 130, 190), (120, 99, 135)),
            "No clear winner: a reaches 159/s (130/s to 190/s), and b 120/s (99/s to 135/s);",
        ),
        (throughput((100, 100, INF), 140), "No clear winner: no load saturated a."),
        (throughput(100), "a's maximum throughput is 100/s."),
        (throughput((100, 100, INF)), "a's highest load served is 100/s."),
    ],
)
def test_a_verdict_on_throughput(decision, text):
    assert maximum_verdict(decision).startswith(text)


def test_a_verdict_on_throughput_names_its_conditions():
    decision = throughput(180, 100, 90)
    assert lone_leader_verdict(decision) == "Without batching by followers, a sustains 1.8× as much as a leader."
    assert target_verdict(decision) == "With these options, a meets the target at the highest load."
    assert target_verdict(throughput(100, 100)) == maximum_verdict(throughput(100, 100))
    conditions = [batching_condition(sizes) for sizes in ([1, 1], [1, 100], [None])]
    assert conditions == ["Without batching", "With these options", "With these options"]

    always, at_best = (throughput(200, 100, others=[other]) for other in ((20, 10), (10, 10)))
    assert maximum_verdict(always, has_reads=True).endswith(" with these read modes.")
    assert maximum_verdict(at_best, has_reads=True).endswith(" with these read modes, once tuned.")


def downtime(*times, trials=9, left_out=()):
    samples = {name: ms if isinstance(ms, list) else [ms] * trials for name, ms in zip("abc", times, strict=False)}
    return decide_downtime(samples, spread_ms=1000, left_out=dict(left_out))


@pytest.mark.parametrize(
    ("decision", "text"),
    [
        (downtime(0, 1800), "Only a serves through a crash, except on the key."),
        (downtime(0, 0, 1800), "Only a and b serve through a crash, except on the key."),
        (downtime(0), "After a crash, a has no downtime, except on the key."),
        (downtime(1000, 1800), "After a crash, a has the shortest downtime, 1.0 s."),
        (downtime(1800, 1880), "After a crash, a and b tie at 1.8 to 1.9 s."),
        (downtime(1000, 1400, trials=1), "After a crash, a and b are down for 1.0 to 1.4 s."),
        (downtime(2000, 1000, trials=1), "After a crash, b is down for 1.0 s and a for 2.0 s, in no clear order"),
        (downtime(INF, INF), "After a crash, a and b do not recover."),
        (downtime([1500] * 60, [1500] * 50 + [4000] * 10), "After a crash, a and b tie at 1.5 s, but b has more long"),
        (downtime(500, 1100, left_out={"a": "client timeout"}), "After a crash, a has the shortest downtime"),
        (downtime(3000, 1100, left_out={"a": "client timeout"}), "After a crash, b is down for 1.1 s."),
        (downtime(500, 1100, left_out={"a": "saturated"}), "After a crash, b is down for 1.1 s."),
        (downtime(500, left_out={"a": "client timeout"}), "After a crash, no protocol can be ranked."),
    ],
)
def test_a_verdict_on_downtime(decision, text):
    assert downtime_verdict(decision, exception="on the key").startswith(text)


def test_a_verdict_on_downtime_says_what_was_timed():
    assert downtime_verdict(downtime(0, 1800), only_writes=True) == "Only a serves writes through a crash."
    waits = downtime_verdict(downtime(1800, 1000), is_wait=True)
    assert waits == "After a crash, b makes operations wait for 1.0 s; a makes operations wait for 1.8 s."
    assert downtime_verdict(downtime(1000, 1000), is_wait=True).endswith("tie at a longest wait of 1.0 s.")
    clauses = downtime_clauses(downtime(1800, INF, 0), {"b": "no quorum"})
    assert clauses == ["b does not recover: no quorum", "c has no downtime", "a is down for 1.8 s"]


def test_a_wait_for_the_client_timeout_comes_with_the_time_to_a_new_leader():
    both = downtime(3000, 3000, left_out=dict.fromkeys("ab", "client timeout"))
    waits = "a and b are down for 3.0 s, partly because of the client timeout"
    assert timeout_clauses(both, {}) == timeout_clauses(both, {"a": 4700}) == [waits]
    assert timeout_clauses(both, {"a": 1100}) == [f"{waits}, although a has a working leader after 1.1 s"]
    assert timeout_clauses(both, {"a": 1100, "b": 1100}) == [
        f"{waits}, although they have a working leader after 1.1 s"
    ]
    assert timeout_clauses(downtime(3000, 3000), {"a": 1100}) == []


@pytest.mark.parametrize(
    ("means", "ending"),
    [
        ([60, 100], ", but a tolerates fewer failures"),
        ([100, 100], ", but a tolerates fewer failures"),
        ([100, 60], ""),
    ],
)
def test_a_weaker_protocol_is_named_unless_it_loses(means, ending):
    assert Answer("latency", latency(means), "Text.").qualified(["a"]).as_data()["text"] == f"Text{ending}."


EPAXOS = {"rules": "corrected", "execution_order": "pairwise"}


def manifest(options, live=False, **workload):
    workload = SimpleNamespace(**{"keys": "conflict", "conflict": 2, "reads": 0} | workload)
    return SimpleNamespace(live=live, workload=workload, options_of={"a": options, "b": {}}.get)


@pytest.mark.parametrize(
    ("recorded", "on_latency", "on_failover"),
    [
        (manifest(EPAXOS), 1, 1),
        (manifest(EPAXOS, conflict=0.5, reads=0.9), 1, 1),
        (manifest(EPAXOS, conflict=0), 1, 0),
        (manifest(EPAXOS, conflict=0, keys="zipfian"), 1, 1),
        (manifest(EPAXOS, reads=1), 1, 0),
        (manifest(EPAXOS, live=True), 0, 0),
        (manifest(EPAXOS | {"waits_for": "rows"}), 0, 1),
        (manifest(EPAXOS | {"execution_order": "published"}), 0, 1),
        (manifest({"execution_order": "pairwise"}), 0, 0),  # Atlas
    ],
)
def test_real_code_is_mentioned_where_the_model_of_epaxos_wins(recorded, on_latency, on_failover):
    assert len(latency_caveats(recorded, ["a"])) == on_latency
    assert len(failover_caveats(recorded, downtime(0, 1800))) == on_failover
    assert len(failover_caveats(recorded, downtime(0, 1800), {"a": 1900})) == on_failover
    assert failover_caveats(recorded, downtime(0, 1800), {"a": 0}) == ()
    assert latency_caveats(recorded, ["b"]) == failover_caveats(recorded, downtime(1800, 0)) == ()


def test_close_medians_of_single_trials_are_no_tie():
    assert ["tie" in downtime_verdict(downtime(1800, 1850, trials=count)) for count in (1, 9)] == [False, True]


def test_unranked_waits_are_not_called_downtime():
    assert "b makes operations wait for 1.0 s" in downtime_verdict(downtime(2000, 1000, trials=1), is_wait=True)


def test_a_winner_without_downtime_is_not_said_to_recover():
    assert "recover" not in downtime_verdict(downtime(0, 90, 1800))


def test_an_answer_as_data_keeps_its_finite_values_its_notes_and_what_it_cites():
    note = Note("A fact.")
    answer = Answer("latency", latency([60, INF]), "", {"rate": np.int64(5)}, (note,), cited=latency([100, 60]))
    data = answer.as_data()
    assert data["values"]["mean"] == {"a": 60, "b": "unbounded"}
    assert (data["where"], data["causes"]) == ({"rate": 5}, ["A fact."])
    assert (data["winners"], data["cited"]["winners"]) == (["a"], ["b"])


def test_a_lower_tolerance_says_where_it_applies():
    assert "with 4 replicas" in Answer("latency", latency([60, 100]), "Text.").qualified(["a"], " with 4 replicas").text


def test_one_seed_leaves_more_open_if_chance_picks_the_leaders():
    assert one_seed_note([Standing(reelected=["a"])]) == ONE_SEED
    assert one_seed_note([ANY, Standing(by_chance=True)]) == ONE_DRAW
    assert "change leaders" in one_seed_note([ANY, Standing(reelected=["a", "b"])])


def test_only_long_gaps_that_end_explain_the_availability():
    [cause] = longest_outage({"a": 499, "b": 500, "c": 2000, "d": INF})
    assert cause.startswith("In the worst run under b and c,") and "0.50 to 2.0 s" in cause
    assert longest_outage({"a": 499}) == ()


@pytest.mark.parametrize(
    ("means", "price"), [([100, 20], ("But b's mean is 80 % lower.",)), ([100, 97], ()), ([INF, 20], ())]
)
def test_the_most_available_protocol_may_be_the_slower_one(means, price):
    assert price_of_availability(latency(means, standing=available(1, 0.5))) == price


def test_a_verdict_on_throughput_without_a_winner_keeps_its_conditions():
    assert "read modes" in maximum_verdict(throughput(100, 100, others=[(10, 10)]), has_reads=True)
    assert target_verdict(throughput(100, 102), rough=["b"]).endswith("at 100/s to ~102/s.")
    unlike = decide_throughput(maxima(200, 100), left_out={"a": "batches alone"})
    assert maximum_verdict(unlike).startswith("Not comparable")


@pytest.mark.parametrize("batch_size", [1, 100])
def test_a_tie_in_throughput_says_if_it_is_without_batching(batch_size):
    text = maximum_verdict(throughput(100, 100), condition=batching_condition([batch_size]))
    assert ("tie" in text, "without batching" in text) == (True, batch_size == 1)


def test_availability_has_no_price_without_a_winner():
    assert price_of_availability(latency([90, 60], standing=available(0.6, 0.5, None))) == ()


def test_a_leader_may_have_the_higher_tail_only_against_a_rival():
    leaders = {"mean": ("a", "b", "c")}
    values = {"mean": {}, "p99": {"a": 100, "b": 150, "c": 300, "d": 200}}
    decision = Decision(kind="trade-off", tiers=((*"abcd",),), leaders=leaders, values=values)
    assert latency_verdict(decision).endswith("but c's p99 seems 50 % higher.")


@pytest.mark.parametrize(("wait_ms", "is_repeated"), [(2800, False), (3100, False), (4300, True)])
def test_a_timeout_explains_only_the_measured_wait(wait_ms, is_repeated):
    part = timeout_part([wait_ms], 3000)
    assert part.startswith(f"{wait_ms / 1000} s") and ("repeated" in part) == is_repeated


@pytest.mark.parametrize(("b", "c", "price"), [(50, 51, "b and c's mean is 49"), (88, 92, "b's mean is 12")])
def test_the_price_of_availability_names_all_that_tie(b, c, price):
    values = {"mean": {"a": 100, "b": b, "c": c, "d": 95}}
    decision = Decision(kind="win", tiers=(("a",), (*"bcd",)), values=values)
    assert price_of_availability(decision) == (f"But {price} % lower.",)


@pytest.mark.parametrize(("low_ops", "is_assumed"), [([120, 180], True), ([140, 200], False)])
def test_a_range_is_put_down_to_the_cpu_cost_only_if_a_single_seed_has_one(low_ops, is_assumed):
    searches = pd.DataFrame({"protocol": ["a", "a", "b"], "max_throughput_ops": [140, 200, 150]})
    searches = searches.assign(low_ops=[*low_ops, 150], high_ops=searches["max_throughput_ops"])
    decision = decide_throughput(capacities(searches, ["a", "b"]))
    text = maximum_verdict(decision, assumed_cost=with_assumed_cost(searches))
    assert sorted(numbers(text)) == [low_ops[0], 150, 170, 200]
    assert ("CPU cost" in text) == is_assumed


@pytest.mark.parametrize(
    ("entry", "label", "downtime_ms", "expected"),
    [
        ("epaxos-imdea", "epaxos-imdea", 1900, [10]),
        ("theirs=epaxos-imdea", "theirs", 1900, [10]),
        ("epaxos-imdea", "epaxos-imdea", 0, []),
        ("epaxos", "epaxos", 1900, []),
    ],
)
def test_a_downtime_of_the_imdea_preset_comes_with_that_of_its_code(entry, label, downtime_ms, expected):
    manifest = Manifest.of({"scenario": {"protocols": ["raft", entry]}})
    decision = Decision(kind="tie", values={"median": {"raft": 1900, label: downtime_ms}})
    assert numbers(" ".join(imdea_caveats(manifest, decision))) == expected
