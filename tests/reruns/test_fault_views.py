"""The views of failover trials and of the scenarios that ``soak`` saves show what those runs did."""

import json
import re
import shutil
from itertools import pairwise
from pathlib import Path

import pandas as pd
import pytest
from checking_helpers import slow_if
from edited_folders import without_checksums

from consensus_bench import ConfigError, load, view
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.experiments.failover.run import run_failover
from consensus_bench.reruns.crashes import failover_scene
from consensus_bench.reruns.stored_run import StoredTrials
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml
from consensus_bench.simulation.calls import Call

TESTS = Path(__file__).parents[1]
SITES = ["us-east-1", "us-east-2", "us-west-2"]
SMALL = {"sites": SITES, "workload": {"clients": 1}, "warmup": 0.5, "jobs": 1}


def failover(folder: Path, faults: list[str], **more: object) -> Path:
    data = SMALL | {"protocols": ["raft"], "faults": faults, "seeds": 3, "at": 1.0, "duration": 5.0, "out": str(folder)}
    return run_failover(prepare_failover(data | more)).folder


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    return failover(tmp_path_factory.mktemp("run"), ["crash-leader", "pause:leader@1+3"])


@pytest.mark.parametrize(("fault", "tag"), [("crash-leader", "crash"), slow_if(True, "pause-leader", "fault")])
def test_the_trial_with_the_median_downtime_leads_from_the_fault_through_the_election(folder, fault, tag) -> None:
    rows = pd.read_csv(folder / "failover.csv").query("fault == @fault")
    leader = pd.read_csv(folder / "faults.csv")["target"][0]
    gaps = rows[~rows["site"].isin(["ALL", leader])].groupby("seed")["downtime_ms"].max()
    [panel] = view(folder, fault=fault).scenes[0].panels
    assert panel.result == f"Downtime {gaps.median():,.0f} ms"
    assert [step.tag for step in panel.steps if step.t == 0] == [tag]
    assert "RequestVote" in [leg.text for leg in panel.path]
    assert "retries" not in panel.summary
    assert all(a.t1 == b.t0 for a, b in pairwise(panel.path))


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_under_load_a_step_that_commits_shows_a_committed_entry(tmp_path, protocol) -> None:
    run = failover(tmp_path, ["crash-leader"], protocols=[protocol], seeds=1, workload={"rate": 300})
    [panel] = view(run).scenes[0].panels
    commits = [step for step in panel.steps if step.mark == "commit"]
    assert commits
    for step in commits:
        assert {cell.status for change in step.changes for cell in change.log} & {"committed", "executed"}, step.caption


@pytest.mark.slow
def test_an_operation_of_a_trial_takes_the_stored_time(folder) -> None:
    rows = pd.read_parquet(folder / "operations.parquet").query("seed == 2 and fault == 'pause-leader'")
    row = rows.loc[(rows["answered_ns"] - rows["due_ns"]).idxmax()]
    path = view(folder, fault="pause-leader", seed=2, operation=(row.client, row.sequence)).critical_paths
    assert (path["end_ms"] - path["start_ms"]).sum() == pytest.approx((row.answered_ns - row.due_ns) / 1e6)


@pytest.mark.slow
def test_a_simulated_run_draws_rejections_as_such(tmp_path) -> None:
    run = failover(tmp_path, ["partition:leader|follower@1+3"], seeds=1)
    [panel] = view(run, between=(2.0, 3.2)).scenes[0].panels
    assert {arrow.kind for arrow in panel.arrows if arrow.tone} == {"PreVoteReply (rejected)"}
    assert any("receives PreVoteReply (rejected)" in step.caption for step in panel.steps)


def test_an_unknown_fault_and_a_changed_scenario_are_refused(folder, tmp_path) -> None:
    with pytest.raises(ConfigError, match=r"--fault.*crash-leader"):
        view(folder, fault="crash-leeder")
    file = shutil.copytree(folder, tmp_path / "copy") / "scenario.toml"
    file.write_text(file.read_text().replace("lognormal:0.02", "lognormal:0.03"))
    with pytest.raises(ConfigError, match="does not reproduce"):
        view(file.parent, between=(1, 1.1))


