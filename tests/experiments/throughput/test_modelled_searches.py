"""Whole searches against a system with known limits. The golden files list every run that they ask for."""

import pytest
from model_system import ROUND, Model, probe, run_line
from msgspec.structs import replace

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.plan import BATCH_WAIT_MS
from consensus_bench.experiments.throughput.run import run_throughput, searches
from consensus_bench.experiments.throughput.tables import capacity_tables
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.experiments.throughput.variants import by_protocol
from consensus_bench.folder.latency_tables import read_csv
from consensus_bench.folder.tables import write_tables
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.throughput import make_throughput

BATCHED = 1e6 / (10 + 150 / 100)
MAXIMUM = "max_throughput_ops"
EPAXOS = {"protocols": ["epaxos"]}
UNIFORM = EPAXOS | {"workload": {"keys": "uniform"}}


def with_options(**options):
    return {"options": {"*": options}}


def each_variant(plain, batched, resource, if_batched=None):
    found = {"unbatched": (plain, resource)}
    return found | dict.fromkeys(("batched", "forwarded", "tuned"), (batched, if_batched or resource))


GROUPS = {"protocols": ["raft+groups"]} | with_options(groups=2)
LOCAL_READS = {"workload": {"reads": 0.6, "swaps": 0.1, "size": 99}} | with_options(reads="local")
PRESET = {"unbatched": (6250, "CPU"), "batched": (BATCHED, "CPU"), "forwarded": (BATCHED, "CPU")}
ESTIMATES = {
    "cpu": ({}, Model(), each_variant(6250, BATCHED, "CPU")),
    "window": (with_options(window=200), Model(), each_variant(4000, 4000, "window")),  # 200 / 50 ms
    "wide-window": (with_options(window=2000), Model(), each_variant(6250, 40_000, "CPU", "window")),
    "own-batches": (with_options(batch_size=10) | {"route": "leader"}, Model(), each_variant(6250, 40_000, "CPU")),
    "hidden-limit": ({}, Model(limit_ops=3000), each_variant(3000, 3000, "unexplained")),
    # 2 % of the estimate, halved until it is at most 50 ops/s
    "hot-key": (EPAXOS, Model(key_ops=50), each_variant(6250 / 4, BATCHED / 64, "hot key")),
    # half of the first level that collapses, 85 % of 6,250 ops/s
    "livelock": (UNIFORM, Model(livelock_ops=4000), each_variant(2650, 2650, "hot key")),
    "timeout-of-batches": (with_options(batch_size=10, batch_ms=0.1), Model(), each_variant(6250, 40_000, "CPU")),
    "groups": (GROUPS, Model(), each_variant(6250, BATCHED, "CPU")),
    "local-reads": (LOCAL_READS, Model(), each_variant(6250, BATCHED, "CPU")),
    "preset": ({"protocols": ["raft-etcd"]}, Model(), PRESET),
}  # fmt: skip
SEARCHES = {
    "cpu": ({}, Model(), {MAXIMUM: 6250, "cpu_us_per_op": 320, "busiest_cpu_us_per_op": 160, "at_leader": 1}),
    "slo": ({"slo": {"p99_ms": 500}}, Model(), {MAXIMUM: 3700, "saturation_ops": 6250}),  # 60 % busy
    "lag": ({"load_rates": []}, Model(lag_ops=2000), {"keep_up_ops": 1960, "all_up_to_date": 0}),
    # Nothing shows that more than the highest sustained probe is served.
    "collapse": (with_options(batch_size=10), Model(overloaded_share=0.5), {MAXIMUM: 40_000 / 1.0665**0.5}),
    "small-window": (with_options(window=10) | {"load_rates": []}, Model(), {MAXIMUM: 200, "in_flight_limit": 10}),
    "lasting-fault": ({"faults": ["crash:A@1+5", "slow-cpu:B@1.2+0.3"]}, Model(), {MAXIMUM: 6250, "at_leader": 0}),
    "quick-clients": ({"faults": ["crash:A@1"], "client_timeout_ms": 100}, Model(), {MAXIMUM: 6250}),
    "patient-clients": ({"faults": ["crash:A@0"], "client_timeout_ms": 60_000}, Model(), {MAXIMUM: 6250}),
    "transient-fault": (with_options(batch_size=10) | {"faults": ["crash:C@1+0.2"]}, Model(), {MAXIMUM: 40_000}),
}  # fmt: skip


