"""Known answers and pins for the parts of the simulator that need no long run."""

from itertools import islice
from random import Random

import pytest
from four_sites import setup_with
from msgspec.structs import replace
from pinned_values import as_lines

from consensus_bench.scenario.run_list import plan
from consensus_bench.simulation.faults.causes import has_healthy_quorum
from consensus_bench.simulation.faults.kinds import KINDS, SEVERITY, RandomInputs
from consensus_bench.simulation.faults.nemesis import Nemesis
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault
from consensus_bench.simulation.faults.targets import parse_selector, size_of
from consensus_bench.simulation.faults.times import parse_ns, time_text
from consensus_bench.simulation.workload import Workload, operations, with_locality
from consensus_bench.simulation.workload_trace import ROW, WorkloadTrace
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import NO_TIMEOUT_MS

MS = 1_000_000
FIVE = {"sites": "A:2,B,C,D"}
GROUPS = {**FIVE, "protocols": "raft+groups", "groups": 5, "set": ["group_size=3"]}


def world_with(**changes):
    return World(replace(plan(setup_with(**changes))[0].settings, drain_s=0))


def after_a_run(**changes):
    world = world_with(**changes)
    world.run()
    world.close()
    return world


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"fault": "crash:B,C@0.5"}, "1 of 3 voters is left"),
        ({**FIVE, "fault": "crash:B,C,D@0.5"}, "2 of 5 voters are left"),
        ({"fault": "partition:all@0.5"}, "no 2 of the 3 voters are connected, so the majority is lost"),
        ({"fault": "partition:A@0.5", "client_sites": "A,B"}, "the clients at A are cut off from the majority"),
        ({"fault": "crash:A@1.2"}, "no leader is elected before the trial ends at 1.5 s"),
        ({"fault": "pause:B@0.5", "client_sites": "B"}, "requests to B wait for the client timeout of 3 s"),
        ({"fault": ["crash:C@0.2", "crash:B@0.5+0.1,disk=lose", "crash:A@0.55"]}, "at B, which lost the disk"),
        ({"fault": ["slow-link:B@0.5", "slow-cpu:C@0.2+0.1"]}, "the run ends during slow-link on B | *"),
        (
            {**FIVE, "protocols": "atlas", "options": {"atlas": {"f": 1}}, "fault": "crash:B,C@0.5"},
            "2 of 5 replicas are down, but it tolerates 1",
        ),
        ({**GROUPS, "fault": "crash:C,D@0.5"}, "1 of 5 groups has lost its majority"),
    ],
)
def test_the_cause_of_an_outage_at_the_end(changes, cause):
    diagnosis = after_a_run(**changes).diagnosis
    assert cause in diagnosis.cause
    assert diagnosis.lost_groups == ("groups" in cause)


def test_clients_that_never_retry_are_not_said_to_wait_for_a_timeout():
    changes = {"fault": "pause:B@0.5", "client_sites": "B"}
    world = World(replace(plan(setup_with(**changes))[0].settings, drain_s=0, client_timeout_ms=NO_TIMEOUT_MS))
    world.run()
    world.close()
    assert world.diagnosis.cause == "the run ends during pause on B"


@pytest.mark.parametrize(
    ("faults", "since_ms", "is_healthy"),
    [
        (["slow-cpu:B@0"], 0, True),
        (["slow-cpu:B,C@0+0.5"], 499, False),
        (["slow-cpu:B,C@0+0.5"], 500, True),
        (["crash:B@0", "slow-link:A>C@0"], 1400, False),
        (["crash:B@0", "partition:A|C@0+0.5"], 499, False),
        (["crash:B@0", "partition:A|C@0+0.5"], 500, True),
        (["partition:A|B|C@0+0.5"], 0, False),
    ],
)
def test_a_quorum_is_healthy_once_its_replicas_and_links_have_no_fault(faults, since_ms, is_healthy):
    world = after_a_run(fault=faults)
    assert has_healthy_quorum(world, world.injector, since_ms * MS) == is_healthy


def test_the_caption_of_each_variant_of_a_fault(golden):
    variants = (
        "crash:B+1,disk=lose,connections=close crash:B,clients=true crash:B,C,clients=true crash:leader,clients=true "
        "flapping:B,period=0.3s slow-link:B,factor=2.5 slow-cpu:B,factor=1,delay=2ms slow-fsync:B,delay=2ms "
        "clock-skew:B,offset=-3ms clock-drift:B,ppm=-20 corrupt-record:B,which=newest corrupt-record:B,records=2 "
        "corrupt-record:B,records=2,which=newest misdirected-write:B,detected=false hand-over:B,to=C"
    )
    lines = [*(f"{kind}:B" for kind in KINDS if kind != "change-members"), "change-members:B,members=A+C"]
    lines += variants.replace("B+1", "B@1+1").split()
    golden("runs/captions.txt", as_lines({line: parse_fault(line).caption("X") for line in lines}))


