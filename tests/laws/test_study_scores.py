"""A study has every score of its command, under the same name, and each score can be a limit."""

import math

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.api.kinds import experiment
from consensus_bench.api.running import run_experiment
from consensus_bench.measure.limits import Limit, metrics_of, verdicts

SHARED = {"protocols": ["raft", "epaxos"], "sites": ["Virginia", "Oregon", "Dublin"], "jobs": 1}
SHORT = SHARED | {"runs": 2, "rate": 60, "duration": 3, "warmup": 1}
FAULTY = SHORT | {"duration": 8, "client_timeout": 2000}
TRIALS = SHARED | {"runs": 3, "rate": 30}
SLOW_MACHINES = {"receive_us": 6000, "execute_us": 5000}
CASES = {
    "latency": ("compare", SHORT),
    "reads and shares": ("compare", SHORT | {"read_percent": 50, "client_sites": {"Virginia": 3, "Dublin": 1}}),
    "a crash": ("compare", FAULTY | {"faults": ["crash:leader@2"]}),
    "no majority": ("compare", FAULTY | {"faults": ["crash:Oregon@2", "crash:Dublin@2"]}),
    "groups": ("compare", FAULTY | {"protocols": ["raft+groups"], "groups": 3, "faults": ["crash:Oregon@2"]}),
    "a smaller quorum": (
        "compare",
        SHORT | {"protocols": ["multi-paxos"], "options": {"phase1_quorum": 3, "phase2_quorum": 1}},
    ),
    "failover": ("failover", TRIALS),
    "a lost site": ("failover", TRIALS | {"faults": ["crash-site:Oregon"], "read_percent": 50}),
    "a slow link": ("failover", TRIALS | {"faults": ["slow-link:leader,delay=50ms"], "runs": 2, "duration": 8}),
    "groups fail over": ("failover", TRIALS | {"protocols": ["raft+groups"], "groups": 3}),
    "throughput": ("throughput", SHARED | {"runs": 2, "sites": ["us-east-1:3"], "profile": SLOW_MACHINES}),
}
ENDLESS = 1e12
"""The limit on an infinite score. A stored gap is then only a lower bound."""
WITHOUT_SWEEPS = {"compare": {"no_sweeps": True}, "throughput": {"load_rates": []}}


def assert_same_scores(command, study):
    assert {*command.scores} <= {*study.scores}
    for name, values in command.scores.items():
        is_from_histograms = command.manifest.get("kind", "compare") == "compare" and "_ms" in name
        expected = pytest.approx(values.tolist(), rel=0.005 * is_from_histograms, abs=2e-6, nan_ok=True)
        assert study.scores[name].tolist() == expected, name


def assert_limits_see_the_scores(kind, result):
    """A stored column of the same name is judged by site or trial, which is as strict, except for a sum."""
    tables = experiment(kind).measurements
    metrics = metrics_of(tables)
    assert {*result.scores} <= {*metrics}

    scores = result.scores.reset_index().set_index("protocol")
    limits = []
    for name in result.scores.columns.drop("unanswered", errors="ignore"):
        for protocol, value in scores[name].dropna().items():
            margin = 1e-3 * (1 + abs(value)) * (1 if metrics[name].better == "higher" else -1)
            limits.append(Limit(protocol, name, ENDLESS if math.isinf(value) else value + margin))
    found = verdicts(result.folder, limits, tables, result.manifest)
    undecided = (each for each in found if each.verdict != "exceeded")
    assert [str(each) for each in undecided if (each.verdict, each.limit) != ("inconclusive", ENDLESS)] == []


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("case", CASES)
def test_a_study_has_the_scores_of_its_command(case, tmp_path):
    kind, given = CASES[case]
    command = getattr(consensus_bench, kind)(**given, **WITHOUT_SWEEPS.get(kind, {}), out=tmp_path / "command")
    of_kind = {} if kind == "compare" else {"kind": kind}
    study = consensus_bench.study({"size": [16]}, **given, **of_kind, out=tmp_path / "study")

    assert_same_scores(command, study)
    assert_limits_see_the_scores(kind, command)
    assert_limits_see_the_scores("study", study)


@pytest.mark.slow
def test_a_study_has_the_scores_of_elections(tmp_path):
    given = {"jobs": 1}
    command = consensus_bench.elections("raft", runs=20, **given, out=tmp_path / "command")
    study = consensus_bench.study(
        {"replicas": [5]},
        kind="elections",
        protocols=["raft"],
        runs=1,
        elections_per_seed=20,
        **given,
        out=tmp_path / "study",
    )

    assert_same_scores(command, study)
    assert_limits_see_the_scores("elections", command)
    assert_limits_see_the_scores("study", study)


ELECTIONS = {"kind": "elections", "runs": 2, "elections_per_seed": 12, "jobs": 1}
ONE_SEED = {"runs": 1, "protocols": ["raft"]}
SEARCHES = SHARED | ONE_SEED | {"kind": "throughput", "sites": ["us-east-1:3"], "profile": SLOW_MACHINES}
STUDIES = {
    "latency": ({"conflict": [2, 50]}, SHORT),
    "held users and load": ({"replicas": [3, 4], "size": "16,256KB"}, {"jobs": 1, "duration": 2} | ONE_SEED),
    "shares and options": ({"share.Oregon": [80], "raft.batch_size": [1, 8]}, SHORT),
    "faults": ({"fault": "none;crash:leader@2"}, SHARED | {"rate": 20, "protocols": ["raft"]}),
    "a parameter of a fault": ({"fault.delay_ms": "0,40ms"}, SHORT | {"faults": ["slow-link:leader@0"]}),
    "failover": ({"election_timeout": "300;600"}, TRIALS | {"kind": "failover", "runs": 2}),
    "varied faults": ({"fault": "crash:leader;pause:leader"}, TRIALS | ONE_SEED | {"kind": "failover"}),
    "several faults": (
        {"rate": [20]},
        SHARED | ONE_SEED | {"kind": "failover", "faults": ["crash:leader", "pause:leader"]},
    ),
    "throughput": ({"size": [16, 1024]}, SEARCHES),
    "elections": ({"election_timeout": "150,300;1s", "logs": ["equal", "staggered"]}, ELECTIONS),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [each if each in ("latency", "elections") else pytest.param(each, marks=pytest.mark.xslow) for each in STUDIES],
)
def test_each_opened_row_has_the_scores_of_its_study(case, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    vary, given = STUDIES[case]
    study = run_experiment("study", None, given | {"vary": vary})
    rows = study.rerun_all(jobs=1)

    opened = pd.concat(row.scores for row in rows)
    assert len(opened) == len(study.scores)
    for name in opened.dropna(axis="columns", how="all"):
        error = 0.005 if "kind" not in given and "_ms" in name else 0
        is_scored = opened[name].notna().to_numpy()
        expected = pytest.approx(study.scores[name][is_scored].tolist(), rel=error, abs=2e-6)
        assert opened[name][is_scored].tolist() == expected, name
    assert [row.manifest.get("scenario_warnings", []) for row in rows] == [[]] * len(rows)
