"""Short runs in which many features meet, so that nobody can work out their numbers. All of them are pinned.

A pin shows a change, not an error. The answers that can be worked out are in test_setting_effects.py.
"""

from pathlib import Path

import numpy as np
import pytest
from four_sites import setup_with
from msgspec.structs import replace
from pinned_values import as_lines, digest

from consensus_bench.measure.run import LeadIn
from consensus_bench.measure.simulate import simulate
from consensus_bench.scenario.run_list import plan
from consensus_bench.simulation.calls import RecordedWorld
from consensus_bench.simulation.operations import COLUMNS
from consensus_bench.simulation.recorder import Recorder
from consensus_bench.simulation.world import World

MS = 1_000_000
SWIFT = f"{Path(__file__).parents[2] / 'docs' / 'examples' / 'swift_raft.py'}:SwiftRaft"
STEER = f"{Path(__file__).with_name('steering.py')}:steer"
COSTS = {
    "receive_us": 110, "send_us": 30, "execute_us": 70, "request_us": 50, "batch_us": 20, "byte_ns": 13,
    "dependency_us": 17, "conflict_us": 90, "bandwidth_mbps": 90, "link_mbps": 40, "disk_mbps": 60, "fsync_ms": 2,
    "fsync_cv": 0.5, "tcp_window_kb": 300, "backlog_ms": 20,
}  # fmt: skip
MIXED = {
    "sites": "A:2,B,C,D", "client_sites": "A,C,D", "jitter": "lognormal:0.1", "profile": COSTS, "duration": 2,
    "clients": 2, "think_ms": 20, "conflict": 30, "reads": 0.4, "swaps": 0.2, "size": 700,
    "heartbeat": 60, "election_timeout": "250,400", "client_timeout": 300,
}  # fmt: skip
THREE = {"sites": "A,C,B", "client_sites": "A,B"}
WRITES = {"reads": 0, "swaps": 0}
PATIENT = {"heartbeat": 200, "election_timeout": "3000,4000", "client_timeout": 10_000}
GROUPS = {"protocols": "raft+groups", "groups": 3, "heartbeat": 100, "election_timeout": "300,450"}
SNAPSHOTS = {**THREE, "keys": "uniform", "records": 30, "size": 20_000, "state_size": 0, "set": ["snapshot_every=8"]}


def costs(**changes):
    return {"profile": COSTS | changes}


