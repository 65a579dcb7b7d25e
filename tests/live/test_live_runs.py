"""Real clusters on loopback. Only lower bounds on times are asserted, so the tests also pass on a busy host."""

import asyncio
import io
import json
import random
import socket
import sys
import threading
import time
from contextlib import closing, nullcontext, suppress
from types import SimpleNamespace

import pytest
from checking_helpers import slow
from live_protocols import Origin, Relay, SingleCopy, Slot
from live_support import live_run, needs_etcd, no_leaks, user_protocol  # noqa: F401

from consensus_bench.contract import Cluster, Command, ConfigError, Options
from consensus_bench.contract.steps import Deliver, Start
from consensus_bench.live import timing
from consensus_bench.live.driver import Driver
from consensus_bench.live.etcd.cluster import EtcdCluster
from consensus_bench.live.etcd.gateway import Gateway
from consensus_bench.live.etcd.timestamps import TimestampedSocket
from consensus_bench.live.replicas import ReplicaCluster
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.live.scenario import prepare_live
from consensus_bench.live.timing import Clock, DelayLine, Delays, Tasks, until
from consensus_bench.live.wire import COORDINATOR, LOOPBACK
from consensus_bench.measure.execution import ANSWERED, LINEARIZABILITY, NO_ERROR
from consensus_bench.measure.metrics.staleness import (
    StalenessSummary,
    staleness_cells,
    staleness_samples,
)
from consensus_bench.simulation.operations import NEVER
from consensus_bench.verification.local_reads import CONSISTENT_PREFIX

MS = 1_000_000
PROTOCOLS = ["multi-paxos", "raft", "epaxos", pytest.param("etcd", marks=needs_etcd)]
SHORT_TIMEOUTS = {"heartbeat_ms": 40, "election_timeout_ms": [300, 600]}


def verdicts(result):
    return {check.property: check.verdict for check in result.checks}


def completed_writes(table):
    return table[table.is_answered & table.is_write]


@pytest.mark.xslow
@pytest.mark.parametrize(
    "protocol",
    ["raft", slow("multi-paxos"), slow("epaxos"), pytest.param("etcd", marks=[needs_etcd, pytest.mark.slow])],
)
def test_writes_are_linearizable_and_take_a_round_trip(protocol, monkeypatch):
    monkeypatch.setenv("ETCD_NAME", "the user's own member")
    result = live_run(protocol, workload={"size": 5000}).measure()
    table = result.operations
    assert set(verdicts(result).values()) == {"holds"}
    writes = completed_writes(table)
    assert (writes.answered_ns - writes.sent_ns).min() >= 20 * MS
    assert (table.result != NEVER).any()
    assert [member for _, member in result.numbers.elections[:1]] == ([] if protocol == "epaxos" else [1])


@pytest.mark.slow
@pytest.mark.xslow
def test_local_reads_are_checked_and_have_a_staleness():
    result = live_run("raft", options={"raft": {"reads": "local"}}, workload={"reads": 0.7}).measure()
    table = result.operations
    assert set(verdicts(result).values()) == {"holds"} and CONSISTENT_PREFIX in verdicts(result)
    staleness = StalenessSummary(*staleness_cells([staleness_samples(table)]).values())
    assert staleness.count == table.is_read.sum()
    assert staleness.max_ms > 0 and staleness.outdated_share > 0


@pytest.mark.slow
@pytest.mark.xslow
@needs_etcd
def test_reads_of_preloaded_records_find_them_in_etcd(monkeypatch):
    found, call = [], Gateway.call

    async def recording(gateway, method, **fields):
        response = await call(gateway, method, **fields)
        if method == "kv/range":
            found.append(len(response.get("kvs", ())))
        return response

    monkeypatch.setattr(Gateway, "call", recording)
    result = live_run("etcd", workload={"preset": "ycsb-b", "records": 300}).measure()
    assert set(verdicts(result).values()) == {"holds"}
    assert set(found) == {1}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_cluster_recovers_from_its_logs(protocol):
    options = SHORT_TIMEOUTS | ({} if protocol == "etcd" else {"snapshot_every": 10})
    result = live_run(protocol, duration=1.5, faults=["crash:all@1+0.1"], options={"*": options}).measure()
    table = result.operations
    assert set(verdicts(result).values()) == {"holds"}
    (crash,) = result.numbers.faults
    assert table.answered_ns.max() > crash.end_ns
    assert protocol == "etcd" or (~table.is_given_up).all()


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", pytest.param("etcd", marks=needs_etcd)])
@pytest.mark.parametrize("fault", ["pause-leader", "deaf-leader"])
def test_another_leader_takes_over(protocol, fault):
    scenario = {"duration": 1.5, "client_timeout_ms": 1000, "options": {"*": SHORT_TIMEOUTS}, "workload": {"reads": 0}}
    run = live_run(protocol, faults=[f"{fault}@0.5"], **scenario)
    result = run.measure()
    table = result.operations
    assert verdicts(result)[LINEARIZABILITY] == "holds"
    elected_ns, leader = run.elections[-1]
    assert elected_ns > run.fault_log[0].start_ns
    assert run.cluster.sites[leader] not in run.fault_log[0].target
    assert table.is_given_up.any() == (protocol == "etcd")
    assert len(set(table.value)) == len(table)


