"""The protocol guide and the extension points in docs/internals/architecture.md work as documented."""

import importlib.util
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering
from fault_worlds import loaded
from released import invoke

import consensus_bench
from consensus_bench import cli
from consensus_bench.checking.soak.faults import kinds_for
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.folder import latency_tables as tables
from consensus_bench.measure.metrics.availability import SITE_METRICS, SiteMetric, mean
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols import toolkit
from consensus_bench.report.common.setup.fault_names import describe_fault
from consensus_bench.report.compare.page.latency import latency_section
from consensus_bench.report.document.blocks import tables_in, texts_in
from consensus_bench.simulation.faults import Nemesis, parsing
from consensus_bench.simulation.faults.effects import TOOK_EFFECT
from consensus_bench.simulation.faults.kinds import KINDS, MachineFault
from consensus_bench.simulation.faults.machine import FaultyMachine
from consensus_bench.simulation.faults.replicas import REPLICA_FAULTS, ReplicaFault, slow_down

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guide/adding-a-protocol.md").read_text(encoding="utf-8")
*EXCERPTS, RECOVERY_TEST, SCRIPT = re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL)
PROTOCOL = (ROOT / "docs/examples/mini_raft.py").read_text(encoding="utf-8")
COMMANDS = re.findall(r"^    consensus-bench (.+)", GUIDE, re.MULTILINE)


