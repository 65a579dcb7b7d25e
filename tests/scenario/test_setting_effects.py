"""Each setting has its exact effect. Every expected value is worked out by hand, for the cluster of four_sites.py.

A row names the setting, gives it in a scenario that isolates it, and says what to measure and what that must be. A new
setting, workload key, profile key or kind of fault needs a row, or an entry in ``NO_NUMBER`` or ``TESTED_IN``.
"""

import math
from collections import Counter
from functools import cache
from itertools import islice
from pathlib import Path
from statistics import fmean, median, pstdev

import pytest
from four_sites import TABLE, data_with, ranked_plan, setup_with
from pytest import approx

from consensus_bench.experiments.elections.run import elect_ns
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.measure.operations import operations_of
from consensus_bench.measure.trial import run_trial
from consensus_bench.planner.settings import Planning
from consensus_bench.scenario import election_setup
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover, prepare_failover
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from consensus_bench.simulation.faults.kinds import KINDS
from consensus_bench.simulation.faults.nemesis import Nemesis
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World

MS = 1_000_000
DRAWS = 3000
EPAXOS = {"protocols": "epaxos"}
FROM_D_TO_B = {"client_sites": "D", "leader": "B"}
GROUPS = {"protocols": "raft+groups"}
LEASE_READS = {"read_percent": 100, "read_by": "lease"}
ALL_AT_ONCE = {"clients": 50, "think_ms": 0}
TEN_KB = {"size": 10_000}  # 10 ms at 8 Mbit/s. The headers add about 0.1 ms to each message.
QUIET = {"heartbeat": 5000, "election_timeout": "20000,30000"}


# What a row of a comparison can measure.


def runs(changes):
    return with_sweeps(setup_with(**changes))


def fresh(changes):
    return World(runs(changes)[0].settings)


def finished(changes):
    world = fresh(changes)
    world.run()
    world.close()
    return world


def latencies_ms(world):
    operations = operations_of(world)
    is_measured = operations.due_ns >= world.warmup_ns
    return (operations.latency_ns[is_measured] / MS).tolist()


def latency(changes):
    return median(latencies_ms(finished(changes)))


def last_lost_s(changes):
    operations = operations_of(finished(changes))
    return operations.due_ns[operations.attempts > 1].max() / 1e9


def longest(changes):
    return max(latencies_ms(finished(changes)))


def time_to_fail(changes):
    operations = operations_of(finished(changes))
    return fmean(operations.failed_ns - operations.due_ns) / MS


def rate(changes):
    world = finished(changes)
    return len(latencies_ms(world)) / (world.settings.duration_s - world.settings.warmup_s)


def cpu_ms_per_write(changes):
    """At A, C and B, apart from messages."""
    world = finished(changes)
    return [machine.context.execution_ns / MS / len(world.operations) for machine in world.machines]


def admitted_of_a_burst(changes):
    world = fresh(changes)
    world.start_processes()
    world.env.run(until=1000 * MS)
    before = world.machines[0].counters().received
    world.write_once(list(range(100)))
    world.env.run(until=1000 * MS + 1)
    world.close()
    return world.machines[0].counters().received - before


def fsyncs_ms(changes):
    draw = fresh(changes).fsync_times(0)
    return sorted(draw() / MS for _ in range(DRAWS))


def mean_and_cv(values):
    return fmean(values), pstdev(values) / fmean(values)


def delays_to_b_ms(changes):
    delays = fresh(changes).machines[0].links[2].delays
    return [delays[tick] / MS for tick in range(512)]


def first_election_ms(changes):
    return finished(changes).elections[0][0] / MS


def homes(changes):
    return fresh(changes).groups.layout.homes


def operations(changes, count=DRAWS):
    return list(islice(fresh(changes).population.clients[0].stream, count))


def share_of(is_counted):
    return lambda changes: fmean(is_counted(kind, key) for kind, key, *_ in operations(changes))


def keys(changes):
    return [key for _, key, *_ in operations(changes)]


def planned(purpose, *names):
    """The seed, the level or a value of the settings, for each run of one purpose."""

    def values(changes):
        own = [run for run in runs(changes) if run.purpose == purpose]
        return [getattr(run if hasattr(run, name) else run.settings, name) for run in own for name in names]

    return values


def nemesis_faults(changes):
    settings = runs({"duration": 200, **changes})[0].settings
    return settings.nemesis.draw(settings.seed, ["A", "C", "B"], settings.duration_s)


def spans_s(changes):
    faults = nemesis_faults(changes)
    return [(each.time_ns("at") / 1e9, (each.time_ns("at") + each.time_ns("duration")) / 1e9) for each in faults]


