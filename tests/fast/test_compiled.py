"""The compiled engine behaves exactly like the SimPy engine. These tests need a build (``make fast``)."""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from heapq import heappop, heappush
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from random import Random
from sys import getrefcount

import pytest
from checking_helpers import raft_trace

from consensus_bench.checking.harness.trace import write_trace
from consensus_bench.checking.soak.campaign import Soak, run_soak
from consensus_bench.cli import COMMANDS
from consensus_bench.fast.loader import installed_build

TESTS = Path(__file__).parents[1]
ROOT = TESTS.parent
QUOTED_ROOT = shlex.quote(str(ROOT))

RUNS = """
import sys
from hashlib import sha256
from consensus_bench.contract import NOOP, Command
from consensus_bench.contract.values import sizer, wire_bytes
from consensus_bench.protocols.raft import core
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.recorder import Recorder
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.workload import Workload
from worlds import world

faults = tuple(map(parse_fault, ("crash-leader@1+1", "lossy-link:p0|p1@1+1,rate=0.1", "clock-drift:p2@0+3,ppm=50000")))
transfers = tuple(map(parse_fault, ("pause:p0@0.4+0.2", "hand-over:p0@0.5", "hand-over:leader@1.2")))
digest = sha256()
open_loop = {"workload": Workload(rate=100.0, conflict=20.0, reads=0.3)}
process = {"processes": (sys.argv[1],)}
nemesis = {"nemesis": Nemesis(start="0 s", gap="100 ms", duration=("50 ms", "500 ms"), swarm=False)}
built_in = ("multi-paxos", "raft", "raft-etcd", "epaxos", "raft+groups")
outage = {"faults": (parse_fault("crash:p0@0.5+1"), *faults[1:])}
long_outage = {"faults": (parse_fault("crash:p0@0.5+2.5"), *faults[1:])}
others = (("atlas", {}), ("atlas", outage), ("mencius", {}), ("mencius", long_outage), ("epaxos-imdea", outage))
copy = {"faults": (parse_fault("crash:p2@0.5+0.5,disk=lose"), parse_fault("pause:p2@1.5+0.2")), "state_bytes": 10**8}
others += (("raft", copy), ("multi-paxos", copy), ("epaxos", copy))
for protocol, changes in others:
    run = world(protocol, duration_s=4.0, client_timeout_ms=800.0, **changes, **open_loop)
    recorder = Recorder(run)
    run.run()
    digest.update(bytes(run.operations.table()) + repr((recorder.messages, run.usage(), run.facts)).encode())
for protocol in (*built_in, "docs/examples/fixed_primary.py:FixedPrimary"):
    shipped = [{"faults": faults}, process, process | open_loop, nemesis, nemesis | open_loop]
    shipped.append({"faults": faults, "options": {"reads": "local"}})
    if protocol != "epaxos":
        shipped.append({"faults": transfers})
    for changes in {}, *([{"faults": faults[1:]}] if "." in protocol else shipped):
        run = world(protocol, duration_s=2.0, client_timeout_ms=800.0, **changes)
        recorder = Recorder(run)
        run.run()
        digest.update(bytes(run.operations.table()))
        digest.update(repr((recorder.messages, run.usage(), run.fault_log, run.facts, run.metrics)).encode())
entry, other = core.LogEntry(term=1, command=NOOP), core.LogEntry(1, Command(1, 2, "put", "key"))
again = core.LogEntry(1, NOOP)
same = [entry == again, hash(entry) == hash(again), entry == other, entry == (1, NOOP)]
message = core.AppendEntries(1, 2, 3, (entry, other), 4)
digest.update(repr((same, message, wire_bytes(message), sizer(core.AppendEntries)(message))).encode())
print(type(run.env).__name__, digest.hexdigest())
"""

COUNTED = """
from hashlib import sha256
from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.workload import Workload
from early_responders import spec
from worlds import world

lines = ("crash-leader@1+1", "duplicating-link:all@0+3,rate=0.3", "dropping-link:p1|p2@1+1,rate=0.3")
for protocol in "docs/examples/swift_raft.py:SwiftRaft", spec("RepliesAndForgets"), spec("ReadsWrites"):
    workload = Workload(clients=2, think_ms=30.0, conflict=30.0, reads=0.3 if "Swift" in protocol else 0.0)
    run = world(protocol, duration_s=4.0, faults=tuple(map(parse_fault, lines)), workload=workload)
    result = run_and_check(run)
    print(sha256(bytes(result.operations.array) + repr(result.numbers).encode()).hexdigest(), result.checks[-1].verdict)
"""

