"""The options that make Raft and Multi-Paxos behave as etcd does."""

from pathlib import Path

import msgspec
import pandas as pd
import pytest
from paxos_network import put
from raft_network import MS, RaftNetwork

from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import ConfigError
from consensus_bench.protocols.common.ticks import ticked_range
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries
from consensus_bench.protocols.raft.etcd import RaftEtcd
from consensus_bench.report.failover.etcd_differences import etcd_caveats
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario_file import load_scenario

LIKE_ETCD = {"periodic_quorum_check": True, "transfer_on_step_down": False, "tick_timeouts": True}
both_protocols = pytest.mark.parametrize(("protocol", "options"), [(RaftEtcd, {}), (MultiPaxos, LIKE_ETCD)])


def elected(protocol, **options):
    network = RaftNetwork(protocol, 3, 0, **options)
    network.exchange()
    return network


def heartbeats(network, count, among=None):
    for _ in range(count):
        network.fire(0, "heartbeat")
        network.exchange(among)


@both_protocols
@pytest.mark.parametrize(("missed_heartbeats", "leaders"), [(0, [0]), (9, [0]), (10, []), (19, [])])
def test_the_leader_steps_down_only_at_a_periodic_check(protocol, options, missed_heartbeats, leaders):
    network = elected(protocol, **options)
    heartbeats(network, 10)
    heartbeats(network, missed_heartbeats, among=(0,))
    assert network.leaders() == [0]
    network.fire(0, "quorum")
    network.exchange()
    assert network.leaders() == leaders
    assert ("quorum" in network.world.servers[0].timers) == bool(leaders)


@both_protocols
def test_transfer_on_step_down_elects_a_successor_without_a_timeout(protocol, options):
    network = elected(protocol, **options | {"transfer_on_step_down": True})
    heartbeats(network, 10, among=(0,))
    network.fire(0, "quorum")
    network.exchange()
    assert network.leaders() == [1]


@both_protocols
@pytest.mark.parametrize(("heartbeat_ms", "low_ms"), [(100, 900), (500, 800)])
def test_timeouts_expire_one_tick_early(protocol, options, heartbeat_ms, low_ms):
    replica = elected(protocol, **options, heartbeat_ms=heartbeat_ms).replica(1)
    assert replica.election_ns == (low_ms * MS, (low_ms + 1000) * MS)


@both_protocols
def test_an_election_timeout_that_can_expire_between_heartbeats_is_rejected(protocol, options):
    assert elected(protocol, **options, heartbeat_ms=799).leaders() == [0]
    with pytest.raises(ConfigError, match="heartbeat_ms"):
        elected(protocol, **options, heartbeat_ms=800)


@both_protocols
@pytest.mark.parametrize(("whole", "range_ms", "ticks"), [(True, (1500, 3300), 6), (False, (1700, 3700), 7)])
def test_timeouts_are_rounded_down_to_whole_ticks(protocol, options, whole, range_ms, ticks):
    timing = {"heartbeat_ms": 300, "election_timeout_ms": (2000, 4000), "whole_ticks": whole}
    replica = elected(protocol, **options, **timing).replica(1)
    assert replica.election_ns == (range_ms[0] * MS, range_ms[1] * MS)
    assert replica.transfer.election_timeout_heartbeats == ticks
    assert ticked_range((2000, 4000), 300, whole_ticks=True) == (1500, 3300)
    assert ticked_range((2000, 4000), 300) == (1700, 3700)


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
@pytest.mark.parametrize(("broadcast", "messages", "executed"), [(False, 4, [1, 0, 0]), (True, 8, [1, 1, 1])])
def test_broadcasting_the_commit_index_doubles_the_messages(protocol, broadcast, messages, executed):
    network, count = elected(protocol, broadcast_commit=broadcast), 0
    network.submit(0, put(1))
    while network.world.in_flight:
        source, to, message = network.world.in_flight[0]
        count += source != to
        network.deliver(source, to, type(message))
    assert count == messages
    assert [network.replica(me).sessions.executed(put(1)) for me in range(3)] == executed


def test_a_follower_that_catches_up_is_told_the_commit_index():
    network = elected(RaftEtcd)
    assert [network.replica(me).commit_index for me in range(3)] == [1, 1, 1]


def test_the_lease_ends_before_the_shortened_election_timeout():
    replica = elected(RaftEtcd, reads="lease", clock_drift_bound=0.125).replica(0)
    assert (replica.reads.lease_ns, replica.election_ns[0]) == (800 * MS, 900 * MS)


@pytest.mark.parametrize(("protocol", "entries"), [(Raft, 3), (RaftEtcd, 1)])
def test_only_etcd_withholds_queued_writes_from_the_first_probe(protocol, entries):
    network = RaftNetwork(protocol, 3, 0)
    network.submit(0, put(1), put(2))
    network.exchange(keep=AppendEntries)
    assert [len(message.entries) for _, to, message in network.in_flight(AppendEntries) if to == 1] == [entries]
    network.exchange()
    assert network.responses == [(0, put(1)), (0, put(2))]


