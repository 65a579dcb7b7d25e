"""A study keeps whatever ``compare`` declares that it measures in a run."""

from annotationlib import Format, get_annotations

import pandas as pd
import pytest

from consensus_bench.api.running import run_experiment
from consensus_bench.experiments.study.parts import columns
from consensus_bench.folder.comparison import BY_SITE
from consensus_bench.folder.latency_tables import CONFLICT, COSTS, LOAD, OF_REPLICA, RESOURCES, SUMMARY
from consensus_bench.measure.metrics.populations import POPULATION_COLUMNS
from consensus_bench.measure.outcome import Numbers


def test_every_declared_measurement_is_a_column():
    hints = get_annotations(Numbers, format=Format.STRING)
    numbers = [name for name, kind in hints.items() if kind.startswith(("int", "float"))]
    declared = {*numbers, *BY_SITE.metrics, *SUMMARY, *COSTS, *RESOURCES, *LOAD, *CONFLICT, *POPULATION_COLUMNS}
    settings = {"replica", "conflict_percent", "duration_s"}
    assert declared - {*columns("")} == settings | {"saturated", "retried"}  # only a throughput search reads these


@pytest.mark.slow
def test_the_values_are_those_of_the_comparison(tmp_path):
    given = {"protocols": ["epaxos"], "client_sites": "Tokyo,London,Virginia", "clients": 2, "conflict": 50}
    given |= {"duration": 3, "runs": 1, "jobs": 1}
    run = run_experiment("compare", None, given | {"no_sweeps": True, "out": tmp_path / "one"}).run
    study = run_experiment("study", None, given | {"vary": {"size": [16]}, "out": tmp_path / "study"})
    rows = study.results.query("metric == 'execute'").set_index("site")

    replicas = run.resources.set_index("site")[[*OF_REPLICA]]
    expected = pd.concat([run.costs.loc[0, [*COSTS[2:]]], run.scorecard.loc[0, [*POPULATION_COLUMNS]], replicas.max()])
    for site, values in (("ALL", expected), ("us-east-1", replicas.loc["us-east-1"])):
        assert rows.loc[site, values.index].to_dict() == pytest.approx(values.to_dict(), abs=1e-6, nan_ok=True)
    assert rows["cpu"].isna().tolist() == [False, True, False, False]
    assert rows.loc["ALL", "busiest_site"] == replicas["cpu"].idxmax()

    operations = run.operations.query("measured")
    is_fast = operations["path"] == "fast"
    assert 0 < is_fast.mean() < 1
    shares = is_fast.groupby(operations["site"], observed=True).mean().to_dict() | {"ALL": is_fast.mean()}
    assert rows["fast_share"].to_dict() == pytest.approx(shares)
    assert study.scores["fast_share"].tolist() == [is_fast.mean()]
