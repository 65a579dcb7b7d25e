"""An error about a flag or site names the setting that the user needs."""

import click
import pytest
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.contract import ConfigError


@pytest.mark.parametrize(
    ("command", "hint", "misleading"),
    [
        ("compare --sites us-central1,us-east1,europe-west1", "--topology gcp-2019", "eu-central-1"),
        ("plan --users Iowa", "--topology gcp-2019", "did you mean"),
        ("compare --topology gcp-2019 --sites us-east-1,us-east1,Iowa", "aws-2025", "did you mean"),
        ("compare --sites eastus,Ohio,Dublin", "Virginia", "did you mean"),
        ("compare --sites Tokio,Ohio,Dublin", "'Tokyo'", "--topology"),
        ("compare --replicas 3", "--sites", "--reads"),
        ("study --replicas 3", "--vary replicas=", "--reads"),
        ("compare --reads 50", "--read-percent 50", "workload.reads"),
        ("plan --sites Tokyo", "--candidates", "--size"),
        ("compare --raeds 1", "--rate", "--reads"),
    ],
)
def test_the_hint_leads_to_the_answer(command, hint, misleading, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises((ConfigError, click.UsageError)) as caught:
        CliRunner().invoke(group, command.split(), catch_exceptions=False, standalone_mode=False)
    message = getattr(caught.value, "format_message", caught.value.__str__)()
    assert hint in message and misleading not in message
