"""A script's process gets exactly its values and its code."""

import runpy
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from consensus_bench.lab.in_memory import held_in
from consensus_bench.lab.user_processes import process_spec
from consensus_bench.simulation.process_loading import find_process

SECONDS = pd.to_datetime(["2026-03-28 12:00", "2026-03-29 12:00"]).as_unit("ns")
AS_TEXT = {
    "scalar": np.float32(0.1),
    "infinite scalar": np.float64("-inf"),
    "unsigned": np.uint64(2**63),
    "floats": np.array([[1.5, np.nan], [np.inf, -0.0]]),
    "stored by columns": np.ones((2, 3), np.int8, order="F"),
    "frame": pd.DataFrame({"hour": [3, 9], "load": [0.1, np.nan], "site": ["a", "b"]}),
    "series": pd.Series([1.5, 2.5], ["a", "b"], name="load"),
}
PICKLED = {
    "ordered categories": pd.DataFrame({"part": pd.cut([3, 9], [0, 6, 12], labels=["night", "morning"])}),
    "small integers": pd.Series([1, 2], dtype="int8"),
    "nullable integers": pd.Series([1, None], dtype="Int64"),
    "mixed objects": pd.Series([1, 2.5], dtype=object),
    "named zone": pd.Series([1, 2], SECONDS.tz_localize("Europe/Berlin")),
    "time in a zone": SECONDS.tz_localize("Europe/Berlin")[0],
    "index": SECONDS,
    "time of NumPy": np.datetime64("2026-01-01", "ns"),
    "structured": np.array([(1, 2.5)], [("hour", int), ("load", float)]),
    "empty": np.empty((0, 3)),
    "masked": np.ma.array([1, 2], mask=[0, 1]),
    "large": np.arange(20_000.0),
}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def spec_with(value):
    def process(_simulation):
        yield value

    return process_spec(process)


@pytest.mark.parametrize("name", [*AS_TEXT, *PICKLED])
def test_a_copy_has_the_values_and_types(name):
    value = (AS_TEXT | PICKLED)[name]
    spec = spec_with(value)
    copy = next(find_process(spec)(None))

    assert copy is not value and (type(copy), repr(copy)) == (type(value), repr(value))
    if isinstance(value, pd.DataFrame | pd.Series):
        pd.testing.assert_frame_equal(pd.DataFrame(copy), pd.DataFrame(value), check_exact=True)
    else:
        np.testing.assert_array_equal(copy, value, strict=True)
    assert ("pickle" in Path(spec.rpartition(":")[0]).read_text()) == (name in PICKLED)


def test_an_array_that_cannot_be_copied_is_used_itself():
    value = np.array([lambda: 1])
    assert next(find_process(spec_with(value))(None)) is value


@pytest.mark.parametrize("generator", [np.random.default_rng, np.random.RandomState])
def test_a_random_generator_is_used_itself(generator):
    value = generator(1)
    assert next(find_process(spec_with(value))(None)) is value


def test_a_script_that_is_edited_keeps_its_process():
    text = "def helper():\n    return 10\ndef process(sim):\n    yield helper()\n"
    Path("sweep.py").write_text(text)
    process = runpy.run_path("sweep.py", run_name="__main__")["process"]
    saved = process_spec(process)
    assert not held_in(saved)

    Path("sweep.py").write_text(text + "# prepared for the next sweep\n")
    assert process_spec(process) == saved
    Path("sweep.py").write_text(text.replace("10", "200"))
    assert next(find_process(process_spec(process))(None)) == 10
