"""``compare`` and ``run``: flags, scenario files, output and exit statuses."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import pytest
from blank_figures import skip_reports
from click.testing import CliRunner, Result
from hypothesis import given, settings
from hypothesis import strategies as st
from small import BROKEN, PRIMARY, SITES
from text_checks import mentions

from consensus_bench import cli
from consensus_bench.cli.compare import command as compare_command
from consensus_bench.cli.options import changes_from_flags
from consensus_bench.cli.run import command as run_command
from consensus_bench.cli.running import show_progress
from consensus_bench.contract import ConfigError, PropertyViolated
from consensus_bench.contract.registry import display_name
from consensus_bench.files.input_records import relative
from consensus_bench.files.toml import to_toml
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.flag_values import settings_of
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario, make_scenario

QUICK = [
    "--sites", ",".join(SITES), "--protocols", PRIMARY, "--runs", "1", "--duration", "1", "--warmup", "0.2",
    "--clients", "2", "--no-sweeps", "--jobs", "1",
]  # fmt: skip


@pytest.fixture
def _no_report(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the report, which has its own tests."""
    skip_reports(monkeypatch)
    target = "consensus_bench.report.compare.terminal.print_summary"
    monkeypatch.setattr(target, lambda folder, console: console.print("the summary"))


def scenario_of(*args: str) -> Scenario:
    flags = compare_command.make_context("compare", list(args)).params
    del flags["as_json"], flags["quiet"], flags["details"], flags["no_report"]
    return make_scenario(changes_from_flags(flags))


def invoke(*args: str) -> Result:
    result = CliRunner().invoke(compare_command, list(args))
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    return result


def test_default_flags_give_the_default_scenario() -> None:
    assert scenario_of() == Scenario()


def test_every_flag_reaches_the_scenario() -> None:
    args = (
        "--name n --topology gcp-2019 --sites a,b,c --client-sites d --leader b --protocols raft,x=epaxos "
        "--workload ycsb-f --clients 7 --rate 9.5 --conflict 11 --read-percent 25 --size 99 --runs 3,4 --duration 12 "
        "--precision 2% --warmup 2 --jitter none --profile zero --local-rtt 0.5 --zone-rtt 0.7 --client-timeout 700 "
        "--state-size 2GB --retries 2 --backoff 50 --drop-after 900 "
        "--load-rates 1,2.5 --load-duration 6 --conflict-levels off --conflict-duration 8 --sweep-warmup 0.25 "
        "--sweep-runs 2 --set raft.pre_vote=true --set x.rules=sosp13 --set workload.think_ms=3 --jobs 4 "
        "--out somewhere --fault crash:leader@3+1 --nemesis safe --table-unit us --process mine.py:probe "
        "--limit p99_ms=9 --route leader --witnesses a --learners c --preferred-leaders b "
        "--min-distance 500 --least-samples 5 --most-runs 12"
    )
    found = scenario_of(*args.split())
    workload = {
        "preset": "ycsb-f",
        "clients": 7,
        "rate": 9.5,
        "conflict": 11.0,
        "reads": 0.25,
        "size": 99,
        "think_ms": 3,
    }
    assert found == make_scenario(
        {
            "name": "n", "topology": "gcp-2019", "sites": ["a", "b", "c"], "client_sites": ["d"], "leader": "b",
            "protocols": ["raft", "x=epaxos"], "workload": workload, "seeds": [3, 4], "precision": 2, "duration": 12,
            "warmup": 2,
            "jitter": "none", "profile": "zero", "local_rtt_ms": 0.5, "zone_rtt_ms": 0.7, "client_timeout_ms": 700,
            "state_size": "2GB", "retries": 2, "retry_backoff_ms": 50, "drop_after_ms": 900,
            "load_rates": [1, 2.5], "load_duration": 6, "conflict_levels": [], "conflict_duration": 8,
            "sweep_warmup": 0.25, "sweep_seeds": 2, "route": "leader", "jobs": 4, "out": "somewhere",
            "faults": ["crash:leader@3+1"], "nemesis": {"kinds": []}, "table": {"unit": "us"},
            "processes": ["mine.py:probe"], "limits": ["p99_ms=9"],
            "witnesses": ["a"], "learners": ["c"], "preferred_leaders": ["b"], "min_distance_km": 500,
            "least_samples": 5, "most_seeds": 12, "options": {"raft": {"pre_vote": "true"}, "x": {"rules": "sosp13"}},
        }
    )  # fmt: skip
    unchanged = [name for name in Scenario.__struct_fields__ if getattr(found, name) == getattr(Scenario(), name)]
    assert unchanged == ["saturated_presets", "given"]  # the first is derived, and the second is no setting