def test_entries_beyond_max_inflight_share_the_next_message():
    network = elected(Raft, max_inflight=2)

    def sizes():
        return [len(message.entries) for _, to, message in network.in_flight(AppendEntries) if to == 1]

    network.submit(0, *map(put, range(1, 8)))
    assert sizes() == [1, 1]
    network.deliver(0, 1, AppendEntries)
    network.deliver(1, 0, Appended)
    network.submit(0, put(8))
    assert sizes() == [1, 5]
    network.exchange()
    assert network.responses == [(0, put(sequence)) for sequence in range(1, 9)]


def test_replication_resumes_after_all_messages_in_flight_are_lost():
    network = elected(Raft, max_inflight=1)
    network.submit(0, put(1), put(2))
    network.exchange(among=(0,))
    for _ in range(2):
        network.fire(0, "retry")
    network.exchange()
    assert (len(network.responses), network.replica(0).replicating) == (2, (1, 2))


@pytest.mark.parametrize("successor", [1, 2])
@pytest.mark.parametrize(("protocol", "completes"), [(Raft, True), (RaftEtcd, False)])
def test_a_request_forwarded_to_a_dead_leader_needs_a_client_retry_only_in_etcd_mode(protocol, completes, successor):
    network = elected(protocol)
    network.submit(1, put(1))
    network.exchange(among=(1, 2))
    network.elect(successor, among=(1, 2))
    assert bool(network.responses) == completes
    network.submit(1, put(1))
    network.exchange(among=(1, 2))
    assert network.responses[-1][1] == put(1)


def test_negative_max_inflight_is_rejected():
    with pytest.raises(ConfigError, match="max_inflight"):
        elected(Raft, max_inflight=-1)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "extra"), [("raft", {"max_inflight": 1, "snapshot_every": 3}), ("multi-paxos", {})])
def test_random_schedules_with_etcd_options(name, extra):
    """``run_seeds`` raises on a violation."""
    run_seeds(name, range(15), size=3, settings=LIKE_ETCD | extra)


@pytest.mark.parametrize(
    ("kind", "elect_ms", "warned"),
    [("partition", 5.0, ["a"]), ("partition", None, []), ("crash", 5.0, []), ("stalling-disk", 5.0, ["a, b"])],
)
def test_failover_reports_name_the_protocols_that_differ_from_etcd(kind, elect_ms, warned):
    options = {"a": {"check_quorum": True}, "b": {"check_quorum": True, **LIKE_ETCD}, "leaderless": {}}
    rows = pd.DataFrame({"protocol": list(options), "fault": "f", "kind": kind, "elect_ms": elect_ms})
    assert [line.partition(":")[0] for line in etcd_caveats(options, rows, rows)] == warned


def test_failover_reports_mention_resubmitted_requests():
    options = {"a": {"resubmit_requests": True}, "b": {"resubmit_requests": False}}
    rows = pd.DataFrame({"protocol": list(options), "fault": "f", "kind": "crash", "elect_ms": 5.0})
    assert [line.partition(":")[0] for line in etcd_caveats(options, rows, rows)] == ["a", "b"]


ADDED = ("follower_reads", "one_read_batch", "broadcast_commit", "whole_ticks")


@pytest.mark.parametrize(
    ("text", "enabled"),
    [
        ("version = 3\n[defaults.e]\nmax_inflight = 512", ()),
        ("version = 3", ()),
        ("version = 3\n[options.e]\nwhole_ticks = true\n[defaults.e]\nmax_inflight = 512", ("whole_ticks",)),
        ("version = 4", ADDED),
    ],
)
def test_earlier_scenarios_keep_their_behaviour(text, enabled, tmp_path):
    (path := tmp_path / "old.toml").write_text(f'protocols = ["e=raft-etcd"]\n{text}\n')
    [entry] = prepare(load_scenario(path)).entries
    assert tuple(name for name in ADDED if getattr(entry.all_options(3), name)) == enabled


STALL_OPTIONS = ("timeout_per_term", "sync_blocks_leader", "sync_blocks_follower")


@pytest.mark.parametrize(
    ("text", "enabled"),
    [("version = 3", False), ("version = 5", False), ("version = 5\n[defaults.e]", False), ("version = 6", True)],
)
@pytest.mark.parametrize("label", ["e", "raft-etcd"])
def test_earlier_scenarios_keep_their_reaction_to_stalls(text, enabled, label, tmp_path):
    (path := tmp_path / "old.toml").write_text(
        f'protocols = ["{label}=raft-etcd"]\n{text}\n'.replace(".e]", f".{label}]")
    )
    [entry] = prepare(load_scenario(path)).entries
    assert [getattr(entry.all_options(3), name) for name in STALL_OPTIONS] == [enabled] * 3
    assert entry.all_options(3).whole_ticks == text.startswith(("version = 5", "version = 6"))


def test_earlier_traces_keep_their_behaviour(tmp_path):
    stored = read_trace(Path(__file__).parents[2] / "mutants/executions/raft-VotesForAnyLog.json")
    write_trace(tmp_path / "old.json", msgspec.structs.replace(stored, protocol="raft-etcd"))
    options = read_trace(tmp_path / "old.json").options
    assert [options[name] for name in (*ADDED, *STALL_OPTIONS)] == [False] * 7
