"""Traces as scenes of the player."""

import json
from pathlib import Path
from random import Random
from types import SimpleNamespace

import msgspec
import pytest
from checking_helpers import as_version_2
from click.testing import CliRunner

import consensus_bench
from consensus_bench.checking.attacks.registry import ATTACKS
from consensus_bench.checking.attacks.scheduled import swap
from consensus_bench.checking.harness.execution import Execution, length_of
from consensus_bench.checking.harness.lesson import correct_run
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import Violation, read_trace, write_trace
from consensus_bench.checking.report import attacks
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.report.player.page import player_page

ROOT = Path(__file__).parents[3]
TRACES = ROOT / "results/break/traces"


def final_states(panel):
    """Apply all changes, as the script does, and return each replica's (role, log, disk)."""
    roles, logs, disks = ([kind() for _ in panel.lanes] for kind in (str, dict, dict))
    for change in [*panel.initial, *(change for step in panel.steps for change in step.changes)]:
        lane = change.lane
        roles[lane] = change.role
        logs[lane] = {at: c for at, c in logs[lane].items() if at not in change.gone} | {c.at: c for c in change.log}
        disks[lane] = {key: text for key, text in (disks[lane] | dict(change.disk)).items() if text is not None}
    return list(zip(roles, logs, disks, strict=True))


@pytest.mark.parametrize(
    "name", ["raft-figure-8", "epaxos-single-ballot", "promise-not-on-disk-multi-paxos", "one-vote"]
)
def test_the_changes_add_up_to_the_state_of_each_replica(name):
    trace = read_trace(TRACES / f"{name}.json")
    protocol = find_protocol(trace.protocol)
    run = Execution(protocol, make_options(protocol, trace.options, trace.replicas), trace.cluster, trace.commands)
    for step in trace.steps:
        run.call(step.kind, step.replica, step.given(protocol), own=step.own, durable=step.durable)
    for me, (role, log, disk) in enumerate(final_states(trace_scene(trace).panels[0])):
        view = run.world.view(me)
        assert (role == "leader", len(disk)) == (view.leader == me, len(run.servers[me].disk))
        positions = {".".join(map(str, at)) if isinstance(at, tuple) else str(at): e for at, e in view.entries.items()}
        assert {at: cell.status for at, cell in log.items()} == {at: entry.status for at, entry in positions.items()}


def test_figure_8_marks_both_commits_of_the_disputed_position():
    [scene] = consensus_bench.view(TRACES / "raft-figure-8.json").scenes
    [panel] = scene.panels
    assert ([step.t for step in panel.steps if step.mark == "conflict"], panel.disputed) == ([24, 31], "2")
    assert [log["2"].text for _, log, _ in final_states(panel)] == ["x=1", "no-op", "no-op"]
    assert (scene.notice, "agreement" in panel.violation) == ("", True)


@pytest.mark.parametrize(
    ("detail", "position"),
    [("x is decided at position 11, but", "11"), ("is chosen at position (2, 40)", "2.40"),
     ("committed entry 10 is overwritten (commit index 12)", "10"), ("two leaders in term 3", "")],
)  # fmt: skip
def test_the_position_that_the_violation_of_an_older_trace_names_is_disputed(detail, position):
    violation = Violation(property="durability", detail=detail)
    trace = as_version_2(msgspec.structs.replace(correct_run("raft"), violation=violation))
    assert trace_scene(trace).panels[0].disputed == position


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
def test_a_thousand_steps_stay_under_a_megabyte(protocol):
    commands, random = [swap(client) for client in range(150)], Random(1)
    network, waiting = ManualNetwork(protocol, {}, 5, commands), commands[::-1]
    while length_of(network.execution.steps) < 1000:
        replica, draw, in_flight = random.randrange(5), random.random(), network.in_flight()
        if draw < 0.01:
            network.crash(replica)
        elif draw < 0.15 and waiting:
            network.submit(replica, waiting.pop())
        elif in_flight:
            network.deliver(in_flight[0].source, in_flight[0].to, in_flight[0].kind)
        elif timers := sorted(network.execution.servers[replica].timers, key=str):
            network.fire(replica, random.choice(timers))
    scene = trace_scene(network.execution.trace(protocol, {}, None))
    assert max(len(log) for _, log, _ in final_states(scene.panels[0])) > 40
    assert len(player_page([scene]).encode()) < 1_000_000