@pytest.mark.slow
def test_a_folder_of_another_release_that_differs_is_repeated_with_a_notice(tmp_path) -> None:
    folder = without_checksums(failover(tmp_path / "run", ["crash-leader"], seeds=1))
    expected = view(folder).scenes
    table = pd.read_parquet(folder / "operations.parquet")
    table.assign(answered_ns=table["answered_ns"] + 1).to_parquet(folder / "operations.parquet")
    manifest = json.loads((folder / "manifest.json").read_text())
    manifest["code"]["version"] = "0.3.0"
    (folder / "manifest.json").write_text(json.dumps(manifest))
    before = {path: path.read_bytes() for path in folder.iterdir()}
    scenes = view(folder).scenes
    assert [scene.panels for scene in scenes] == [scene.panels for scene in expected]
    assert all("0.3.0" in scene.notice for scene in scenes) and not any(scene.notice for scene in expected)
    assert before == {path: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "shown"),
    [
        ("crash:follower", ["raft", "epaxos"]),
        ("hand-over:leader", []),  # among near sites, it is too quick for an outage
        ("partition:leader|*@1+2", ["raft", "epaxos"]),
        ("crash:all@1+1", ["raft", "epaxos"]),
        ("slow-link:all,factor=3", []),
        ("crash:majority", []),
    ],
)
def test_each_kind_of_fault_has_a_scene_or_a_notice(fault, shown, tmp_path) -> None:
    scenes = view(failover(tmp_path, [fault], protocols=["raft", "epaxos"], seeds=1, duration=6.0)).scenes
    assert [scene.key for scene in scenes] == [*(f"fault-{name}" for name in shown), "median", "tail"]
    assert bool(scenes[0].notice) == (len(shown) < 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "settings", "column", "lost_replica"),
    [
        ("hand-over:leader", {"workload": {"rate": 100}, "sites": ["Virginia", "Dublin", "Tokyo"]}, "downtime_ms", 0),
        ("crash:us-west-2@1+1", {"workload": {"rate": 30}}, "downtime_ms", 1),
        ("crash-leader", {"workload": {"rate": 30, "reads": 0.9}, "read_by": "local"}, "reported_downtime_ms", 0),
    ],
    ids=["a short outage", "only at the fault's site", "only of writes"],
)
def test_a_scene_shows_the_stored_outage(fault, settings, column, lost_replica, tmp_path) -> None:
    run = failover(tmp_path, [fault], seeds=1, **settings)
    rows = pd.read_csv(run / "failover.csv").query("site != 'ALL' and lost_replica == @lost_replica")
    [panel] = failover_scene(StoredTrials(run, None), "raft", None).panels
    start_ms, end_ms = (float(each.replace(",", "")) for each in re.findall(r"-?[\d,]+\.\d", panel.summary)[:2])
    assert end_ms - start_ms == pytest.approx(rows[column].max(), abs=0.11)
    assert panel.result == f"Downtime {rows[column].max():,.0f} ms"


def scenario(folder: Path, protocol: str, **more: object) -> Path:
    data = SMALL | {"protocols": [protocol], "seeds": [1], "duration": 2.0, "client_timeout_ms": 30.0}
    data |= {"load_rates": [], "conflict_levels": []} | more
    (file := folder / "seed-1.toml").write_text(scenario_toml(data))
    return file


def test_a_saved_scenario_ends_in_its_violation(tmp_path) -> None:
    file = scenario(tmp_path, f"{TESTS}/mutants/raft_mutants.py:ExecutesRetries")
    verdict = run_scenario(load_scenario(file))
    [panel] = view(file).scenes[0].panels
    assert verdict.property and verdict.property in panel.violation
    assert panel.steps[-1].t == pytest.approx(1000 * verdict.simulated_s) and len(panel.arrows) > 5
    [early] = view(file, between=(0, verdict.simulated_s / 2)).scenes[0].panels
    assert not early.violation and early.steps[-1].t <= 500 * verdict.simulated_s
    assert json.loads(view(file, format="perfetto", out=tmp_path / "out.json").file.read_text())["traceEvents"]


@pytest.mark.slow
@pytest.mark.parametrize(("on_quorum", "marks", "status"), [(False, 2, "executed"), (True, 1, "committed")])
def test_the_cards_hold_an_old_position_that_the_violation_names(on_quorum, marks, status, tmp_path) -> None:
    """A commit that waits for the disk is checked in a later step. Any other ends the run in its handler."""
    more = {"faults": ["partition:leader|*@1+2"], "duration": 4.0, "client_timeout_ms": 500.0}
    more["options"] = {"*": {"respond_on_quorum": on_quorum}}
    file = scenario(tmp_path, f"{TESTS}/mutants/raft_mutants.py:KeepsConflicts", workload={"clients": 6}, **more)
    detail = run_scenario(load_scenario(file)).detail
    me, client, sequence, at = re.search(
        r"replica (.).*?client=(\d+), sequence=(\d+).*?position (\d+)", detail
    ).groups()
    [panel] = view(file).scenes[0].panels
    changes = [*panel.initial, *(change for step in panel.steps for change in step.changes)]
    held = {change.lane: cell.text for change in changes for cell in change.log if cell.at == at}
    assert held == dict.fromkeys(range(3), "no-op") | {int(me): f"{client}:{sequence}"}
    assert max(int(cell.at) for change in changes for cell in change.log) > int(at) + 20
    marked = [step for step in panel.steps if step.mark == "conflict"]
    commit, last = marked[0], marked[-1]
    assert len(marked) == marks
    assert (panel.disputed, commit.lane, last) == (at, int(me), panel.steps[-1])
    assert [cell.status for cell in commit.changes[0].log if cell.at == at] == [status]
    assert f"{panel.lanes[int(me)]} commits {client}:{sequence} " in panel.violation


@pytest.mark.slow
def test_a_scenario_without_a_violation_says_so(tmp_path) -> None:
    file = scenario(tmp_path, "raft")
    [scene] = view(file).scenes
    assert scene.notice and not scene.panels[0].violation
    for keywords, cause in [({"site": "Ohio"}, "--between"), ({"between": (900, 901)}, "ends at")]:
        with pytest.raises(ConfigError, match=cause):
            view(file, **keywords)


