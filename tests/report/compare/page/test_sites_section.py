"""The tables by site have each site's own values. known_runs.py explains them."""

import math

import known_runs as known
import pytest
from known_runs import EU, US, change

from consensus_bench.report.common.places import Places
from consensus_bench.report.compare.page.latency import sites_section
from consensus_bench.report.memo import remembering


@remembering()
def test_each_site_has_its_mean_its_tail_and_its_round_trips(tmp_path):
    topology = {"rtt_ms": {"sites": [US, EU], "matrix": [[0, 60], [80, 0]]}}
    times, _, trips = sites_section(known.write(tmp_path, [known.summary], topology=topology)).blocks[:3]
    assert times.columns[1:] == ["Raft", "EPaxos"]
    assert times.rows == [[US, "203 / 250", "103 / 150"], [EU, "243 / 290", "143 / 190"]]
    assert trips.rows == [[US, "", "70"], [EU, "70", ""]]
    assert not times.best and not times.footnote


@pytest.mark.parametrize(
    ("seed", "values", "row"),
    [
        ("1", {"p99_ms": 400, "sites_p99_ms": 400}, [EU, "243 / 290", "143 / ~190"]),
        ("ALL", {"count": 999}, [EU, "243 / 290", "143 / ~190"]),
        ("ALL", {"count": 0, "mean_ms": math.nan, "p99_ms": math.nan}, [EU, "243 / 290", "n/a"]),
        ("ALL", {"mean_ms": math.inf, "p99_ms": math.inf}, [EU, "243 / 290", "unbounded"]),
    ],
)
def test_a_doubtful_value_changes_only_its_own_site(tmp_path, seed, values, row):
    run = known.write(tmp_path, [known.summary])
    change(run.summary, f"protocol == 'epaxos' and site == '{EU}' and seed == '{seed}'", **values)
    with remembering():
        assert sites_section(run).blocks[0].rows[:2] == [[US, "203 / 250", "103 / 150"], row]


def test_a_site_with_an_outage_also_has_its_availability(tmp_path):
    run = known.write(tmp_path, [known.summary])
    change(run.summary, f"protocol == 'epaxos' and site == '{EU}'", in_time_share=0.5)
    assert [row[1:] for row in sites_section(run).blocks[0].rows[2:]] == [["100 %", "50.0 %"]]


def test_a_region_outside_the_scenario_has_its_city(tmp_path):
    others = ["ca-west-1", "dc1"]
    assert [*map(Places(known.write(tmp_path, [known.summary]).recorded, others).city, others)] == ["Calgary", "dc1"]
