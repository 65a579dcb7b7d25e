"""A row's values and notes follow its own settings. The studies are planned for real, and their results are made up."""

import json
import math
import re
from itertools import product

import pandas as pd
import pytest
import run_folder

from consensus_bench.api.running import run_experiment
from consensus_bench.experiments.failover import trial
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.report.common.outcomes.caveats import COORDINATED_OMISSION
from consensus_bench.report.study.curves import PlotSpec
from consensus_bench.report.study.folder import StudyReport
from consensus_bench.report.study.query import curves

CLUSTER = {"protocols": ["multi-paxos"], "sites": ["Virginia", "Dublin", "Tokyo"]}


def made_up(folder, points, columns, **settings):
    """Return a latency study in which each of the ``points`` has the corresponding one of the ``columns``."""
    given = CLUSTER | {"points": points, "seeds": [1]} | settings
    run = {"protocol": "multi-paxos", "seed": 1, "metric": "execute", "mean_ms": 100.0}
    cases = product(zip(points, columns, strict=True), ("us-east-1", "ALL"))
    rows = [point | run | {"site": site} | own for (point, own), site in cases]
    (folder / "results").mkdir()
    pd.DataFrame(rows).to_parquet(folder / "results" / "1-of-1.parquet")

    manifest = {"kind": "study", "scenario": given, "violations": [], "undecided": []}
    manifest["setup"] = prepare_study(given).setup
    (folder / "manifest.json").write_text(json.dumps(run_folder.manifest((), 1) | manifest))
    return StudyReport(folder)


def simulated(folder, **settings):
    given = CLUSTER | {"runs": 1, "jobs": 1, "out": str(folder)} | settings
    return run_experiment("study", None, given, lambda *_: None).run


def omissions(notes):
    return [note for note in notes if COORDINATED_OMISSION.fact in note]


@pytest.mark.parametrize(
    ("fault", "rate", "silence_ms", "is_warned"),
    [
        ("pause:leader@2+1", 0, 0, True),
        ("pause:leader@2+1", 50, 2000, False),
        ("slow-link:leader@0", 0, 0, False),
        ("slow-link:leader@0+2", 0, 0, True),
        ("crash:leader@0", 0, 2000, True),
    ],
)
def test_coordinated_omission_concerns_only_its_row(tmp_path, fault, rate, silence_ms, is_warned):
    points = [{"fault": "none", "rate": 0}, {"fault": fault, "rate": rate}]
    study = made_up(tmp_path, points, [{"silence_ms": 0}, {"silence_ms": silence_ms}])
    assert [fault in note for note in omissions(study.notes)] == [True] * is_warned
    assert not omissions(curves(tmp_path, PlotSpec("rate", where={"fault": "none"})).notes)


def test_a_run_is_too_short_by_its_own_duration(tmp_path):
    """At 100 ops/s, 2,000 operations fit into the longer run, but not into the usual 15 s."""
    row = {"mean_ms": math.inf, "p50_ms": math.inf, "stuck_share": 0.9, "count": 2000, "throughput_ops": 100.0}
    row |= {"silence_ms": 0, "unanswered": 0}
    points = [{"fault": "none", "duration": 16}, {"fault": "crash:follower@12", "duration": 20}]
    study = made_up(tmp_path, points, [row, row])
    assert [each.too_short for each in study.combinations.values()] == [[], ["multi-paxos"]]


def test_flexible_quorums_show_their_price(tmp_path):
    points = [{"phase1_quorum": 2, "phase2_quorum": 2}, {"phase1_quorum": 3, "phase2_quorum": 1}]
    study = made_up(tmp_path, points, [{"tolerated_failures": 1}, {"tolerated_failures": 0}])
    assert [row[-1] for row in study.findings()[1].rows if "tolerated" in row[0]] == ["0"], "2 of 3 is usual"


@pytest.mark.slow
@pytest.mark.xslow
def test_crashed_clients_have_no_downtime_and_faults_keep_their_name(tmp_path, monkeypatch):
    monkeypatch.setattr(trial, "probes_if_light", lambda *_, **__: None)  # so that no request is in flight at the crash
    study = simulated(tmp_path, kind="failover", rate=6, vary={"faults": ["crash-site:leader", "crash:leader"]})
    assert not study.results["given_up"].any()
    assert study.downtimes()["fault_site_ms"].isna().tolist() == [True, False]
    assert [len(each.site_rows()) for each in study.combinations.values()] == [2, 3]

    names = ["crash-site:leader", "crash-leader"]
    assert [each["where"]["fault"] for each in study.winners] == study.scores.reset_index()["fault"].tolist() == names
    for where, count in (({}, 2), ({"fault": "crash-leader"}, 1)):
        assert len(curves(tmp_path, PlotSpec("faults", "other_sites_ms", where=where)).values["multi-paxos"]) == count


@pytest.mark.slow
@pytest.mark.xslow
def test_a_varied_bandwidth_is_named_as_the_limit(tmp_path):
    study = simulated(tmp_path, kind="throughput", size=65536, vary={"profile.bandwidth_mbps": [50, 100]})
    assert [row[1] for row in study.findings()[1].rows if "limited" in row[0]] == ["network"] * 2


@pytest.mark.parametrize(
    ("points", "settings", "stated"),
    [
        ([{"rate": 50}, {"rate": 100}], {"workload": "zipf"}, ["0.99"]),
        ([{"rate": 50}, {"rate": 100}], {"workload": {"preset": "zipf", "zipf_constant": 0.5}}, ["0.5"]),
        ([{"workload": "zipf"}, {"workload": "uniform"}], {}, ["0.99"]),
        ([{"zipf_constant": 0.5}, {"zipf_constant": 0.99}], {"workload": "zipf"}, []),
        ([{"rate": 50}, {"rate": 100}], {"workload": "uniform"}, []),
    ],
)
def test_the_skew_is_stated_unless_the_table_has_it(tmp_path, points, settings, stated):
    study = made_up(tmp_path, points, [{}, {}], **settings)
    assert re.findall(r"Zipfian constant (\d\.\d+)", " ".join(study.setup_lines())) == stated
