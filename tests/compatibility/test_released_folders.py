"""Run folders and scenarios of earlier releases load unchanged, and their commands still write the same columns."""

import json
import tomllib

import pandas as pd
import pytest
from blank_figures import skip_rendering
from checking_helpers import slow_except
from msgspec.structs import replace
from released import RELEASES, SNAPSHOTS, files, invoke, unpack

import consensus_bench
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.config.profile_tables import parse_profile
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.scenario import load_scenario, read_toml
from consensus_bench.experiments.failover.scenario import prepare_failover
from consensus_bench.experiments.runs import measure
from consensus_bench.experiments.runs.saved_settings import differences
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.reproduce.experiment import read_experiment

TABLES = {
    "compare": "summary",
    "failover": "failover",
    "soak": "runs",
    "throughput": "throughput",
    "reproduce": "values",
    "live-compare": "summary",
    "live-failover": "failover",
}
NEUTRAL_OPTIONS = {
    "max_behind",  # its default is the constant of the earlier releases
    "noop_first",  # raft-etcd did this before it was an option
    "quorum_timeout_share",  # a factor of 1
    "waits_for",  # its default is the rule of the earlier releases
}
"""Options added since the last release that need no former value, although their default is not zero or false. Give
the reason next to each: it has no effect unless another option is set, or it belongs to the correction of a bug."""


def folders(*kinds, slow=()):
    found = [
        pytest.param(release, kind, marks=[pytest.mark.slow] if kind in slow else [])
        for release in SNAPSHOTS
        for kind in kinds
        if kind in SNAPSHOTS[release]["runs"]
    ]
    return pytest.mark.parametrize(("release", "kind"), found)


@pytest.fixture(autouse=True)
def _no_rendering(monkeypatch):
    skip_rendering(monkeypatch)


@folders(*TABLES, "elections", "study", slow=["live-compare"])
def test_folder_loads_without_losing_values(release, kind, tmp_path):
    folder = unpack(release, kind, tmp_path)
    loaded = consensus_bench.load(folder)
    if kind == "elections":
        assert sum(loaded.elect_ms) / 5 == pytest.approx(loaded.manifest["summary"]["mean"])
        return
    table = loaded if kind == "study" else getattr(loaded, TABLES[kind])
    stored = (
        pd.read_parquet(folder / "results")
        if kind == "study"
        else pd.read_csv(folder / f"{kind if kind == 'reproduce' else TABLES[kind]}.csv")
    )
    numbers = stored.select_dtypes("float").dropna(axis="columns")
    assert numbers.size
    pd.testing.assert_frame_equal(table[numbers.columns], numbers, check_dtype=False)


_REPORTED = ("compare", "failover", "throughput", "live-compare", "live-failover")


@folders("elections", *_REPORTED, slow=_REPORTED)
def test_report_is_written_again_in_place(release, kind, tmp_path):
    folder = unpack(release, kind, tmp_path)
    written_ns = (folder / "report.html").stat().st_mtime_ns
    assert invoke("report", folder).exit_code == 0
    assert (folder / "report.html").stat().st_mtime_ns > written_ns
    assert ("raft" if kind in _REPORTED[2:] else "multi-paxos") in (folder / "report.html").read_text().lower()


@folders("compare", "failover")
def test_saved_scenario_resolves_to_the_options_that_it_ran_with(release, kind, tmp_path):
    path = unpack(release, f"{kind}/scenario.toml", tmp_path)  # without its folder
    setup = prepare(load_scenario(path)) if kind == "compare" else prepare_failover(read_toml(path))
    recorded = json.loads(files(release)[f"{kind}/manifest.json"])["options"]
    options = {entry.label: entry.all_options(3) for entry in setup.entries}
    paxos = options["multi-paxos"]
    if recorded["multi-paxos"].get("lease_ms"):  # since 0.8.0, an unset lease is recorded as 0
        options["multi-paxos"] = replace(paxos, lease_ms=paxos.lease_duration_ns() / 1e6)
    for label, former in recorded.items():
        assert json.loads(json.dumps({name: getattr(options[label], name) for name in former})) == former
        known = {*SNAPSHOTS[RELEASES[-1]]["options"][label], *former, *NEUTRAL_OPTIONS}
        added = {*find_protocol(label).options_type.__struct_fields__} - known
        assert {name for name in added if getattr(options[label], name)} == set(), "a new option changes old scenarios"
    is_first_release = release == "e1476ae"
    assert options["multi-paxos"].pre_vote is not is_first_release
    assert options["epaxos"].execution_order == ("published" if is_first_release else "pairwise")
    if kind == "compare":
        assert [(fault.kind, fault.rate) for fault in setup.scenario.faults] == [
            ("dropping-link" if is_first_release else "lossy-link", 0.2)
        ]


