"""Which operations the scenes show, and what their reruns cost."""

import re

import pandas as pd
import pytest
from edited_folders import editable_copy
from msgspec.structs import replace

import consensus_bench
from consensus_bench import view
from consensus_bench.report.player.stored import read_scenes
from consensus_bench.reruns import crashes, selection
from consensus_bench.reruns.budget import Budget
from consensus_bench.reruns.lineups import lineup_scenes, shared_reruns, stored_lineup
from consensus_bench.reruns.operations import Operation, at_percentile, deviation_from
from consensus_bench.reruns.stored_run import RerunTooLong, StoredComparison, Subject

SMALL = {"runs": 1, "duration": 1.5, "warmup": 0.5, "clients": 1, "no_sweeps": True, "jobs": 1}
MS = 1_000_000


def table_of(latencies_ms, **columns):
    """One operation every 10 ms, numbered from 0."""
    table = pd.DataFrame({"sequence": range(len(latencies_ms)), "ms": latencies_ms})
    usual = {"protocol": "p", "seed": 1, "site": "s", "client": 0, "kind": "put", "path": "fast", "measured": True}
    table = table.assign(**usual | {"due_ns": 10 * MS * table["sequence"]} | columns)
    return table.assign(answered_ns=table["due_ns"] + (MS * table["ms"]).round().astype("int64"))


def chosen(table, percentile, others=()):
    [operation] = at_percentile(table, ["p"], "s", percentile, others)
    return operation.sequence


def test_an_early_operation_of_another_rank_is_taken_only_if_its_latency_is_within_one_percent():
    table = table_of([102.0, 100.8, *[99.9] * 40, *[100.0] * 21, *[100.1] * 38])
    assert chosen(table, 50) == 1
    assert deviation_from(table, at_percentile(table, ["p"], "s", 50), 50) == pytest.approx(0.008)


def test_an_operation_of_the_warm_up_is_never_taken():
    assert chosen(table_of([100.0] * 9, measured=[False] * 4 + [True] * 5), 50) == 4


def test_a_tail_operation_is_closer_to_the_tail_than_to_the_median():
    assert chosen(table_of([100.0, 100.2, 100.4, *[100.0] * 190, *[100.6] * 7]), 99) == 2


def test_only_the_extremes_stand_for_the_extremes():
    table = table_of([100.2, 100.8, 100.1, 100.5, 100.5, 100.9])
    assert (chosen(table, 0), chosen(table, 100)) == (2, 5)


@pytest.mark.parametrize(("typical", "other"), [("fast", "slow"), ("slow", "fast")])
def test_the_operation_takes_the_path_that_is_typical_at_the_percentile(typical, other):
    table = table_of([200.0] * 10 + [100.0] * 190, path=[other] * 2 + [typical] * 8 + [other] * 190)
    assert chosen(table, 99) == 2


def test_a_seed_that_is_rerun_anyway_is_preferred_unless_another_is_much_earlier():
    table = table_of([100.0] * 2, seed=[1, 2], due_ns=[1000 * MS, 1800 * MS])
    median = Operation("p", 2, "s", 0, 9, "put", 1000 * MS, 1100 * MS)
    assert [chosen(table, 50, others) for others in ([], [median], [median._replace(protocol="q")])] == [0, 1, 0]
    assert chosen(table_of([100.0] * 2, seed=[1, 2], due_ns=[1000 * MS, 2200 * MS]), 50, [median]) == 0


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    settings = SMALL | {"conflict": 50, "clients": 2}
    return consensus_bench.compare(**settings, protocols=["raft", "epaxos"], out=tmp_path_factory.mktemp("run")).folder


def lineups_of(stored):
    site = "ap-northeast-1"
    return [
        stored_lineup(stored, key, at_percentile(stored.operations, stored.protocols, site, percentile), percentile)
        for key, percentile in (("median", 50), ("tail", 99))
    ]


@pytest.mark.slow
def test_scenes_of_one_seed_share_their_reruns_and_look_as_they_do_alone(folder, monkeypatch):
    stored = StoredComparison(folder)
    lineups = lineups_of(stored)
    alone = [scene for lineup in lineups for scene in lineup_scenes(stored, [lineup])]

    reruns = []
    rerun = Subject._rerun
    monkeypatch.setattr(Subject, "_rerun", lambda self, *rest: reruns.append(self.run.protocol) or rerun(self, *rest))
    assert lineup_scenes(stored, lineups) == alone
    assert sorted(reruns) == ["epaxos", "epaxos", "raft", "raft"]  # one records, and one reads the states