def record(findings, folder):
    write_tables(folder, capacity_tables(findings))
    lines = [run_line(run) for each in findings for run, _ in each.finished]
    return "\n".join([*lines, *((folder / f"{name}.csv").read_text() for name in ("capacity", "probes", "lag"))])


@pytest.mark.parametrize("name", ESTIMATES)
def test_each_variant_of_a_comparison_finds_the_limit(name, golden, tmp_path):
    changes, model, expected = ESTIMATES[name]
    [task] = by_protocol(scorecard_searches(prepare(make_scenario(ROUND | changes))))
    findings = task.findings(model)
    found = {each.search.variant: (each.capacity.ops, each.capacity.resource) for each in findings}
    assert found == {
        variant: (pytest.approx(ops, rel=0.005), resource) for variant, (ops, resource) in expected.items()
    }
    golden(f"searches/estimate-{name}.txt", f"weight={task.weight:.6g}\n{record(findings, tmp_path)}")


@pytest.mark.parametrize("name", SEARCHES)
def test_a_search_finds_the_limit(name, golden, tmp_path):
    changes, model, expected = SEARCHES[name]
    [search] = searches(prepare(make_throughput(ROUND | changes)))
    text = record([Findings(search, model)], tmp_path)
    [row] = read_csv(tmp_path / "capacity.csv")
    assert {column: float(row[column]) for column in expected} == pytest.approx(expected, rel=0.025)
    golden(f"searches/{name}.txt", f"weight={search.weight:.6g}\n{text}")


def test_the_load_at_which_all_keep_up_is_below_the_maximum():
    def hides_its_backlog(run):
        result = Model(limit_ops=6250, lag_ops=7000)(run)
        backlog = replace(result.numbers.backlog, grows=run.level > 7800)
        return replace(result, numbers=replace(result.numbers, backlog=backlog))

    [search] = searches(prepare(make_throughput(ROUND | {"load_rates": []})))
    found = Findings(search, hides_its_backlog)
    assert found.capacity.ops == pytest.approx(6250) and 6250 / 1.1 < found.keep_up_ops <= 6250


@pytest.mark.parametrize("link", ["link", "tcp_window"])
def test_nobody_keeps_up_behind_a_full_link_although_the_lag_shows_later(link):
    def with_narrow_link(run):
        result = Model(lag_ops=2400)(run)
        usage = [replace(each, **{link: run.level / 2000}, for_quorum={link: 0}) for each in result.numbers.usage]
        return replace(result, numbers=replace(result.numbers, usage=usage))

    [search] = searches(prepare(make_throughput(ROUND | {"load_rates": []})))
    assert 1750 < Findings(search, with_narrow_link).keep_up_ops < 2000


def test_the_load_that_fills_a_link_follows_from_a_lower_one():
    def with_narrow_link(run):
        result = Model(lag_ops=2400)(run)
        usage = [replace(each, link=run.level / 2200, for_quorum={"link": 0}) for each in result.numbers.usage]
        return replace(result, numbers=replace(result.numbers, usage=usage))

    [search] = searches(prepare(make_throughput(ROUND | {"load_rates": []})))
    assert Findings(search, with_narrow_link).keep_up_ops == pytest.approx(0.95 * 2200)


