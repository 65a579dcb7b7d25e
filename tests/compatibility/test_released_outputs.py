"""A new run has at least the files, columns and fixed rows that the same command gave in each release since 0.9.0."""

import json

import pytest
from matplotlib.axis import Axis
from outputs import COMMANDS, outputs
from released import HERE


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_a_new_run_has_the_released_files_columns_and_rows_whatever_the_axis_labels(name, tmp_path, monkeypatch):
    set_label = Axis.set_label_text
    monkeypatch.setattr(Axis, "set_label_text", lambda axis, *_, **__: set_label(axis, "another label"))
    found = outputs(name, tmp_path / "run")

    recorded = [json.loads(path.read_bytes())[name] for path in HERE.glob("*.outputs.json")]
    assert recorded
    for released in recorded:
        assert released.keys() - found.keys() == set()
        assert [(file, each) for file, names in released.items() for each in names if each not in found[file]] == []