@pytest.mark.parametrize(
    ("protocol", "notice"), [("raft", "diverges from this recording"), ("gone.py:Gone", "could not be replayed")]
)
def test_a_recording_that_does_not_replay_is_shown_with_a_notice(protocol, notice, tmp_path):
    trace = read_trace(TRACES / "raft-figure-8.json")
    write_trace(file := tmp_path / "changed.json", msgspec.structs.replace(trace, protocol=protocol))
    result = CliRunner().invoke(group, ["view", str(file), "--out", str(tmp_path / "page.html")])
    assert (result.exit_code, notice in result.stderr) == (0, True)
    assert notice in (tmp_path / "page.html").read_text(encoding="utf-8")
    assert len(consensus_bench.view(file).scenes[0].panels[0].steps) == trace.length


@pytest.mark.parametrize("name", ["dueling-proposers", "raft-leaders-deposed"])
def test_the_cycle_of_an_attack_has_the_steps_that_its_verdict_names(name, monkeypatch):
    found = ATTACKS[name].runner.attack()
    cycle = trace_scene(found.trace).panels[0].cycle
    assert f"steps {cycle.first} to {cycle.last} " in found.detail
    monkeypatch.setattr(attacks, "player", lambda scenes: scenes)
    short, full = attacks._player(SimpleNamespace(attack=ATTACKS[name], found=found), name)
    assert (short.panels[0].cycle, full.panels[0].cycle) == (None, cycle)
    assert any(arrow.t1 is None for arrow in short.panels[0].arrows)
    assert f"steps {cycle.first} to {cycle.last}." in short.subtitle


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "bounds"), [("raft", {"replicas": 2}), ("epaxos", {})])
def test_the_cycle_of_a_livelock_survives_in_its_file(protocol, bounds, tmp_path, monkeypatch):
    monkeypatch.setattr("consensus_bench.api.livelocks.write_repetition", lambda *_: None)
    result = consensus_bench.liveness(protocol, **bounds, out=tmp_path)
    [scene] = consensus_bench.view(tmp_path / "lasso.json").scenes
    cycle = scene.panels[0].cycle
    assert scene.notice == "" and 1 <= cycle.first < cycle.last < len(scene.panels[0].steps)
    assert protocol == "epaxos" or f"steps {cycle.first} to {cycle.last} repeat" in str(result)
    data = json.loads((tmp_path / "lasso.json").read_text())
    data["cycle"]["last"] = 10**6
    (tmp_path / "bad.json").write_text(json.dumps(data))
    with pytest.raises(ConfigError, match="cycle"):
        read_trace(tmp_path / "bad.json")


@pytest.mark.parametrize(
    ("protocol", "elections"),
    [("raft", 1), ("multi-paxos", 1), ("epaxos", 0), ("basic-paxos", 0),
     (f"{ROOT}/docs/examples/fixed_primary.py:FixedPrimary", 0)],
)  # fmt: skip
def test_a_correct_run_has_an_election_and_a_commit(protocol, elections):
    result = consensus_bench.view(protocol)
    [panel] = result.scenes[0].panels
    tags = [step.tag for step in panel.steps]
    assert (tags.count("elected"), tags.count("x=1 committed"), panel.violation) == (elections, 1, "")
    assert "<trace-player" in result._repr_html_()


@pytest.mark.slow
@pytest.mark.parametrize(("name", "length"), [("a client receives a response", 5), ("a leader is elected", 2)])
def test_explore_draws_a_shortest_execution_of_a_reachable_property(name, length, tmp_path, monkeypatch):
    drawn = []
    monkeypatch.setattr("consensus_bench.api.model_checking.write_diagram", lambda trace, _: drawn.append(trace))
    flags = ["--commands", "1", "--first-leader", "0", "--timeouts", "0", "--ballots", "1", "--property", name]
    command = ["explore", "raft", *flags, "--trace", str(file := tmp_path / "ok.json")]
    result = CliRunner().invoke(group, command)
    assert (result.exit_code, file.exists(), "no trace is written" in result.stderr) == (0, False, True)
    assert CliRunner().invoke(group, [*command, "--draw"]).exit_code == 0
    replayed = consensus_bench.replay(file)
    assert (replayed.ok, replayed.trace.length, len(drawn)) == (True, length, 1)
    last = replayed.trace.steps[-3:]
    assert any(step.answered if "client" in name else "elected" in step.notes for step in last)