PROCESS = """
def meddle(sim):
    leader = yield sim.leader_elected()
    for site in sim.sites[1:]:
        yield sim.env.timeout(sim.seconds(sim.random.uniform(0.1, 0.4)))
        sim.set_load(site, sim.random.uniform(0, 3))
        sim.set_latency(leader, site, sim.milliseconds(7))
        sim.record("executed", sim.replica(site).executed, site)
    sim.crash(leader, restart_after=sim.seconds(0.3))
"""
CLI = "from consensus_bench.cli import main; main()"
# Rendering does not depend on the engine. Only Matplotlib is imported early, so the package loads as it does for users.
BLANK_FIGURES = """
from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine
Figure.savefig, ConstrainedLayoutEngine.execute = Figure(figsize=(0.1, 0.1)).savefig, lambda *_: None
"""
WITH_MANY_FIGURES = ("compare", "report", "run", "throughput", "failover", "study")
SMALL = "--sites us-east-1,us-west-2,eu-west-1 --runs 1 --jobs 1"
# Commands that read a folder follow the one that writes it.
COMMAND_LINES = {
    "plan": ["plan --users us-east-1 --candidates us-east-1,us-west-2,eu-west-1 --replicas 3 --protocols raft"],
    "compare": [
        f"compare {SMALL} --clients 1 --duration 2 --no-sweeps --fault crash-leader@1.5+0.2 --out compare",
        "report compare",
        "view compare --out run.html",
        "diff compare compare",
    ],
    "throughput": [f"throughput {SMALL} --protocols raft --profile slow.toml --duration 2 --no-sweeps"],
    "study": [
        f"study {SMALL} --protocols epaxos --clients 1 --duration 2 --vary conflict=0,50 --out study",
        "plot study --x conflict",
    ],
    "run": [f"run {QUOTED_ROOT}/results/plan/plan.toml --runs 1 --duration 2 --no-sweeps --jobs 1", "run trace.json"],
    "view": ["view trace.json --out trace.html", "view raft --out raft.html"],
    "failover": [f"failover {SMALL} --clients 1 --at 2 --duration 6"],
    "elections": ["elections --trials 3 --jobs 1"],
    "live": [
        f"live {SMALL} --protocols raft --duration 2",
        "live --calibrate host.toml --sites us-east-1:3 --duration 2",
        *[f"live {SMALL} --protocols etcd --clients 1 --fault crash-leader --at 2 --duration 4 --out etcd"]
        * bool(shutil.which("etcd")),
    ],
    "reproduce": [f"reproduce {QUOTED_ROOT}/docs/examples/experiment.toml --jobs 1"],
    "soak": ["soak raft --runs 1 --replicas 3 --jobs 1 --out soak"],
    "topology": ["topology paxi-wan --no-figures"],
    "explore": ["explore basic-paxos --ballots 1 --jobs 1"],
    "liveness": ["liveness --network fifo --window 3"],
    "break": ["break own-value"],
    "check-history": ["check-history history.edn"],
    "list": ["list"],
    "compile": ["compile --remove --out elsewhere"],
    "completion": ["completion bash"],
}
INPUTS = {
    "slow.toml": 'base = "zero"\nreceive_us = 2000\nsend_us = 500\n',
    "history.edn": "{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}\n",
}

pytestmark = pytest.mark.skipif(installed_build() is None, reason="the compiled engine is not installed")


def python(*arguments: str, pure: bool = False, cwd: Path = ROOT) -> str:
    """Run Python under one of the engines and return its output."""
    path = os.pathsep.join(
        (str(ROOT), str(TESTS / "simulation"), str(TESTS / "checking"), os.environ.get("PYTHONPATH", ""))
    )
    environment = os.environ | {"PYTHONPATH": path, "CONSENSUS_BENCH_PURE": "1" if pure else ""}
    done = subprocess.run([sys.executable, *arguments], env=environment, cwd=cwd, capture_output=True, text=True)
    assert done.returncode == 0 and "using SimPy" not in done.stderr, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
@pytest.mark.xslow
def test_a_host_gives_identical_results(tmp_path: Path) -> None:
    """Covers reads, snapshots, a restart and a leadership transfer."""
    line = f"compare {SMALL} --clients 1 --duration 4 --no-sweeps --read-percent 50 --set snapshot_every=5"
    line += " --fault crash:eu-west-1@1+1 --fault hand-over:leader@3"
    line += f" --protocols exec:{QUOTED_ROOT}/tests/hosted/featured_host.py"
    for pure in (True, False):
        python("-c", BLANK_FIGURES + CLI, *shlex.split(line), "--out", str(pure), pure=pure, cwd=tmp_path)
    for name in ("operations.parquet", "costs.csv"):
        assert (tmp_path / "True" / name).read_bytes() == (tmp_path / "False" / name).read_bytes()


@pytest.mark.slow
def test_results_are_byte_identical(tmp_path: Path) -> None:
    """Covers faults, the nemesis, user processes, both kinds of load and an interpreted protocol."""
    (tmp_path / "mine.py").write_text(PROCESS)
    simpy, compiled = (python("-c", RUNS, f"{tmp_path}/mine.py:meddle", pure=pure).split() for pure in (True, False))
    assert (simpy[0], compiled[0]) == ("Clock", "CompiledClock")
    assert simpy[1] == compiled[1]


