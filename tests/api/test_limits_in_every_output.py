"""What a call says about its limits is in its folder, and so in every later output."""

import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner

import consensus_bench
from consensus_bench.cli.report import command as report
from consensus_bench.folder.manifest_file import read_manifest, write_manifest
from consensus_bench.report.compare.write import write_comparison

ONE_REGION = {
    "sites": ["Ohio:3"],
    "protocols": ["raft"],
    "clients": 1,
    "runs": 1,
    "jobs": 1,
    "duration": 0.6,
    "warmup": 0.2,
}
NOTE = "The model has no pauses, so within one region its p99_ms is too low."


def compared(out, *limits):
    return consensus_bench.compare(**ONE_REGION, no_sweeps=True, limits=limits, out=out)


def test_a_limits_warning_is_a_note_of_the_last_call(tmp_path):
    [limit] = compared(tmp_path, "p99_ms=50").limits
    loaded = consensus_bench.load(tmp_path)
    assert (loaded.limits, loaded.ok, loaded.exit_status, limit.verdict) == ((limit,), True, 0, "passed")
    assert loaded.recorded.limit_notes == [NOTE]

    assert compared(tmp_path, "p50_ms=0.1").reused
    loaded = consensus_bench.load(tmp_path)
    assert (loaded.recorded.limit_notes, loaded.ok, loaded.exit_status) == ([], True, 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "ok", "status"),
    [({"violations": [{"property": "agreement"}]}, False, 1), ({"complete": False}, True, 3)],
)
def test_a_violated_or_unfinished_folder_has_no_good_status(changes, ok, status, tmp_path):
    compared(tmp_path)
    write_manifest(tmp_path, read_manifest(tmp_path) | changes)
    loaded = consensus_bench.load(tmp_path)
    assert (loaded.ok, loaded.exit_status) == (ok, status)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", ["compare", "study"])
def test_the_note_reaches_every_output_and_is_no_warning(kind, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    if kind == "compare":
        result = compared(tmp_path, "p99_ms=0.1")
    else:
        result = consensus_bench.study(vary={"size": [8, 16]}, **ONE_REGION, limits=["p99_ms=0.1"], out=tmp_path)

    terminal = CliRunner().invoke(report, [str(tmp_path)]).stdout
    pages = [(tmp_path / name).read_text().replace("\\", "") for name in ("report.html", "report.md")]
    assert all(NOTE in text for text in (terminal, repr(result), result._repr_html_(), *pages))

    data = result.to_dict()
    assert [note["kind"] for note in data["notes"] if note["fact"] == NOTE] == ["caveat"]
    assert "no pauses" not in str(data.get("warnings"))
    loaded = consensus_bench.load(tmp_path)
    assert (loaded.limits, loaded.ok, loaded.exit_status, loaded.notes) == (result.limits, True, 1, result.notes)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_combined_report_has_the_limits_of_each_run(tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    limits = {"none": [], "met": ["p50_ms=50"], "missed": ["p99_ms=0.1"]}
    write_comparison([compared(tmp_path / name, *own).folder for name, own in limits.items()], tmp_path / "all")
    text = (tmp_path / "all/report.md").read_text().replace("\\", "")
    assert text.count("Limits: ") == 2
    assert text.index("met: Limits: 1 passed") < text.index("missed: Limits: 1 exceeded") < text.index(NOTE)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_folder_keeps_the_warnings_on_its_scenario_file(tmp_path):
    settings = ONE_REGION | {"sites": ["Virginia", "Oregon", "Dublin"], "duration": 2, "nemesis": {"kinds": ["crash"]}}
    saved = consensus_bench.compare(**settings, no_sweeps=True, out=tmp_path / "saved")
    result = consensus_bench.failover(saved.folder / "scenario.toml", runs=1, jobs=1, out=tmp_path / "later")
    warning = "failover runs without the scenario's nemesis"
    assert warning in result.to_dict()["warnings"]
    assert warning in consensus_bench.load(result.folder).notes
