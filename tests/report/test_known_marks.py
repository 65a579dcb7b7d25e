"""What a comparison marks, corrects and draws. known_runs.py explains the values."""

import re
from io import StringIO

import known_runs as known
import matplotlib.pyplot as plt
import pandas as pd
import pytest
from comparison_rows import lines
from known_runs import US
from msgspec.structs import replace
from rich.console import Console

from consensus_bench.report.compare import write
from consensus_bench.report.compare.plots.metrics import metrics_figure
from consensus_bench.report.compare.summary import screen_topics
from consensus_bench.report.compare.terminal import print_conclusions
from consensus_bench.report.memo import remembering
from consensus_bench.report.model import Facts


@pytest.fixture(scope="module")
def comparison(tmp_path_factory):
    with remembering():
        yield known.write(tmp_path_factory.mktemp("compare"))


def with_other_maxima(row, factor):
    return replace(row, cells={name: (replace(ops, value=factor * ops.value),) for name, (ops,) in row.cells.items()})


@pytest.mark.parametrize(
    ("change", "is_corrected"),
    [
        (lambda row: with_other_maxima(row, 1.1), False),
        (lambda row: with_other_maxima(row, 1.3), True),
        (lambda row: replace(row, details=(Facts("limited by", {"raft": "TCP window"}),)), True),
    ],
)
def test_only_a_topic_that_the_load_sweep_changes_is_printed_again(comparison, change, is_corrected):
    latency, throughput, failover = screen_topics(comparison)
    earlier = replace(throughput, rows=tuple(map(change, throughput.rows)))
    print_conclusions(comparison, Console(file=(out := StringIO()), width=80), [latency, earlier, failover])
    assert re.findall(r"^[A-Z]{7,}", out.getvalue(), re.MULTILINE) == ["THROUGHPUT"] * is_corrected


def test_a_tail_on_which_the_seeds_disagree_is_marked(tmp_path):
    def with_one_slow_seed(frames):
        rows = frames["summary"]
        rows.loc[rows["protocol"].eq("epaxos") & rows["seed"].eq(2), ["p99_ms", "sites_p99_ms"]] *= 2

    run = known.write(tmp_path, (known.summary,), with_one_slow_seed)
    assert lines(run)["2 % on the hot key"] == ["213 / 266", "113 / ~166"]


def test_a_custom_metric_is_shaded_with_the_faults_of_its_seed(comparison, monkeypatch):
    samples = pd.DataFrame([{"protocol": "raft", "seed": 1, "time_s": 3, "metric": "depth", "site": US, "value": 7}])
    faults = known.table(known.faults)
    faults[["start_ms", "end_ms"]] = faults[["start_ms", "end_ms"]].mul(faults["seed"], axis="rows")
    monkeypatch.setitem(vars(comparison), "metrics", samples)
    monkeypatch.setitem(vars(comparison), "faults", faults)

    figure = metrics_figure(comparison)
    plt.close(figure)
    assert [(each.get_x(), each.get_width()) for each in figure.axes[0].patches] == [(3, 0.5)]


def test_the_report_draws_the_figures_of_its_sections(comparison, monkeypatch, tmp_path):
    drawn = []
    monkeypatch.setattr(write, "draw_panels", lambda _run, _stage, names: drawn.extend(names) or {})
    monkeypatch.setattr(write, "write_run_report", lambda _run, _title, _parts, draw, _out: draw(tmp_path))
    write.write_report_of(comparison)
    assert {"latency", "throughput", "failover"} <= {*drawn} and "breakdown" not in drawn