# fmt: off
RUNS = {
    "relayed-reads": {"read_by": "index", "preloaded": True, "keys": "scrambled", "records": 40},
    "leases-by-leader": {"read_by": "lease", "route": "leader", "fault": "crash:leader@0.6+0.7,connections=close"},
    "local-reads-by-leader": {"read_by": "local", "route": "leader", "fault": "pause:leader@0.6+0.6"},
    "quorum-reads-direct": {"protocols": "multi-paxos", "read_by": "quorum", "route": "direct",
                            "fault": "partition:leader|replicas@0.7+0.25"},
    "epaxos-crash-site": {"protocols": "epaxos", "read_by": "quorum", "fault": "crash-site:D@0.6+0.6"},
    "epaxos-open-loop": {"protocols": "epaxos", "rate": 80, "keys": "latest", "records": 20, "set": ["batch_size=5"]},
    "counted-replies": {"protocols": SWIFT, **THREE, "fault": ["crash:C@0.5+0.4", "slow-link:A>B@1,delay=9ms"]},
    "roles": {"witnesses": "B", "learners": "C", "leader": "best", "preferred_leaders": "D,A",
              "fault": "crash:leader@0.5+0.5"},
    "etcd-stalls": {"protocols": "raft-etcd", **THREE, "read_by": "index",
                    "fault": ["stalling-disk:leader@0.5+0.6", "slow-fsync:B@1.3+0.4,factor=20,delay=150ms"]},
    "full-cpu": {**THREE, **PATIENT, "rate": 260, "duration": 1, **costs(receive_us=1500, execute_us=900)},
    "full-nic": {**THREE, **PATIENT, **WRITES, "rate": 120, "duration": 1.2, "size": 9000, **costs(bandwidth_mbps=12),
                 "set": ["batch_size=8"]},
    "full-disk": {**THREE, **PATIENT, **WRITES, "protocols": "multi-paxos", "rate": 100, "duration": 1.2, "size": 9000,
                  **costs(disk_mbps=5)},
    "lagging-window": {**THREE, **PATIENT, **WRITES, "rate": 70, "size": 6000, **costs(tcp_window_kb=18)},
    "lagging-disk": {**THREE, **PATIENT, **WRITES, "rate": 60, "size": 6000, **costs(**{"sites.C.disk_mbps": 1.2})},
    "lagging-epaxos": {**THREE, **PATIENT, **WRITES, "protocols": "epaxos", "rate": 60, "size": 9000,
                       **costs(link_mbps=1.5, tcp_window_kb=0)},
    "unreachable-peer": {**THREE, **WRITES, "rate": 50, "size": 6000, **costs(tcp_window_kb=40),
                         "fault": "partition:C@0.4+0.9"},
    "snapshot": {**SNAPSHOTS, "fault": ["crash:C@0.3+0.8", "pause:C@1.3+0.1"]},
    "snapshot-local-reads": {**SNAPSHOTS, "protocols": "multi-paxos", "read_by": "local", "client_sites": "A,C",
                             "fault": "crash:C@0.3+0.8,disk=lose"},
    "bad-links": {"fault": ["lossy-link:A|D@0.3+1,rate=0.2", "duplicating-link:all@0.4+0.5,delay=30ms",
                            "reordering-link:C@0.6+0.6,rate=0.3,delay=40ms", "dropping-link:any 2@1+0.5"]},
    "cut-links": {"fault": ["flapping:leader|clients@0.3+0.7,period=0.2s", "swizzle:any 3@0.9+0.6",
                            "partition:minority@1.6+0.2"]},
    "lossy-crash": {**THREE, "fault": ["lossy-link:all@0.2,rate=0.15", "crash:B@0.8+0.2", "partition:C@1.3+0.3"]},
    "bad-machines": {"read_by": "lease", "fault": [
        "slow-cpu:leader@0.3+0.6,factor=7,delay=1ms", "slow-cpu:leader@0.5+0.6,factor=2", "clock-skew:D@0.2+1",
        "clock-drift:followers@0.4+0.8,ppm=-9000", "pause:follower@0.5+0.1,every=0.4,times=3"]},
    "bad-disks": {**THREE, "fault": [
        "torn-crash:B@0.3+0.2", "failing-fsync:C@0.6+0.2", "lying-fsync:B@0.9+0.1", "misdirected-write:C@1",
        "corrupt-record:C@1.2,records=2,which=newest", "crash:C,when=corrupt-record ends,after=50ms,duration=0.1"]},
    "admin-commands": {"fault": ["hand-over:leader@0.4,to=D", "change-members:leader@1,members=A+D", "hand-over:C@1.5",
                                 "pause:leader,when=leader elected,after=0.1,duration=50ms,times=2"]},
    "nemesis": {**THREE, "nemesis": {"start": 0.3, "gap": 0.08, "duration": "0.05,0.3", "swarm": False}},
    "stranded-clients": {**THREE, "duration": 3, "fault": "partition:B|replicas@0.4"},
    "groups-at-home": {**GROUPS, "leaders": "home", "locality": 80, "route": "leader", "keys": "zipf", "records": 50,
                       "set": ["group_size=3"], "fault": "crash:D@0.5+0.8"},
    "groups-coalesced": {**GROUPS, **THREE, "read_by": "local", "set": ["coalesce=true", "snapshot_every=5"],
                         "fault": ["crash:C@0.3+0.5,disk=lose", "hand-over:A@1.4"]},
    "steered-closed-loop": {**THREE, **GROUPS, "groups": 2, "process": STEER},
    "steered-open-loop": {**THREE, "rate": 50, "process": STEER},
    "backlog-at-election": {**THREE, **WRITES, "rate": 40, "size": 8000, "client_timeout": 5000,
                            **costs(bandwidth_mbps=9), "fault": "crash:leader@0.5+0.9,connections=close"},
    "catch-up": {**THREE, **PATIENT, **WRITES, "rate": 30, "size": 9000, "duration": 3, **costs(link_mbps=2.6),
                 "fault": "crash:C@0.1+1.5"},
    "replies-pile-up": {**THREE, **PATIENT, **WRITES, "client_sites": "A", "rate": 60, "duration": 2.5,
                        **costs(**{"sites.B.link_mbps": 0.025, "sites.C.link_mbps": 0.02})},
    "huge-values": {**THREE, **PATIENT, **WRITES, "rate": 6, "size": 200_000, "duration": 3, **costs(tcp_window_kb=60)},
    "impatient-clients": {**THREE, "protocols": "multi-paxos", "client_timeout": 60, "read_by": "local",
                          "route": "leader", "fault": ["crash:B@0.4+0.4", "pause:A@1.1+0.15"]},
    "groups-stranded": {**GROUPS, **THREE, "duration": 2.5, "fault": "partition:B|replicas@0.4"},
}
# fmt: on


