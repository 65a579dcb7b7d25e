"""A site with few users gets its samples, and neither distorts nor removes the results of the others."""

import json
import math
import re
from functools import partial

import pandas as pd
import pytest
from operation_tables import every, joined, operations, window
from pytest import approx

import consensus_bench
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.config.chosen import with_chosen
from consensus_bench.experiments.config.resolve import prepare, site_rates
from consensus_bench.experiments.config.scenario import Scenario, scenario_toml
from consensus_bench.experiments.metrics.weighted import mean_by_share
from consensus_bench.experiments.runs.checkpoints import Checkpoints, Claim
from consensus_bench.experiments.runs.manifest import manifest_settings
from consensus_bench.experiments.runs.pool import WorkerDied
from consensus_bench.experiments.runs.saved_settings import differences
from consensus_bench.experiments.runs.tables import SUMMARY, mean_over_sites_ms, summary_rows
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.experiments.study import run as study_run
from consensus_bench.experiments.study.settings import StudyOptions
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.report.common.notes import notes_among
from consensus_bench.report.common.outcomes.caveats import unmeasured_sites
from consensus_bench.report.common.setup.conditions import share_lines

THREE = {"sites": "Virginia,Oregon,Dublin", "protocols": "raft"}
TINY = {**THREE, "client_sites": "Virginia=9998,Oregon,Dublin", "rate": 300, "duration": 11}
UNEVEN = {**THREE, "client_sites": "Virginia=8,Oregon,Dublin", "rate": 60}
TENTH = 1 / 30 / (1 + 2 / 30)
"""The part of the load that a tenth of the mean share has, if two of three sites are raised to it."""


def sized(**given):
    return Source({}).settings(Scenario, given)


def quietest_per_run(scenario):
    rates, _ = site_rates(scenario)
    return min(rates) * (scenario.duration - scenario.warmup)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, 2),
        ({"rate": 3000, "duration": 31}, 9),
        ({"rate": 3}, 30 * TENTH),
        ({"faults": "crash:leader@5"}, 3000 * TENTH),
        ({"limits": "p99_ms=400"}, 47),
        ({"limits": "p999_ms=400"}, 3000 * TENTH),
        ({"limits": "p99_ms=400", "least_samples": 0}, 0.3),
    ],
    ids=["few", "its share", "never more", "fault", "limit", "strict limit", "given"],
)
def test_the_operations_of_a_site_with_a_tiny_share(changes, expected):
    assert quietest_per_run(sized(**TINY | changes)) == approx(expected, rel=0.07)


def test_the_crash_trials_of_a_comparison_have_the_loads_of_failover():
    runs = crash_runs(prepare(sized(**TINY | {"protocols": "epaxos"})))
    assert [min(run.settings.geography.loads) / 3 for run in runs] == approx([TENTH] * len(runs), rel=0.01)


def test_larger_shares_need_no_setting():
    assert "least_samples" not in sized(**UNEVEN, limits="p99_ms=400").identity()


@pytest.mark.parametrize(
    ("saved", "limits", "expected"),
    [(None, (), 3000 * TENTH), (2.0, (), 2), (47.0, (), 47), (2.0, ["p99_ms=400"], 47)],
    ids=["release 0.14.0", "few", "for a limit", "new limit"],
)
def test_a_saved_scenario_keeps_its_loads(tmp_path, saved, limits, expected):
    data = with_chosen(sized(**TINY))
    for table in (data, data["chosen"]):
        del table["least_samples"]
        table.update({"least_samples": saved} if saved else {})
    file = tmp_path / "scenario.toml"
    file.write_text(scenario_toml(data))
    assert quietest_per_run(read_scenario(file).settings(Scenario, {"limits": limits})) == approx(expected, rel=0.07)


