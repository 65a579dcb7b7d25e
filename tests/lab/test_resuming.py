"""However an experiment of any kind ends, repeating it gives the same bytes, and simulates no finished run again."""

import errno
import logging
from pathlib import Path
from unittest.mock import Mock

import pytest
from four_sites import data_with

from consensus_bench.api.running import run_experiment
from consensus_bench.contract import ConfigError
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.lab import store
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.scenario.study import StudyOptions

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("unedited_checkout")]

KINDS = {
    "compare": data_with(runs=2, conflict_levels="50,100", conflict_duration=1.5),
    "failover": data_with(runs=4, duration=None, warmup=None),
    "throughput": data_with(profile={"execute_us": 1000}, load_rates=[]),
    "elections": {"trials": 200, "replicas": 3},
    "study": data_with(StudyOptions, vary=["clients=1,2"], jitter="lognormal:0.15", precision=7, runs=3, duration=0.6),
}
ENDINGS = {
    "Ctrl-C": (KeyboardInterrupt(), Interrupted),
    "killed": (SystemExit(), SystemExit),
    "full disk": (OSError(errno.ENOSPC, ""), ConfigError),
}


@pytest.fixture
def saved(monkeypatch):
    """Lists the files that stores write. An exception in it is raised in place of the third."""
    files = []
    write = store.write_atomically

    def record(file, data):
        if len(files) == 3 and isinstance(files[0], BaseException):
            raise files.pop(0)
        write(file, data)
        files.append(file)

    monkeypatch.setattr(store, "write_atomically", record)
    return files


def tables(kind, out):
    run_experiment(kind, None, KINDS[kind] | {"out": out, "jobs": 1})
    files = (file for file in out.rglob("*") if file.suffix in (".csv", ".parquet") or file.name == "checks.json")
    return {file.relative_to(out): file.read_bytes() for file in files}


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("kind", KINDS)
def test_an_experiment_resumes(kind, ending, saved, tmp_path):
    whole = tables(kind, tmp_path / "whole")
    names = [file.name for file in saved]

    cause, raised = ENDINGS[ending]
    saved[:] = [cause]
    with pytest.raises(raised):
        tables(kind, tmp_path / "resumed")
    assert len(saved) == 2
    assert tables(kind, tmp_path / "resumed") == whole != {}
    assert [file.name for file in saved] == names


@pytest.mark.parametrize(
    ("kind", "suffix"), [*((kind, ".msgpack") for kind in KINDS), ("compare", ".npy"), ("failover", ".npy")]
)
@pytest.mark.parametrize("kept", [0, 0.5])
@pytest.mark.xslow
def test_an_unreadable_run_is_simulated_again(kind, suffix, kept, saved, tmp_path, caplog):
    whole = tables(kind, tmp_path / "whole")
    count = len(saved)

    saved[:] = [KeyboardInterrupt()]
    with pytest.raises(Interrupted):
        tables(kind, tmp_path / "resumed")
    damaged = saved[0].with_suffix(suffix)
    damaged.write_bytes(damaged.read_bytes()[: int(kept * damaged.stat().st_size)])

    with caplog.at_level(logging.WARNING):
        assert tables(kind, tmp_path / "resumed") == whole
    assert len(saved) == count + 1
    assert caplog.text.count(damaged.name) == 1


def test_an_unreadable_run_of_a_finished_study_does_not_orphan_its_further_seeds(saved, tmp_path):
    whole = tables("study", tmp_path)
    first, *rest = saved
    assert len(rest) > 2 * 3
    Path(first).write_bytes(b"")
    assert tables("study", tmp_path) == whole
    assert saved == [first, *rest, first]


@pytest.mark.parametrize("kind", ["compare", "elections"])
def test_an_interruption_after_the_last_run_resumes_without_out(kind, saved, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = KINDS[kind] | {"jobs": 1}
    with pytest.raises(KeyboardInterrupt):
        run_experiment(kind, None, settings, show=Mock(side_effect=KeyboardInterrupt))
    [folder] = Path("results/runs").iterdir()
    count = len(saved)

    resumed = run_experiment(kind, None, settings)
    assert (resumed.folder, len(saved)) == (folder, count)
    assert (folder / "results.csv").exists() and not (folder / ".parts").exists()
    assert run_experiment(kind, None, settings).folder != folder


def test_a_store_that_outlived_its_complete_folder_is_removed(tmp_path, monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr("consensus_bench.lab.output_folder.write_manifest", killed_after(write_manifest))
        tables("elections", tmp_path)
    assert [*tmp_path.glob(".parts/*.msgpack")]
    tables("elections", tmp_path)
    assert not (tmp_path / ".parts").exists()


def killed_after(function):
    def call(*arguments):
        function(*arguments)
        raise SystemExit

    return call
