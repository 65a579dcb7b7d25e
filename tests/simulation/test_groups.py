"""Many groups on shared machines: identity with one group, closed forms, faults and verification."""

from collections import Counter

import numpy as np
import pytest
from checking_helpers import slow_except
from group_runs import MINI_RAFT, NINE, random_run, run, setup_of, unsettled

from consensus_bench.contract import ConfigError, Context
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan_run
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.groups.member import Member
from consensus_bench.topology.closed_forms import leader_based_ms

slow = pytest.mark.slow
RULES = "consensus_bench.checking.attacks.rules.raft"
CRASH = {"faults": ["crash:leader@2+1.5"], "client_timeout_ms": 700}
LARGE = {"preset": "uniform", "size": 20_000}
ALONE = {
    "crash": ({}, CRASH),
    "open loop to the leader": ({}, {**CRASH, "route": "leader", "rate": 60}),
    "closed connections": ({}, {"faults": ["crash:leader@2+1.5,connections=close"], "route": "direct"}),
    "streamed snapshot": ({"snapshot_every": 10}, {**CRASH, "faults": ["crash:eu-west-1@1+2"], "workload": LARGE}),
    "lost disk": ({"snapshot_every": 20}, {**CRASH, "faults": ["crash:eu-west-1@1+1,disk=lose"]}),
    "slow links": ({}, {"workload": LARGE, "rate": 80, "profile": {"base": "m5-large", "link_mbps": 8}}),
    "slow leader": ({}, {"faults": ["slow-fsync:leader@1+4,delay=400ms"]}),
    "transfer": ({}, {"faults": ["hand-over:leader@2"]}),
    "rejected transfer": ({}, {"faults": ["hand-over:eu-west-1@2"]}),
    "read index": ({"reads": "index", "batch_size": 10}, {**CRASH, "read_percent": 50}),
    "leases": ({"reads": "lease"}, {**CRASH, "read_percent": 50}),
    "local reads": ({"reads": "local"}, {**CRASH, "read_percent": 50, "route": "leader"}),
}


def assert_identical(plain, grouped):
    assert len(plain.table) > 20
    assert plain.table == grouped.table
    assert plain.result.checks == grouped.result.checks
    for name in ("usage", "facts", "elections", "faults", "lags"):
        assert getattr(plain.result.numbers, name) == getattr(grouped.result.numbers, name)


@pytest.mark.parametrize("protocol", ["raft", pytest.param("multi-paxos", marks=slow)])
@pytest.mark.parametrize("case", slow_except(ALONE, "lost disk"))
def test_one_group_is_the_plain_protocol(protocol, case):
    options, keys = ALONE[case]
    keys = {"duration": 5, "clients": 1, "leader": "us-east-1", **keys}
    assert_identical(run(protocol, options, **keys), run(f"{protocol}+groups", {**options, "groups": 1}, **keys))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "options"), [("multi-paxos", {"reads": "quorum"}), ("raft-etcd", {"reads": "index"}), (MINI_RAFT, {})]
)
def test_one_group_of_other_protocols(protocol, options):
    keys = {"duration": 5, "clients": 1, "read_percent": 50, **CRASH}
    assert_identical(run(protocol, options, **keys), run(f"{protocol}+groups", {**options, "groups": 1}, **keys))


@pytest.mark.slow
def test_one_group_at_one_site_has_a_preferred_leader():
    keys = {"duration": 8, "clients": 1, "leader": "us-east-1", **CRASH}
    grouped = run("raft+groups", {"groups": 1, "leaders": "one-site"}, **keys)
    assert_identical(run("raft", {"preferred_leaders": [0]}, **keys), grouped)
    assert [machine for _, machine in grouped.world.elections][-2:] != [0, 0] and grouped.world.elections[-1][1] == 0


def test_a_member_overrides_every_call_of_the_context():
    calls = {name for name, value in vars(Context).items() if callable(value) and not name.startswith("_")}
    assert calls <= vars(Member).keys()