def test_unprefixed_option_applies_to_every_protocol_that_has_it() -> None:
    """A value with a protocol prefix takes precedence."""
    flags = ("--set", "pre_vote=false", "--set", "raft.pre_vote=true", "--set", "heartbeat_ms=50")
    assert prepare(scenario_of(*flags)).scenario.options == {
        "multi-paxos": {"heartbeat_ms": 50.0, "pre_vote": False},
        "raft": {"heartbeat_ms": 50.0, "pre_vote": True},
        "epaxos": {"heartbeat_ms": 50.0},
    }


@pytest.mark.parametrize("protocol", ["raft", f"{PRIMARY}"])
def test_single_protocol_commands_accept_an_optional_protocol_prefix(protocol: str) -> None:
    name = display_name(protocol)
    assert settings_of(protocol, ("retry_ms=5", f"{name}.heartbeat_ms=9")) == {"retry_ms": "5", "heartbeat_ms": "9"}


def test_runs_and_their_seeds() -> None:
    assert scenario_of("--runs", "2").seeds == (1, 2)
    assert scenario_of("--seed", "9").seeds == (9,)
    assert scenario_of("--seed", "9", "--runs", "3").seeds == (9, 10, 11)
    assert scenario_of("--runs", "5,").seeds == (5,)
    with pytest.raises(ConfigError, match="seed"):
        scenario_of("--seed", "9", "--runs", "1,2")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("compare --seeds 3,4 --sweep-seeds 2", {"seeds": "3,4", "sweep_seeds": 2}),
        ("failover --trials 3", {"seeds": "3"}),
        ("elections --trials 9 --servers 3", {"trials": "9", "servers": 3}),
        ("elections --nodes 3", {"servers": 3}),
        ("compare --regions a,b,c --latency-matrix rtt.csv", {"sites": "a,b,c", "topology": "rtt.csv"}),
        ("explore raft --walks 5", {"runs": 5}),
        ("liveness --ballots 2", {"rounds": 2}),
    ],
)
def test_former_flag_names_work_but_are_not_in_the_help(line: str, expected: dict[str, Any]) -> None:
    name, *args = line.split()
    command = cli.group.get_command(click.Context(cli.group), name)
    assert command is not None
    context = command.make_context(name, list(args))  # click consumes the list
    assert expected.items() <= context.params.items()
    shown = set(re.findall(r"^  (--[a-z-]+)", command.get_help(context), re.M))
    assert not shown & set(args)


def test_flag_units_are_consistent_and_compare_flags_are_grouped() -> None:
    units: dict[str, set[str]] = {}
    outputs: dict[str, str | None] = {}
    for name in cli.COMMANDS:
        command = cli.group.get_command(click.Context(cli.group), name)
        assert command is not None
        for flag in command.params:
            if isinstance(flag, click.Option) and not flag.hidden and not flag.is_flag:
                unit = re.match(r"\W*[A-Za-z-]+", flag.make_metavar(click.Context(command)))
                units.setdefault(flag.opts[0], set()).add(unit[0] if unit else "")
                if flag.opts[0] == "--out":
                    outputs[name] = unit and unit[0]
    assert {flag: found for flag, found in units.items() if len(found) > 1} == {"--out": {"DIR", "FILE"}}
    assert [name for name, found in outputs.items() if found == "FILE"] == ["view"]  # it writes a single page
    assert "\nOptions:" not in compare_command.get_help(click.Context(compare_command))


def test_no_sweeps_disables_load_and_conflict_sweeps() -> None:
    found = scenario_of("--no-sweeps")
    assert (found.load_rates, found.conflict_levels) == ((), ())


