"""The commands ``list`` and ``completion``."""

import json
import subprocess
import sys

import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.cli.completion import command as completion_command
from consensus_bench.cli.list import command as list_command
from consensus_bench.contract import Options
from consensus_bench.contract.registry import find_protocol, protocol_names
from consensus_bench.scenario.catalogue import option_table


def test_list_covers_every_category() -> None:
    found = json.loads(CliRunner().invoke(list_command, ["--json"]).stdout)
    assert set(found) == {"protocols", "topologies", "workloads", "profiles", "faults"}
    assert {"multi-paxos", "raft", "epaxos"} <= set(found["protocols"])
    assert "us-east-1" in found["topologies"]["aws-2025"]["sites"]
    assert found["workloads"]["ycsb-a"]["settings"]["reads"] == 0.5
    assert found["profiles"]["zero"]["receive_us"] == 0
    assert found["faults"]["lossy-link"]["keys"] == {"rate": 0.01}


def test_every_option_of_every_protocol_is_listed_with_its_meaning() -> None:
    for name in protocol_names():
        options_type = find_protocol(name).options_type
        table = option_table(options_type)
        assert set(table) == set(options_type.__struct_fields__)
        assert [option for option, details in table.items() if not details["about"]] == []


def test_an_undocumented_option_has_an_empty_description() -> None:
    class Plain(Options, frozen=True, kw_only=True):
        speed: int = 3

    assert option_table(Plain)["speed"] == {"default": 3, "about": ""}
    assert option_table(Plain)["heartbeat_ms"]["about"] == option_table(Options)["heartbeat_ms"]["about"] != ""


@pytest.mark.slow
def test_text_output_shows_defaults() -> None:
    text = CliRunner().invoke(list_command, ["protocols"]).stdout
    assert text.startswith("protocols:\n")
    assert "--set epaxos.rules=star" in text
    assert "--set epaxos.election_timeout_ms=1000.0,2000.0" in text
    assert "topologies:" not in text
    text = CliRunner().invoke(list_command, ["faults"]).stdout
    description = json.loads(CliRunner().invoke(list_command, ["faults", "--json"]).stdout)["faults"]["dropping-link"][
        "about"
    ]
    assert f"\n  dropping-link: {description}\n    rate=0.1\n" in text


@pytest.mark.slow
def test_lines_wrap_at_the_terminal_width(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "78")
    list_command.main([], standalone_mode=False)
    lines = capsys.readouterr().out.splitlines()
    assert 70 < max(map(len, lines)) <= 78


@pytest.mark.parametrize(
    ("args", "incomplete", "expected"),
    [
        ([], "comp", ["compare", "compile", "completion"]),
        (["compare"], "--client-s", ["--client-sites"]),
        (["compare", "--sites"], "us-east-1,us-w", ["us-east-1,us-west-1", "us-east-1,us-west-2"]),
        (["compare", "--topology", "gcp-2019", "--leader"], "us-c", ["us-central1"]),
        (["compare", "--protocols"], "epaxos,r", ["epaxos,raft", "epaxos,raft-etcd", "epaxos,raft-hashicorp"]),
        (["run", "x.toml", "--profile"], "z", ["zero"]),
        (["compare", "--workload"], "ycsb-a", ["ycsb-a"]),
        (["compare", "--topology"], "aws-20", ["aws-2020", "aws-2021", "aws-2025", "aws-2025-net"]),
    ],
)
def test_completion_of_commands_flags_and_values(args: list[str], incomplete: str, expected: list[str]) -> None:
    completer = ShellComplete(group, {}, "consensus-bench", "_CONSENSUS_BENCH_COMPLETE")
    assert [item.value for item in completer.get_completions(args, incomplete)] == expected


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_every_shell_gets_a_script(shell: str) -> None:
    script = CliRunner().invoke(completion_command, [shell]).stdout
    assert "_CONSENSUS_BENCH_COMPLETE" in script
    assert "consensus-bench" in script


def test_importing_commands_imports_no_large_library() -> None:
    code = (
        "import sys\n"
        "from consensus_bench.cli import group\n"
        "import consensus_bench.cli.compare, consensus_bench.cli.run, consensus_bench.cli.list\n"
        "heavy = {'numpy', 'pandas', 'pyarrow', 'simpy', 'matplotlib', 'rich', 'jinja2'} & set(sys.modules)\n"
        "print(', '.join(sorted(heavy)))"
    )
    found = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert found.stdout == "\n"