def most_at_once(changes):
    spans = spans_s(changes)
    return max(sum(start <= at < end for start, end in spans) for at, _ in spans)


def clock_error_ms(changes):
    return (finished(changes).machines[0].clock.read(1000 * MS) - 1000 * MS) / MS


def arrivals_per_message(changes):
    """Of the messages from A to B."""
    world = fresh(changes)
    counts = Counter()
    link = world.machines[0].links[2]
    cross = link.callback
    link.callback = lambda event: (counts.update(["sent"]), cross(event))
    world.injector.faulty_links[2].listen(lambda _: counts.update(["arrived"]))
    world.run()
    world.close()
    return counts["arrived"] / counts["sent"]


def nemesis(**table):
    return {"nemesis": {"kinds": ["slow-link"], "swarm": False, **table}}


# fmt: off
COMPARE = [
    ("topology", {}, latency, 40),
    ("table", {"table": {"latency": "one-way"}}, latency, 2 * 40),
    ("table_latency", {"table_latency": "one-way"}, latency, 2 * 40),
    ("table_unit", {"table_unit": "us"}, latency, 40 / 1000),
    ("sites", {"sites": "A,C,D"}, latency, 20),
    ("client_sites", {"client_sites": "C"}, latency, 70 + 40),
    ("client_sites", {"client_sites": "B=9,A=1", "leader": "best"}, lambda c: fresh(c).settings.first_leader, 2),
    ("witnesses", {"client_sites": "B", "leader": "C", "witnesses": "B"}, latency, 40 + 70 + 70),  # through A
    ("learners", {"sites": "A,C,B,D", "learners": "D"}, latency, 40),  # D is nearer, but has no vote
    ("preferred_leaders", {"leader": "best", "preferred_leaders": "C"}, latency, 70 + 70),
    ("leader", {"leader": "B"}, latency, 40 + 40),
    ("route", {**FROM_D_TO_B, "route": "nearest"}, latency, 20 + 40 + 40),
    ("route", {**FROM_D_TO_B, "route": "leader"}, latency, 50 + 40),
    ("route", {**FROM_D_TO_B, "route": "direct"}, latency, 20 / 2 + 40 / 2 + 40 + 50 / 2),
    ("protocols", {**EPAXOS, "client_sites": "C"}, latency, 70),
    ("jitter", {"jitter": "lognormal:0.2"}, lambda c: mean_and_cv(delays_to_b_ms(c)), approx((20, 0.2), rel=0.15)),
    ("seeds", {"runs": 3}, planned("main", "seed"), [1, 2, 3]),
    ("seed", {"runs": 2, "seed": 7}, planned("main", "seed"), [7, 8]),
    ("duration", {"duration": 3.1}, lambda c: len(latencies_ms(finished(c))), (3100 - 300) / 140),
    ("warmup", {"warmup": 0.8}, lambda c: len(latencies_ms(finished(c))), (1500 - 800) / 140),
    ("client_timeout_ms", {"client_timeout": 250, "client_sites": "B", "fault": "crash:B@0", "warmup": 0}, longest,
     250 + 40 + 70),
    ("retries", {"retries": 2, "client_timeout": 100, "fault": "crash:all@0"}, time_to_fail, 3 * 100),
    ("retry_backoff_ms", {"backoff": 1000, "retries": 2, "client_timeout": 100, "fault": "crash:all@0", "rate": 500},
     lambda c: round(time_to_fail(c), -2), 3 * 100 + 1000 + 2000),
    ("drop_after_ms", {"drop_after": 1000, "route": "any", "client_timeout": 300, "fault": "crash:C@0.4", "rate": 200,
     "duration": 2}, last_lost_s, approx(0.4 - (0.035 + 0.070 + 0.040) + 1, abs=0.05)),  # after its last response
    ("local_rtt_ms", {"local_rtt": 10}, latency, 40 + 10),
    ("local_rtt_ms", {"local_rtt": 10, "client_sites": "D"}, latency, 20 + 40),  # no replica is local
    ("zone_rtt_ms", {"sites": "A:2,B", "zone_rtt": 3}, latency, 3),
    ("load_rates", {"load_rates": "10,30"}, lambda c: [run.settings.workload.rate for run in runs(c)], [0, 10, 30]),
    ("load_duration", {"load_rates": "10", "load_duration": 7}, planned("load", "duration_s"), [7]),
    ("conflict_levels", {"conflict_levels": "5,50"}, lambda c: [r.settings.workload.conflict for r in runs(c)],
     [0, 5, 50]),
    ("conflict_duration", {"conflict_levels": "5", "conflict_duration": 30}, planned("conflict", "duration_s"), [30]),
    ("conflict_duration", {"conflict_levels": "auto", "conflict_duration": 30.5}, planned("conflict", "duration_s"),
     [0.5 + 30 / 3] * 6),
    ("conflict_duration", {"conflict_levels": "auto"}, planned("conflict", "duration_s"), [0.5 + 6] * 6),
    ("sweep_warmup", {"load_rates": "10", "sweep_warmup": 0.7}, planned("load", "warmup_s"), [0.7]),
    ("sweep_seeds", {"load_rates": "10", "runs": 3, "sweep_runs": 2}, planned("load", "seed"), [1, 2]),
    ("no_sweeps", {"load_rates": None, "conflict_levels": None, "no_sweeps": True}, lambda c: len(runs(c)), 1),
    ("options", {"options": {"raft": {"batch_size": 10, "batch_ms": 7}}}, latency, 40 + 7),
    ("set", {"set": ["batch_size=10", "raft.batch_ms=7"]}, latency, 40 + 7),
    # The first timeout, and then a round trip each for PreVote and the vote.
    ("election_timeout_ms", {"leader": "none", "sites": "A:3", "zone_rtt": 0.002, "election_timeout": "400,401"},
     first_election_ms, approx(400.5, abs=0.5)),
    ("heartbeat_ms", {"heartbeat": 25, "think_ms": 5000}, lambda c: finished(c).usage()[1].messages_received,
     (1500 - 300) / 25),
    ("groups", {**GROUPS, "groups": 4}, homes, [0, 2, 1, 0]),  # A, B, C, A
    ("leaders", {**GROUPS, "groups": 2, "leaders": "one-site", "leader": "B"}, latency, 40 + 40),
    ("leaders", {**GROUPS, "groups": 2, "leaders": "home", "client_sites": "B,C"}, homes, [2, 1]),
    ("read_by", LEASE_READS, latency, 0),
    ("read_by", {**LEASE_READS, "client_sites": "C"}, latency, 70),
    ("read_by", {"read_percent": 100, "client_sites": "C", "read_by": "best"}, latency, 70),
    ("read_by", {"read_percent": 100, "client_sites": "C", "read_by": "index"}, latency, 70 + 40),
    ("read_by", {"read_percent": 100, "client_sites": "D", "leader": "C", "read_by": "local"}, latency, 20),
    ("read_by", {"read_percent": 100, "client_sites": "C", "read_by": "quorum", "protocols": "multi-paxos"}, latency,
     70),
    # The workload.
    ("workload", {"workload": "ycsb-b"}, share_of(lambda kind, _: kind == "get"), approx(0.95, abs=0.01)),
    ("clients workload.clients", {"clients": 3, "warmup": 0.8}, rate, 3 * 1000 / 140),
    ("workload.think_ms", {"think_ms": 60}, rate, 1000 / (40 + 60)),
    ("rate workload.rate", {"rate": 300, "client_sites": "A,B"}, rate, approx(300, rel=0.1)),
    ("conflict workload.conflict", {"conflict": 30}, share_of(lambda _, key: key == 0), approx(0.3, abs=0.02)),
    ("read_percent", {"read_percent": 30}, share_of(lambda kind, _: kind == "get"), approx(0.3, abs=0.02)),
    ("workload.reads", {"reads": 0.3}, share_of(lambda kind, _: kind == "get"), approx(0.3, abs=0.02)),
    ("workload.swaps", {"reads": 0.3, "swaps": 0.2}, share_of(lambda kind, _: kind == "swap"), approx(0.2, abs=0.02)),
    ("workload.checker_swaps", {"reads": 0.4, "checker_swaps": True}, share_of(lambda kind, _: kind == "swap"),
     approx(0.3, abs=0.02)),
    ("workload.keys workload.records", {"keys": "uniform", "records": 50}, lambda c: sorted({*keys(c)}), [*range(50)]),
    ("zipf_constant workload.zipf_constant", {"keys": "zipf", "records": 3, "zipf_constant": 2},
     share_of(lambda _, key: key == 1), approx((1 / 4) / (1 + 1 / 4 + 1 / 9), abs=0.02)),
    ("workload.hot_keys", {"keys": "hotspot", "conflict": 100, "hot_keys": 7}, lambda c: len({*keys(c)}), 3 * 7),
    ("workload.hot_move_every", {"keys": "hotspot", "conflict": 100, "hot_keys": 1, "hot_move_every": 3},
     lambda c: keys(c)[:7], [0, 0, 0, 1, 1, 1, 2]),
    ("workload.inserts", {"keys": "uniform", "records": 5, "inserts": True}, lambda c: len({*keys(c)}), DRAWS),
    ("workload.equal_loads", {"client_sites": "A=3,B", "rate": 100, "equal_loads": True},
     lambda c: runs(c)[0].settings.site_rate(0), 50),
    ("workload.private_keys", {"private_keys": 9}, lambda c: len({*keys(c)}), 9),
    ("keys_per_command workload.keys_per_command", {"keys_per_command": 3, "profile": {"execute_us": 2000}}, latency,
     40 + 3 * 2),
    ("written_keys workload.written_keys", {"keys_per_command": 3, "written_keys": 1, "size": 100},
     lambda c: {(size, only_read) for _, _, _, size, _, only_read in operations(c)}, {(100, 2)}),
    ("workload.written_share", {"keys_per_command": 2, "written_share": 0.5},
     lambda c: fmean(only_read for *_, only_read in operations(c)), approx(2 / 3, abs=0.03)),
    ("locality workload.locality", {"client_sites": "A,B,C", "locality": 70}, share_of(lambda _, key: key % 3 == 2),
     approx((1 - 0.7) / 2, abs=0.02)),
    ("size workload.size", {"size": "20KB", "profile": {"disk_mbps": 8.192}}, latency, 40 + 20),
    # The response has 66 + 16 bytes of headers.
    ("workload.preloaded", {**LEASE_READS, **TEN_KB, "preloaded": False, "profile": {"bandwidth_mbps": 8}}, latency,
     0.082),
    ("workload.size", {**LEASE_READS, **TEN_KB, "profile": {"bandwidth_mbps": 8}}, latency, 10 + 0.082),
    # The profile. A sends to C first.
    ("profile profile.receive_us", {"profile": {"receive_us": 1000}}, latency, 40 + 3),  # request, entry and vote
    ("profile.send_us", {"profile": {"send_us": 1000}, **QUIET}, latency, 40 + 4),  # two entries, vote and response
    ("profile.execute_us", {"profile": {"execute_us": 1000}}, latency, 40 + 1),
    ("profile.request_us", {"profile": {"request_us": 1000}, "client_sites": "C"}, latency, 70 + 40 + 1),
    ("profile.batch_us", {"profile": {"batch_us": 1000}}, latency, 40 + 1),
    ("profile.batch_us", {"profile": {"batch_us": 1000}, **ALL_AT_ONCE, "set": ["batch_size=50", "batch_ms=200"]},
     lambda c: cpu_ms_per_write(c)[0], approx(1 / 50, rel=0.02)),
    # The request, two entries sent and one received.
    ("profile.byte_ns", {"profile": {"byte_ns": 1000}, **TEN_KB, **QUIET}, latency, approx(40 + 4 * 10.2, abs=0.2)),
    ("profile.bandwidth_mbps", {"profile": {"bandwidth_mbps": 8}, **TEN_KB}, latency, approx(40 + 2 * 10.4, abs=0.4)),
    ("profile.link_mbps", {"profile": {"link_mbps": 8}, **TEN_KB}, latency, approx(40 + 10.2, abs=0.2)),
    ("profile.disk_mbps", {"profile": {"disk_mbps": 8}, **TEN_KB}, latency, 40 + 10),
    ("profile.tcp_window_kb", {"profile": {"tcp_window_kb": 4}, **TEN_KB, "think_ms": 300}, latency, 3 * 40),
    ("profile.tcp_window_kb", {"profile": {"tcp_window_kb": 100}, "size": 10_240, **QUIET, "warmup": 0.8},
     lambda c: finished(c).usage()[0].tcp_window, approx(10 / 100 * 70 / 140, rel=0.04)),  # on the link to C
    ("profile.fsync_ms", {"profile": {"fsync_ms": 5}}, latency, 40 + 5),  # the leader's overlaps the follower's
    ("profile.fsync_ms", {"profile": {"fsync_ms": 5}, **EPAXOS}, latency, 40 + 3 * 5),  # proposal, vote and decision
    ("profile.fsync_cv", {"profile": {"fsync_ms": 5, "fsync_cv": 0.4}}, lambda c: mean_and_cv(fsyncs_ms(c)),
     approx((5, 0.4), rel=0.04)),
    ("profile.fsync_percentiles_ms", {"profile": {"fsync_percentiles_ms": "p25=1 p50=3 p90=20"}},
     lambda c: [fsyncs_ms(c)[DRAWS * share // 100] for share in (10, 50, 95)], approx([1, 3, 20], rel=0.08)),
    ("profile.sites", {"profile": {"sites.B.fsync_ms": 5}}, latency, 40 + 5),
    ("profile.sites", {"profile": {"sites.B.fsync_ms": 50}}, latency, 70),  # now C is faster
    # A PreAccept has three entries. Two are sent, and one is received.
    ("profile.dependency_us", {"profile": {"dependency_us": 100}, **EPAXOS, **QUIET}, latency, 40 + 3 * 3 * 0.1),
    ("profile.conflict_us", {"profile": {"conflict_us": 1000}, **EPAXOS, "conflict": 100}, cpu_ms_per_write, [0] * 3),
    ("profile.conflict_us", {"profile": {"conflict_us": 1000}, **EPAXOS, "conflict": 100, "client_sites": "A,B"},
     lambda c: cpu_ms_per_write(c)[0], approx(1, abs=0.1)),
    ("profile.backlog_ms", {"profile": {"execute_us": 1000, "backlog_ms": 20}, "think_ms": 5000}, admitted_of_a_burst,
     1 + 20),
    ("profile.timer_resolution_ms", {"profile": {"timer_resolution_ms": 7}, "leader": "none", "sites": "A:3",
     "zone_rtt": 2, "election_timeout": "300,1000"}, lambda c: (first_election_ms(c) - 300 - 2 * 2) % 7, 0),
    # Faults.
    ("faults crash", {"fault": "crash:B@0"}, latency, 70),
    ("torn-crash", {"fault": "torn-crash:B@0", "profile": {"fsync_ms": 2}}, latency, 70 + 2),
    ("failing-fsync", {"fault": "failing-fsync:B@0"}, latency, 70),
    ("pause", {"fault": "pause:B@0"}, latency, 70),
    ("partition", {"fault": "partition:B>A@0"}, latency, 70),
    ("stalling-disk", {"fault": "stalling-disk:B@0"}, latency, 70),
    ("slow-link", {"fault": "slow-link:A>B@0,delay=5ms,factor=1.5"}, latency, 40 + 5 + 20 * 0.5),
    ("slow-cpu", {"fault": "slow-cpu:B@0,factor=4,delay=2ms", "profile": {"receive_us": 1000}, **QUIET}, latency,
     40 + 1 + (4 + 2) + 1),
    ("slow-fsync", {"fault": "slow-fsync:B@0,factor=4,delay=3ms", "profile": {"fsync_ms": 2}}, latency, 40 + 4 * 2 + 3),
    ("lying-fsync", {"fault": "lying-fsync:B@0", "profile": {"fsync_ms": 2}}, latency, 40 + 2),
    ("flapping", {"fault": "flapping:A>B@0,period=0.1s", "heartbeat": 7}, arrivals_per_message, approx(0.5, abs=0.05)),
    ("dropping-link", {"fault": "dropping-link:A>B@0,rate=0.3", "heartbeat": 5}, arrivals_per_message,
     approx(0.7, abs=0.05)),
    ("duplicating-link", {"fault": "duplicating-link:A>B@0,rate=0.3,delay=1ms", "heartbeat": 5}, arrivals_per_message,
     approx(1.3, abs=0.05)),
    ("reordering-link", {"fault": "reordering-link:B>A@0,rate=1,delay=20ms", "duration": 8, **QUIET},
     lambda c: fmean(latencies_ms(finished(c))), approx(40 + 20 / 2, abs=1.5)),
    ("clock-skew", {"fault": "clock-skew:A@0,offset=-30ms"}, clock_error_ms, -30),
    ("clock-drift", {"fault": "clock-drift:A@0.5,ppm=2000"}, clock_error_ms, 500 * 2000 / 1e6),
    ("hand-over", {"fault": "hand-over:leader@0.3,to=C", "warmup": 0.7}, latency, 70 + 70),
    ("change-members", {"fault": "change-members:leader@0.3,members=A+C", "warmup": 0.7}, latency, 70),
    # The nemesis.
    ("nemesis nemesis.kinds", {"nemesis": "pause"}, lambda c: [*{each.kind for each in nemesis_faults(c)}], ["pause"]),
    ("nemesis.gap", nemesis(gap="0.5 s"), lambda c: len(spans_s(c)), approx(200 / 0.5, rel=0.1)),
    ("nemesis.start", nemesis(start="190 s", gap="50 ms"), lambda c: spans_s(c)[0][0], approx(190.1, abs=0.1)),
    ("nemesis.stop", nemesis(stop="9 s", gap="50 ms", duration="0.1,0.1"), lambda c: spans_s(c)[-1][1],
     approx(8.9, abs=0.1)),
    ("nemesis.duration", nemesis(duration="0.1,0.9"), lambda c: median(end - start for start, end in spans_s(c)),
     approx(math.sqrt(0.1 * 0.9), rel=0.15)),
    ("nemesis.swarm", nemesis(kinds=[]), lambda c: len({each.kind for each in nemesis_faults(c)}), 16),
    ("nemesis.stopped_at_most", nemesis(kinds=["pause"]), most_at_once, 1),
    ("nemesis.stopped_at_most", nemesis(kinds=["pause"], stopped_at_most=2), most_at_once, 2),
]
# fmt: on


# A trial of failover, in which the follower B crashes. The client is at B, and retries at A after 250 ms.


def trial(changes):
    scenario = {"faults": "crash:B", "client_sites": "B", "client_timeout": 250, "at": 1, "duration": 4}
    data = data_with(Failover, **scenario, heartbeat=100, election_timeout="1000,2000")
    (only,) = trials(prepare_failover(data | Failover.stored(changes)))
    return run_trial(only)


def fault_ms(changes):
    (fault,) = trial(changes).numbers.faults
    return fault.start_ns / MS, fault.end_ns / MS


def length_s(changes):
    return trial({"duration": 9, **changes}).impact.duration_s


def outage(name):
    return lambda changes: getattr(trial(changes).impact.outages["B"], name)


FAILOVER = [
    ("at", {"at": 2}, lambda c: fault_ms(c)[0], approx(2000 + 1000 / 2, abs=1000 / 2)),  # within an election timeout
    ("restart_after", {"restart_after": 0.7}, lambda c: fault_ms(c)[1] - fault_ms(c)[0], 700),
    ("background", {"background": "slow-link:A>B,delay=5ms"}, outage("before_ms"), 2 * (40 + 5)),
    ("reroute", {}, outage("after_ms"), 40 + 70),
    ("reroute", {"reroute": "B=C"}, outage("after_ms"), 100 + 70 + 70),
    ("settle", {"settle": 3}, lambda c: length_s(c) - length_s({"settle": 2}), 3 - 2),
]


# Elections among three servers, of which one is down. Messages take 10 ms, and timeouts 10 to 20 s, so that no vote is
# split. An election takes the first timeout and one round trip.


def elections_ms(changes, count=5):
    base = {"replicas": 3, "one_way": "constant:10", "election_timeout": "10000,20000", "runs": count}
    prepared = election_setup.prepare(Elections.of(Elections.stored(base | changes)))
    return [elect_ns(prepared, number) / MS for number in range(prepared.trials)]


def added_ms(changes):
    return median(after - before for before, after in zip(elections_ms({}), elections_ms(changes), strict=True))


def mean_ms(changes):
    return fmean(elections_ms(changes, 60))


@cache
def usual_mean_ms():
    return mean_ms({})


def earlier_ms(changes):
    return usual_mean_ms() - mean_ms(changes)


AT_SITES = {"one_way": None, "topology": TABLE}
ELECTIONS = [
    ("one_way", {"one_way": "constant:25"}, added_ms, 2 * (25 - 10)),
    ("topology sites", {**AT_SITES, "sites": "A,C,B"}, added_ms, 70 - 20),  # B is down
    ("table", {**AT_SITES, "sites": "A,C,B", "table_latency": "one-way"}, added_ms, 2 * 70 - 20),
    ("zone_rtt_ms", {**AT_SITES, "sites": "A:3", "zone_rtt": 6}, added_ms, 6 - 20),
    ("election_timeout", {"election_timeout": "10500,20500"}, added_ms, 500),
    ("vote_write", {"vote_write": "5,5"}, added_ms, 5),
    ("candidate_write", {"candidate_write": "7,7"}, added_ms, 7),
    ("options", {"options": {"pre_vote": True}}, added_ms, 20),
    ("protocol", {"protocol": "multi-paxos", "election_timeout": "300,300"}, elections_ms, [300 + 20] * 5),
    ("timer_resolution_ms", {"timer_resolution": 7}, lambda c: [(ms - 10_020) % 7 for ms in elections_ms(c)], [0] * 5),
    # The first of k timeouts ends after 1 / (k + 1) of their range, on average.
    ("down", {"down": 0}, mean_ms, approx(10_000 * (1 + 1 / 4), abs=400)),
    ("servers", {"replicas": 5}, mean_ms, approx(10_000 * (1 + 1 / 5), abs=400)),
    ("logs", {"logs": "staggered", "since": "last-heartbeat"}, mean_ms, approx(10_000 * (1 + 1 / 2), abs=400)),
    ("since", {"since": "crash"}, earlier_ms, approx(10_000 / 2 / 2, rel=0.15)),
    ("heartbeat_ms", {"since": "crash", "heartbeat": 400}, earlier_ms, approx(400 / 2, rel=0.15)),
    ("trials", {"runs": 3}, lambda c: elections_ms(c) == elections_ms({})[:3], True),
    ("seed", {"seed": 2}, lambda c: len({*elections_ms(c), *elections_ms({})}), 5 + 5),
]


# A plan of three Raft replicas for users at A. Without changes, A leads and commits with D, in 20 ms.


def best(name):
    return lambda changes: getattr(ranked_plan(**changes).found.best[0], name)


ABC = {"candidates": "A,B,C"}
MOSTLY_B = {**ABC, "users": {"A": 1, "B": 8, "C": 1}}
AT_D = {**ABC, "users": ["D"], "leader": "B"}
PLAN = [
    ("topology", {}, best("mean_ms"), 20),
    ("table", {"table_latency": "one-way"}, best("mean_ms"), 2 * 20),
    ("users", {"users": {"A": 3, "B": 1}}, best("mean_ms"), (3 * 20 + (40 + 20)) / 4),
    ("candidates", ABC, best("mean_ms"), 40),
    ("sites", {"sites": "B,C,D", "replicas": None}, best("mean_ms"), 20 + 50),
    ("avoid", {"avoid": "D"}, best("mean_ms"), 40),
    ("per_region", {"per_region": 2}, best("mean_ms"), 1),
    ("zone_rtt_ms", {"per_region": 2, "zone_rtt": 3}, best("mean_ms"), 3),
    ("replicas", {"per_region": 2, "replicas": 5}, best("mean_ms"), 20),
    ("leader", {"leader": "B"}, best("mean_ms"), 40 + 40),
    ("witnesses", {**ABC, "witnesses": "D"}, best("mean_ms"), 20),
    ("learners", {**AT_D, "learners": "D"}, best("mean_ms"), 50 + 40),
    ("route", AT_D, best("mean_ms"), 20 + 40 + 40),
    ("route", {**AT_D, "route": "leader"}, best("mean_ms"), 50 + 40),
    ("protocols", {**MOSTLY_B, **EPAXOS, "conflict": 0}, best("mean_ms"), (9 * 40 + 70) / 10),
    ("conflict", {**EPAXOS, "per_region": 2, "replicas": 5, "conflict": 25}, best("mean_ms"), 20 + 0.25 * 20),
    ("objective", MOSTLY_B, best("worst_ms"), 100 + 40),
    ("objective", {**MOSTLY_B, "objective": "worst"}, best("worst_ms"), 70 + 40),
    ("limits", {**MOSTLY_B, "limits": ["mean_ms=120"]}, best("worst_ms"), 70 + 40),
    ("survive", {"survive": "region"}, best("after_ms"), 20 + 50),  # without A, D commits with B
    ("outage", {"users": ["C"], "outage": 1.1}, best("mean_ms"), 70 + 20),  # allows 1100 / (10 * 4 / 3 + 2) = 72 ms
    ("outage", {"users": ["C"], "outage": 1.25}, best("mean_ms"), 70),  # allows the 80 ms from C to D
    ("read_percent read_by", {"read_percent": 25, "read_by": "lease"}, best("mean_ms"), 0.75 * 20),
    ("follower_reads", {**AT_D, **LEASE_READS, "route": "leader"}, best("mean_ms"), 50),
    ("follower_reads", {**AT_D, **LEASE_READS, "follower_reads": True}, best("mean_ms"), 20 + 40),
    ("system", {"read_percent": 25, "system": "consul", "route": "nearest"}, best("mean_ms"), 0.75 * 20),
    ("system", {"read_percent": 25, "system": "etcd", "route": "nearest"}, best("mean_ms"), 20),
    ("today", {"today": "B,C,D"}, lambda c: ranked_plan(**c).today.mean_ms, 20 + 50),
]


def study(changes):
    return prepare_study(StudyOptions.of(data_with(StudyOptions, **changes)).data)


def count_runs(changes):
    return len(study(changes).runs)


STUDY = [
    ("vary", {"vary": ["clients=1,2", "conflict=0:20:10"]}, count_runs, 2 * 3),
    ("points", {"vary": ["clients=1,2"], "points": [{"conflict": 5}, {"conflict": 6}]}, count_runs, 2 * 2),
    ("sample", {"vary": ["clients=1:100:1"], "sample": 4}, count_runs, 4),
    ("shard", {"vary": ["clients=1:7:1"]}, lambda c: [len(study(c).shard(n, 3)) for n in (1, 2, 3)], [3, 2, 2]),
]

TABLES = {"compare": COMPARE, "failover": FAILOVER, "elections": ELECTIONS, "plan": PLAN, "study": STUDY}

NO_NUMBER = {
    "name": "names the folder",
    "out": "names the folder",
    "jobs": "results do not depend on the number of processes",
    "dask": "results do not depend on where they are computed",
    "no_proof": "only leaves out the simulations",
    "workload.name": "is the preset or file, which the row of workload selects",
    "profile.name": "is a label",
    "profile.source": "is a label",
}
TESTED_IN = {
    "inputs/latency/test_tables.py": "table_column table_source table_destination table_decimal",
    "inputs/latency/test_inference.py": "table_delimiter",
    "inputs/latency/test_imperfect_tables.py": "table_zero",
    "inputs/latency/test_categories.py": "table_where",
    "inputs/tabular/test_sheets.py": "table_sheet",
    "experiments/comparison/test_min_distance.py": "min_distance_km",
    "scenario/test_saturated_presets.py": "saturated_presets",
    "scenario/test_state_size.py": "state_size",
    "experiments/test_quiet_sites.py": "least_samples",
    "experiments/comparison/test_comparison.py": "precision",
    "experiments/comparison/test_more_seeds.py": "most_seeds",
    "experiments/throughput/test_capacity.py": "slo",
    "measure/test_limit_verdicts.py": "limits",
    "lab/test_user_processes.py": "processes",
    "experiments/study/test_study_tables.py": "kind",
    "planner/test_plan_numbers.py": "plan:profile plan:rate plan:size plan:prices plan:client_timeout_ms",
    "inputs/workloads/test_trace_layouts.py": "workload.layout",
    "simulation/faults/test_packet_loss.py": "lossy-link",
    "simulation/faults/test_link_faults.py": "swizzle",
    "simulation/faults/test_disk_faults.py": "corrupt-record misdirected-write",
}
"""Settings whose effect needs a file, a search or a look inside a replica, and so has tests of its own."""


@pytest.mark.parametrize(
    ("changes", "measure", "expected"),
    [pytest.param(*row, id=f"{command}:{names}") for command, rows in TABLES.items() for names, *row in rows],
)
@pytest.mark.usefixtures("unedited_checkout")
def test_the_effect_of_a_setting(changes, measure, expected):
    is_exact = isinstance(expected, int | float | list)
    assert measure(changes) == (approx(expected, abs=1e-4) if is_exact else expected)


def keys_of(settings):
    return {each.key for each in settings.offered()}


def test_every_setting_has_a_row_or_a_reason():
    of_compare = keys_of(SETTINGS["compare"])
    tables = {"workload": Workload, "profile": Profile, "nemesis": Nemesis}
    entries = {f"{name}.{key}" for name, table in tables.items() for key in table.__struct_fields__}
    of_tables = {key for key in of_compare if key.startswith("table_")}  # all commands read a table alike
    passed_on = {name for kind in SETTINGS.values() for each in kind.offered() for name in (each.key, each.name)}
    needed = {
        "compare": of_compare | entries | {*KINDS},
        "throughput": keys_of(SETTINGS["throughput"]) - of_compare,
        "failover": keys_of(Failover) - of_compare,
        "elections": keys_of(Elections) - of_tables,
        "plan": keys_of(Planning) - of_tables,
        "study": keys_of(StudyOptions) - passed_on,
    }
    assert needed.keys() >= SETTINGS.keys()

    excused = {*NO_NUMBER, *" ".join(TESTED_IN.values()).split()}
    for command, names in needed.items():
        with_row = {name for row in TABLES.get(command, ()) for name in row[0].split()}
        assert {name for name in names - with_row if excused.isdisjoint((name, f"{command}:{name}"))} == set()
        assert with_row - names == set()
    assert {name.rpartition(":")[2] for name in excused} <= set().union(*needed.values())


@pytest.mark.parametrize(("file", "names"), TESTED_IN.items())
def test_a_file_that_stands_for_a_row_names_the_setting(file, names):
    text = (Path(__file__).parents[1] / file).read_text(encoding="utf-8")
    for name in names.split():
        assert name.rpartition(":")[2].removeprefix("table_").removeprefix("workload.") in text