@pytest.mark.parametrize("leaders", slow_except(["spread", "one-site", "home"], "spread"))
@pytest.mark.parametrize(
    ("protocol", "route", "placement"),
    [
        ("raft", "nearest", {}),
        ("multi-paxos", "leader", {"group_size": 3}),
        ("raft", "direct", {"group_size": 3, "survive": "zone"}),
    ],
)
def test_every_latency_equals_the_closed_form(leaders, protocol, route, placement):
    sites = ["us-east-1:3", "us-west-2", "eu-west-1"]
    options = {"groups": 7, "leaders": leaders, **placement}
    keys = {"profile": "zero", "jitter": "none", "duration": 2.5, "rate": 100, "locality": 60}
    setup, world, _, table = run(f"{protocol}+groups", options, sites=sites, route=route, **keys)
    layout, geography = world.groups.layout, setup.geography
    rows = table[table.due_ns > 1e9]
    assert len({layout.group_of(key) for key in rows.key.tolist()}) == 7
    for site, key, due, answered in rows.tuples("site", "key", "due_ns", "answered_ns"):
        group = layout.group_of(key)
        members, leader = (
            [geography.replicas[m] for m in layout.members[group]],
            geography.replicas[layout.homes[group]],
        )
        expected = leader_based_ms(geography.one_way_ns, members, geography.clients[site], leader, route=route)
        assert (answered - due) / 1e6 == pytest.approx(expected, abs=1e-3)


@slow
@pytest.mark.parametrize("options", [{}, {"leaders": "home"}, {"leaders": "home", "group_size": 3}])
def test_the_reported_closed_form_is_the_mean_over_groups(options):
    keys = {"profile": "zero", "jitter": "none", "duration": 2.5, "rate": 1000, "locality": 70, "conflict": 20}
    setup, _, _, table = run("raft+groups", {"groups": 5, **options}, **keys)
    rows = table[table.due_ns > 1e9]
    latency_ms = rows.latency_ns / 1e6
    for site, bound in enumerate(bounds(setup)):
        own = latency_ms[rows.site == site]
        assert own.mean() == pytest.approx(bound.bound_ms, abs=4 * own.std() / len(own) ** 0.5)
        assert own.min() >= bound.floor_ms - 1e-3


