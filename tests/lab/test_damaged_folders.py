"""With any one file of a folder damaged or deleted, a command gives the undisturbed result, or names that file."""

import json
import shlex
import shutil
from contextlib import chdir
from functools import cache
from pathlib import Path
from random import Random

import pytest
from blank_figures import skip_panels
from four_sites import TABLE
from released import invoke

from consensus_bench.checking.soak import campaign
from consensus_bench.contract import ConfigError
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.lab import store

pytestmark = pytest.mark.usefixtures("unedited_checkout")

CLUSTER = "--topology rtt.csv --sites A,B,C --protocols raft"
SHORT = f"{CLUSTER} --runs 3 --clients 1 --duration 1 --warmup 0.2"
SEARCH = f"{CLUSTER} --runs 1 --duration 1 --warmup 0.2 --set profile.receive_us=15000"
COMMANDS = {
    "elections": "elections --topology rtt.csv --sites A,B,C --runs 5",
    "compare": f"compare {SHORT} --no-sweeps --no-report",
    "failover": f"failover {CLUSTER} --runs 3 --clients 1 --warmup 0.2 --at 0.5 --duration 3 --no-report",
    "throughput": f"throughput {SEARCH} --no-sweeps --no-report",
    "study": f"study {SHORT} --vary size=16 --no-report",
    "shard": f"study {SHORT} --vary size=16,32 --shard 1/2",
    "plan": "plan --topology rtt.csv --users A --replicas 3 --protocols raft --no-proof",
    "soak": "soak raft --runs 2 --replicas 3",
    "reproduce": "reproduce experiment.toml",
}
"""``live`` is left out, because no two of its runs give the same numbers."""
ENDINGS = {"finished": None, "interrupted": KeyboardInterrupt, "killed": SystemExit}
WITH_STORE = ("compare", "failover", "throughput", "study", "shard", "soak", "reproduce")
FOLDERS = [
    pytest.param(kind, ending, marks=[pytest.mark.interpreted] if kind == "soak" else [])
    for kind in COMMANDS
    for ending in ENDINGS
    if kind in WITH_STORE or ending == "finished"
]
EXPERIMENT = Path(__file__).parents[2] / "docs/examples/experiment.toml"


@cache
def verdict_of(protocol, seed, compute=campaign._verdict):
    return compute(campaign.Task(protocol, seed, campaign.Soak(protocol=protocol, replicas=3).fixed, announce=False))


def cut(data, random):
    return data[: random.randrange(len(data))]


def cut_after_a_line(data, random):
    lines = data.splitlines(keepends=True)
    return b"".join(lines[: random.randrange(len(lines))])


def zeroed(data, random):
    return cut(data, random).ljust(len(data), b"\0")


def with_flipped_bit(data, random, among=None):
    place = random.choice(among or range(len(data)))
    return data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :]


def with_other_digit(data, random):
    """This usually leaves a file that can be parsed."""
    return with_flipped_bit(data, random, [place for place, byte in enumerate(data) if byte in b"23456789"])


DAMAGES = (cut, cut_after_a_line, zeroed, with_flipped_bit, with_other_digit, with_other_digit)


def names_in(folder):
    return sorted(file.relative_to(folder).as_posix() for file in folder.rglob("*") if file.is_file())


def result_in(folder):
    """Return every visible file. The manifest is parsed, and has no times."""
    found = {name: (folder / name).read_bytes() for name in names_in(folder) if not name.startswith(".")}
    manifest = json.loads(found.pop("manifest.json"))
    return found | {key: value for key, value in manifest.items() if key not in ("created", "wall_seconds")}


def run(kind):
    quiet = [] if kind == "plan" else ["--quiet"]
    return invoke(*shlex.split(COMMANDS[kind]), *quiet, "--jobs", "1", "--out", "out").exit_code


def run_until_second_is_stored(kind, ending):
    write = store.write_atomically
    stored = []

    def stop_at_second(file, data):
        if stored:
            raise ending
        write(file, data)
        stored.append(file)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store, "write_atomically", stop_at_second)
        run(kind)
    assert stored and not (read_manifest(Path("out")) or {}).get("complete")


