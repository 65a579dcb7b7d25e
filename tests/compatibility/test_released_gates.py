"""A build's gates keep the exit statuses that they had with each release, against the baseline that it wrote."""

import json
import tarfile
from pathlib import Path

import pytest
from released import HERE, invoke

pytestmark = pytest.mark.slow
SUFFIX = ".gates.tar.xz"
RECORDED = sorted(file.name.removesuffix(SUFFIX) for file in HERE.glob(f"*{SUFFIX}"))


def builds(release):
    with tarfile.open(HERE / f"{release}{SUFFIX}") as archive:
        return json.load(archive.extractfile(archive.next())).get("builds", {})  # gates.json comes first


@pytest.fixture
def recorded(release, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with tarfile.open(HERE / f"{release}{SUFFIX}") as archive:
        for member in archive:
            Path(member.name).parent.mkdir(parents=True, exist_ok=True)
            Path(member.name).write_bytes(archive.extractfile(member).read())
    return json.loads(Path("gates.json").read_bytes())


@pytest.mark.parametrize("release", RECORDED)
def test_each_gate_keeps_its_status(recorded):
    statuses = recorded["statuses"]
    assert {*statuses.values()} == {0, 1}
    assert {line: invoke(*line.split()).exit_code for line in statuses} == statuses


@pytest.mark.parametrize(("release", "build"), [(each, build) for each in RECORDED for build in builds(each)])
def test_each_kind_of_run_keeps_the_statuses_of_its_limits_and_diffs(recorded, build):
    statuses = recorded["builds"][build]
    assert [*statuses.values()][-4:] == [0, 0, 1, 0]
    assert {line: invoke(*line.split()).exit_code for line in statuses} == statuses


@pytest.mark.parametrize("release", ["0.10.0"])
def test_diff_warns_of_new_defaults_unless_the_baselines_scenario_ran(recorded):
    invoke(*recorded["baseline"].split(), "--out", "typed")
    invoke("compare", "baseline/scenario.toml", "--set", "batch_size=5", "--jobs", 1, "--no-report", "--out", "rerun")

    def warnings(before, after):
        return json.loads(invoke("diff", before, after, "--json").stdout)["warnings"]

    [warning] = warnings("baseline", "typed")
    assert "topology" in warning and "baseline/scenario.toml" in warning
    assert warning in invoke("diff", "baseline", "typed").stdout
    assert warnings("baseline", "rerun") == warnings("rerun", "typed") == []
