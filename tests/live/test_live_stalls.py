"""Disk stalls and timeouts by site in a live etcd."""

import platform

import pytest
from live_support import ZONES, live_run, needs_etcd, no_leaks  # noqa: F401

from consensus_bench.contract import ConfigError
from consensus_bench.live.etcd import disk
from consensus_bench.live.etcd.binary import find_etcd, option_flags
from consensus_bench.live.scenario import prepare_live

STALL = {"faults": ["disk-stall-leader"]}
TIMEOUTS = {"*": {"heartbeat_ms": 50, "election_timeout_ms": [500, 1000]}}


@pytest.fixture
def can_stall():
    try:
        disk.check_can_stall(find_etcd())
    except ConfigError as error:
        pytest.skip(str(error))


@pytest.mark.slow
@pytest.mark.xslow
@needs_etcd
@pytest.mark.usefixtures("can_stall")
def test_a_leader_whose_disk_never_recovers_is_replaced():
    run = live_run("etcd", faults=["stalling-disk:leader@0.3"], duration=3, options=TIMEOUTS, client_timeout_ms=500)
    result = run.measure()
    assert not result.violated
    assert [(entry.kind, entry.target) for entry in run.fault_log] == [("stalling-disk", "us-east-1b")]
    assert run.elections[0][1] == 1 and run.elections[-1][1] != 1


@pytest.mark.slow
@pytest.mark.xslow
@needs_etcd
@pytest.mark.usefixtures("can_stall")
def test_no_write_completes_while_all_disks_stall_even_across_a_restart():
    faults = ["stalling-disk:all@0.3+1.5", "crash:us-east-1a@0.5+0.3"]
    run = live_run(
        "etcd", faults=faults, duration=4, options=TIMEOUTS, client_timeout_ms=500, workload={"reads": 0, "rate": 10}
    )
    result = run.measure()
    table = result.operations
    stall = run.fault_log[0]
    answered = table.answered_ns[table.due_ns > stall.start_ns]
    assert not result.violated and (answered > stall.end_ns).any()
    assert not ((answered > stall.start_ns) & (answered < stall.end_ns)).any()


def test_only_etcd_has_a_disk_that_stalls():
    with pytest.raises(ConfigError, match="--protocols etcd"):
        prepare_live(ZONES | {"protocols": ["raft"]}, STALL)


@needs_etcd
@pytest.mark.parametrize(("name", "value"), [("system", "Darwin"), ("machine", "riscv64"), ("release", "5.4.0-1")])
def test_other_hosts_refuse_a_stall_before_any_run(name, value, monkeypatch):
    monkeypatch.setattr(platform, name, lambda: value)
    with pytest.raises(ConfigError, match=r"Linux 5\.5"):
        prepare_live(ZONES | {"protocols": ["etcd"]}, STALL)


@needs_etcd
@pytest.mark.usefixtures("can_stall")
def test_a_host_that_refuses_the_filter_is_reported(monkeypatch):
    monkeypatch.setattr(disk, "filtered", lambda *_: ["sh", "-c", "echo seccomp: Operation not permitted >&2; exit 1"])
    with pytest.raises(ConfigError, match="Operation not permitted"):
        prepare_live(ZONES | {"protocols": ["etcd"]}, STALL)


@needs_etcd
def test_each_member_gets_the_timeout_of_its_site():
    def timeouts(of_site):
        options = {"raft": {"sites": {"us-east-1c": {"election_timeout_ms": of_site}}}}
        live = prepare_live(ZONES | {"protocols": ["raft"], "options": options}, {"protocols": ["etcd"]})
        [entry] = live.simulated.entries
        return [option_flags(entry.options, 3, member)["election-timeout"] for member in range(3)]

    assert timeouts([2001, 4002]) == [1000, 1000, 2001]
    with pytest.raises(ConfigError, match="from T to 2T"):
        timeouts([2000, 3000])
