"""A timed scene explains EPaxos' slow path and draws the conflicting command, and the tail follows the verdict."""

import json
import re
import shutil

import pandas as pd
import pytest
from edited_folders import editable_copy

import consensus_bench
from consensus_bench import view
from consensus_bench.files.output import writing
from consensus_bench.report.player.stored import read_scenes
from consensus_bench.reruns import selection
from consensus_bench.reruns.stored_run import Subject

SMALL = {"runs": 1, "duration": 1.5, "warmup": 0.5, "clients": 2, "no_sweeps": True, "jobs": 1}
TAILS_MS = {"raft": 290.0, "epaxos": 380.0}


def slowest(folder):
    table = pd.read_parquet(folder / "operations.parquet").query("protocol == 'epaxos' and measured")
    table = table.assign(ms=(table["answered_ns"] - table["due_ns"]) / 1e6)
    row = table.loc[table["ms"].idxmax()]
    return row, view(folder, protocols=["epaxos"], operation=(int(row["client"]), int(row["sequence"])))


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [{}, {"options": ["batch_size=4", "batch_ms=30"]}, {"options": ["inline_bytes=0"]}, {"options": ["rules=sosp13"]}],
)
def test_a_delayed_write_is_drawn_with_a_command_on_its_key(settings, tmp_path):
    consensus_bench.compare(**SMALL | settings, protocols=["epaxos"], conflict=60, out=tmp_path)
    row, result = slowest(tmp_path)
    [panel] = result.scenes[0].panels
    label, tone = panel.rival
    client, sequence = map(int, re.findall(r"\d+", label))
    table = pd.read_parquet(tmp_path / "operations.parquet").set_index(["client", "sequence"])
    assert table.loc[(client, sequence), "key"] == row["key"]
    assert (client, sequence) != (row["client"], row["sequence"])
    assert ("slow path" in panel.summary) == (row["path"] == "slow")

    [wait] = [leg for leg in panel.path if leg.name == "dependency"]
    arrows = [arrow for arrow in panel.arrows if arrow.tone == tone]
    assert (wait.lane, wait.t1) in {(arrow.to, arrow.t1) for arrow in arrows}
    assert len({arrow.source for arrow in arrows}) >= 3 and not any(arrow.hot for arrow in arrows)
    [blocked] = [step for step in panel.steps if step.lane == wait.lane and "cannot execute the write" in step.caption]
    assert blocked.t <= wait.t0
    assert result.figure().axes[0].get_xlim()[0] < min(step.t for step in panel.steps)


@pytest.mark.slow
def test_a_quorum_read_is_drawn_with_the_write_for_which_it_waits(tmp_path):
    settings = {"protocols": ["epaxos"], "conflict": 100, "read_percent": 50, "options": ["reads=quorum"]}
    consensus_bench.compare(**SMALL | settings, out=tmp_path)
    [panel] = view(tmp_path, percentile=100, only="read").scenes[0].panels
    client, sequence = map(int, re.findall(r"\d+", panel.rival[0]))
    table = pd.read_parquet(tmp_path / "operations.parquet").set_index(["client", "sequence"])
    assert table.loc[(client, sequence), "kind"] != "get"


@pytest.fixture(scope="module")
def calm(tmp_path_factory):
    out = tmp_path_factory.mktemp("calm")
    return consensus_bench.compare(**SMALL | {"clients": 4}, protocols=[*TAILS_MS], conflict=0, out=out).folder


@pytest.mark.slow
def test_a_write_without_a_conflict_is_drawn_alone(calm):
    _, result = slowest(calm)
    [panel] = result.scenes[0].panels
    captions = " ".join(step.caption for step in panel.steps)
    assert (panel.rival, re.findall("fast path|slow path|cannot", captions)) == (None, ["fast path"])


def with_hot_key(calm, folder, means_ms, tails_ms=TAILS_MS):
    """Copy the folder, and add the scorecard's row for the hot key."""
    editable_copy(calm, folder)
    rows = [
        {"protocol": name, "workload": "hot_key", "seed": seed, "sites_mean_ms": mean_ms, "conflict_percent": 50.0}
        | {"read_percent": 0.0, "count": 2000, "sites_p90_ms": tails_ms[name], "sites_p99_ms": tails_ms[name]}
        for name, mean_ms in zip(TAILS_MS, means_ms, strict=True)
        for seed in (1, "ALL")
    ]
    pd.DataFrame(rows).to_csv(folder / "workloads.csv", index=False)
    return folder


@pytest.mark.slow
@pytest.mark.xslow
def test_the_tail_of_the_hot_key_replaces_the_ordinary_one_if_it_reverses_the_verdict(calm, tmp_path, monkeypatch):
    folder = with_hot_key(calm, tmp_path / "run", (170.0, 250.0))
    conflicts = []
    record = Subject.record

    def noting(subject, *window):
        conflicts.append(subject.run.settings.workload.conflict)
        return record(subject, *window)

    monkeypatch.setattr(Subject, "record", noting)
    selection.store_report_scenes(folder)
    median, tail = read_scenes(folder).scenes
    assert (median.key, tail.key, sorted(conflicts)) == ("median", "tail", [0, 0, 50])
    assert [panel.path[-1].t1 for panel in tail.panels] == pytest.approx([*TAILS_MS.values()], rel=0.1)
    assert [panel.rival is not None for panel in tail.panels] == [False, True]
    assert view(folder).scenes == [median, tail]
    assert view(folder, percentile=99).scenes == view(calm, percentile=99).scenes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("means_ms", "tails_ms"), [((170.0, 110.0), TAILS_MS | {"epaxos": 280.0}), ((170.0, 171.0), TAILS_MS)]
)
def test_the_tail_stays_if_the_hot_key_has_the_same_winner_or_none(means_ms, tails_ms, calm, tmp_path):
    assert view(with_hot_key(calm, tmp_path / "run", means_ms, tails_ms)).scenes == view(calm).scenes


@pytest.mark.slow
def test_the_scenes_of_the_previous_format_are_still_read(calm, tmp_path):
    folder = shutil.copytree(calm, tmp_path / "run")
    selection.store_report_scenes(folder)
    expected = read_scenes(folder)
    former = json.loads((folder / "scenes.json").read_text()) | {"format": 2}
    with writing(folder) as stage:
        (stage / "scenes.json").write_text(json.dumps(former))
    assert read_scenes(folder) == expected is not None


@pytest.mark.slow
def test_a_shared_timer_is_blamed_only_for_the_time_after_the_last_vote(tmp_path):
    settings = {"sites": ["eu-central-1:3"], "profile": {"fsync_ms": 3}, "clients": 4, "warmup": 0.1, "duration": 0.3}
    consensus_bench.compare(**SMALL | settings, protocols=["epaxos"], conflict=0, out=tmp_path)
    paths = [view(tmp_path, percentile=percent).scenes[0].panels[0].path for percent in range(30, 100, 10)]
    waits_ms = [leg.t1 - leg.t0 for path in paths for leg in path if "votes timer" in leg.text]
    assert waits_ms and max(waits_ms) <= 3.001, "the timer is set to one fsync"
    assert all("PreAcceptOk" in [leg.text for leg in path] for path in paths)
