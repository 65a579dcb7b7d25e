"""``raft-etcd`` agrees with etcd's own Raft library. docs/internals/validation.md lists the differences that remain."""

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario

MODEL, LIBRARY = "raft-etcd", "lib-etcd-raft"

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("load", "latency_ms", "messages"),
    [({"rate": 100}, 1, 0.1), ({"clients": 10}, 1, 0.05), ({"clients": 2, "read_percent": 100}, 1.5, 0.2)],
    ids=["open loop", "closed loop", "reads"],
)
@pytest.mark.xslow
def test_latency_by_site_and_messages_per_operation(library, tmp_path, load, latency_ms, messages):
    result = consensus_bench.compare(
        protocols=[MODEL, library(LIBRARY)], runs=1, duration=5, no_sweeps=True, jobs=1, out=tmp_path, **load
    )
    assert result.ok
    rows = pd.read_csv(tmp_path / "summary.csv").query("seed == 'ALL' and site != 'ALL' and metric == 'execute'")
    medians = rows.pivot(index="site", columns="protocol", values="p50_ms")
    assert len(medians) == 5
    assert dict(medians[MODEL]) == pytest.approx(dict(medians[LIBRARY]), abs=latency_ms)
    sent = pd.read_csv(tmp_path / "costs.csv").groupby("protocol")["messages_per_commit"].mean()
    assert sent[MODEL] == pytest.approx(sent[LIBRARY], rel=messages)


ZONES = ["Frankfurt:3"]
NEARBY = ["Frankfurt", "London", "Paris"]
DISTANT = ["Virginia", "Oregon", "Dublin"]


def means_ms(protocol, sites, writes_per_fsync, writes, **disk):
    """Return the mean latencies of as many reads as writes."""
    rate = 1000 * writes_per_fsync / disk["fsync_ms"]
    scenario = {
        "protocols": [protocol], "sites": sites, "profile": disk, "options": {"*": {"reads": "index"}}, "seeds": 1,
        "workload": {"rate": 2 * rate, "reads": 0.5, "swaps": 0}, "warmup": 0.6, "duration": 0.6 + writes / rate,
        "load_rates": [], "conflict_levels": [],
    }  # fmt: skip
    by_kind = measure(plan(prepare(make_scenario(scenario)))[0]).numbers.by_kind
    return {kind: by_kind[f"{kind}_execute"].mean_ms for kind in ("read", "write")}


@pytest.mark.parametrize("sites", [ZONES, NEARBY, DISTANT], ids=["zones", "nearby", "distant"])
@pytest.mark.parametrize(("fsync_ms", "writes_per_fsync"), [(2, 0.1), (10, 1), (30, 3)])
def test_reads_and_writes_on_idle_and_busy_disks(library, sites, fsync_ms, writes_per_fsync):
    expected = means_ms(library(LIBRARY), sites, writes_per_fsync, 400, fsync_ms=fsync_ms)
    assert means_ms(MODEL, sites, writes_per_fsync, 400, fsync_ms=fsync_ms) == pytest.approx(expected, rel=0.15)


def test_constant_fsyncs_do_not_lock_into_a_slower_phase(library):
    model, expected = (means_ms(each, ZONES, 10, 800, fsync_ms=30, fsync_cv=0) for each in (MODEL, library(LIBRARY)))
    assert model["write"] == pytest.approx(expected["write"], rel=0.1)


@pytest.mark.xslow
@pytest.mark.parametrize("fault", ["crash-leader", "pause-leader", "partition:leader|replicas", "deaf-leader"])
def test_downtime_under_a_leader_fault(library, tmp_path, fault):
    """With 30 trials, the difference between two medians has a standard error of about 5 %."""
    result = consensus_bench.failover(
        protocols=[MODEL, library(LIBRARY)], sites=["Virginia", "Oregon", "Dublin"], faults=[fault], rate=10,
        client_timeout=1000, warmup=0.5, at=1, duration=6, runs=30, jobs=1, out=tmp_path,
    )  # fmt: skip
    assert result.ok
    rows = pd.read_csv(tmp_path / "failover.csv").query("site == 'ALL'")
    medians = rows.groupby("protocol")[["downtime_ms", "elect_ms"]].median()
    assert dict(medians.loc[MODEL]) == pytest.approx(dict(medians.loc[LIBRARY]), rel=0.15)
    # All sites are down until the new leader's first commit, even if a replica repeats a result meanwhile.
    assert dict(medians["downtime_ms"]) == pytest.approx(dict(medians["elect_ms"]), rel=0.1)