@pytest.mark.parametrize(("saved", "expected"), [({}, 2), ({"defaults": {"raft": {"pre_vote": True}}}, None)])
def test_a_study_chooses_the_samples_unless_it_was_saved_without(saved, expected):
    data = Scenario.stored(TINY) | {"version": 13, "vary": {"size": [16]}} | saved
    options = Source(data).settings(StudyOptions, {})
    assert prepare_study(options.data, options=options).data.get("least_samples") == expected


@pytest.mark.parametrize(("changes", "expected"), [({"size": 64}, None), ({"client_sites": "Dublin=9999,Oregon"}, 2)])
def test_a_scenario_saved_without_samples_gets_them_only_with_other_shares(changes, expected):
    saved = Scenario.stored(TINY) | {"defaults": {"raft": {"pre_vote": True}}}
    assert Source(saved).settings(Scenario, changes).least_samples == expected


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("error", [KeyboardInterrupt, WorkerDied])
def test_an_unfinished_replacement_keeps_the_finished_study(tmp_path, monkeypatch, error):
    def finish_one(runs, *others, run_locally=study_run._run_locally):
        run_locally(runs[:1], *others)
        if error is KeyboardInterrupt:
            raise error
        return runs[1:]

    given = TINY | {"duration": 3, "runs": 2, "out": tmp_path, "jobs": 1}
    finished = consensus_bench.study({"size": [16]}, **given).results

    with monkeypatch.context() as patch, pytest.raises(error):
        patch.setattr(study_run, "_run_locally", finish_one)
        consensus_bench.study({"size": [16]}, **given, limits=["p90_ms=400"])
    assert consensus_bench.load(tmp_path).equals(finished)
    assert consensus_bench.study({"size": [16]}, **given).reused


@pytest.mark.slow
def test_a_study_replaces_only_its_own_runs_for_a_new_limit(tmp_path):
    given = TINY | {"duration": 3, "runs": 1, "out": tmp_path, "jobs": 1}
    consensus_bench.study({"size": [16]}, **given)
    [first] = tmp_path.glob("runs/*.msgpack")

    with pytest.raises(consensus_bench.ConfigError, match="other settings"):
        consensus_bench.study({"size": [32]}, **given, limits=["p90_ms=400"])
    consensus_bench.study({"size": [16]}, **given, limits=["p90_ms=400"], shard="1/2")
    assert [*tmp_path.glob("runs/*.msgpack")] == [first]

    assert consensus_bench.study({"size": [16, 32]}, **given, limits=["p90_ms=400"]).exit_status == 0
    runs = {*tmp_path.glob("runs/*.msgpack")}
    assert len(runs) == 2 and first not in runs

    consensus_bench.study({"size": [16, 32]}, **given)
    assert {*tmp_path.glob("runs/*.msgpack")} == runs


@pytest.mark.slow
@pytest.mark.xslow
def test_a_replacement_keeps_the_precision_also_if_interrupted(tmp_path, monkeypatch, caplog):
    def stop_among_further_seeds(runs, *others, run_locally=study_run._run_locally):
        if max(run.work.seed for run in runs) > 5:
            raise KeyboardInterrupt
        return run_locally(runs, *others)

    given = TINY | {"rate": 200, "duration": 3, "precision": 20, "out": tmp_path, "jobs": 1}
    study = partial(consensus_bench.study, {"size": [16]}, **given)
    finished = study().results
    former_runs = {*tmp_path.glob("runs/*.msgpack")}
    assert len(former_runs) == 10

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(study_run, "_run_locally", stop_among_further_seeds)
        study(limits=["p50_ms=900"])
    assert consensus_bench.load(tmp_path).equals(finished)
    assert {*tmp_path.glob("runs/*.msgpack")} == former_runs

    assert study(limits=["p50_ms=900"]).results["seed"].nunique() == 10
    assert former_runs.isdisjoint(tmp_path.glob("runs/*.msgpack"))
    assert "replaced" in caplog.text
    assert study(limits=["p50_ms=900"]).reused