_workloads = st.fixed_dictionaries(
    {"preset": st.sampled_from(["conflict", "zipf", "ycsb-b"])},
    optional={
        "clients": st.integers(1, 99),
        "reads": st.sampled_from([0.0, 0.2, 0.5]),
        "swaps": st.sampled_from([0.0, 0.03125]),
        "think_ms": st.floats(0, 100),
        "inserts": st.booleans(),
    },
)
_scenarios = st.fixed_dictionaries(
    {},
    optional={
        "sites": st.just(SITES),
        "client_sites": st.just(["sa-east-1", "eu-west-1"]),
        "leader": st.sampled_from(["best", "none"]),
        "seeds": st.one_of(st.integers(1, 4), st.lists(st.integers(0, 50), min_size=1, max_size=3, unique=True)),
        "duration": st.floats(2, 100),
        "load_rates": st.sampled_from(["auto", [], [10, 20.25]]),
        "workload": _workloads,
        "options": st.sampled_from([{}, {"epaxos": {"thrifty": True, "election_timeout_ms": [500.5, 700.0]}}]),
    },
)


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(_scenarios)
def test_the_manifest_command_reproduces_the_scenario(data: dict[str, Any]) -> None:
    scenario = prepare(make_scenario({"protocols": ["epaxos"], **data})).scenario
    args = shlex.split(command_line(scenario))
    assert args[:2] == ["consensus-bench", "compare"]
    assert prepare(scenario_of(*args[2:])).scenario == scenario


@pytest.mark.usefixtures("_no_report")
def test_output_is_the_summary_and_the_report_path(tmp_path: Path) -> None:
    result = invoke(*QUICK, "--out", str(tmp_path / "run"))
    assert result.exit_code == 0
    summary, report, next_command = result.stdout.splitlines()
    assert (summary, report) == ("the summary", f"Report: {tmp_path / 'run' / 'report.html'}")
    assert shlex.split(next_command)[1:] == ["consensus-bench", "report", str(tmp_path / "run"), "--details"]
    assert result.stderr == ""  # no progress bar in a pipe


@pytest.mark.slow
@pytest.mark.usefixtures("_no_report")
def test_the_details_are_not_suggested_after_the_details(tmp_path: Path) -> None:
    result = invoke(*QUICK, "--details", "--out", str(tmp_path / "run"))
    assert shlex.split(result.stdout.splitlines()[-1])[2:] == ["view", str(tmp_path / "run")]


@pytest.mark.slow
@pytest.mark.usefixtures("_no_report")
def test_quiet_prints_the_path_alone(tmp_path: Path) -> None:
    assert invoke(*QUICK, "--out", str(tmp_path / "run"), "--quiet").stdout == f"{tmp_path / 'run' / 'report.html'}\n"


@pytest.mark.usefixtures("_no_report")
def test_standard_output_is_pure_json(tmp_path: Path) -> None:
    found = json.loads(invoke(*QUICK, "--out", str(tmp_path / "run"), "--json").stdout)
    assert found["ok"] is True
    assert found["violations"] == []
    assert found["leaders"] == {"fixed-primary": "us-east-1"}  # it reports no election
    assert {row["protocol"] for row in found["summary"]} == {"fixed-primary"}
    assert all(row["count"] > 0 and row["p50_ms"] > 0 for row in found["summary"])


@pytest.mark.usefixtures("_no_report")
def test_a_user_protocol_runs_beside_a_built_in_one(tmp_path: Path) -> None:
    """A label may contain spaces and parentheses."""
    names = ["--protocols", f"Paxos (ours)=multi-paxos,{PRIMARY}", "--set", "Paxos (ours).window=9"]
    args = [*QUICK, *names, "--out", str(tmp_path / "run")]
    assert invoke(*args).exit_code == 0
    lines = (tmp_path / "run" / "summary.csv").read_text(encoding="utf-8").splitlines()
    assert {line.split(",")[0] for line in lines[1:]} == {"Paxos (ours)", "fixed-primary"}