@pytest.mark.parametrize(
    ("kind", "code", "message", "outcome"),
    [
        ("get", 14, "etcdserver: leader changed", "answered"),
        ("put", 14, "etcdserver: leader changed", "left to the client"),
        ("swap", 14, "etcdserver: request timed out", "left to the client"),
        ("get", 2, "raft proposal dropped", "left to the client"),
        ("put", 8, "etcdserver: too many requests", "left to the client"),
        ("put", 8, "etcdserver: mvcc: database space exceeded", "stops the run"),
        ("put", 3, "etcdserver: request is too large", "stops the run"),
    ],
)
def test_an_error_of_etcd_is_handled_by_its_cause(kind, code, message, outcome, monkeypatch):
    replies, responses = [(503, json.dumps({"code": code, "message": message}).encode()), (200, b"{}")], []

    async def exchange(_gateway, _request):
        return replies.pop(0)

    monkeypatch.setattr(Gateway, "_exchange", exchange)
    with Sandbox() as sandbox:
        cluster = EtcdCluster(live_run("raft-etcd").settings, sandbox, None)
        cluster.serving.add(0)
        cluster.on_response = lambda *response: responses.append(response)
        with pytest.raises(ConfigError, match=message) if outcome == "stops the run" else nullcontext():
            asyncio.run(cluster._request(0, Command(0, 1, kind, 1, 1)))
    assert (len(responses), len(replies)) == ((1, 0) if outcome == "answered" else (0, 1))
    assert cluster.errors == ({} if outcome == "stops the run" else {message: 1})


@pytest.mark.slow
@pytest.mark.xslow
def test_user_protocol_survives_a_crash_of_its_only_copy():
    run = live_run(user_protocol("SingleCopy"), faults=["crash:leader@0.2+0.05"], client_sites=["us-east-1a"])
    result = run.measure()
    table = result.operations
    assert set(verdicts(result).values()) == {"holds"}
    assert [fault.target for fault in result.numbers.faults] == ["us-east-1a"]
    assert table.attempts.max() == 2


@pytest.mark.slow
@pytest.mark.xslow
def test_one_way_cut_and_site_crash_affect_only_their_sites():
    faults = ["partition:us-east-1b>us-east-1a@0", "crash-site:us-east-1c@0.5"]
    run = live_run(
        user_protocol("SingleCopy"), faults=faults, duration=1.5, client_timeout_ms=1000, workload={"rate": 60}
    )
    result = run.measure()
    table = result.operations
    assert verdicts(result)[ANSWERED] == "not decided"
    assert set(completed_writes(table).site) == {0, 2}
    assert table.due_ns[table.site == 2].max() < run.fault_log[1].start_ns


@pytest.mark.xslow
@pytest.mark.parametrize(
    ("name", "faults", "violated"),
    [
        ("StaleReads", [], LINEARIZABILITY),
        pytest.param("Raises", [], NO_ERROR, marks=pytest.mark.slow),
        pytest.param("IgnoresLog", ["crash:leader@0.5+0.05"], "agreement", marks=pytest.mark.slow),
    ],
)
def test_broken_protocol_is_caught(name, faults, violated):
    client_sites = ["us-east-1a" if faults else "us-east-1b"]
    result = live_run(user_protocol(name), faults=faults, duration=1, client_sites=client_sites).measure()
    assert verdicts(result)[violated] == "violated"
    assert result.numbers is None


@pytest.mark.slow
@pytest.mark.xslow
def test_value_that_cannot_be_encoded_is_named():
    with pytest.raises(ConfigError, match="list"):
        live_run(user_protocol("PersistsList")).measure()