@pytest.mark.usefixtures("unedited_checkout")
@pytest.mark.parametrize("faults", [[], ["crash:A@0"]])
def test_the_command_averages_its_seeds_and_sweeps_the_given_loads(faults, monkeypatch, tmp_path):
    models = {1: Model(limit_ops=2000), 2: Model(limit_ops=3001, lag_ops=2500)}
    monkeypatch.setattr("consensus_bench.measure.simulate.measure", lambda run, _: models[run.seed](run))
    run_throughput(
        prepare(make_throughput(ROUND | {"seeds": 2, "load_rates": [100, 900], "faults": faults, "out": str(tmp_path)}))
    )

    [row] = read_csv(tmp_path / "throughput.csv")
    assert [*row.values()] == ["raft", "2500.5", "unexplained", "unexplained", "", "320.0", "160.0", "2500.5", "0"]
    assert [(row["seed"], float(row["offered_ops"])) for row in read_csv(tmp_path / "load.csv")] == [
        ("1", 100),
        ("1", 900),
    ]
    found = [
        (row["keep_up_ops"] != "", row["successor"], row["unserved_sites"])
        for row in read_csv(tmp_path / "capacity.csv")
    ]
    assert found == [(lags, "B" * len(faults), "A" * len(faults)) for lags in (False, True)]


def test_a_few_batches_that_look_like_a_backlog_do_not_change_the_estimate():
    def seems_saturated_at_first(run):
        result = Model()(run)
        is_short = run.settings.duration_s - run.settings.warmup_s < 2
        if run.settings.options.get("batch_ms") == BATCH_WAIT_MS and is_short:
            return replace(result, numbers=replace(result.numbers, backlog=replace(result.numbers.backlog, grows=True)))
        return result

    [search] = [each for each in scorecard_searches(prepare(make_scenario(ROUND))) if each.variant == "batched"]
    found = Findings(search, seems_saturated_at_first)
    assert [probe.saturated for probe in found.probes] == [False, True, False]
    assert (found.capacity.ops, found.capacity.probe.slowdown) == (pytest.approx(BATCHED), 1)


@pytest.mark.parametrize(("receive_us", "heartbeat_ms"), [(50, 200), (250, 500), (2000, 2000)])
def test_heartbeats_take_no_large_share_of_a_slowed_cpu(receive_us, heartbeat_ms):
    """At full scale, two replies in 100 ms take 0.1, 0.5 and 4 % of the CPU. Slowed, they take 1, 2 and 4 %."""
    [search] = searches(prepare(make_throughput(ROUND | {"profile": {"base": "zero", "receive_us": receive_us}})))
    assert search.settings(100, slowdown=20).options["heartbeat_ms"] == pytest.approx(heartbeat_ms)


def test_a_short_level_that_passes_an_overload_does_not_overrule_a_search_at_full_scale():
    setup = prepare(make_scenario(ROUND | with_options(batch_size=10, batch_ms=0.1)))
    [search] = (each for each in scorecard_searches(setup) if each.as_configured)

    def passing_every_level(run):
        result = Model()(run)
        return replace(result, numbers=probe(run.level, cpu=0.5).numbers) if run.purpose == "load" else result

    before_sweep = Findings(replace(search, before_sweep=True), Model())
    found = Findings(search, passing_every_level)
    assert max(run.level for run, _ in found.finished if run.purpose == "load") > found.capacity.ops
    assert (found.capacity, found.probes) == (before_sweep.capacity, before_sweep.probes)


@pytest.mark.parametrize(("served_share", "factor"), [(1.02, 1), (1.13, 2)])
def test_a_busy_level_that_still_drains_its_first_backlog_warms_up_longer(served_share, factor):
    def draining(run):
        result = Model()(run)
        if run.settings.is_paced:
            return result
        backlog = replace(result.numbers.backlog, completed_ops=served_share * run.level)
        return replace(result, numbers=replace(result.numbers, backlog=backlog))

    [search] = searches(prepare(make_throughput(ROUND)))
    warmups_s = {
        run.level: run.settings.warmup_s for run, _ in Findings(search, draining).finished if run.purpose == "load"
    }
    assert warmups_s[5300] == factor * warmups_s[3100]  # 85 % and 50 % busy