@pytest.mark.usefixtures("_no_report")
def test_a_violation_exits_with_1_and_prints_a_replay_command(tmp_path: Path) -> None:
    args = [f"{PRIMARY},{BROKEN}:Selfish" if word == PRIMARY else word for word in QUICK]
    args += ["--out", str(tmp_path / "run")]
    result = invoke(*args)
    assert result.exit_code == 1
    (line,) = result.stderr.splitlines()
    assert line.startswith("violated: agreement: ") and mentions(line.split(": ")[2], "selfish", "seed 1", "main")
    words = shlex.split(line.partition("consensus-bench compare")[2])
    assert any(f"{relative(BROKEN)}:Selfish" in word for word in words)
    again = invoke(*args)  # a cached violation still fails
    assert again.exit_code == 1


@pytest.mark.slow
@pytest.mark.usefixtures("_no_report")
def test_a_file_matches_the_flags_and_flags_override_it(tmp_path: Path) -> None:
    invoke(*QUICK, "--out", str(tmp_path / "flags"))
    file = tmp_path / "mine.toml"
    file.write_text(
        to_toml({"version": SCENARIO_VERSION, **scenario_of(*QUICK, "--name", "mine").identity()}), encoding="utf-8"
    )
    runner = CliRunner()
    first = runner.invoke(run_command, [str(file), "--out", str(tmp_path / "file"), "--jobs", "1"])
    assert first.exit_code == 0, first.output
    assert (tmp_path / "file" / "summary.csv").read_bytes() == (tmp_path / "flags" / "summary.csv").read_bytes()
    second = runner.invoke(run_command, [str(file), "--out", str(tmp_path / "seed"), "--seed", "8", "--jobs", "1"])
    assert second.exit_code == 0, second.output
    assert json.loads((tmp_path / "seed" / "manifest.json").read_bytes())["seeds"] == [8]


def test_no_arguments_lists_all_commands(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("sys.argv", ["consensus-bench"])
    with pytest.raises(SystemExit) as ended:
        cli.main()
    assert ended.value.code == 0
    assert set(re.findall(r"^  ([a-z][a-z-]+)  ", capsys.readouterr().out, re.M)) == set(cli.COMMANDS)


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["compare", "--sites", "us-east-1,us-west-2,us-wst-1"], "did you mean 'us-west-1'"),
        (["compare", "--protocols", "rafd"], "protocol 'rafd' is unknown; did you mean 'raft'?"),
        (["compare", "--protocols", "epaxos", "--set", "epaxos.rule=star"], "option 'epaxos.rule' is unknown"),
        (["compare", "--set", "thrifty"], "--set thrifty"),
        (["compare", "--set", "thrifti=true"], "option 'thrifti' is unknown; did you mean 'thrifty'?"),
        (["explore", "raft", "--set", "epaxos.thrifty=true"], "--set epaxos.thrifty"),
        (["comapre"], "command 'comapre' is unknown; did you mean 'compare'?"),
        (["compare", "--set", "workload.speed=1"], "key 'workload.speed' is unknown"),
        (["compare", "--set", "workload.clients=many"], "workload.clients: "),
        (["compare", "--runs", "few"], "--runs few"),
        (["compare", "--load-rates", "high"], "--load-rates high"),
        (["compare", "--clients", "x"], "'--clients': 'x' is not a valid integer"),
        (["compare", "--read-percent", "200"], "--read-percent 200"),
        (["compare", "--warmup", "40"], "warmup = 40"),
        (["run", "none.toml"], "scenario none.toml: there is no such file"),
        (["run", "trace.json", "--jobs", "3"], "--jobs: "),
        (["compare", "--colour", "red"], "No such option"),
        (["completion"], "Missing argument '{bash|zsh|fish}'. Choose from: bash, zsh, fish"),
        (["compare", "--out", ""], "--out ''"),
        (["compare", "--sites", ""], "--sites ''"),
        (["compare", "--load-rates", ""], "--load-rates ''"),
        (["compare", "--no-sweeps", "--load-rates", "9"], "--no-sweeps and --load-rates 9"),
        (["compare", "--size", "3", "--set", "workload.size=4"], "workload.size is given twice"),
        (["compare", "--seed", "9" * 26], "is too large: must be at most"),
        (["compare", "--client-timeout", "1e-9"], "client_timeout_ms = 1e-09"),
        (["compare", "--set", "raft.retry_ms=nan"], "option 'raft.retry_ms' = nan"),
        (["compare", "--protocols", "=raft"], "label"),
        (["compare", "--protocols", "old=epaxos", "--set", "epaxos.rules=sosp13"], "old."),
        (["compare", "--set", "a.b=1"], "'a'"),
        (["compare", "--no-sweeps", "--out", "x" * 300], "cannot be a folder"),
        (["topology", "aws-2025", "--sites", ","], "--sites ','"),
    ],
)
def test_bad_input_is_exit_status_2_and_one_line(
    args: list[str], message: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["consensus-bench", *args])
    with pytest.raises(SystemExit) as stop:
        cli.main()
    assert stop.value.code == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert message in err
    assert err.count("\n") == 1
    assert list(tmp_path.iterdir()) == []  # no work has started


