"""A study has every score of its command, under the same name, and each score can be a limit."""

import math

import pytest

import consensus_bench
from consensus_bench.api.kinds import experiment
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
