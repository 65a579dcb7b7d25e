"""``plot`` on a user's axes: colours, labels, some protocols, commit latency, and loaded studies."""

from itertools import combinations
from pathlib import Path

import matplotlib.pyplot as plt
import numpy as np
import pytest
from blank_figures import skip_reports
from matplotlib.colors import same_color, to_hex

import consensus_bench
from consensus_bench import ConfigError, load
from consensus_bench.inputs.file_names import file_name
from consensus_bench.report.compare.plots import figures

REFERENCE = Path(__file__).parents[2] / "results" / "reference"
TINY = {"protocols": ["raft", "epaxos"], "clients": 1, "runs": 1, "duration": 2, "warmup": 0.5, "jobs": 1}


@pytest.fixture(autouse=True)
def _closed_figures():
    yield
    plt.close("all")


@pytest.fixture(scope="module")
def reference():
    return load(REFERENCE)


@pytest.fixture(scope="module")
def conflicts(tmp_path_factory):
    settings = TINY | {"clients": 3, "duration": 4, "conflict": 100, "no_sweeps": True}
    return consensus_bench.compare(**settings, out=tmp_path_factory.mktemp("conflicts"))


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        skip_reports(patch)
        return consensus_bench.study(
            {"conflict": [0, 100], "replicas": [3, 5]}, **TINY, out=tmp_path_factory.mktemp("s")
        )


def lines_of(axes):
    """The lines by their names in the legend."""
    handles, labels = axes.get_legend_handles_labels()
    return {label: getattr(handle, "lines", [handle])[0] for handle, label in zip(handles, labels, strict=True)}


def test_a_chart_takes_colours_labels_and_protocols(reference):
    style = {"colors": {"raft": "k", "atlas": "r"}, "labels": {"epaxos": "Ours"}}
    lines = lines_of(reference.plot("downtime", protocols=["epaxos", "raft"], **style))
    usual = lines_of(reference.plot("downtime"))
    assert [*lines] == ["Ours", "Raft"] and [*usual] == ["Multi-Paxos", "Raft", "EPaxos"]
    assert same_color(lines["Raft"].get_color(), "k") and not same_color(usual["Raft"].get_color(), "k")
    assert np.array_equal(lines["Ours"].get_xydata()[:-1], usual["EPaxos"].get_xydata()[:-1])


@pytest.mark.parametrize("style", [{"protocols": ["rafft"]}, {"colors": {"rafft": "k"}}, {"labels": {"Raft": "R"}}])
def test_a_misspelled_protocol_is_refused(reference, style):
    with pytest.raises(ConfigError, match="did you mean 'raft'"):
        reference.plot(**style)


def test_labels_need_the_protocols_names(reference):
    with pytest.raises(ConfigError, match="labels: expected a dict"):
        reference.plot(labels=["A", "B", "C"])


def test_only_the_chart_asked_for_is_checked(reference, monkeypatch):
    checked = set()
    for name, chart in figures.CHARTS.items():
        monkeypatch.setitem(figures.CHARTS, name, chart._replace(has_data=lambda _, name=name: not checked.add(name)))
    reference.plot("messages")
    assert checked == {"messages"}
    assert type(reference.drawings()) is dict


def test_a_file_name_keeps_what_is_safe():
    assert file_name("mean_ms-by-share.x/../../up%$#|\\", keep=".") == "mean_ms-by-share.x_.._.._up_"
    assert file_name("Raft (ours).batch_size", keep=" .()") == "Raft (ours).batch_size"


@pytest.mark.slow
@pytest.mark.xslow
def test_two_runs_on_one_axes_differ_and_stay_in_view(reference, conflicts):
    axes = conflicts.plot("tail")
    lines = lines_of(reference.plot("tail", ax=axes))
    assert len(lines) == len({to_hex(line.get_color()) for line in lines.values()}) == 5
    assert all("conflict=" in label for label in lines), [*lines]
    assert max(line.get_xdata().max() for line in lines.values()) <= axes.get_xlim()[1]


