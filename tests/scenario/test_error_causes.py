"""An error names what the user must change."""

import pytest

from consensus_bench import ConfigError
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ({"set": "route=leader"}, "use --route leader"),
        ({"set": "client-timeout=50"}, "use --client-timeout 50"),
        ({"set": "clients=5"}, "use --clients 5"),
        ({"set": "records=5"}, "'workload.records'"),
        ({"set": "swarm=false"}, "'nemesis.swarm'"),
        ({"set": "toq=true", "protocols": "raft"}, "belongs to epaxos"),
        ({"set": "profile.Tokyo.fsync_ms=5"}, "'profile.sites.Tokyo.fsync_ms'"),
        ({"set": "profile.site.Tokyo.send_us=5"}, "'profile.sites.Tokyo.send_us'"),
        ({"profile": {"Tokyo": {"fsync_ms": 5}}}, "'profile.sites.Tokyo.fsync_ms'"),
        ({"profile": {"fsync_percentiles_ms": {"p50": "3ms", "p99": "12 MB"}}}, "p99 = '12 MB': must be a time"),
        ({"set": "profile.send_us=3%"}, "a bare number is in us"),
        ({"profile": {"sites": {"Tokyo": {"fsync_ms": 9}, "ap-northeast-1": {"fsync_ms": 2}}}}, "is given twice"),
        ({"workload": "hotspot", "records": 3}, "workload.hot_keys"),
    ],
)
def test_the_cause_is_named(given, cause):
    with pytest.raises(ConfigError, match=cause):
        prepare(make_scenario(given))


def test_two_names_of_a_site_may_set_different_keys():
    sites = {"Tokyo": {"fsync_ms": 9}, "ap-northeast-1": {"send_us": 2}}
    machine = prepare(make_scenario({"profile": {"sites": sites}})).profile.at("ap-northeast-1")
    assert (machine.fsync_ms, machine.send_us) == (9, 2)


@pytest.mark.parametrize("workload", ["uniform", "zipf", "ycsb-a"])
def test_few_records_need_no_smaller_hotspot(workload):
    assert make_scenario({"workload": workload, "records": 3}).workload.records == 3


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (b"#!/bin/sh\r\n", "interpreter.*CRLF"),
        (b"#!/no/such/shell\n", "'/no/such/shell', is missing$"),
        (b"ls\n", "#!"),
    ],
)
def test_a_host_script_that_cannot_start(text, cause, tmp_path):
    script = tmp_path / "script"
    script.write_bytes(text)
    script.chmod(0o755)
    with pytest.raises(ConfigError, match=cause):
        prepare(make_scenario({"protocols": f"mine=exec:{script}"}))
