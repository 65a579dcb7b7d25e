"""The life cycle of a folder, with an experiment that squares three numbers and simulates nothing."""

import errno
import json
import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from four_sites import setup_with
from squares import Square

from consensus_bench.contract import ConfigError
from consensus_bench.folder.other_releases import this_release
from consensus_bench.folder.tables import Csv, Results
from consensus_bench.lab import output_folder
from consensus_bench.lab.claim import check_folder_matches, check_has_tables, different
from consensus_bench.lab.cluster import ClusterFailed
from consensus_bench.lab.lock import locked
from consensus_bench.lab.output_folder import (
    Interrupted,
    OutputFolder,
    conduct,
    named_folders,
    new_folder,
    planner,
    resuming_reports,
    run_scenario,
)
from consensus_bench.lab.workers import Processes

OUT = Path("out")
SCENARIO = {"name": "squares", "size": 3}
WHOLE = "square\n1\n4\n9\n"
PASSED = {"violations": [], "undecided": []}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Squares:
    """Records the numbers that it ``computed``. It raises ``error`` in place of the square of ``at``."""

    def __init__(self, error=None, at=3, checks=PASSED, table="squares.csv"):
        self.error = error
        self.at = at
        self.checks = checks
        self.table = table
        self.computed = []

    def __call__(self, lab):
        found = lab.map(self.work, [Square(1), Square(2), Square(3)])
        rows = [(each,) for each in found if each]
        return Results({self.table: Csv(["square"], rows)}, self.checks, 30) if rows else None

    def work(self, store, task):
        return store.result(str(task.number), int, lambda: self.compute(task.number))

    def compute(self, number):
        if self.error and number == self.at:
            raise self.error
        self.computed.append(number)
        return number**2


def folder_at(out=OUT, scenario=SCENARIO, code="code", **more):
    return OutputFolder("squares", scenario, {"sha256": code}, out, ["squares.csv", "other.csv", "notes.txt"], **more)


def run(experiment=None, **folder):
    return conduct(experiment or Squares(), folder_at(**folder), Processes(1))


def computed(**folder):
    experiment = Squares()
    run(experiment, **folder)
    return experiment.computed


def killed(**folder):
    with pytest.raises(SystemExit):
        run(Squares(SystemExit()), **folder)


def interrupted(at=3, **folder):
    with pytest.raises(Interrupted) as caught:
        run(Squares(KeyboardInterrupt(), at), **folder)
    return caught.value


def manifest(*keys):
    stored = json.loads((OUT / "manifest.json").read_bytes())
    return [stored[key] for key in keys]


def visible(folder=OUT):
    return sorted(path.name for path in folder.iterdir() if path.name != ".consensus-bench.sums")


def test_a_complete_folder_has_its_tables_and_a_manifest_but_no_store():
    result = run(saved={"scenario.toml": "size = 3\n"})
    assert (result.path, result.reused, visible()) == (OUT, False, ["manifest.json", "scenario.toml", "squares.csv"])
    assert [(OUT / name).read_text() for name in ("squares.csv", "scenario.toml")] == [WHOLE, "size = 3\n"]
    assert manifest("name", "scenario", "complete", "runs", "planned_runs") == ["squares", SCENARIO, True, 30, 30]
    assert result.manifest["code"] == {"version": this_release(), "sha256": "code"}


def test_the_manifest_has_the_first_start_in_utc_and_the_length_of_the_last_attempt(monkeypatch):
    killed()
    claim = OUT / ".parts" / "run.json"
    stored = json.loads(claim.read_bytes())
    assert stored["created"].endswith("Z")
    claim.write_text(json.dumps(stored | {"created": "2001-02-03T04:05:06Z"}))

    monkeypatch.setattr(output_folder, "time", SimpleNamespace(monotonic=iter([10, 12.34567]).__next__))
    run()
    assert manifest("created", "wall_seconds") == ["2001-02-03T04:05:06Z", 2.346]


def test_the_checks_of_a_folder_are_the_same_when_it_is_reused():
    violation = {"protocol": "a", "seed": 4, "purpose": "main", "property": "agreement", "detail": "", "replay": ""}
    for is_reused in (False, True):
        found = run(Squares(checks={"violations": [violation], "undecided": ["why"]})).outcome
        assert (found.folder, found.undecided, found.runs, found.reused) == (OUT, ["why"], 30, is_reused)
        assert [each.seed for each in found.violations] == [4]


def test_a_complete_folder_is_reused_only_by_name_and_by_the_same_code():
    assert [computed(), computed(), computed(code="edited")] == [[1, 2, 3], [], [1, 2, 3]]
    assert [computed(out=None), computed(out=None)] == [[1, 2, 3]] * 2
    assert [bool(re.match(r"\d{8}-\d{6}-", path.name)) for path in named_folders("squares")] == [True, True]