def test_the_schedule_of_a_seed_never_changes(golden):
    """Saved scenarios and soak failures name only their seed."""
    sites = ["A", "B", "C", "D", "E"]
    schedules = {seed: Nemesis(kinds=tuple(KINDS)).draw(seed, sites, 20) for seed in (1, 2, 3)}
    lines = {f"{seed}.{n}": fault_line(fault) for seed, faults in schedules.items() for n, fault in enumerate(faults)}
    lines |= {kind.__name__: draw(RandomInputs(Random(4), 70, sites)) for kind, draw in SEVERITY.items()}
    golden("runs/schedules.txt", as_lines(lines))


@pytest.mark.parametrize(
    ("text", "time_ns"),
    [("0 s", 0), ("1 s", 10**9), ("1.001 s", 1001 * MS), ("1000.1 ms", 1_000_100_000), ("999 ms", 999 * MS),
     ("-2 ms", -2 * MS), ("1000.001 us", MS + 1), ("0.007 us", 7), ("120 s", parse_ns("2min"))],
)  # fmt: skip
def test_a_time_is_written_exactly(text, time_ns):
    assert (parse_ns(text), time_text(time_ns)) == (time_ns, text)


def test_the_number_of_replicas_that_a_target_selects():
    targets = ("leader", "follower", "followers", "minority", "majority", "all", "any 2", "A,B,C")
    assert [size_of(parse_selector(each), 6) for each in targets] == [1, 1, 5, 2, 4, 6, 2, 3]


@pytest.mark.parametrize(
    ("options", "members"),
    [
        # The machines are A-a, A-b, B, C and D. Of the two at A, the one with fewer groups is taken.
        ([], [(0, 2, 4), (1, 2, 4), (0, 2, 4), (1, 3, 4), (0, 2, 4)]),
        (["survive=zone"], [(0, 1, 4), (0, 1, 4), (0, 1, 2), (0, 1, 3), (0, 1, 4)]),
    ],
)
def test_a_group_has_the_nearest_machines_that_survive_its_loss(options, members):
    assert world_with(**GROUPS | {"set": ["group_size=3", *options]}).groups.layout.members == members


def test_a_machine_shows_the_view_of_the_first_leaders_group():
    world = after_a_run(**GROUPS, leader="D", duration=0.6)
    assert [machine.replica.view().leader for machine in world.machines] == [4, None, 4, None, 4]


def test_the_operations_of_a_seed_never_change(golden):
    def drawn(stream):
        return [f"{kind[0]}{key}" for kind, key, *_ in islice(stream, 12)]

    mix = Workload(reads=0.6, swaps=0.1, records=50, conflict=40, hot_keys=3, hot_move_every=4, private_keys=3)
    values = {}
    for keys in ("conflict", "uniform", "zipf", "scrambled", "latest", "hotspot"):
        values[keys] = drawn(operations(replace(mix, keys=keys), 7, 2, 3))
    for keys, constant in (("zipf", 0.5), ("zipf", 1.0), ("scrambled", 0.8)):
        values[f"{keys} {constant}"] = drawn(
            operations(replace(mix, keys=keys, records=10**7, zipf_constant=constant), 7, 2)
        )
    values["local"] = drawn(with_locality(operations(mix, 7, 2), replace(mix, locality=50), 7, 2, 1, 4))
    golden("runs/operations.txt", as_lines(values))


def test_a_sites_rows_of_a_trace_go_to_its_clients_in_turn():
    rows = b"".join(ROW.pack(10 * key, key, 100 + key, key % 3) for key in range(5))
    trace = WorkloadTrace((b"", rows), "")
    assert (trace.rows, list(trace.arrivals_ns(1, 7))) == (5, [7, 17, 27, 37, 47])

    first = 4 << 32  # of the fourth client, which is the second of two at its site
    expected = [("put", 1, first + 1, 101), ("get", 3, 0, 0), ("get", 0, 0, 0), ("swap", 2, first + 2, 102)]
    assert list(islice(trace.operations(3, 4), 4)) == [(*operation, (), 0) for operation in expected]