@pytest.mark.slow
def test_a_comparison_says_when_a_limit_replaces_its_runs(tmp_path, caplog):
    given = TINY | {"duration": 2, "runs": 1, "no_sweeps": True, "out": tmp_path, "jobs": 1}
    for limits, is_replaced in (((), False), (["p50_ms=900"], True), (["p50_ms=800"], False)):
        caplog.clear()
        consensus_bench.compare(**given, limits=limits)
        assert ("replaced" in caplog.text) == is_replaced


@pytest.mark.parametrize(
    ("given", "percents"),
    [
        (TINY, []),
        (TINY | {"limits": "p99_ms=400"}, [0.02, 100 * 2 * 47 / 3000]),
        (TINY | {"faults": "crash:leader@5"}, [0.02, 100 * 2 * TENTH]),
        (TINY | {"faults": "crash:leader@5", "rate": 0}, []),
        (UNEVEN | {"faults": "crash:leader@5"}, []),
    ],
    ids=["default", "limit", "fault", "closed loop", "larger shares"],
)
def test_a_raised_load_is_stated_without_a_warning(given, percents):
    setup = prepare(sized(**given))
    manifest = Manifest.of({"kind": "compare", "scenario": setup.scenario.identity()} | manifest_settings(setup))
    notes = notes_among(share_lines(manifest))
    stated = [float(number) for note in notes for number in re.findall(r"\d[\d.]*", note.fact)]
    assert stated == approx(percents, rel=0.05)
    assert {note.kind for note in notes} <= {"condition"}


def stored(folder, scenario, version="0.15.0"):
    folder.mkdir(exist_ok=True)
    setup = prepare(scenario)
    manifest = {"kind": "compare", "code": {"version": version}, "scenario": setup.scenario.identity()}
    (folder / "manifest.json").write_text(json.dumps(manifest | manifest_settings(setup)))
    return folder


@pytest.mark.parametrize("given", [UNEVEN, UNEVEN | {"duration": 4}], ids=["duration", "seeds"])
@pytest.mark.parametrize(("first", "second"), [("p99_ms=400", "p90_ms=400"), ("p99_ms=400", ()), ((), "p99_ms=400")])
def test_a_finished_folder_serves_other_limits(tmp_path, given, first, second):
    given = given | ({} if "duration" in given else {"runs": 1})
    finished = sized(**given, limits=first)
    assert sized(**given, limits=second).identity() != finished.identity()
    assert sized(**given, limits=second, out=stored(tmp_path, finished)).identity() == finished.identity()


@pytest.mark.parametrize(("first", "second"), [("p99_ms=400", "p90_ms=400"), ("p99_ms=400", ()), ((), "p99_ms=400")])
def test_a_finished_folder_gains_samples_but_loses_none(tmp_path, first, second):
    folder = stored(tmp_path, sized(**TINY, limits=first))
    assert sized(**TINY, limits=second, out=folder).least_samples == 47


def test_a_folder_with_an_edited_scenario_keeps_its_samples(tmp_path):
    folder = stored(tmp_path, sized(**TINY))
    (folder / "scenario.toml").write_text("# a note\n")
    assert sized(**TINY, limits="p99_ms=400", out=folder).least_samples == 2


def test_checkpoints_with_other_samples_are_not_resumed(tmp_path):
    with Checkpoints(tmp_path, {"least_samples": 2}, "code", Claim) as parts:
        parts.save("run", Claim({}, "", ""))
    for samples, is_kept in ((2, True), (47, False)):
        with Checkpoints(tmp_path, {"least_samples": samples}, "code", Claim) as parts:
            assert (parts.result("run") is not None) == is_kept


@pytest.mark.slow
@pytest.mark.xslow
def test_a_finished_study_serves_other_limits(tmp_path):
    given = UNEVEN | {"runs": 1, "vary": {"size": [16]}, "out": tmp_path, "jobs": 1}
    for limit, verdict in (("p99_ms=400", "passed"), ("p90_ms=400", "passed"), ("p999_ms=400", "inconclusive")):
        assert [each.verdict for each in consensus_bench.study(**given, limits=[limit]).limits] == [verdict]