@pytest.fixture(autouse=True)
def _folder_with_the_guides_protocol(tmp_path, monkeypatch):
    (tmp_path / "my.py").write_text(PROTOCOL, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    skip_rendering(monkeypatch)


def test_the_guide_matches_the_example_file():
    assert EXCERPTS and [excerpt for excerpt in EXCERPTS if excerpt not in PROTOCOL] == []
    assert {line.split()[0] for line in COMMANDS} >= {"compare", "soak", "explore"}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("line", COMMANDS)
def test_the_guides_commands_succeed(line):
    if "docs/examples/" in line:  # these measure the guide's variant, which takes minutes
        line = re.sub(r"--runs \d+", "--runs 2", line).replace("docs/examples/", f"{ROOT}/docs/examples/")
    result = invoke(*shlex.split(line))
    assert result.exit_code == 0, result.output


@pytest.mark.slow
def test_the_guides_protocol_has_rafts_latency():
    small = {"clients": 1, "duration": 2, "warmup": 1, "runs": 1, "jobs": 1, "no_sweeps": True}
    run = consensus_bench.compare(protocols=["raft", "my.py:MiniRaft"], profile="zero", jitter="none", **small)
    latency = run.summary.query("site != 'ALL'").groupby("protocol")["p50_ms"].agg(list)
    assert run.ok and latency["mini-raft"] == pytest.approx(latency["raft"])


@pytest.mark.slow
def test_the_soak_finds_the_bug_of_the_guides_exercise():
    Path("broken.py").write_text(
        f"{PROTOCOL}\n"
        "class AnyLog(MiniRaft):\n"
        "    __slots__ = ()\n"
        "    def on_request_vote(self, ctx, source, message):\n"
        "        super().on_request_vote(ctx, source, RequestVote(message.term, (message.term + 1, 0)))\n"
    )
    result = invoke("soak", "broken.py:AnyLog", "--runs", 3, "--shrink", 0, "--jobs", 1, "--json")
    assert result.exit_code == 1
    assert {found["property"] for found in json.loads(result.stdout)["violations"]} & {"agreement", "durability"}


@pytest.mark.slow
@pytest.mark.xslow
def test_the_guides_script_runs():
    Path("script.py").write_text(SCRIPT, encoding="utf-8")
    subprocess.run([sys.executable, "script.py"], check=True)
    (scorecard,) = Path().glob("results/runs/*/scorecard.csv")
    assert pd.read_csv(scorecard)[["protocol", "safety"]].to_numpy().tolist() == [["eager-raft", "passed"]]
    assert 0 < pd.read_csv(scorecard)["commit_p99_ms"].item() < 1000


@pytest.mark.slow
def test_the_guides_test_of_a_recovery_passes():
    shutil.copy(ROOT / "docs/examples/swift_raft.py", ".")
    Path("test_recovery.py").write_text(RECOVERY_TEST, encoding="utf-8")
    [(name, value)] = re.findall(r"run `(\w+)=(\w+) pytest`", GUIDE)
    environment = os.environ | {"CONSENSUS_BENCH_PURE": "", name: value}  # only the guide switches the engine off
    subprocess.run([sys.executable, "-m", "pytest", "-q"], check=True, env=environment)


def test_a_registered_metric_appears_in_the_report_of_an_older_run(monkeypatch):
    metric = SiteMetric(lambda run: float(run.operations.is_retried.mean()), mean, "retried", "Retries.")
    monkeypatch.setitem(SITE_METRICS, "retried_share", metric)
    monkeypatch.setattr(tables, "SUMMARY", (*tables.SUMMARY, "retried_share"))  # derived at import
    section = latency_section(consensus_bench.load(ROOT / "tests/report/older/compare"))
    [(table, row)] = ((each, row) for each in tables_in(section.blocks) for row in each.rows if row[0] == "retried")
    assert row[table.columns.index("EPaxos")] == "1.1%"
    assert metric.meaning in texts_in(section.blocks)


class NoisyNeighbour(MachineFault, frozen=True, kw_only=True, tag="noisy-neighbour"):
    """Another tenant uses ``share`` of the CPU."""

    share: float = 0.5

    def caption(self, target):
        return f"another tenant uses {self.share:.0%} of the CPU of {target}"


@pytest.fixture
def noisy_neighbour(monkeypatch):
    """Register ``NoisyNeighbour`` in the places that docs/internals/architecture.md lists for a machine fault."""

    def inject(injection):
        return slow_down(injection.machine, 1 / (1 - injection.fault.share))

    monkeypatch.setattr(parsing, "AnyFault", parsing.AnyFault | NoisyNeighbour)
    monkeypatch.setitem(KINDS, "noisy-neighbour", NoisyNeighbour)  # derived at import
    monkeypatch.setitem(REPLICA_FAULTS, NoisyNeighbour, ReplicaFault(inject, FaultyMachine.lost_ns))


def test_a_registered_fault_is_parsed_and_injected(noisy_neighbour):
    world = loaded("raft", ["noisy-neighbour:leader@1+0.5,share=0.9"], duration_s=2.0)
    world.run()
    assert [(fault.kind, fault.outcome) for fault in world.fault_log] == [("noisy-neighbour", TOOK_EFFECT)]


def test_a_registered_fault_has_its_own_caption(noisy_neighbour):
    assert describe_fault("noisy-neighbour:leader,share=0.9") == "another tenant uses 90% of the CPU of the leader"


class SlowNic(MachineFault, frozen=True, kw_only=True, tag="slow-nic"):
    factor: float = 10.0


def test_a_fault_may_have_a_factor_without_a_delay():
    SlowNic(factor=2).check_numbers()
    with pytest.raises(ConfigError, match=r"a factor above 1$"):
        SlowNic(factor=1).check_numbers()


@pytest.mark.parametrize("value", ["ps_per_byte", "link_ps"])
def test_a_fault_that_changes_the_machines_bandwidth_has_an_effect(value, noisy_neighbour, monkeypatch):
    def inject(injection):
        setattr(injection.machine, value, 10**11)  # ten bytes per second
        injection.machine.set_costs()

    monkeypatch.setitem(REPLICA_FAULTS, NoisyNeighbour, ReplicaFault(inject, FaultyMachine.lost_ns))
    world = loaded("raft", ["noisy-neighbour:leader@0.6"], duration_s=1.4)
    world.start_processes()
    world.env.run(until=1_400_000_000)
    assert 500e6 < operations_of(world).answered_ns.max() < 1000e6


def test_the_table_of_commands_is_complete_and_its_paths_exist():
    section = (
        (ROOT / "docs/internals/architecture.md").read_text(encoding="utf-8").split("## Commands")[1].split("\n## ")[0]
    )
    rows = [re.findall(r"`(.+?)`", line) for line in section.splitlines() if line.startswith("| `")]
    assert [command for command, *_ in rows] == list(cli.COMMANDS)
    assert all(paths for _, *paths in rows)
    assert [path for _, *paths in rows for path in paths if not (ROOT / "consensus_bench" / path).exists()] == []


def test_the_nemesis_draws_a_registered_fault_only_if_asked(noisy_neighbour):
    # Execute a private copy of the module, as if the fault had been registered before the import.
    spec = importlib.util.find_spec("consensus_bench.simulation.faults.nemesis")
    nemesis = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(nemesis)
    run = (1, ("us-east-1", "us-west-2", "eu-west-1"), 30.0)
    assert nemesis.Nemesis().draw(*run) == Nemesis().draw(*run) != ()
    assert set(nemesis.SAFE) == set(kinds_for(find_protocol("epaxos")))  # the soak draws from SAFE too
    assert {type(fault) for fault in nemesis.Nemesis(kinds=("noisy-neighbour",)).draw(*run)} == {NoisyNeighbour}


def test_the_guide_names_every_building_block():
    assert [name for name in toolkit.__all__ if not re.search(rf"`{name}[`(]", GUIDE)] == []