def test_run_replays_a_trace() -> None:
    trace = Path(__file__).parents[2] / "results/break/traces/raft-figure-8.json"
    result = CliRunner().invoke(run_command, [str(trace)])
    assert isinstance(result.exception, PropertyViolated)
    assert result.exception.name == "agreement"
    assert "replica 1 receives Appended" in result.stdout


def test_break_does_not_overwrite_a_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "manifest.json").write_text("{}")
    args = ["consensus-bench", "break", "promise-not-on-disk", "--out", str(tmp_path)]
    monkeypatch.setattr(sys, "argv", args)
    with pytest.raises(SystemExit) as stop:
        cli.main()
    assert stop.value.code == 2
    assert mentions(capsys.readouterr().err, "--out", tmp_path, "different")
    assert len(list(tmp_path.iterdir())) == 1


def test_only_a_terminal_shows_a_progress_bar(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for terminal, hidden, shown in ((True, False, True), (True, True, False), (False, False, False)):
        monkeypatch.setattr(sys.stderr, "isatty", lambda terminal=terminal: terminal)
        with show_progress(hidden) as progress:
            progress(1, 4, 0.25)
        out, err = capsys.readouterr()
        assert out == ""
        assert ("1 of 4 runs" in err) == shown
        assert bool(err) == shown


@pytest.mark.slow
@pytest.mark.xslow
def test_an_interrupted_command_keeps_finished_runs(tmp_path: Path) -> None:
    """Ctrl-C goes to the whole process group, as on a terminal, while two workers are running."""
    out = tmp_path / "run"
    args = [*QUICK, "--runs", "6", "--duration", "120", "--jobs", "2", "--out", str(out)]
    # A process started in the background ignores SIGINT, and so would its children, so restore the handler.
    code = (
        "import signal; signal.signal(signal.SIGINT, signal.default_int_handler); "
        "from consensus_bench.cli import main; main()"
    )
    process = subprocess.Popen(
        [sys.executable, "-c", code, "compare", *args],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True,
    )  # fmt: skip
    while process.poll() is None and not list(out.glob(".parts/*.msgpack")):  # until the first run is finished
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.02)
    os.killpg(process.pid, signal.SIGINT)
    stdout, stderr = process.communicate()
    assert process.returncode == 130, stderr
    assert stdout == ""
    (line,) = stderr.splitlines()  # no traceback from the parent or a worker
    assert line.startswith("interrupted: ")
    assert "of 6 runs" in line and str(out) in line
    assert list(out.glob(".parts/*.msgpack"))
    assert (out / "summary.csv").exists()


@pytest.mark.parametrize(
    ("line", "restarts"), [("run a.toml", False), ("run --quiet a.json", True), ("explore", True), ("compare", False)]
)
def test_only_checking_disables_the_compiled_engine(line: str, restarts: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    environments = []
    monkeypatch.setattr(cli, "IS_COMPILED", True)
    monkeypatch.setattr(os, "execve", lambda _path, _args, environment: environments.append(environment))
    monkeypatch.setattr(sys, "argv", ["consensus-bench", *line.split(), "--help"])
    with pytest.raises(SystemExit):
        cli.main()
    assert [environment["CONSENSUS_BENCH_PURE"] for environment in environments] == ["1"] * restarts