@pytest.mark.slow
@pytest.mark.xslow
def test_commit_latency_has_the_percentiles_of_the_operations(conflicts, tmp_path):
    operations = conflicts.latencies(weighted=True).query("protocol == 'epaxos'")
    assert operations["latency_ms"].median() > 1.05 * operations["commit_ms"].median()

    ms, shares = lines_of(conflicts.plot("distribution", metric="commit"))["EPaxos"].get_data()
    median_ms = np.quantile(operations["commit_ms"], 0.5, weights=operations["weight"], method="inverted_cdf")
    assert ms[shares.searchsorted(0.5)] == pytest.approx(median_ms, rel=0.02)

    charts = consensus_bench.plot(conflicts, metric="commit", out=tmp_path).charts
    points = charts["compare-latency_by_site-commit"].points.query("line == 'EPaxos'").set_index("row")
    by_site = operations.groupby("city", observed=True)["commit_ms"].median()
    assert points.filter(like="commit latency").iloc[:, 0].to_dict() == pytest.approx(by_site.to_dict(), rel=0.03)


@pytest.mark.slow
def test_a_loaded_study_draws_its_chart_and_leaves_the_rest_to_pandas(study):
    loaded = load(study)
    for options in ({}, {"y": "execute_p99_ms"}, {"protocols": "epaxos"}):
        own, expected = (lines_of(each.plot("conflict", **options)) for each in (loaded, study))
        assert [*own] == [*expected] and len(own) == (2 if "protocols" in options else 4)
        assert all(np.array_equal(own[name].get_xydata(), expected[name].get_xydata()) for name in own)

    lines = lines_of(loaded.plot("conflict", protocols="raft", colors=["k"]))
    assert all(same_color(line.get_color(), "k") for line in lines.values())
    for axes in (loaded.plot("conflict", "mean_ms"), loaded.plot(y="p50_ms"), loaded.plot.line("conflict", "count")):
        [line] = axes.lines
        assert len(line.get_ydata()) == len(loaded)
    assert len(loaded.plot.pie(y="seed", labels=None, legend=False).patches) == len(loaded)

    for column in loaded.columns.difference(["conflict", "mean_ms"]):
        del loaded[column]
    assert [len(line.get_ydata()) for line in loaded.plot("conflict").lines] == [len(loaded)]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_site_s_name_does_not_lead_a_figure_out_of_its_folder(tmp_path, monkeypatch):
    skip_reports(monkeypatch)
    (tmp_path / "sites.csv").write_text("source,destination,rtt_ms\nx/../../up,b,10\nx/../../up,c,20\nb,c,25\n")
    settings = TINY | {"protocols": ["raft"], "topology": tmp_path / "sites.csv", "out": tmp_path / "run"}
    result = consensus_bench.study({"share.x/../../up": [20, 80]}, **settings)
    files = consensus_bench.plot(result, out=tmp_path / "paper/figures").files
    assert {file.resolve().parent for file in files} == {tmp_path / "paper/figures"}


@pytest.mark.slow
@pytest.mark.xslow
def test_the_headline_charts_fit_side_by_side(reference):
    with plt.rc_context({"font.family": "serif", "font.size": 8}):
        figure, panels = plt.subplots(1, 3, figsize=(7, 2.3), layout="constrained")
        for name, axes in zip(["latency", "throughput", "failover"], panels, strict=True):
            reference.plot(name, ax=axes)
        figure.draw_without_rendering()

    texts = [text for axes in panels for text in (*axes.texts, *axes.get_yticklabels()) if text.get_text()]
    for axes in panels:
        texts += [tick for tick in axes.get_xticklabels() if tick.get_position()[0] <= axes.get_xlim()[1]]
    boxes = [(text.get_text(), text.get_window_extent().padded(-1)) for text in texts]
    assert not [(one, other) for (one, a), (other, b) in combinations(boxes, 2) if a.overlaps(b)]