def planned(changes):
    return plan(setup_with(**MIXED | changes))[0]


def pinned(run):
    result = simulate(run)
    table = result.operations
    checks = {check.property: f"{check.verdict} ({check.checked})" for check in result.checks}
    numbers = result.numbers
    latencies = {"commit": numbers.commit, "execute": numbers.execute, **numbers.by_kind}
    assert not table.has_failed.any()
    values = {"operations": digest(np.delete(table.array, COLUMNS.index("failed_ns"), axis=1)), "checks": checks}
    values["mean_ms"] = {name: each.mean_ms for name, each in latencies.items()}
    return as_lines(values) + as_lines(replace(numbers, commit=None, execute=None, by_kind={}))


@pytest.mark.parametrize("name", RUNS)
def test_a_run(name, golden):
    golden(f"runs/{name}.txt", pinned(planned(RUNS[name])))


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        ("crash", {"fault": "crash:leader@0.5"}),
        ("crash-in-groups", {**GROUPS, "fault": "crash:leader@0.5"}),
        ("gray-failure", {"fault": "mute-leader@0.5", "client_timeout": 1200}),
    ],
)
def test_a_run_that_ends_after_the_recovery(name, changes, golden):
    setup = setup_with(**MIXED | {**THREE, "clients": 1, "think_ms": 80, "duration": 9, **changes})
    settle_s = 1.5 if "client_timeout" in changes else 0.3  # a retry is late, so a timely response must follow
    trial = replace(plan(setup)[0], purpose="trial", settle_s=settle_s, sites=setup.client_sites, replicas=setup.sites)
    golden(f"runs/recovered-{name}.txt", pinned(trial))


def test_a_run_that_is_led_into_its_load(golden):
    run = planned({**THREE, "client_sites": "A,B,D", "rate": 80, "warmup": 1, "fault": "slow-cpu:C@0,factor=30"})
    golden("runs/lead-in.txt", pinned(replace(run, purpose="capacity", lead_in=LeadIn(20, 0.8, silent=(1,)))))


CRASH = {**THREE, "clients": 1, "duration": 1, "fault": "crash:B@0.4+0.3,connections=close"}


def test_the_messages_that_a_recorder_sees(golden):
    world = World(planned(CRASH).settings)
    recorder = Recorder(world)
    world.run()
    world.close()
    lost = [each for each in recorder.messages if each.lost]
    golden("runs/recorder.txt", as_lines({"all": digest(recorder.messages), "lost": lost}))


@pytest.mark.interpreted
@pytest.mark.parametrize(("name", "protocol"), [("raft", "raft"), ("swift", SWIFT)], ids=["raft", "swift"])
def test_the_calls_that_a_rerun_records(name, protocol, golden):
    world = RecordedWorld(planned({**CRASH, "protocols": protocol}).settings, since_ns=400 * MS)
    world.run_until(900 * MS)
    world.close()
    assert (world.calls[0].at_ns, world.calls[0].kind) == (400 * MS, "crash")  # the first instant counts

    calls = [
        (c.number, c.at_ns, c.done_ns, c.replica, c.kind, c.parent and c.parent.number, len(c.sent), len(c.executed))
        for c in world.calls
    ]
    messages = [
        (m.source, m.to, m.kind, m.leave_ns, m.arrive_ns, m.has_left, m.is_response, m.is_reply, bool(m.handled))
        for m in world.messages
    ]
    values = {"calls": (digest(calls), *calls[:6]), "messages": (digest(messages), *messages[:6])}
    golden(f"runs/calls-{name}.txt", as_lines(values))
