"""The report of a soak leads to its saved failures."""

import json

import pytest

from consensus_bench.checking.report.soak import Soak
from consensus_bench.report.document.blocks import texts_in


@pytest.mark.parametrize(("file", "has_hint"), [("failures/seed-1.toml", True), (None, False)])
def test_a_violation_names_the_command_that_steps_through_it(file, has_hint, tmp_path, monkeypatch):
    monkeypatch.setattr("consensus_bench.checking.report.soak.summary_sentence", str)
    violation = {"property": "agreement", "detail": "", "replay": "", "file": file}
    manifest = {"scenario": {"protocol": "raft"}, "summary": {}, "violations": [violation]}
    (tmp_path / "manifest.json").write_text(json.dumps(manifest))
    assert (
        texts_in(Soak(tmp_path).first_screen())[1].endswith(f"consensus-bench view {tmp_path / str(file)}") == has_hint
    )
