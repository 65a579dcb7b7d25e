"""The run folders of every release open, keep their values and get a report, and reading them changes no file."""

import builtins
import io
import json
from functools import partial
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering
from released import RELEASES, files, invoke, unpack, write_manifest

import consensus_bench
from consensus_bench.folder.files import DEFERRED_FILE
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.unplanned_study import former_points
from consensus_bench.migrations.manifests import migrate_manifest

OF_COMPARISON = {"summary": "summary.csv", "scorecard": "scorecard.csv", "load": "load.csv", "costs": "costs.csv"}
OF_FAILOVER = {"failover": "failover.csv", "outages": "outages.csv", "summary": "summary.csv"}
TABLES = {
    "compare": OF_COMPARISON | {"conflict": "conflict.csv", "resources": "resources.csv", "bounds": "bounds.csv"},
    "failover": OF_FAILOVER,
    "throughput": {"throughput": "throughput.csv", "capacity": "capacity.csv"},
    "elections": {"results": "elections.csv"},
    "soak": {"runs": "runs.csv"},
    "reproduce": {"values": "reproduce.csv"},
    "live-compare": OF_COMPARISON,
    "live-failover": OF_FAILOVER,
    "study": {},
    "plan": {},
}
"""Folder -> attribute of the loaded run -> its file."""
STORED = [
    (release, kind)
    for release in RELEASES
    for kind in TABLES
    if f"{kind}/{'plan' if kind == 'plan' else 'manifest'}.json" in files(release)
]


def folders(mark_of):
    return pytest.mark.parametrize(("release", "kind"), [pytest.param(*each, marks=mark_of(*each)) for each in STORED])


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def assert_keeps(loaded, stored):
    """Every stored column is there, and so is every stored number. A converted column is also there as stored."""
    assert {*stored} <= {*loaded} and len(loaded) == len(stored)
    numbers = stored.select_dtypes("float").dropna(axis="columns", how="all")
    kept = {name.removeprefix("stored_"): loaded[name] for name in loaded if name.startswith("stored_")}
    found = loaded.assign(**kept)[numbers.columns].astype(float).set_axis(numbers.index).where(numbers.notna())
    pd.testing.assert_frame_equal(found, numbers)


def logged_open(names, real_open, file, *args, **options):
    names.append(Path(str(file)).name)
    return real_open(file, *args, **options)


@pytest.fixture(autouse=True)
def _no_rendering(monkeypatch):
    skip_rendering(monkeypatch)


@folders(lambda release, _kind: [] if release in (RELEASES[0], RELEASES[-1]) else [pytest.mark.slow])
def test_a_folder_keeps_its_values(release, kind, tmp_path):
    folder = unpack(release, kind, tmp_path)
    loaded = consensus_bench.load(folder)

    if kind == "study":
        assert_keeps(loaded, pd.read_parquet(folder / "results"))
    elif kind == "plan":
        stored = json.loads((folder / "plan.json").read_bytes())["plans"]
        assert [*loaded.deployments["mean_ms"]] == [row["mean_ms"] for row in stored] != []
    else:
        tables = {name: folder / file for name, file in TABLES[kind].items() if (folder / file).exists()}
        assert tables
        for name, file in tables.items():
            assert_keeps(getattr(loaded, name), pd.read_csv(file))


@folders(lambda release, _kind: [pytest.mark.slow] + [pytest.mark.xslow] * (release not in (RELEASES[0], RELEASES[-1])))
def test_a_folder_gets_a_report_and_stays_as_it_is(release, kind, tmp_path):
    folder = unpack(release, kind, tmp_path)
    before = contents(folder)
    assert invoke("report", folder, "--out", tmp_path / "report").exit_code == 0

    page = (tmp_path / "report/report.md").read_text(encoding="utf-8").lower()
    assert {"elections": "multi-paxos", "reproduce": "california"}.get(kind, "raft") in page
    assert "never injected" not in page
    assert contents(folder) == before


@pytest.mark.parametrize("kind", ["elections", pytest.param("compare", marks=pytest.mark.slow)])
def test_a_report_in_place_leaves_the_data_as_it_is(kind, tmp_path):
    folder = unpack(RELEASES[0], kind, tmp_path)
    before = contents(folder)
    consensus_bench.write_report(folder)
    changed = {
        path.name for path, data in contents(folder).items() if path.parent == folder and before.get(path) != data
    }
    assert changed - {".consensus-bench.sums"} == {"report.html", "report.md", "results.csv"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["compare", "failover", "throughput", "study"])