@pytest.mark.parametrize("release", slow_except(RELEASES[1:], RELEASES[1]))
def test_saved_study_and_plan(release, tmp_path):
    assert len(prepare_study(read_toml(unpack(release, "study", tmp_path) / "scenario.toml")).runs) == 6
    assert prepare(load_scenario(unpack(release, "plan/plan.toml", tmp_path))).leader_site == "us-east-1"


@pytest.mark.parametrize("release", RELEASES[2:])
def test_profile_file_keeps_its_costs(release, tmp_path):
    path = unpack(release, "live/profile.toml", tmp_path)
    profile = parse_profile(str(path))
    costs = {key: value for key, value in tomllib.loads(path.read_text()).items() if isinstance(value, float)}
    assert costs and {key: getattr(profile, key) for key in costs} == costs


@pytest.mark.parametrize("release", slow_except(RELEASES[2:], RELEASES[2]))
def test_experiment_files_keep_their_cases(release, tmp_path):
    for path in (
        *unpack(release, "published", tmp_path).glob("*.toml"),
        unpack(release, "examples/experiment.toml", tmp_path),
    ):
        assert len(read_experiment(path).cases) == len(tomllib.loads(path.read_text())["case"]) > 0


@pytest.mark.slow
def test_diff_names_what_differs_between_releases(tmp_path):
    before, after = (unpack(release, "compare", tmp_path) for release in ("e1476ae", "7157d31"))
    found = json.loads(invoke("diff", before, after, "--json").stdout)
    assert found["settings_that_differ"] == ["faults", "options"]
    assert [faults[0]["kind"] for faults in found["settings"].pop("faults")] == ["dropping-link", "lossy-link"]
    assert found["settings"] == {
        "options.epaxos.execution_order": ["published", "pairwise"],
        "options.epaxos.last_votes": [False, True],
        "options.multi-paxos.check_quorum": [False, True],
        "options.multi-paxos.pre_vote": [False, True],
    }
    again = consensus_bench.compare(before / "scenario.toml", out=tmp_path / "again", jobs=1)
    assert differences(before, again.folder) == {}


@pytest.mark.slow
def test_diff_does_not_treat_a_missing_metric_as_unbounded(tmp_path):
    result = invoke("diff", *(unpack(release, "failover", tmp_path) for release in ("7157d31", "e1476ae")), "--json")
    measures = {change["measure"] for change in json.loads(result.stdout)["changes"]}
    assert "unavailable_ms" in measures and not any(measure.startswith("recovered_ms") for measure in measures)


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_example_protocol_runs(release, tmp_path):
    spec = f"{unpack(release, 'examples/fixed_primary.py', tmp_path)}:FixedPrimary"
    small = {"duration": 2, "clients": 1, "runs": 1, "jobs": 1, "no_sweeps": True, "sites": "Virginia,Oregon,Dublin"}
    result = consensus_bench.compare(protocols=[spec], out=tmp_path / "out", **small)
    assert result.ok and result.summary["count"].min() > 0


def test_the_checks_that_are_not_safety_checks_keep_their_saved_names():
    """Reports recognize them by these names in ``checks.json``."""
    assert (measure.ANSWERED, measure.NO_ERROR) == ("every operation answered", "the protocol runs without an error")