@pytest.mark.slow
def test_the_caption_states_a_tolerance_that_holds(folder):
    table = pd.read_parquet(folder / "operations.parquet").query("measured and site == 'ap-northeast-1'")
    latencies_ms = ((table["answered_ns"] - table["due_ns"]) / MS).groupby(table["protocol"], observed=True)
    for scene, share in zip(view(folder, site="Tokyo").scenes, (0.5, 0.99), strict=True):
        wanted = latencies_ms.quantile(share, interpolation="nearest")[["raft", "epaxos"]]
        percent = max(100 * abs(panel.path[-1].t1 / ms - 1) for panel, ms in zip(scene.panels, wanted, strict=True))
        [stated] = re.findall(r"(\d+) %", scene.subtitle)
        assert int(stated) - 1 <= percent <= int(stated)


def test_operations_far_apart_or_of_different_runs_get_their_own_reruns(folder):
    stored = StoredComparison(folder)
    first = Operation("raft", 1, "ap-northeast-1", 0, 1, "put", 900 * MS, 1000 * MS)

    def reruns(later_ms=0, **changes):
        second = first._replace(due_ns=(900 + later_ms) * MS, answered_ns=(1000 + later_ms) * MS, **changes)
        return len(shared_reruns(stored_lineup(stored, "", [each], None) for each in (second, first)))

    assert [reruns(), reruns(3000), reruns(9000), reruns(seed=2), reruns(protocol="epaxos")] == [1, 1, 2, 2, 2]


def with_costs(folder, copy, commits, messages_per_commit):
    editable_copy(folder, copy)
    costs = pd.read_csv(copy / "costs.csv")
    costs.assign(commits=commits, messages_per_commit=messages_per_commit).to_csv(copy / "costs.csv", index=False)
    return copy


@pytest.mark.parametrize(("messages", "seconds"), [(5, 10), (95, 1)])
def test_the_budget_follows_the_measured_messages(messages, seconds, folder, tmp_path):
    stored = StoredComparison(with_costs(folder, tmp_path / "run", 100, messages))
    budget = Budget(stored, stored.protocols, 30_000)
    assert budget.seconds("raft") == pytest.approx(seconds)

    def until(ms):
        return stored_lineup(stored, "", [Operation("raft", 1, "ap-northeast-1", 0, 1, "put", 0, ms * MS)], None)

    assert budget.allows([until(2900 * seconds), until(2000 * seconds)])
    assert not budget.allows([until(3100 * seconds)])


def test_a_run_without_measured_commits_has_a_finite_budget(folder, tmp_path):
    stored = StoredComparison(with_costs(folder, tmp_path / "run", 0, None))
    assert 0 < Budget(stored, stored.protocols, 30_000).seconds("raft") < 100


def test_a_run_with_the_messages_of_a_large_cluster_gets_notes_and_no_rerun(folder, tmp_path, monkeypatch):
    copy = with_costs(folder, tmp_path / "run", 700, 220)
    monkeypatch.setattr(Subject, "_rerun", None)
    selection.store_report_scenes(copy)
    assert (read_scenes(copy).scenes, [note.split()[1] for note in read_scenes(copy).notes]) == ([], ["median", "tail"])


def test_a_hundred_clients_per_site_keep_the_median_scene(folder, tmp_path):
    stored = StoredComparison(with_costs(folder, tmp_path / "run", 3300, 14))
    budget = Budget(stored, stored.protocols, selection.MAX_REPORT_EVENTS)
    assert min(map(budget.seconds, stored.protocols)) > 1.4  # the default warm-up and a slow operation


@pytest.mark.parametrize(("replicas", "events"), [(3, 10_000), (5, 10_000), (50, 1000)])
def test_a_large_cluster_gets_fewer_events(replicas, events, folder):
    stored = StoredComparison(folder)
    stored.setup = replace(stored.setup, sites=stored.setup.sites[:1] * replicas)
    assert Budget(stored, stored.protocols, 30_000).events_per_protocol == events


def test_a_recording_is_given_up_at_its_limit(folder):
    stored = StoredComparison(folder)
    calls = stored.latency_run("raft", 1).record(0, 50 * MS).calls[-1].number
    stored.max_calls = calls
    assert stored.latency_run("raft", 1).record(0, 50 * MS).calls[-1].number == calls
    stored.max_calls = calls - 1
    with pytest.raises(RerunTooLong):
        stored.latency_run("raft", 1).record(0, 50 * MS)


@pytest.mark.slow
def test_a_trial_with_few_operations_but_many_events_is_replaced_by_a_note(tmp_path, monkeypatch):
    consensus_bench.failover(protocols=["raft"], runs=1, clients=1, jobs=1, out=tmp_path)
    monkeypatch.setattr(crashes, "MAX_REPORT_EVENTS", 200)
    crashes.store_trial_scenes(tmp_path)
    assert (read_scenes(tmp_path).scenes, len(read_scenes(tmp_path).notes)) == ([], 1)