@pytest.mark.parametrize("release", ["0.3.0", RELEASES[-1]])
def test_a_report_needs_neither_the_users_inputs_nor_their_code(release, kind, tmp_path, monkeypatch):
    folder = unpack(release, kind, tmp_path)
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    own = {"topology": "mine.csv", "profile": "mine.toml", "protocols": ["raft=mine.py:Mine"]}
    for name in ("mine.csv", "mine.toml", "mine.py"):
        Path(name).write_text("raise SystemExit('the file was read')")
    manifest = json.loads(Path("manifest.json").read_bytes())
    manifest["scenario"] |= own
    write_manifest(folder, manifest)
    Path("scenario.toml").write_text("\n".join(f"{key} = {value!r}" for key, value in own.items()))

    opened = []
    for owner in (builtins, io):
        monkeypatch.setattr(owner, "open", partial(logged_open, opened, owner.open))
    assert len(consensus_bench.load(folder).scores)
    assert "Raft" in consensus_bench.write_report(folder).read_text(encoding="utf-8")
    assert "manifest.json" in opened and not [name for name in opened if name.startswith("mine")]


@pytest.mark.slow
def test_a_deferred_report_repeats_nothing_of_another_release(tmp_path, monkeypatch):
    folder = unpack("0.16.0", "failover", tmp_path)
    (folder / "scenes.json").unlink()
    (folder / DEFERRED_FILE).write_text("{}")
    opened = []
    monkeypatch.setattr(io, "open", partial(logged_open, opened, io.open))
    assert consensus_bench.write_report(folder).is_file()
    assert "manifest.json" in opened and "scenario.toml" not in opened


@pytest.mark.parametrize(
    "named",
    [
        {"protocols": ["theirs.py:Name"]},
        {"protocol": "theirs.py:Name"},
        {"vary": {"process": ["theirs.py:name"]}},
        {"points": [{"processes": "theirs.py:name"}]},
    ],
)
def test_planning_an_interrupted_study_again_imports_nothing(named, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("theirs.py").write_text("open('imported', 'w')")
    assert former_points({"code": {"version": "0.3.0"}, "scenario": {"vary": {"clients": [1]}} | named}) == []
    assert not Path("imported").exists()


def test_searches_without_a_mark_of_the_configured_one_have_scores(tmp_path):
    folder = unpack("0.2.0", "compare", tmp_path)
    stored = pd.read_csv(unpack("0.2.0", "throughput/capacity.csv", tmp_path))
    searches = [
        stored.assign(variant=name, max_throughput_ops=ops) for name, ops in (("unbatched", 15), ("batched", 90))
    ]
    pd.concat(searches).to_csv(folder / "capacity.csv", index=False)
    card = pd.read_csv(folder / "scorecard.csv").assign(max_throughput_ops=15, max_throughput_batched_ops=90)
    card.to_csv(folder / "scorecard.csv", index=False)

    run = consensus_bench.load(folder)
    assert [*run.capacity["as_configured"]] == [1, 0]
    assert [*run.scores.loc["raft", ["max_throughput_ops", "max_throughput_batched_ops"]]] == [15, 90]


def test_the_first_release_called_a_dropping_link_lossy(tmp_path):
    kinds = [{*consensus_bench.load(unpack(release, "compare", tmp_path)).faults["kind"]} for release in RELEASES[:2]]
    assert kinds == [{"dropping-link"}, {"lossy-link"}]


@pytest.mark.parametrize(
    ("release", "route", "definitions"),
    [
        ("0.2.0", "direct", {"downtime": "first", "batching": "first", "rates": "equal"}),
        ("0.8.0", "nearest", {"downtime": "second", "batching": None, "rates": "equal"}),
        ("0.14.0", "nearest", {"downtime": None, "batching": None, "rates": None}),
    ],
)
def test_a_manifest_states_what_it_implied(release, route, definitions, tmp_path):
    manifest = read_manifest(unpack(release, "compare/manifest.json", tmp_path).parent)
    assert (manifest["scenario"]["route"], manifest["leaderless"]) == (route, ["epaxos"])
    assert {subject: manifest["definitions"].get(subject) for subject in definitions} == definitions
    assert migrate_manifest(manifest) == manifest


def test_a_new_manifest_is_read_as_it_was_written(tmp_path):
    result = consensus_bench.elections(runs=1, jobs=1, out=tmp_path)
    assert read_manifest(tmp_path) == result.manifest == json.loads((tmp_path / "manifest.json").read_bytes())


@pytest.mark.parametrize("key", ["code", "scenario", "options", "topology", "setup", "kind"])
@pytest.mark.parametrize("value", [None, 3, "x", [1], {"version": [], "raft": 1}])
def test_a_damaged_manifest_is_left_to_its_reader(key, value):
    stored = json.loads(files(RELEASES[0])["compare/manifest.json"]) | {key: value}
    assert migrate_manifest(stored)["command"] == stored["command"]