@pytest.mark.slow
def test_a_scene_does_not_depend_on_the_addresses_of_its_calls(tmp_path, monkeypatch) -> None:
    """Without costs and jitter, many messages to one replica leave at the same time."""
    ties = {"profile": "zero", "jitter": "none", "protocols": ["multi-paxos"], "seeds": 1}
    run, scenes = failover(tmp_path, ["crash-leader"], **ties), []
    for sign in (1, -1):
        monkeypatch.setattr(Call, "__hash__", lambda call, sign=sign: sign * call.number)
        scenes.append(view(run).scenes[0])
    assert scenes[0] == scenes[1]


@pytest.mark.slow
def test_a_repeated_result_does_not_end_the_downtime_of_a_scene(tmp_path) -> None:
    sites = ["us-east-1", "us-west-2", "eu-west-1"]
    settings = {"protocols": ["raft-etcd"], "sites": sites, "workload": {"rate": 10}, "client_timeout_ms": 1000}
    folder = failover(tmp_path, ["partition:leader|replicas"], **settings, seeds=[3])
    rows = pd.read_csv(folder / "failover.csv").query("site != 'ALL' and lost_replica == 0")
    worst = rows.loc[rows["downtime_ms"].idxmax()]
    assert worst["unavailable_ms"] < worst["elect_ms"] < worst["downtime_ms"]

    [panel] = view(folder).scenes[0].panels
    assert panel.result == f"Downtime {worst['downtime_ms']:,.0f} ms"
    [elected] = (step.t for step in panel.steps if step.mark == "elected")
    assert elected == pytest.approx(worst["last_leader_ms"], abs=0.1)
    assert "retries" in panel.summary


REFERENCE = TESTS.parent / "results/reference"


def test_the_worst_crash_of_a_comparison_is_opened_by_its_row() -> None:
    trials = load(REFERENCE).downtimes().query("protocol == 'raft'")
    worst = trials.loc[trials["downtime_ms"].idxmax()]
    [scene] = view(REFERENCE, protocols="raft,epaxos", fault=worst["fault"], seed=worst["seed"]).scenes
    [panel] = scene.panels
    assert panel.result == f"Downtime {worst['downtime_ms']:,.0f} ms"
    [elected] = (step.t for step in panel.steps if step.mark == "elected")
    assert elected == pytest.approx(worst["last_leader_ms"], abs=0.1)
    assert "median" not in scene.subtitle and "EPaxos" in scene.notice


@pytest.mark.slow
def test_a_comparison_shows_the_hot_key_of_a_leaderless_protocol_with_the_chosen_seed() -> None:
    trial = load(REFERENCE).downtimes().query("protocol == 'epaxos' and seed == 7").iloc[0]
    [scene] = view(REFERENCE, protocols="epaxos", fault="crash-leader", seed=7).scenes
    assert scene.panels[0].result == f"Downtime {trial['hot_key_ms']:,.0f} ms"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("selection", "cause"),
    [
        ({"seed": 32}, "1, 2, 3.* --fault crash-leader"),
        ({"fault": "crash-leader", "seed": 1000}, "from 1 to"),
        ({"fault": "crash-leader", "seed": 32, "protocols": "epaxos"}, "from 1 to 27"),
        ({"fault": "pause-leader"}, "only of crash-leader"),
        ({"fault": "crash-leader", "site": "Tokyo"}, "only whole"),
    ],
)
def test_a_crash_that_a_comparison_lacks_is_refused(selection, cause) -> None:
    with pytest.raises(ConfigError, match=cause):
        view(REFERENCE, **selection)


def test_a_fault_of_failover_may_have_the_spelling_of_a_comparison(folder) -> None:
    assert StoredTrials(folder, "crash:leader").fault == "crash-leader"


@pytest.mark.slow
def test_a_trial_whose_requests_ran_out_of_retries_can_be_viewed(tmp_path) -> None:
    run = failover(tmp_path, ["crash-leader"], seeds=1, workload={"rate": 30}, retries=0, client_timeout_ms=300)
    assert pd.read_parquet(run / "operations.parquet")["failed_ns"].count() > 0
    [panel] = view(run).scenes[0].panels
    assert "RequestVote" in [leg.text for leg in panel.path]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_scene_omits_what_a_deposed_leader_replicates(tmp_path) -> None:
    """The second leader crashes before the waiting clients' requests commit, so the outage has two elections."""
    cluster = {"sites": [*SITES, "eu-west-1", "ap-northeast-1"], "workload": {"rate": 500}}
    run = failover(tmp_path, ["crash-leader"], background=["crash:leader@2.9"], seeds=1, duration=8.0, **cluster)
    [panel] = view(run).scenes[0].panels
    assert len(pd.read_csv(run / "leaders.csv")) == 3
    assert sum(step.mark == "elected" for step in panel.steps) == 2
    assert len(panel.steps) < 100  # over 500 requests wait for the second leader
