"""The adapter serves every benchmark and the soak, shown with hosts in Python."""

import json
import os
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner
from hosted_clusters import SITES, SMALL, simulate
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

import consensus_bench
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.harness.trace import read_trace
from consensus_bench.checking.random_runs.episodes import Episodes
from consensus_bench.checking.random_runs.seeds import run_seeds
from consensus_bench.cli import group
from consensus_bench.contract import NOOP, Command, ConfigError, Context, Entry
from consensus_bench.contract.context import ANSWER
from consensus_bench.contract.registry import find_protocol, named_in, registered_name, user_digest
from consensus_bench.contract.values import FRAME_BYTES, sizer, wire_bytes
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.hosted.disk import command_of, payload_of
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

ROOT = Path(__file__).parents[2]
EXAMPLE = f"exec:{ROOT / 'docs/examples/raft_host.py'}"
FEATURED = f"exec:{Path(__file__).with_name('featured_host.py')}"


@given(st.builds(Command, kind=st.sampled_from(["get", "put", "swap"]), key=st.integers() | st.text()) | st.just(NOOP))
def test_a_payload_holds_its_command(command):
    assert command_of(payload_of(command)) == command


def test_a_message_costs_its_reported_size_and_its_commands():
    kind, command = find_protocol(EXAMPLE).packets["Append"], Command(1, 1, "put", "key", size=1000)
    assert sizer(kind)(kind(1, 40, "x" * 9999, (command,))) == 40 + wire_bytes(kind(0, 0, "", (command,))) - 18
    assert sizer(kind)(kind(1, 40, "", ())) == FRAME_BYTES + 40


def test_replicas_restart_from_their_disks():
    assert len(simulate(EXAMPLE, [f"crash:{site}@1+0.5" for site in SITES]).elections) >= 2


@pytest.mark.parametrize("one_read_batch", [True, False])
def test_a_lagging_replica_installs_a_snapshot_and_restarts_from_it(one_read_batch):
    faults = ["crash:Dublin@0.5+1.5", "crash:Dublin@3+0.5"]
    assert simulate(FEATURED, faults, snapshot_every=5, one_read_batch=one_read_batch).facts["installed"] > 0


def test_leadership_is_transferred():
    assert [replica for _, replica in simulate(FEATURED, ["hand-over:leader@1,to=Dublin"]).elections] == [0, 2]


@pytest.mark.parametrize(("responds", "answers"), [("contact", 0), ("leader", 1)])
def test_whether_a_cut_off_replica_answers_the_retry_of_an_executed_write(responds, answers):
    write = Command(0, 1, "put", 0, 1)
    network = ManualNetwork(EXAMPLE, {"responds": responds}, 3, [write])
    network.fire(0, "tick")
    network.fire(0, "burst")
    network.submit(0, write)
    network.exchange([0, 1, 2])
    ctx = Context()
    assert network.replica(0).view().entries[2] == Entry("executed", write, (1, 0))
    network.replica(0).on_request(ctx, write)
    assert ctx.effects.count((ANSWER, write, None)) == answers