def test_replica_rejects_connections_without_the_secret():
    replies, responses = [], []

    async def main():
        await cluster.start()
        for hello in (bytes(32) + COORDINATOR.to_bytes(2), b"GET / HTTP/1.1\r\n\r\n", random.Random(1).randbytes(999)):
            reader, writer = await asyncio.open_connection(LOOPBACK, cluster.ports[0])
            with closing(writer), suppress(OSError):
                writer.write(hello)
                writer.write_eof()
                replies.append(await reader.read())
        cluster.on_response = lambda _member, response, _sent_ns: responses.append(response.sequence)
        cluster.submit(0, Command(0, 1, "put", 1, 1))
        await asyncio.wait_for(until(lambda: responses), 60)

    with Sandbox() as sandbox:
        cluster = ReplicaCluster(live_run(user_protocol("SingleCopy")).settings, sandbox)
        cluster.tasks.run(main)
    assert not any(replies)
    assert responses == [1]


def test_responses_wait_for_all_earlier_writes_which_share_an_fsync():
    tasks, disk_ready, batches, sent = Tasks(), threading.Event(), [], []

    def commit(records):
        batches.append(len(records))
        disk_ready.wait(60)

    async def main():
        replica, wal = SingleCopy(0, Cluster(3), Options()), SimpleNamespace(commit=commit)
        driver = Driver(replica, wal, io.BytesIO(), Clock(), random.Random(1), lambda _, m: sent.append(m.sequence))
        tasks.spawn(driver.sync_forever())
        driver.step(Start())
        for sequence in (1, 1, 2, 3):  # the second 1 is a retry, which writes no log record
            driver.step(Deliver(1, Relay(slot=Slot(Command(0, sequence, "put", 1), Origin.PEER), via=frozenset({1}))))
            await until(lambda: batches)
        assert sent == []
        disk_ready.set()
        await asyncio.wait_for(until(lambda: len(sent) == 4), 60)

    tasks.run(main)
    assert (sent, batches) == ([1, 1, 2, 3], [1, 2])


@pytest.mark.skipif(sys.platform != "linux", reason="needs kernel timestamps")
def test_socket_timestamp_is_the_arrival_time_not_the_read_time():
    async def main():
        with socket.create_server((LOOPBACK, 0)) as listener:
            dialed = await TimestampedSocket.dial(listener.getsockname()[1])
            reader, writer = await asyncio.open_connection(sock=dialed)
            with closing(writer), listener.accept()[0] as sender:
                for _ in range(100):  # the kernel enables timestamps asynchronously
                    sent_ns = time.monotonic_ns()
                    sender.send(b"x")
                    time.sleep(0.02)  # a busy event loop
                    read_ns = time.monotonic_ns()
                    assert await reader.read(1) == b"x"
                    if dialed.arrived_ns < read_ns:
                        break
                assert sent_ns <= dialed.arrived_ns < read_ns

    Tasks().run(main)


def test_delay_line_is_bounded_and_keeps_order_when_the_delay_falls():
    async def main():
        clock, arrived = Clock(), []
        line = DelayLine(clock, Delays((20 * MS, 0), MS), lambda item: arrived.append((item, clock.now() >= 20 * MS)))
        line.is_blocked = lambda: True
        line.put("slow", 0, timing.MAX_QUEUE_BYTES)
        line.put("fast", MS)
        assert not line.has_room()
        line.is_blocked = lambda: False
        await until(line.is_empty)
        assert arrived == [("slow", True), ("fast", True)]
        assert line.has_room()

    Tasks().run(main)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("cut", ["us-east-1a>us-east-1b", "us-east-1b>us-east-1a"])
def test_a_short_partition_needs_no_retry(cut):
    faults = [f"partition:{cut}@0.5+0.3"]
    result = live_run("raft", faults=faults, duration=1.0, client_timeout_ms=10_000).measure()
    table = result.operations
    assert set(verdicts(result).values()) == {"holds"}
    assert set(table.attempts) == {1}


@needs_etcd
@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, (False, 0.5)),
        ({"keys": "conflict", "preloaded": True, "swaps": 0.0, "checker_swaps": True}, (False, 0.5)),  # as it is saved
        ({"preset": "ycsb-b"}, (True, 0)),
    ],
)
def test_the_simulation_of_etcd_has_its_responses(given, expected):
    workload = prepare_live({"workload": given}, {"protocols": ["etcd"]}).simulated.workload
    assert (workload.preloaded, workload.swaps) == expected
