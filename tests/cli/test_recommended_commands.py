"""What an output, an error or the manual recommends works where it is recommended."""

import re
import shlex
from contextlib import suppress
from pathlib import Path

import pytest
from blank_figures import skip_panels
from click.testing import CliRunner

from consensus_bench.api.kinds import experiment
from consensus_bench.api.scenarios import read_scenario, stored_changes
from consensus_bench.cli import _with_examples, group
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.manual import manual_root
from consensus_bench.lab.user_protocols import spec_of
from consensus_bench.scenario.scenario import Scenario

SMALL = "--sites Virginia,Oregon,Dublin --runs 1 --jobs 1"
PROBES = f"{SMALL} --duration 1 --warmup 0.2 --profile slow.toml"
TRIALS = f"{SMALL} --rate 6 --warmup 0.2 --at 0.5 --duration 5"
COMMANDS = {
    "throughput": f"throughput {PROBES} --read-percent 50 --read-by best",
    "failover": f"failover {TRIALS}",
    "study": f"study {PROBES} --vary clients=1 --runs 3",
    "throughput study": f"study --kind throughput {PROBES} --protocols raft --vary size=16 --runs 3",
    "failover study": f"study --kind failover {TRIALS} --protocols raft --vary size=16 --runs 6",
    "election study": "study --kind elections --vary down=0,1 --runs 6 --elections-per-seed 2 --jobs 1",
    "plan": "plan --users Virginia,Dublin --candidates Virginia,Oregon,Dublin --replicas 3 --no-proof --rate 20",
}


class Planned(Exception):
    """A command was accepted, and would now start its runs."""


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("slow.toml").write_text("receive_us = 15000\nexecute_us = 15000\n")
    skip_panels(monkeypatch)


def invoke(line):
    result = CliRunner().invoke(group, shlex.split(line), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def check(line):
    """Run a command, but only plan an experiment."""

    def plan(name, scenario, overrides, *_, **__):
        kind = experiment(name or read_scenario(scenario).kind)
        source = read_scenario(scenario)
        read = source.setup if issubclass(kind.settings, Scenario) else source.settings
        kind.plan(read(kind.settings, overrides), "", lambda _: None)
        raise Planned

    with pytest.MonkeyPatch.context() as patch, suppress(Planned):
        # The defining module comes last, because one that is imported under its patch would keep it for good.
        for module in ("benchmarks", "leader_election", "studies", "running"):
            patch.setattr(f"consensus_bench.api.{module}.run_experiment", plan)
        invoke(line)


def suggested(output):
    found = re.findall(r"^(?:Next:)? +consensus-bench (.*)", output, re.MULTILINE)
    assert found
    return found


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_the_next_command_is_accepted(command):
    for line in suggested(invoke(f"{command} --out run")):
        check(line)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_comparison_with_the_fastest_reads_finishes_with_its_sweeps_and_report():
    short = "--clients 1 --conflict-levels 50 --conflict-duration 2 --set batch_size=2"
    output = invoke(f"compare {PROBES} {short} --read-percent 50 --read-by best --out run")
    assert Path("run/report.html").exists()
    for line in suggested(output):
        check(line)


@pytest.mark.parametrize(
    ("command", "mistake", "remedy", "corrected"),
    [
        ("study", "", "as in (.*)", "--vary {}"),
        ("study --kind throughput", "", "as in (.*)", "--vary {}"),
        ("study --kind failover --runs 1", "", "as in (.*)", "--vary {}"),
        ("study --kind elections", "", "as in (.*)", "--vary {}"),
        ("throughput", "--fault lossy-link:all,rate=0.01", "give (--fault .*)", "{}"),
        ("compare --read-percent 50 --no-sweeps", "--read-by lease", "use (--set .*)", "{}"),
        ("compare --read-percent 50 --no-sweeps", "--read-by lease", "(--read-by best)", "{}"),
    ],
)
def test_the_remedy_in_an_error_is_accepted(command, mistake, remedy, corrected, caplog):
    with pytest.raises(ConfigError) as error:
        check(f"{command} {mistake}")
    check(f"{command} {corrected.format(re.search(remedy, str(error.value))[1])}")
    assert "has no effect" not in caplog.text


def test_the_manuals_examples_are_found_outside_a_clone():
    check("study docs/examples/map.toml --sites Virginia,Dublin,Tokyo --runs 1 --vary conflict=1")
    check("failover --protocols raft,mine=docs/examples/tie_break.py:TieBreakRaft --runs 1")
    host = "docs/examples/raft_host.py"
    assert [*_with_examples([f"exec:{host}"])] == [f"exec:{manual_root() / host}"]


def test_the_python_api_finds_the_examples_too():
    spec = "docs/examples/tie_break.py:TieBreakRaft"
    pings = "docs/examples/pings.csv"
    assert read_scenario(Path("docs/examples/map.toml")).data["name"]
    data = stored_changes({"protocols": [f"mine={spec}"], "topology": Path(pings), "out": pings})
    assert [*data["protocols"]] == [f"mine={manual_root() / spec}"]
    assert (data["topology"], data["out"]) == (str(manual_root() / pings), pings)
    assert spec_of(spec) == str(manual_root() / spec)


def test_own_files_and_outputs_are_not_replaced_by_examples():
    Path("docs/examples").mkdir(parents=True)
    Path("docs/examples/map.toml").touch()
    week = "docs/examples/week.json"
    arguments = ["docs/examples/map.toml", "docs/examples/none.toml", f"my/{week}", "--trace", week, f"--out={week}"]
    assert [*_with_examples(arguments)] == arguments