def test_ctrl_c_publishes_partial_tables_and_a_repeat_computes_the_rest():
    error = interrupted()
    assert (error.folder, error.finished, error.planned) == (OUT, 2, 3)
    assert "2 of 3" in str(error)
    assert (OUT / "squares.csv").read_text() == "square\n1\n4\n"
    assert manifest("complete", "runs", "planned_runs") == [False, 2, 3]
    check_has_tables(OUT)

    assert computed() == [3]
    assert ((OUT / "squares.csv").read_text(), manifest("complete")) == (WHOLE, [True])


def test_ctrl_c_before_any_result_leaves_no_manifest():
    assert interrupted(at=1).finished == 0
    assert visible() == [".parts"]
    with pytest.raises(ConfigError, match=r"out: .*no results yet.*resume"):
        check_has_tables(OUT)
    check_has_tables(Path("unused"))


@pytest.mark.parametrize(
    ("cause", "raised", "message"),
    [
        (SystemExit(), SystemExit, None),
        (ClusterFailed("no scheduler"), ClusterFailed, "no scheduler; 2 of 3 runs"),
        (OSError(errno.ENOSPC, ""), ConfigError, "'out'.*make room"),
        (OSError(errno.EIO, "other"), OSError, "other"),
    ],
)
def test_no_failure_loses_a_finished_run(cause, raised, message):
    with pytest.raises(raised, match=message):
        run(Squares(cause))
    assert computed() == [3]
    assert visible() == ["manifest.json", "squares.csv"]


def test_without_a_name_only_the_same_scenario_and_code_resume():
    killed(out=None)
    assert computed(out=None, scenario=SCENARIO | {"size": 4}) == computed(out=None, code="edited") == [1, 2, 3]
    assert computed(out=None) == [3]


def test_what_a_killed_process_staged_is_not_published():
    killed()
    folder = folder_at()
    folder.stage.mkdir()
    (folder.stage / "other.csv").write_text("half a table")
    run()
    assert visible() == ["manifest.json", "squares.csv"]


def test_the_files_of_other_code_are_removed_once_the_folder_is_complete():
    run(Squares(table="other.csv"), saved={"notes.txt": "former"})
    interrupted(code="edited")
    assert "other.csv" in visible()
    run(code="edited")
    assert visible() == ["manifest.json", "squares.csv"]


def test_the_experiment_gets_its_callbacks_and_a_drafted_table_is_written_once():
    writes, steps, messages = [], [], []

    def write(path):
        writes.append(path.write_text("large"))

    def experiment(lab):
        lab.notify("soon done")
        assert (lab.draft({"notes.txt": write}) / "notes.txt").read_text() == "large"
        results = Squares()(lab)
        lab.draft(results.tables)
        return results._replace(tables=results.tables | {"notes.txt": write})

    folder = folder_at()
    conduct(experiment, folder, Processes(1), lambda *step: steps.append(step), messages.append, folder.draft)
    assert (writes, messages, steps[-1], (OUT / "notes.txt").read_text()) == ([5], ["soon done"], (3, 3, 1), "large")


@pytest.mark.parametrize("leave", [run, killed, interrupted])
def test_another_scenario_is_refused_and_changes_nothing(leave):
    leave()
    before = {path: path.read_bytes() for path in OUT.rglob("*") if path.is_file()}
    with pytest.raises(ConfigError, match=r"'out': holds a different run \(it differs in more, size\); choose"):
        run(scenario=SCENARIO | {"size": 4, "more": 1})
    assert {path: path.read_bytes() for path in OUT.rglob("*") if path.is_file()} == before


def test_scenarios_differ_in_the_keys_that_either_lacks_or_has_otherwise():
    assert different({"a": 1, "b": 2, "c": 3}, {"b": 2, "c": 4, "d": 5}) == ["a", "c", "d"]