def test_every_command_is_listed() -> None:
    assert {line.split()[0] for lines in COMMAND_LINES.values() for line in lines} == {*COMMANDS}


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMAND_LINES)
def test_every_command_succeeds(command: str, tmp_path: Path) -> None:
    for name, text in INPUTS.items():
        (tmp_path / name).write_text(text)
    write_trace(tmp_path / "trace.json", raft_trace())
    for line in COMMAND_LINES[command]:
        script = BLANK_FIGURES + CLI if line.startswith(WITH_MANY_FIGURES) else CLI
        assert python("-c", script, *shlex.split(line), cwd=tmp_path)


def test_a_build_whose_import_fails_halfway_is_replaced_by_simpy() -> None:
    """The compiled modules import ``mypy_extensions``, which only the ``fast`` extra installs."""
    script = f"import sys; sys.modules['mypy_extensions'] = None; {CLI}"
    environment = os.environ | {"CONSENSUS_BENCH_PURE": ""}
    done = subprocess.run([sys.executable, "-c", script, "list"], env=environment, capture_output=True, text=True)
    [note] = done.stderr.splitlines()
    assert "mypy_extensions" in note
    assert (done.returncode, done.stdout) == (0, python("-c", CLI, "list", pure=True))


def test_a_traceback_through_compiled_code_is_formatted_without_a_warning() -> None:
    script = """
import traceback
from consensus_bench.contract.values import wire_bytes
try:
    wire_bytes(None)
except Exception:
    print(traceback.format_exc())
"""
    assert "values.py" in python("-W", "error", "-c", script)


def test_version_names_the_engine() -> None:
    assert "compiled" in python("-c", CLI, "--version")
    assert "simpy" in python("-c", CLI, "--version", pure=True)


@pytest.mark.slow
def test_the_list_command_has_the_same_output_under_both_engines() -> None:
    assert python("-c", CLI, "list", "--json") == python("-c", CLI, "list", "--json", pure=True)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_clock_and_user_processes_pass_their_own_tests() -> None:
    names = ("clock", "simulation_handle")
    files = [str(next(TESTS.rglob(f"test_{name}.py"))) for name in names]
    assert "passed" in python("-m", "pytest", "-n0", "--tb=short", *files)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_compiled_engine_refuses_random_schedules_but_loads_soak_results(tmp_path: Path) -> None:
    run_soak(Soak(protocol="raft", runs=1), tmp_path, jobs=1)
    script = f"""
import consensus_bench
from consensus_bench.checking.random_runs import run_seeds
print(consensus_bench.IS_COMPILED, len(consensus_bench.load({str(tmp_path)!r}).runs))
run_seeds("raft", [1])
"""
    environment = {**os.environ, "CONSENSUS_BENCH_PURE": ""}
    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True)
    assert done.stdout == "True 1\n", done.stderr
    assert "CONSENSUS_BENCH_PURE=1" in done.stderr.splitlines()[-1]


def test_the_queue_orders_like_heapq() -> None:
    """Covers simultaneous events, distant times that share a bucket, and times in the past."""
    (file,) = installed_build().glob("consensus_bench.fast.queue.*")
    spec = spec_from_file_location("consensus_bench_fast.queue", file)
    assert spec is not None and spec.loader is not None
    fast, draw = module_from_spec(spec), Random(1)
    found, expected, event, now = fast.Queue(), list[tuple[int, int, object]](), object(), 0
    for number in range(40_000):
        if expected and draw.random() < 0.49:
            entry = heappop(expected)
            assert fast.first_ns(found) == entry[0]
            assert fast.pop(found) == entry
            now = entry[0]
        else:
            at_ns = draw.choice((now, now + draw.randrange(1 << 34), draw.randrange(1 << 40), draw.randrange(1 << 61)))
            entry = (at_ns, draw.choice((-1, 0, 1)) * (1 << 60) + number, event)
            fast.push(found, entry)
            heappush(expected, entry)
    held = getrefcount(event)
    assert len(found) == len(expected) > 0
    found.clear()
    assert getrefcount(event) == held - len(expected)


def test_the_libraries_name_no_folder_of_their_builder():
    folders = [
        sysconfig.get_path("include"),
        sysconfig.get_path("purelib"),
        f"{tempfile.gettempdir()}/consensus-bench-",
    ]
    binaries = [file.read_bytes() for file in installed_build().glob("*.so")]
    assert binaries
    assert [folder for folder in folders if any(folder.encode() in binary for binary in binaries)] == []


@pytest.mark.slow
def test_clients_count_replies_alike_under_both_engines():
    compiled = python("-c", COUNTED)
    assert compiled == python("-c", COUNTED, pure=True)
    assert compiled.split()[1::2] == ["holds", "violated", "violated"]
