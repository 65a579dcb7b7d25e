"""A limit on a far tail gets a warning where the model's lack of pauses decides it."""

import pytest
from small import small

import consensus_bench
from consensus_bench.experiments.comparison.limits import check_measured
from consensus_bench.inputs.notices import warn_once
from consensus_bench.measure.limits import Limit
from consensus_bench.scenario.resolve import prepare


@pytest.fixture(autouse=True)
def _no_earlier_warnings() -> None:
    warn_once.cache_clear()


@pytest.mark.parametrize(
    ("sites", "clients", "measure", "is_warned"),
    [
        (["Ohio:3"], [], "p99_ms", True),
        (["Ohio:3"], [], "write_p999_ms", True),
        (["Ohio:2", "Oregon"], ["Ohio"], "commit_p99_ms", True),
        (["Ohio:3"], [], "p90_ms", False),
        (["Ohio:3"], ["Ohio", "Dublin"], "p99_ms", False),
        (["Ohio", "Oregon", "Dublin"], ["Ohio"], "p99_ms", False),
    ],
)
def test_compare_warns_only_of_a_far_tail_within_one_region(sites, clients, measure, is_warned, caplog) -> None:
    check_measured([Limit("", measure, 9)], prepare(small(protocols=["raft"], sites=sites, client_sites=clients)))
    assert (f"--limit {measure}" in caplog.text) == is_warned


@pytest.mark.slow
@pytest.mark.parametrize("per_region", [1, 3])
def test_plan_warns_if_its_choice_lies_in_one_region(per_region, tmp_path, caplog) -> None:
    settings = {"candidates": ["Ohio", "Oregon", "Dublin"], "replicas": 3, "per_region": per_region, "no_proof": True}
    consensus_bench.plan(["Ohio"], limits=["p99_ms=500"], out=tmp_path, **settings)
    assert ("--limit p99_ms" in caplog.text) == (per_region == 3)