@pytest.mark.parametrize(("leave", "has_keys"), [(run, True), (killed, False)])
def test_the_folder_of_another_release_is_refused_with_its_version(leave, has_keys, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(output_folder, "this_release", lambda: "99.0")
        leave()
    with pytest.raises(ConfigError, match=r"written by release 99\.0.*--out out-") as caught:
        run(scenario=SCENARIO | {"size": 4})
    assert ("differs in size" in str(caught.value)) == has_keys


def test_the_unfinished_run_of_another_release_starts_again_with_a_warning(monkeypatch):
    warnings = []
    monkeypatch.setattr(output_folder, "warn_once", warnings.append)
    with monkeypatch.context() as patch:
        patch.setattr(output_folder, "this_release", lambda: "99.0")
        killed(code="other")
    with pytest.raises(ConfigError, match=r"release 99\.0 began it.*--out out-"):
        check_has_tables(OUT)
    assert computed() == [1, 2, 3]
    [warning] = warnings
    assert "99.0" in warning


@pytest.mark.parametrize(
    "name", ["squares.csv", "manifest.json", "plan.html", ".parts/run.json", ".parts/mine.npy", ".parts/mine.msgpack"]
)
def test_a_users_file_in_the_way_stops_the_experiment_before_any_work(name):
    (OUT / name).parent.mkdir(parents=True)
    (OUT / name).write_text("mine")
    experiment = Squares()
    with pytest.raises(ConfigError, match=f"unrelated files.*{name}"):
        run(experiment)
    assert (experiment.computed, (OUT / name).read_text()) == ([], "mine")


def test_only_a_scenario_with_processes_needs_the_name_of_their_table():
    OUT.mkdir()
    (OUT / "metrics.csv").write_text("mine")
    with pytest.raises(ConfigError, match=r"metrics\.csv"):
        run(scenario=SCENARIO | {"processes": ["mine.py:watch"]})
    assert computed() == [1, 2, 3]


def test_a_users_file_beside_the_store_stays():
    killed()
    (OUT / ".parts" / "mine.txt").write_text("mine")
    run()
    assert visible(OUT / ".parts") == ["mine.txt"]


@pytest.mark.parametrize(("name", "cause"), [("file", "'file': is a file"), ("x" * 300, "cannot be a folder")])
def test_a_path_that_cannot_be_a_folder_is_refused(name, cause):
    Path("file").touch()
    with pytest.raises(ConfigError, match=cause):
        check_folder_matches(Path(name), SCENARIO)


def test_a_folder_is_found_again_until_its_report_is_written():
    with pytest.raises(KeyboardInterrupt), resuming_reports():
        with resuming_reports():
            first = run(out=None)
        raise KeyboardInterrupt
    assert visible(first.path / ".parts") == ["run.json"]

    with resuming_reports():
        second = run(out=None)
    assert (second.path, second.reused, visible(first.path)) == (first.path, True, ["manifest.json", "squares.csv"])
    assert run(out=None).path != first.path


def test_a_folder_gives_its_simulator_to_its_store():
    with folder_at(simulator=print).opened() as store:
        assert store.simulator is print


def test_a_named_folder_needs_no_claim_for_its_report():
    with resuming_reports():
        run()
        assert ".parts" not in visible()


def test_the_end_of_a_command_leaves_a_store_that_is_unfinished_or_in_use():
    with resuming_reports():
        interrupted()
    assert computed() == [3]

    with pytest.raises(KeyboardInterrupt), resuming_reports():
        path = run(out=None).path
        raise KeyboardInterrupt
    with locked(path):
        folder_at(path).release()
    folder_at(path, code="edited").release()
    assert ".parts" in visible(path)
    folder_at(path).release()
    assert ".parts" not in visible(path)


def test_new_folders_are_named_by_their_time_and_listed_newest_first(monkeypatch):
    stamps = iter(["20010203-040506"] * 3 + ["20020203-040506"])
    now = SimpleNamespace(strftime=lambda _format: next(stamps))
    monkeypatch.setattr(output_folder, "datetime", SimpleNamespace(now=lambda: now))
    *same_second, latest = (new_folder("x") for _ in range(4))
    assert [path.name.removeprefix("20010203-040506-") for path in same_second] == ["x", "2-x", "3-x"]
    assert (named_folders("x")[0], named_folders("y")) == (latest, [])


@pytest.mark.usefixtures("unedited_checkout")
def test_a_scenario_is_saved_with_its_inputs_and_sets_the_folder_and_the_workers():
    setup = setup_with(out=str(OUT), jobs=3, name="mine")
    steps, messages = [], []

    def experiment(given, lab):
        lab.notify(lab.workers.processes(9))
        assert given is setup and (lab.draft({}) / "scenario.toml").exists()
        lab.map(Squares().work, [Square(1)])
        return Results({}, PASSED, 1)

    found = run_scenario(experiment, setup, ["squares.csv"], lambda *step: steps.append(step), messages.append)
    assert (found.folder, manifest("name"), messages, steps[-1]) == (OUT, ["mine"], [3], (1, 1, 1))
    assert {"scenario.toml", "tables"} <= {*visible()}

    (OUT / "manifest.json").unlink()
    (OUT / "squares.csv").write_text("mine")
    with pytest.raises(ConfigError, match=r"squares\.csv"):
        run_scenario(experiment, setup, ["squares.csv"])


def test_a_job_passes_on_its_setup():
    setup = SimpleNamespace(entries=[SimpleNamespace(label="a"), SimpleNamespace(label="b")])
    job = planner(lambda *given: given, lambda *given: given)(setup, "where", print)
    assert (job.protocols, job.run(max), job.check_limits([])) == (["a", "b"], (setup, max, print), ([], setup))
