"""``-h`` lists the commands that most people need, and ``--help`` all."""

from click.testing import CliRunner

from consensus_bench.cli import COMMANDS, group


def listed(*flags):
    lines = CliRunner().invoke(group, flags, terminal_width=120).stdout.splitlines()
    return {line.split()[0] for line in lines if line.startswith("  ")} & set(COMMANDS)


def test_the_short_help_lists_ten_commands_and_the_long_help_all():
    assert len(listed("-h")) == 10
    assert {"compare", "plan", "break"} < listed("-h")
    assert listed("--help") == listed("-h", "--help") == set(COMMANDS)
