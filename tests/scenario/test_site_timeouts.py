"""Election timeouts by site: how they are given, resolved and saved, and what they do."""

import shlex

import pytest

from consensus_bench.contract import Cluster, ConfigError
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.experiments.failover.run import run_failover
from consensus_bench.measure.probes import longer_timers
from consensus_bench.protocols.raft.etcd import EtcdOptions, RaftEtcd
from consensus_bench.report.document.table import cell
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.failover.summary import fault_topic
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.flag_values import option_tables
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml

SITES = ["us-east-1a", "us-east-1b", "us-west-2"]
USUAL, LONG = (1000, 2000), (2500, 5000)


def by_site(**sites):
    return {"sites": {site.replace("_", "-"): {"election_timeout_ms": value} for site, value in sites.items()}}


def scenario(options, protocols=("raft",)):
    return {"sites": SITES, "protocols": list(protocols), "options": options}


def ranges(data):
    return prepare(make_scenario(data)).entries[0].all_options(3).timeout_ranges_ms()


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"raft": by_site(us_west_2=LONG)}, [USUAL, USUAL, LONG]),
        ({"*": by_site(Oregon="2500,5000")}, [USUAL, USUAL, LONG]),
        ({"raft": by_site(us_east_1b=[300, 600], us_east_1=LONG)}, [LONG, (300, 600), USUAL]),
        ({"*": {"election_timeout_ms": LONG}, "raft": by_site(us_west_2=USUAL)}, [LONG, LONG, USUAL]),
        (option_tables(["raft.sites.us-west-2.election_timeout_ms=2500,5000"]), [USUAL, USUAL, LONG]),
        (option_tables(["sites.us-west-2.election_timeout_ms=2500,5000"]), [USUAL, USUAL, LONG]),
    ],
)
def test_each_replica_gets_the_timeout_of_its_site(options, expected):
    assert ranges(scenario(options)) == expected


def test_a_flag_overrides_one_site_of_a_file():
    file = scenario({"raft": by_site(us_west_2=LONG, us_east_1a=LONG)})
    flags = {"options": option_tables(["raft.sites.us-west-2.election_timeout_ms=300,600"])}
    assert ranges(merged(file, flags)) == [LONG, USUAL, (300, 600)]


def test_the_saved_scenario_and_command_name_the_site(tmp_path):
    setup = prepare(make_scenario(scenario({"raft": by_site(us_west_2=LONG)})))
    (path := tmp_path / "saved.toml").write_text(scenario_toml(setup.scenario.identity()))
    assert prepare(load_scenario(path)).entries == setup.entries
    assert "raft.sites.us-west-2.election_timeout_ms=2500,5000" in shlex.split(command_line(setup.scenario))


@pytest.mark.parametrize(
    ("protocol", "options", "cause"),
    [
        ("multi-paxos", by_site(us_west_2=LONG), "no election timeouts by site"),
        ("epaxos", by_site(us_west_2=LONG), "no election timeouts by site"),
        ("raft+groups", by_site(us_west_2=LONG), "no election timeouts by site"),
        ("raft", by_site(eu_west_1=LONG), "no replica is there"),
        ("raft", by_site(us_west_2=LONG, Oregon=USUAL), "given twice"),
        ("raft", by_site(us_west_2="1,2,3"), "LOW,HIGH"),
        ("raft", by_site(us_west_2="1000,inf"), "LOW,HIGH"),
        ("raft", by_site(us_west_2=[50, 100]), "heartbeat_ms"),
        ("raft", {"sites": {"us-west-2": {"heartbeat_ms": 5}}}, "only election_timeout_ms"),
        ("raft", {"sites": {"us-west-2": 5}}, "expected a table"),
        ("raft", {"replica_timeouts_ms": [*LONG]}, "each of the 3 replicas"),
        ("raft", {"replica_timeouts_ms": [*LONG] * 3, **by_site(us_west_2=LONG)}, "cannot be combined"),
    ],
)
def test_what_cannot_be_honoured_is_refused(protocol, options, cause):
    with pytest.raises(ConfigError, match=cause):
        ranges(scenario({"*": options}, [protocol]))


def test_a_lease_is_limited_by_the_shortest_timeout_in_ticks():
    options = EtcdOptions(reads="lease", clock_drift_bound=0, replica_timeouts_ms=(*LONG, *LONG, 1050, 2100))
    replica = RaftEtcd(0, Cluster(3), options)
    assert (replica.election_ns[0], replica.reads.lease_ns) == (2_400_000_000, 900_000_000)


@pytest.mark.parametrize("protocol", ["raft", "raft-etcd", "raft-hashicorp"])
@pytest.mark.parametrize("role", [{}, {"learners": (4,)}, {"witnesses": (4,)}, {"first_members": 3}])
@pytest.mark.parametrize("low_ms", [450, 999, 1099])
def test_no_lease_outlasts_the_promise_of_any_replica(protocol, role, low_ms):
    timeouts = {"replica_timeouts_ms": (*LONG * 4, low_ms, 2 * low_ms)}
    found = find_protocol(protocol)
    options = make_options(found, {"reads": "lease", "clock_drift_bound": 0.0} | timeouts | role, 5)
    replicas = [found(me, Cluster(5), options) for me in range(5)]
    assert {replica.reads.lease_ns for replica in replicas} == {replicas[4].election_ns[0]}


def test_trials_last_as_long_as_the_longest_timeout_needs():
    def duration(options):
        return prepare_failover(scenario({"raft": options})).scenario.duration

    assert duration(by_site(us_west_2=LONG)) == duration({"election_timeout_ms": LONG}) > duration({})


def test_slowed_machines_scale_every_timeout():
    options = EtcdOptions(replica_timeouts_ms=(*USUAL, *USUAL, *LONG))
    assert longer_timers(options, 2)["replica_timeouts_ms"] == [2000, 4000, 2000, 4000, 5000, 10000]


@pytest.mark.slow
@pytest.mark.xslow
def test_failover_counts_the_new_leaders_by_site(tmp_path):
    options = {"far": by_site(us_west_2=[3000, 300_000]), "near": by_site(us_west_2=[300, 600])}
    data = scenario(options, ["far=raft", "near=raft"]) | {"leader": SITES[0], "workload": {"rate": 5}}
    data["options"]["near"]["sites"]["us-east-1b"] = {"election_timeout_ms": [700, 3000]}
    data["options"]["near"] |= {"pre_vote": False, "check_quorum": False}
    run_failover(prepare_failover(data | {"seeds": 2, "duration": 14, "jobs": 1, "out": str(tmp_path)}))
    run = FailoverResults(tmp_path)
    counts = [
        [cell(row, "far"), cell(row, "near")]
        for row in fault_topic(run, "crash-leader").rows
        if row.condition == "new_leader"
    ]
    assert counts == [["2 of 2", "0 of 2"], ["0 of 2", "2 of 2"]]
    far = run.failover[run.failover["protocol"] == "far"]
    assert far["elect_ms"].min() > 2900  # the distant member withholds its vote