@pytest.mark.parametrize(("changes", "differs"), [({}, False), ({"rate": 50}, True), ({"load_rates": [50]}, True)])
def test_equal_loads_differ_only_if_a_rate_was_divided(tmp_path, changes, differs):
    given = UNEVEN | {"rate": 0, "load_rates": [], "duration": 4} | changes
    before = stored(tmp_path / "before", sized(**given, equal_loads=True), "0.13.0")
    assert ("workload.equal_loads" in differences(before, stored(tmp_path / "after", sized(**given)))) == differs


@pytest.mark.parametrize(("limits", "differs"), [((), True), ("p999_ms=400", False)])
def test_least_samples_differ_only_if_the_loads_do(tmp_path, limits, differs):
    before = stored(tmp_path / "before", Scenario.of(Scenario.stored(TINY)), "0.14.0")
    assert (
        "least_samples" in differences(before, stored(tmp_path / "after", sized(**TINY, runs=3, limits=limits)))
    ) == differs


def summary(shares, *quiet_runs):
    """Site A takes 100 ms and B 200 ms. C has the given operations in each run."""
    busy = joined(every(20, 0, 3000, 100, site=0), every(100, 0, 3000, 200, site=1))
    runs = [(seed, window(0, 3000), joined(busy, *quiet)) for seed, quiet in enumerate(quiet_runs)]
    return [*summary_rows("raft", runs, "ABC", open_loop=True, shares=shares)]


def response_times(rows):
    return pd.DataFrame(rows, columns=SUMMARY).query("metric == 'execute'")


@pytest.mark.parametrize(("shares", "expected"), [((76, 19, 5), 120), ((72, 18, 10), math.nan)])
def test_a_mean_omits_only_a_site_with_few_users(shares, expected):
    rows = summary(shares, [])
    weights = dict(zip("ABC", shares, strict=True))
    run = response_times(rows).query("seed == 0")
    means = [
        mean_by_share(run, "mean_ms", run["site"].map(weights), ["seed"]).item(),
        run["sites_mean_ms"].astype(float).iloc[-1],
        mean_over_sites_ms([row for row in rows if row[1] == 0], weights),
    ]
    assert means == approx([expected] * 3, nan_ok=True)
    assert ["omit C," in line for line in unmeasured_sites(run, str)] == [True]


def test_a_quiet_site_counts_in_the_seeds_in_which_it_sent_nothing():
    rows = response_times(summary((76, 19, 5), [], [operations([1000], [1500], site=2)]))
    runs = rows[rows["seed"] != "ALL"]
    means = mean_by_share(runs, "mean_ms", runs["site"].map({"A": 76, "B": 19, "C": 5}), ["seed"])
    assert [*means, rows["sites_mean_ms"].iloc[-1]] == approx([139] * 3)
    assert unmeasured_sites(runs, str) == []


@pytest.mark.parametrize(("answered_ms", "expected"), [(3150, 200), (None, math.inf)])
def test_a_quiet_sites_only_operation_may_end_after_the_load(answered_ms, expected):
    rows = response_times(summary((76, 19, 5), [operations([2950], [answered_ms], site=2)]))
    assert rows.query("site == 'C'")["mean_ms"].tolist() == approx([expected] * 2)


@pytest.mark.slow
@pytest.mark.xslow
def test_tiny_shares_leave_the_latency_of_the_other_users(tmp_path):
    """Virginia's fast quorum is about 70 ms away, and under 1 % of its writes meet another site's."""
    shares = "Virginia=996,Oregon,Dublin,Tokyo,Singapore"
    given = {"protocols": "epaxos", "rate": 300, "conflict": 10, "duration": 11, "no_sweeps": True, "jobs": 1}
    scores = consensus_bench.compare(client_sites=shares, out=tmp_path, **given).scores
    assert scores.loc["epaxos", "execute_mean_ms"] == approx(71, rel=0.03)
