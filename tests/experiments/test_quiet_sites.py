"""A site with few users gets its samples, and neither distorts nor removes the results of the others."""

import json
import math
import re

import pandas as pd
import pytest
from msgspec.structs import replace
from operation_tables import every, joined, operations, window
from pytest import approx

import consensus_bench
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.folder.latency_tables import SUMMARY, mean_over_sites_ms, summary_rows
from consensus_bench.folder.saved_settings import differences
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.lab.manifest import manifest_settings
from consensus_bench.measure.metrics.weighted import mean_by_share
from consensus_bench.report.common.outcomes.caveats import unmeasured_sites
from consensus_bench.report.common.setup.conditions import share_lines
from consensus_bench.report.notes import notes_among
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import scenario_toml

THREE = {"sites": "Virginia,Oregon,Dublin", "protocols": "raft"}
TINY = {**THREE, "client_sites": "Virginia=9998,Oregon,Dublin", "rate": 300, "duration": 11}
UNEVEN = {**THREE, "client_sites": "Virginia=8,Oregon,Dublin", "rate": 60}
TENTH = 1 / 30 / (1 + 2 / 30)
"""The part of the load that a tenth of the mean share has, if two of three sites are raised to it."""


def sized(**given):
    return Source({}).settings(Scenario, given)


def quietest_per_run(scenario):
    loads = prepare(scenario).geography.loads
    return scenario.workload.rate * min(loads) / len(loads) * (scenario.duration - scenario.warmup)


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
    [(None, (), 2), (2.0, (), 2), (47.0, (), 47), (2.0, ["p99_ms=400"], 47)],
    ids=["none", "few", "for a limit", "new limit"],
)
def test_a_saved_scenario_keeps_its_loads(tmp_path, saved, limits, expected):
    scenario = sized(**TINY)
    resolved = replace(scenario, least_samples=saved).identity()
    file = tmp_path / "scenario.toml"
    file.write_text(scenario_toml(scenario.given.values, resolved))
    assert quietest_per_run(read_scenario(file).settings(Scenario, {"limits": limits})) == approx(expected, rel=0.07)


def test_a_study_chooses_the_samples():
    assert prepare_study(Scenario.stored(TINY) | {"vary": {"size": [16]}}).data["least_samples"] == 2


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


@pytest.mark.parametrize("given", [TINY, UNEVEN, UNEVEN | {"duration": 4}], ids=["samples", "duration", "seeds"])
def test_no_setting_depends_on_what_the_folder_held(tmp_path, given):
    limited = sized(**given, limits="p999_ms=400")
    assert sized(**given, out=stored(tmp_path, limited)).identity() == sized(**given).identity() != limited.identity()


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


def summary(shares, *quiet_runs, end_ms=3000):
    """Site A takes 100 ms and B 200 ms. C has the given operations in each run."""
    busy = joined(every(20, 0, end_ms, 100, site=0), every(100, 0, end_ms, 200, site=1))
    runs = [(seed, window(0, end_ms), joined(busy, *quiet)) for seed, quiet in enumerate(quiet_runs)]
    return [*summary_rows("raft", runs, "ABC", open_loop=True, shares=shares)]


def response_times(rows):
    return pd.DataFrame(rows, columns=SUMMARY).query("metric == 'execute'")


@pytest.mark.parametrize(
    ("shares", "end_ms", "expected"),
    [((76, 19, 5), 2000, 120), ((72, 18, 10), 2000, math.nan), ((72, 18, 10), 3000, 120)],
)
def test_a_mean_omits_only_a_site_with_few_users_or_none(shares, end_ms, expected):
    """With a tenth of the load, C would send 13 operations in 2 s, and 20 in 3 s. Chance cannot withhold 15."""
    rows = summary(shares, [], end_ms=end_ms)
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
