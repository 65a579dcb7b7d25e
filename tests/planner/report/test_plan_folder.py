"""Reading the ``plan.json`` of a plan's folder."""

import json

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.planner.report.folder import PlanFolder
from consensus_bench.report.document.blocks import tables_in

PLAN = {"plans": [{"protocol": "raft", "replicas": ["a", "b", "c"], "leader": "a", "mean_ms": 1.5, "worst_ms": 2.0}]}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_plan_is_read_in_the_encodings_of_editors(encoding, tmp_path):
    (tmp_path / "plan.json").write_text(json.dumps(PLAN), encoding=encoding)
    [row] = PlanFolder(tmp_path).manifest["plans"]
    assert row.items() >= PLAN["plans"][0].items()


@pytest.mark.parametrize("content", [b"", b"[]", b'{"plans": [{}]}', b'{"plans": "\xff"}', b"[" * 100_000], ids=len)
def test_a_damaged_plan_is_rejected(content, tmp_path):
    (tmp_path / "plan.json").write_bytes(content)
    with pytest.raises(ConfigError, match="damaged"):
        PlanFolder(tmp_path)


def test_a_plan_shows_its_limits(tmp_path):
    limit = {"protocol": "raft", "measure": "p99_ms", "unit": "ms", "bound": "maximum", "limit": 1.25}
    plan = PLAN | {"topology": "aws-2025", "limits": [limit | {"verdict": "exceeded", "value": 2.0}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    assert "p99_ms ≤ 1.25" in repr(PlanFolder(tmp_path))


def test_the_advice_of_an_earlier_release_is_its_first_raft_deployment(tmp_path):
    [raft] = PLAN["plans"]
    rows = [raft | {"protocol": "epaxos", "leader": None}, raft | {"protocol": "multi-paxos"}, raft]
    (tmp_path / "plan.json").write_text(json.dumps({"plans": rows}))
    [table] = tables_in(PlanFolder(tmp_path).first_screen())
    assert [row[0] for row in table.rows] == ["raft", "epaxos", "multi-paxos"]


@pytest.mark.parametrize(("violated", "status"), [([], 0), (["agreement"], 1)])
def test_a_violation_in_any_simulation_fails_a_loaded_plan(violated, status, tmp_path):
    (tmp_path / "plan.json").write_text(json.dumps(PLAN | {"settings": [{"downtime": {"violated": violated}}]}))
    assert (PlanFolder(tmp_path).ok, PlanFolder(tmp_path).exit_status) == (not violated, status)


def test_a_downtime_has_the_range_of_its_trials(tmp_path):
    """With ten trials, the median lies between the second and the ninth with 97.9 % confidence."""
    trials_ms = [*range(100, 1000, 100), None]
    simulated = {"other_sites_ms": {"a": 550}, "other_sites_trials_ms": {"a": trials_ms}, "crashed_site_ms": {"a": 9}}
    users = {"median_ms": 550, "worst_ms": None, "trials_ms": trials_ms}
    plan = {
        "plans": [PLAN["plans"][0] | {"simulated": simulated}],
        "system": {"name": "etcd", "failures": [{"region": "a", "lost_users": users}]},
    }
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    rows = PlanFolder(tmp_path).estimates.set_index("measure")[["value", "low", "high", "seeds"]]
    assert rows.dropna().T.to_dict("list") == {key: [550, 200, 900, 10] for key in ("other_sites_ms", "median_ms")}