def test_the_first_election_timeout_depends_on_the_seed():
    data = {"protocols": [EXAMPLE], "sites": SITES, "leader": "none", "duration": 2.5, "seeds": 4, "jitter": "none"}
    settings = plan(prepare(make_scenario(data | {"workload": {"clients": 1}})))[0].settings
    ticks = set()
    for seed in range(4):
        world = World(replace(settings, seed=seed, drain_s=0.0))
        world.run()
        ticks |= {at_ns // 200_000_000 for at_ns, _ in world.elections[:1]}
    assert len(ticks) > 1


@pytest.mark.parametrize(
    "settings",
    [{}, pytest.param({"snapshot_every": 2, "resubmit_requests": True, "responds": "leader"}, marks=pytest.mark.slow)],
)
def test_random_schedules_reach_elections(settings):
    summary = run_seeds(FEATURED, range(1), settings=settings, style=Episodes)
    assert summary.executions > 0
    assert summary.notes["elected"] > 2


def test_failover_spreads_its_faults_over_an_election_timeout():
    planned = trials(prepare_failover({"protocols": ["raft", EXAMPLE], "seeds": 40}))
    latest = {trial.protocol: 0 for trial in planned}
    for trial in planned:
        latest[trial.protocol] = max(latest[trial.protocol], trial.settings.faults[0].time_ns("at") / 1e9)
    assert latest == pytest.approx({"raft": 6, "raft_host": 6}, abs=0.1)


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("explore lib-etcd-raft", "explore does not support"),
        ("explore lib-etcd-raft --runs 5", "explore does not support"),
        ("liveness lib-etcd-raft", "liveness does not support"),
        ("live --protocols raft,a=lib-etcd-raft@3.6.0", "live does not support"),
        ("elections --protocol lib-etcd-raft", "elections does not support"),
        ("compare --protocols raft,lib-etcd-raft --fault corrupt-record:leader@2", "damaged disk"),
        ("failover --protocols lib-etcd-raft --fault crash:leader@2+1,disk=lose", "damaged disk"),
        ("compare --protocols lib-etcd-raft --fault change-members:leader@2,members=Tokyo", "not supported"),
        (f"compare --protocols {shlex.quote(EXAMPLE)} --fault hand-over:leader@2", "not supported"),
        ("compare --protocols lib-etcd-raft --set thrifty=true", "unknown"),
        ("compare --protocols lib-etcd-raft --set reads=lease", "choose from"),
        ("soak lib-etcd-raft --set max_inflight=0", "at least 1"),
        ("soak lib-etcd-raft@", "expected a version"),
        ("soak lib-etcd-raft@missing", "expected a version"),
        ("soak lib-etcd-raft@~no-such-user/raft", "expected a version"),
        pytest.param(f"soak lib-etcd-raft@{'x' * 300}", "cannot be read", id="unreadable checkout"),
        ("soak exec:missing", "no file"),
        ("soak exec:~no-such-user/host", "no file"),
        pytest.param(f"soak exec:{'x' * 300}", "cannot be read", id="unreadable program"),
        (f"soak exec:{shlex.quote(str(ROOT / 'LICENSE'))}", "executable"),
    ],
)
def test_what_a_host_cannot_do_is_refused_before_any_work(arguments, cause, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    error = CliRunner().invoke(group, shlex.split(arguments)).exception
    assert isinstance(error, ConfigError)
    assert cause in str(error)
    assert "\n" not in str(error)
    assert list(tmp_path.iterdir()) == []


def test_a_host_that_a_file_names_is_announced_once(edited, capsys):
    spec = edited()
    named_in(Path("theirs.toml"), ["raft", f"mine={spec}"])
    find_protocol(spec)
    find_protocol(spec)
    [notice] = capsys.readouterr().err.splitlines()
    assert spec in notice
    assert "theirs.toml" in notice


def test_an_edited_host_has_another_hash_and_description(edited):
    before = user_digest(edited())
    spec = edited('"1.0"', '"2.0"')
    assert user_digest(spec) != before
    assert find_protocol(spec).implementation().version == "2.0"


@pytest.mark.slow
def test_a_subclass_of_a_host_is_identified_by_its_own_code_too(tmp_path):
    text = f"from consensus_bench.contract.registry import find_protocol\nclass Mine(find_protocol({EXAMPLE!r})):\n"
    (tmp_path / "sub.py").write_text(f"{text}    __slots__ = ()\n")
    spec = f"{tmp_path / 'sub.py'}:Mine"
    assert (registered_name(find_protocol(spec)), registered_name(find_protocol(EXAMPLE))) == ("", EXAMPLE)
    assert user_digest(EXAMPLE) in user_digest(spec) != user_digest(EXAMPLE)


@pytest.mark.slow
@pytest.mark.xslow
def test_results_name_the_library_and_a_users_host_is_simulated_again(edited, tmp_path):
    def compare(spec):
        return consensus_bench.compare(protocols=[f"my={spec}"], no_sweeps=True, out=tmp_path / "out", **SMALL)

    first = compare(edited())
    hosts = first.manifest["code"]["hosts"]
    assert hosts == {"my": {"library": "example-raft", "version": "1.0", "sha256": user_digest(edited())}}
    report = first.write_report().read_text(encoding="utf-8")
    assert "example-raft 1.0" in report
    assert "machine profile" in report
    assert not compare(edited()).reused
    assert compare(edited('"1.0"', '"2.0"')).manifest["code"]["hosts"]["my"]["version"] == "2.0"


@pytest.mark.slow
@pytest.mark.xslow
def test_every_benchmark_runs_a_host(tmp_path):
    small = SMALL | {"protocols": [EXAMPLE]}
    slow_cpu = {"profile": {"receive_us": 5000}, "no_sweeps": True, "jobs": 1}
    results = [
        consensus_bench.failover(**small | {"duration": 6}, at=2, out=tmp_path / "failover"),
        consensus_bench.throughput(protocols=[EXAMPLE], sites=SITES, **slow_cpu, out=tmp_path / "throughput"),
        consensus_bench.study({"raft_host.max_entries": [1, 8]}, **small | {"jobs": 2}, out=tmp_path / "study"),
    ]
    for result in results:
        assert result.ok
        manifest = json.loads((result.folder / "manifest.json").read_text(encoding="utf-8"))
        assert manifest["code"]["hosts"]["raft_host"]["version"] == "1.0"


@pytest.mark.slow
@pytest.mark.xslow
def test_the_guides_host_passes_a_soak(tmp_path):
    assert consensus_bench.soak(EXAMPLE, runs=1, replicas=3, jobs=1, out=tmp_path).ok


@pytest.mark.slow
@pytest.mark.xslow
def test_a_hosts_name_stays_text_in_a_soaks_summary(edited, tmp_path):
    spec = edited('"example-raft"', '"a`<b>\\n# c"')
    consensus_bench.soak(spec, runs=1, replicas=3, jobs=1, out=tmp_path / "out")
    assert "Library: a\\`&lt;b> # c " in (tmp_path / "out/summary.md").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.xslow
def test_the_soak_finds_an_acknowledgement_before_the_fsync_and_its_trace_replays(edited, tmp_path):
    spec = edited("synced=True", "synced=False")
    result = consensus_bench.soak(spec, runs=2, replicas=3, shrink=1, jobs=1, out=tmp_path / "out")
    assert not result.ok
    [file] = (tmp_path / "out/failures").glob("*.json")
    assert os.path.samefile(read_trace(file).protocol.removeprefix("exec:"), spec.removeprefix("exec:"))  # noqa: PTH121
    assert CliRunner().invoke(group, ["run", str(file)]).exit_code == 1
