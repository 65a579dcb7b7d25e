"""Traces saved by earlier releases still reproduce their violations. A replay that diverges is inconclusive."""

import json

import pytest
from checking_helpers import raft_trace
from released import RELEASES, SNAPSHOTS, files, invoke, unpack

import consensus_bench
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.contract import ConfigError, PropertyViolated
from consensus_bench.contract.registry import find_protocol

TRACES = {
    (release, name): json.loads(content)["violation"]
    for release in SNAPSHOTS
    for name, content in files(release).items()
    if name.startswith("traces/") or name.endswith("lasso.json")
}
CAUGHT_EARLIER = {
    ("e1476ae", f"traces/epaxos-{name}.json"): "agreement"
    for name in ("fast-path-although-replies-differ", "pre-acceptance-not-on-disk", "published-fast-quorum")
}
"""These traces recorded diverging execution orders. The checker detects each bug earlier, at commit."""


def traces(keys):
    """Parametrize a test by release and name. The fast tier has the traces of the oldest release."""
    cases = [pytest.param(*key, marks=() if key[0] == RELEASES[0] else pytest.mark.slow) for key in keys]
    return pytest.mark.parametrize(("release", "name"), cases)


def edited(folder, release, name, **changes):
    path = unpack(release, f"traces/{name}.json", folder)
    path.write_text(json.dumps(json.loads(path.read_bytes()) | changes, sort_keys=True))
    return path


def replayed(path):
    trace = read_trace(path)
    return rerun(trace, find_protocol(trace.protocol))


@traces(key for key, violation in TRACES.items() if violation)
def test_counterexample_reproduces(release, name, tmp_path):
    with pytest.raises(PropertyViolated) as found:
        invoke("explore", "--replay", unpack(release, name, tmp_path), "--strict")
    assert found.value.name == CAUGHT_EARLIER.get((release, name), TRACES[release, name]["property"])


@pytest.mark.parametrize(("release", "name"), [key for key, violation in TRACES.items() if not violation])
def test_every_step_of_a_livelock_still_happens(release, name, tmp_path):
    found = replayed(unpack(release, name, tmp_path))
    assert (found.missed, found.execution.violation) == (0, None)


@traces(TRACES)
def test_the_player_shows_every_step_and_the_final_disks(release, name, tmp_path):
    trace = read_trace(unpack(release, name, tmp_path))
    [panel] = consensus_bench.view(trace).scenes[0].panels
    assert (len(panel.steps), bool(panel.violation)) == (trace.length, trace.violation is not None)
    shown = {}
    for change in [*panel.initial, *(change for step in panel.steps for change in step.changes)]:
        shown |= {(change.lane, key): label for key, label in change.disk}
    disks = {step.replica: step.disk for step in trace.steps}
    assert {key for key, label in shown.items() if label} == {(me, key) for me, disk in disks.items() for key in disk}


def test_a_new_trace_records_its_version_and_every_option(tmp_path):
    old = replayed(unpack("e1476ae", "traces/new-leader-own-value.json", tmp_path))
    write_trace(path := tmp_path / "new.json", old.execution.trace(old.trace.protocol, {}, old.execution.violation))
    data = json.loads(path.read_bytes())
    assert (data["version"], data["options"]["pre_vote"], data["options"]["retry_ms"]) == (8, False, 800)
    assert {*data["options"]} == {*find_protocol("multi-paxos").options_type.__struct_fields__}
    assert replayed(path).divergence == ""


@pytest.mark.parametrize("command", ["explore --replay", "run", "run --quiet", "soak"])
def test_a_diverged_replay_is_inconclusive(command, tmp_path):
    path = edited(tmp_path, "e1476ae", "new-leader-own-value", options={"pre_vote": True})
    write_trace(tmp_path / "passing.json", raft_trace())
    passed = invoke("explore", "--replay", tmp_path / "passing.json", "--strict").stdout.splitlines()[-1]
    for strict, status in (([], 0), (["--strict"], 3)):
        result = invoke(*command.split(), path, *strict)
        assert (result.exit_code, result.stdout.splitlines()[-1].split(":")[0]) == (status, "inconclusive")
        assert passed not in result.output


def test_release_of_an_unversioned_trace_is_inferred(tmp_path):
    data = json.loads(files("e1476ae")["traces/new-leader-own-value.json"])
    election = next(step["number"] for step in data["steps"] if step["kind"] == "timer")
    started = max(step["number"] for step in data["steps"] if step["kind"] == "start")
    for steps, release, notes in ((election, "e1476ae", 0), (started, "7157d31", 1)):
        changes = {"protocol": "multi-paxos", "steps": data["steps"][:steps], "violation": None}
        path = edited(tmp_path, "e1476ae", "new-leader-own-value", **changes)
        assert not read_trace(path).release and replayed(path).trace.release == release
        assert len(invoke("run", path).stderr.splitlines()) == notes


def test_removed_option_in_a_trace_is_reported(tmp_path):
    result = invoke("run", edited(tmp_path, "7157d31", "dueling-proposers", version=2, options={"gone": 1}), "--strict")
    assert result.exit_code == 0 and "gone" in result.stderr


def test_a_search_continues_an_old_trace(tmp_path):
    path = unpack("e1476ae", "traces/new-leader-own-value.json", tmp_path)
    trace = read_trace(path)
    after, out = f"{path}:{trace.length - 1}", tmp_path / "found.json"
    with pytest.raises(PropertyViolated, match="agreement"):
        invoke("explore", trace.protocol, "--after", after, "--depth", 1, "--trace", out)


def test_replay_warns_before_importing_a_python_file(tmp_path):
    code = tmp_path / "theirs.py"
    code.write_text("import sys\nfrom consensus_bench.protocols.basic_paxos import *\nprint('ran', file=sys.stderr)\n")
    path = edited(tmp_path, "7157d31", "dueling-proposers", protocol=f"{code}:BasicPaxos")
    read_trace(path)  # imports nothing
    first, second = invoke("run", path, "--quiet", "--strict").stderr.splitlines()
    assert code.name in first and second == "ran"


BAD = {
    "empty": " \n",
    "nested": "[" * 5000 + "]" * 5000,
    "64 levels": '{"options": {"a": ' + "[" * 300 + "]" * 300 + "}}",
    "version=9": '{"version": 9, "new": 1}',
    "not a trace": "[]",
}


@pytest.mark.parametrize("cause", BAD)
def test_bad_traces_are_rejected(cause, tmp_path):
    (tmp_path / "bad.json").write_text(BAD[cause])
    with pytest.raises(ConfigError, match=f"bad.json: .*{cause}"):
        read_trace(tmp_path / "bad.json")
