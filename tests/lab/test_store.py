"""A store returns what it was given, and counts a damaged file as missing."""

from functools import cache
from unittest.mock import Mock

import pytest
from four_sites import setup_with
from msgspec.structs import replace

from consensus_bench.lab.pool import cancelled
from consensus_bench.lab.store import Store
from consensus_bench.measure.simulate import simulate
from consensus_bench.scenario.run_list import plan


@cache
def simulated():
    [run] = plan(setup_with())
    return run, simulate(run, cancelled)


def store_in(folder, **changes):
    return Store(folder, simulator=Mock(return_value=replace(simulated()[1], **changes)))


def suffixes(folder):
    return sorted(file.suffix for file in folder.iterdir())


def test_a_run_is_simulated_once_and_keeps_its_operations(tmp_path):
    run, outcome = simulated()
    store = store_in(tmp_path)
    for _ in range(2):
        found = store.outcome(run)
        assert (found.numbers.commits, found.checks) == (outcome.numbers.commits, outcome.checks)
        assert found.operations.array.tolist() == outcome.operations.array.tolist() != []
    store.simulator.assert_called_once_with(run, cancelled)
    assert suffixes(tmp_path) == [".msgpack", ".npy"]


def test_without_a_folder_the_operations_stay_in_memory_and_nothing_is_remembered():
    run, outcome = simulated()
    store = store_in(None)
    assert store.outcome(run).operations is outcome.operations
    assert store.closed().outcome(run) is None


@pytest.mark.parametrize(("purpose", "changes"), [("load", {}), ("main", {"numbers": None})])
def test_operations_are_stored_only_for_a_run_that_passes_and_needs_them(tmp_path, purpose, changes):
    run = replace(simulated()[0], purpose=purpose)
    assert store_in(tmp_path, **changes).outcome(run).operations is None
    assert suffixes(tmp_path) == [".msgpack"]


@pytest.mark.parametrize(
    ("suffix", "kept"), [(".msgpack", 0), (".msgpack", 0.5), (".npy", 0), (".npy", 0.5), (".npy", None)]
)
def test_a_damaged_or_lost_file_is_named_and_its_run_repeated(tmp_path, caplog, suffix, kept):
    run, outcome = simulated()
    store = store_in(tmp_path)
    store.outcome(run)
    [file] = tmp_path.glob(f"*{suffix}")
    whole = file.read_bytes()
    if kept is None:
        file.unlink()
    else:
        file.write_bytes(whole[: int(kept * len(whole))])

    assert store.closed().outcome(run) is None
    assert store.outcome(run).operations.array.tolist() == outcome.operations.array.tolist()
    assert (store.simulator.call_count, file.read_bytes(), file.name in caplog.text) == (2, whole, True)


def test_a_result_belongs_to_its_code_and_may_be_zero(tmp_path):
    found = [Store(tmp_path, code).result("a", int, Mock(return_value=value)) for value, code in enumerate("xxy")]
    assert found == [0, 0, 2]


def test_the_name_of_a_file_stays_so_that_stored_studies_resume(tmp_path):
    assert Store(tmp_path, "0123456789abcdef").file("key") == tmp_path / "0123456789abkey.msgpack"


def test_a_closed_store_tells_whether_it_has_missed_anything(tmp_path):
    Store(tmp_path).result("a", int, lambda: 1)
    store = Store(tmp_path).closed()
    assert (store.result("a", int, int), store.has_missed) == (1, False)
    assert (store.result("b", int, int), store.has_missed, store.closed().has_missed) == (None, True, False)