@pytest.fixture(autouse=True)
def _cheap(monkeypatch):
    """Draw nothing, and soak each seed once. A verdict is still stored and read like any other."""
    skip_panels(monkeypatch)
    monkeypatch.setattr(campaign, "_verdict", lambda task: verdict_of(task.protocol, task.seed))


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """Return a function that gives a working directory with the folder ``out``. Each is made once."""
    root = tmp_path_factory.mktemp("undisturbed")

    def made(kind, ending):
        folder = root / f"{kind}-{ending}"
        if not folder.exists():
            folder.mkdir()
            shutil.copy(TABLE, folder / "rtt.csv")
            shutil.copy(EXPERIMENT, folder)
            with chdir(folder):
                run(kind) if ending == "finished" else run_until_second_is_stored(kind, ENDINGS[ending])
        return folder

    return made


def damaged_copies(original, scratch, seed, count=None):
    """Work in a copy of ``original`` for each file and each of its deletion and one damage, and yield the file."""
    random = Random(seed)
    cases = [(name, damage) for name in names_in(original / "out") for damage in (None, random.choice(DAMAGES))]
    for number, (name, damage) in enumerate(random.sample(cases, count) if count else cases):
        with chdir(shutil.copytree(original, scratch / str(number))):
            file = Path("out", name)
            if damage:
                file.write_bytes(damage(file.read_bytes() or b"2", random))
            else:
                file.unlink()
            yield file


def is_for_editing(kind, file):
    """A command keeps these scenarios as it finds them: a case's always, and a study's if it is still that study."""
    return file.match("scenarios/*.toml") or (kind in ("study", "shard") and file.name == "scenario.toml")


def check_repeats(project, scratch, kind, ending, seed, count=None):
    expected = result_in(project(kind, "finished") / "out")
    for file in damaged_copies(project(kind, ending), scratch, seed, count):
        tables = {each: each.read_bytes() for each in Path("out").glob("*.csv")}
        try:
            assert run(kind) == 0, file
        except ConfigError as error:
            assert file.name in str(error)
            assert kind == "study" or {each: each.read_bytes() for each in tables} == tables, file
        else:
            kept = {file.relative_to("out").as_posix(): b""} if is_for_editing(kind, file) else {}
            assert result_in(Path("out")) | kept == expected | kept, file


def test_a_repeated_command_checks_a_file(project, tmp_path):
    check_repeats(project, tmp_path, "elections", "finished", seed=1, count=1)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "ending"), FOLDERS)
def test_a_repeated_command_checks_some_files(project, tmp_path, kind, ending):
    check_repeats(project, tmp_path, kind, ending, seed=2, count=3)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("kind", "ending"), FOLDERS)
def test_a_repeated_command_checks_every_file(project, tmp_path, kind, ending):
    check_repeats(project, tmp_path, kind, ending, seed=3)


@pytest.mark.slow
def test_a_study_names_its_scenario_if_that_has_another_default(project, tmp_path):
    with chdir(shutil.copytree(project("study", "finished"), tmp_path / "copy")):
        file = Path("out/scenario.toml")
        file.write_text(file.read_text().replace("max_backoff_ms = 0.0", "max_backoff_ms = 1.0"))
        with pytest.raises(ConfigError, match=file.name):
            run("study")


def reported():
    assert invoke("report", "out", "--out", "report", "--quiet").exit_code == 0
    return {file.name: file.read_bytes() for file in Path("report").glob("*") if file.suffix in (".csv", ".md")}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", COMMANDS)
def test_a_report_checks_every_file(project, tmp_path, kind):
    with chdir(shutil.copytree(project(kind, "finished"), tmp_path / "undisturbed")):
        expected = reported()
    for file in damaged_copies(project(kind, "finished"), tmp_path, seed=4):
        try:
            found = reported()
        except ConfigError as error:
            assert file.name in str(error)
        else:
            assert found.get("results.csv", found["report.md"]) == expected.get("results.csv", expected["report.md"]), (
                file
            )