def test_subsets_are_balanced_and_survive_what_they_promise():
    def regions(survive):
        setup = setup_of("raft+groups", {"groups": 18, "group_size": 3, "survive": survive}, sites=NINE)
        members = setup.layout(setup.entries[0]).members
        assert set(Counter(machine for group in members for machine in group).values()) == {6}
        return {len({machine // 3 for machine in group}) for group in members}

    assert (regions("region"), regions("zone")) == ({3}, {1})


def test_heartbeats_count_toward_the_size_of_a_run():
    setups = [setup_of("raft+groups", {"groups": count}, rate=100, duration=2) for count in (1, 500)]
    assert [plan_run(setup, "main", setup.entries[0], 1, None).weight for setup in setups] == [200, 10_200]


def test_free_lease_reads_at_any_home_are_refused_in_a_closed_loop():
    keys = {"profile": "zero", "read_percent": 100, "leader": "us-east-1", "client_sites": ["eu-west-1"]}
    with pytest.raises(ConfigError, match="no simulated time"):
        run("raft+groups", {"leaders": "home", "reads": "lease"}, **keys)


def test_a_nemesis_leaves_every_group_a_majority():
    setup = setup_of("raft+groups", {"group_size": 3}, sites=NINE, nemesis="safe")
    assert setup.geography.tolerated() == 1


@pytest.mark.slow
def test_machines_in_fewer_groups_do_not_count_as_lagging():
    outcome = run("raft+groups", {"groups": 5, "group_size": 3, "leaders": "one-site"}, duration=4, clients=3)
    assert [lag.grows for lag in outcome.result.numbers.lags] == [False] * 5


@pytest.mark.slow
def test_every_protocol_receives_the_same_operations():
    keys = {"duration": 2, "rate": 300, "workload": {"preset": "zipf", "locality": 80, "reads": 0.3}}
    plain, grouped = run("epaxos", **keys).table, run("raft+groups", {"leaders": "home", "groups": 5}, **keys).table
    for name in ("site", "client", "sequence", "key", "kind", "value", "due_ns"):
        assert getattr(plain, name).tolist() == getattr(grouped, name).tolist()
    assert np.mean(plain.key % 5 == plain.site) == pytest.approx(0.8, abs=0.06)


def test_private_keys_do_not_pin_a_client_to_a_group():
    _, world, _, table = run("raft+groups", {"groups": 5}, duration=4, clients=1, conflict=0)
    for client in range(5):
        keys = table.key[table.client == client].tolist()
        assert len({world.groups.layout.group_of(key) for key in keys}) >= 4


@pytest.mark.parametrize(
    "protocol", ["raft", *(pytest.param(name, marks=slow) for name in ("multi-paxos", "raft-etcd", "raft-hashicorp"))]
)
def test_only_the_crashed_machines_groups_elect_and_their_leaders_return(protocol):
    outcome = run(f"{protocol}+groups", {"groups": 5}, duration=11, rate=10, faults=["crash:eu-west-1@1.5+4"])
    groups = outcome.world.groups
    assert not outcome.problems
    assert {group for at_ns, group, _ in groups.elections if at_ns > 1.5e9} == {groups.layout.homes.index(2)}
    assert [groups.leaders[group] for group in range(5)] == groups.layout.homes


@pytest.mark.parametrize("protocol", ["raft", pytest.param("multi-paxos", marks=slow)])
def test_a_hand_over_ends_when_the_machine_leads_no_group(protocol):
    outcome = run(f"{protocol}+groups", {"groups": 10}, duration=3, rate=10, faults=["hand-over:eu-west-1@1.5"])
    [entry], groups = outcome.world.fault_log, outcome.world.groups
    assert 2 not in groups.current_leaders()
    assert (entry.outcome, entry.end_ns) == ("took effect", groups.elections[-1][0])


@slow
def test_no_group_returns_to_a_drained_machine():
    faults = ["crash:eu-west-1@1+3", "hand-over:eu-west-1@5"]
    outcome = run("raft+groups", {"groups": 10}, duration=10, rate=10, faults=faults)
    assert 2 not in outcome.world.groups.current_leaders()


@slow
def test_a_client_times_out_once_for_a_crashed_machine():
    keys = {"duration": 12, "clients": 1, "faults": ["crash:eu-west-1@2"], "client_timeout_ms": 4000}
    table = run("raft+groups", {"groups": 10}, **keys).table
    at_crashed_site = table.at_site(2)
    assert at_crashed_site.is_retried.sum() == 1
    assert (at_crashed_site.due_ns > 6e9).sum() > 8


@slow
def test_a_machine_with_a_slow_disk_gives_up_all_its_groups():
    keys = {"sites": NINE, "duration": 9, "rate": 100, "faults": ["slow-fsync:us-east-1a@1,delay=500ms"]}
    groups = run("raft+groups", {"groups": 18, "group_size": 3, "survive": "zone"}, **keys).world.groups
    assert groups.layout.homes.count(0) == 2
    assert 0 not in groups.leaders.values()


@slow
def test_a_replica_with_a_slow_disk_holds_back_no_group():
    profile = {"base": "m5-large", "sites": {"ap-southeast-1": {"disk_mbps": 8}}}
    keys = {"workload": LARGE, "rate": 150, "duration": 6, "leader": "us-east-1", "client_sites": ["us-east-1"]}
    numbers = run("raft+groups", {"groups": 5, "leaders": "one-site"}, profile=profile, **keys).result.numbers
    assert numbers.throughput_ops == pytest.approx(150, rel=0.1)
    assert [lag.grows for lag in numbers.lags] == [False] * 4 + [True]


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@slow
def test_a_lost_disk_is_repaired_by_each_group_across_a_second_crash(protocol):
    faults = ["crash:eu-west-1@2+0.5,disk=lose", "crash:eu-west-1@2.6+0.2", "crash:eu-west-1@7+0.2"]
    options = {"groups": 5, "snapshot_every": 5}
    outcome = run(f"{protocol}+groups", options, duration=8, rate=40, faults=faults, client_timeout_ms=800)
    assert (outcome.problems, unsettled(outcome.world)) == ([], "")
    assert outcome.world.facts["repaired"] == 5


READS = {"preset": "uniform", "records": 3, "reads": 0.6, "locality": 40, "think_ms": 20}
CROSSED = [
    "clock-drift:us-east-1@1+8,ppm=-400",
    "partition:us-east-1>replicas@1.5+2.5",
    "crash:eu-west-1@2+0.5,disk=lose",
    "crash:eu-west-1@2.9+0.3,connections=close",
    "partition:replicas>us-west-2@4.5+2.5",
    "pause:ap-southeast-1@7+2",
]


@slow
@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft", {"reads": "lease", "coalesce": True}),
        ("raft", {"reads": "index", "follower_reads": True, "group_size": 3}),
        ("multi-paxos", {"reads": "lease", "follower_reads": True, "group_size": 3}),
        ("multi-paxos", {"reads": "quorum", "coalesce": True}),
    ],
)
def test_reads_across_one_way_partitions_disk_loss_and_snapshots(protocol, options):
    options = {"groups": 5, "leaders": "home", "snapshot_every": 5, **options}
    keys = {"duration": 10, "clients": 2, "workload": READS, "faults": CROSSED, "client_timeout_ms": 800}
    outcome = run(f"{protocol}+groups", options, **keys)
    groups = outcome.world.groups
    assert (outcome.problems, unsettled(outcome.world)) == ([], "")
    outcome.world.env.run(until=outcome.world.env.now + 10 * 10**9)
    assert groups.current_leaders() == groups.layout.homes


@slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_lease_follows_its_machines_clock(protocol):
    """A paused leader whose clock has stepped back believes in its lease after the other machines have moved on."""
    faults = ["clock-skew:us-west-2@2.1+9,offset=-6s", "partition:us-west-2|replicas@2+7", "pause:us-west-2@2+5"]
    options = {"groups": 5, "leaders": "home", "reads": "lease"}
    keys = {"duration": 8, "rate": 100, "workload": READS | {"think_ms": 0}, "client_timeout_ms": 800}
    [problem] = run(f"{protocol}+groups", options, faults=faults, **keys).problems
    assert problem.startswith("linearizability: group 1: ")
    assert not run(f"{protocol}+groups", options, faults=faults[1:], **keys).problems


@pytest.mark.parametrize("protocol", ["raft+groups", pytest.param("raft-etcd+groups", marks=slow)])
def test_coalescing_sends_fewer_messages(protocol):
    def sent(coalesce):
        outcome = run(protocol, {"groups": 20, "coalesce": coalesce}, duration=2, rate=5)
        assert not outcome.problems
        return sum(usage.messages_sent for usage in outcome.result.numbers.usage)

    assert sent(True) < sent(False) / 2


@pytest.mark.parametrize("seed", [1, *[pytest.param(seed, marks=slow) for seed in (2, 3, 4)]])
def test_bundles_leave_before_an_fsync_blocks_the_machine(seed):
    options = {"groups": 3, "leaders": "one-site", "coalesce": True}
    keys = {"sites": ["us-west-2", "us-east-2", "us-east-1"], "leader": "us-west-2", "rate": 24, "duration": 6}
    outcome = run("raft-etcd+groups", options, seed, faults=["slow-fsync:us-west-2@2,delay=780 ms,factor=1"], **keys)
    assert not outcome.problems
    assert [at_ns for at_ns, _, _ in outcome.world.group_elections if at_ns > 2e9] == []


@slow
@pytest.mark.parametrize("seed", range(1, 7))
def test_random_faults(seed):
    """``python -m benchmarks.groups faults`` runs 200 of these."""
    outcome = random_run(seed)
    assert (outcome.problems, unsettled(outcome.world)) == ([], "")


@pytest.mark.xslow
@slow
@pytest.mark.parametrize("broken", ["UnsafeAnyLog", "UnsafeRetriesExecuted"])
def test_a_broken_member_is_caught_and_its_group_named(broken):
    problems = next(found for seed in range(1, 20) if (found := random_run(seed, f"{RULES}:{broken}").problems))
    assert ": group " in problems[0]


def test_a_stale_read_names_its_group(tmp_path):
    file = tmp_path / "stale.py"
    file.write_text(
        "from consensus_bench.protocols.raft import Raft\n"
        "class Stale(Raft):\n"
        "    __slots__ = ()\n"
        "    def on_request(self, ctx, command):\n"
        "        if command.kind != 'get':\n"
        "            return super().on_request(ctx, command)\n"
        "        ctx.read(command)\n"
        "        ctx.answer(command)\n"
    )
    outcome = run(f"{file}:Stale+groups", {"groups": 5}, duration=2, rate=200, conflict=100, read_percent=70)
    [problem] = outcome.problems
    assert problem.startswith(f"linearizability: group {outcome.world.groups.layout.group_of(0)}: ")


@pytest.mark.parametrize(
    ("protocol", "options", "keys", "cause"),
    [
        ("epaxos+groups", {}, {}, "with a leader"),
        ("raft+groups+groups", {}, {}, "with a leader"),
        ("exec:host+groups", {}, {}, "host"),
        ("raft+groups", {"groups": 5001}, {}, "5,000"),
        ("raft+groups", {"groups": 0}, {}, "groups = 0"),
        ("raft+groups", {"group_size": 2}, {}, "group_size = 2"),
        ("raft+groups", {"group_size": 6}, {}, "group_size = 6"),
        ("raft+groups", {"groups": 4, "leaders": "home"}, {}, "5 client sites"),
        ("raft+groups", {}, {"witnesses": ["eu-west-1"]}, "witnesses"),
        ("raft+groups", {}, {"preferred_leaders": ["eu-west-1"]}, "preferred_leaders"),
        ("raft+groups", {}, {"faults": ["change-members:leader@2,members=us-east-1"]}, "not supported"),
        ("raft", {}, {"groups": 5}, r"raft\+groups"),
        ("raft", {}, {"locality": 101}, "locality"),
        ("raft", {}, {"locality": 50, "workload": "ycsb-d"}, "inserts"),
    ],
)
def test_unsupported_settings_are_refused(protocol, options, keys, cause):
    with pytest.raises(ConfigError, match=cause):
        setup_of(protocol, options, **keys)


@pytest.mark.parametrize("changes", [{}, {"leader": "none"}, {"leader": "none", "leaders": "one-site"}])
def test_the_order_of_the_sites_does_not_move_a_group(changes):
    def placed(*regions):
        data = {"sites": regions, "protocols": ["raft+groups"], "groups": 2, "set": ["group_size=3"], **changes}
        setup = prepare(make_scenario(data))
        layout = setup.layout(setup.entries[0])
        members = [{setup.sites[machine] for machine in group} for group in layout.members]
        return [setup.sites[home] for home in layout.homes], members

    sites = ("us-east-1a", "us-east-1b", "us-east-1c", "eu-west-1", "ap-northeast-1")
    assert placed(*sites) == placed(*sites[::-1]) == placed(*sites[2:], *sites[:2])
