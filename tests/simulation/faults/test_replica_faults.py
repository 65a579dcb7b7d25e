"""Replica faults: crashes, pauses, slow machines, clock errors, targets and triggers."""

from typing import Any

import pytest
from checking_helpers import slow_except
from fault_worlds import PROTOCOLS, PeriodicWriter, Pinger, fsync, loaded, pings_received, run_toys
from text_checks import in_order
from worlds import MS, Ping, Toy, geography, toy_world, uniform

from consensus_bench.contract import OPERATOR, ChangeMembers, Command, ConfigError, Context, HandOver
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import NO_JITTER, Jitter
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

IDLE = Workload(clients=1, think_ms=500.0)


def logged_faults(world: World) -> list[tuple[int, int, str, str]]:
    return [(f.start_ns // MS, f.end_ns // MS, f.kind, f.target) for f in world.fault_log]


# Crashes.


def test_a_restart_creates_a_new_replica_object() -> None:
    world = run_toys(Pinger, ["crash:p1@305 ms+200 ms"])
    arrivals = pings_received(world, to=0, source=1)
    assert [number for at, number in arrivals if at < 320][-1] == 30
    assert not [at for at, _ in arrivals if 315 <= at < 525]
    assert arrivals[30] == (525.0, 1), "the ping counter restarts at one"
    assert logged_faults(world) == [(305, 505, "crash", "p1")]


@pytest.mark.parametrize(
    ("target", "down"), [("p2", 1), ("p0,p2", 2), ("any 2", 2), ("minority", 1), ("majority", 2), ("all", 3)]
)
def test_a_crash_affects_the_selected_number_of_replicas(target: str, down: int) -> None:
    world = run_toys(Pinger, [f"crash:{target}@300 ms"])
    assert sum(not machine.alive for machine in world.machines) == down


def test_a_random_target_depends_only_on_the_seed() -> None:
    affected = {run_toys(Pinger, ["crash:any 1@1 ms"], until_ms=2, seed=seed).fault_log[0].target for seed in range(20)}
    assert affected == {"p0", "p1", "p2"}
    again = [run_toys(Pinger, ["crash:any 1@1 ms"], until_ms=2, seed=5).fault_log for _ in range(2)]
    assert again[0] == again[1]


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
def test_the_leader_target_is_resolved_when_the_fault_begins(protocol: str) -> None:
    """The first crash affects the first leader, the second the one that was elected since."""
    world = loaded(protocol, ["crash:leader@1+4", "crash:leader@4+1"], duration_s=4.2, drain_s=0.0)
    world.run()
    first, second = (entry.target for entry in world.fault_log)
    assert first == "p0"
    assert second != first
    leaders = [f"p{replica}" for at, replica in world.elections if 1 * SECOND_NS < at < 4 * SECOND_NS]
    assert second == leaders[-1]


def test_a_leader_fault_waits_for_an_election() -> None:
    """There is no leader for a second after the first crash; the second fault hits the next one at once."""
    world = loaded("raft", ["crash:leader@2+3", "pause:leader@2.1+1"], duration_s=4.5, drain_s=0.0)
    world.run()
    elected = next(at for at, _ in world.elections if at > 2 * SECOND_NS)
    assert elected > 2.5 * SECOND_NS
    assert [(entry.kind, entry.start_ns) for entry in world.fault_log] == [
        ("crash", 2 * SECOND_NS), ("pause", elected)
    ]  # fmt: skip


@pytest.mark.slow
def test_the_first_leader_stands_in_under_a_leaderless_protocol() -> None:
    world = loaded("epaxos", ["crash:leader@0.3+0.2", "crash:followers@0.7+0.2"], first_leader=3, duration_s=1.0)
    world.run()
    assert [entry.target for entry in world.fault_log] == ["p3", "p0,p1,p2,p4"]


def test_clients_crash_and_restart_with_their_site() -> None:
    world = loaded("raft", ["crash:p2@1+1,clients=true"], duration_s=3.5)
    world.run()
    here = operations_of(world).site == 2
    due, answered = operations_of(world).due_ns, operations_of(world).answered_ns
    down = (due > 1 * SECOND_NS) & (due < 2 * SECOND_NS)
    assert not (here & down).any()
    assert (~here & down).sum() > 50
    assert (here & (due > 2 * SECOND_NS)).sum() > 20
    assert (answered[here] < 0).sum() == 2, "one operation of each of its two clients was in flight"
    assert (answered[~here] > 0).all()


@pytest.mark.slow
@pytest.mark.parametrize("clients", [True, False])
def test_a_crashed_site_has_no_open_loop_arrivals(clients: bool) -> None:
    faults = [f"crash:p2@1+1,clients={str(clients).lower()}"]
    world = loaded("raft", faults, workload=Workload(rate=100.0, swaps=0.5), duration_s=5.0)
    world.run()
    due = operations_of(world).due_ns[operations_of(world).site == 2]
    assert ((due > 1 * SECOND_NS) & (due < 2 * SECOND_NS)).any() != clients
    assert (due > 2 * SECOND_NS).sum() > 40


# Pauses.


def test_a_paused_process_keeps_its_state_and_its_messages_and_timers_wait() -> None:
    world = run_toys(Pinger, ["pause:p1@305 ms+200 ms"])
    sent = [number for _, number in pings_received(world, to=0, source=1)]
    assert sent == list(range(1, len(sent) + 1)), "the counter continues without a gap"
    assert [at for at, _ in pings_received(world, to=0, source=1)][28:33] == [300, 310, 515, 525, 535], (
        "one timer is late"
    )
    received = pings_received(world, to=1, source=0)
    assert [number for _, number in received] == list(range(1, len(received) + 1))
    assert not [at for at, _ in received if 305 <= at < 505]
    assert sum(at == 505 for at, _ in received) == 20, "messages received during the pause are handled on resume"


@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos"], "raft"))
@pytest.mark.parametrize(("pause", "handled_ms"), [("p1@1+0.5", 1500), ("p1@1+0.1", 1200), ("p2@1+0.5", 1200)])
def test_an_admin_command_waits_for_the_end_of_a_pause(protocol: str, pause: str, handled_ms: int) -> None:
    """A follower refuses a leadership transfer as soon as it handles the command."""
    world = loaded(protocol, [f"pause:{pause}", "hand-over:p1@1.2,to=p3"], duration_s=1.6)
    notes = []
    world.listeners.append(lambda _replica, fact, _about: notes.append((world.env.now, fact)))
    world.run()
    assert [at_ns / 1e6 for at_ns, fact in notes if fact.startswith("refused")] == [handled_ms]


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_an_election_does_not_complete_a_transfer_that_was_not_delivered(protocol):
    faults = ["pause:p1@1+1", "hand-over:p1@1.2,to=p3", "hand-over:leader@1.4,to=p2"]
    world = loaded(protocol, faults, duration_s=2.2)
    world.run()
    held, delivered = (entry.outcome for entry in world.fault_log if entry.kind == "hand-over")
    assert (held.partition(":")[0], delivered) == ("refused", "took effect")


def test_outgoing_messages_leave_when_a_pause_ends() -> None:
    """The pause begins while the CPU is spending 50 ms on the message."""

    class Replying(Toy):
        __slots__ = ()

        def on_start(self, ctx: Context) -> None:
            if self.me == 0:
                ctx.send_unsynced(1, Ping(1))

        def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
            super().on_ping(ctx, source, message)
            if self.me == 1:
                ctx.send_unsynced(0, Ping(2))

    slow = Profile(name="slow", source="test", receive_us=50_000)
    for fault, arrival in (("pause:p2@30 ms+100 ms", 70.0), ("pause:p1@30 ms+100 ms", 170.0), ("crash:p1@30 ms", None)):
        world = run_toys(Replying, [fault], profile=slow)
        assert pings_received(world, to=0, source=1) == ([] if arrival is None else [(arrival, 2)])
    for after in (35, 50):  # the reply was due to leave 30 ms into the pause, and to arrive 10 ms later
        crash = f"crash:p1,when=pause begins,after={after} ms"
        world = run_toys(Replying, ["pause:p1@30 ms+100 ms", crash], profile=slow)
        assert pings_received(world, to=0, source=1) == []


def test_links_stay_fifo_across_a_sender_pause() -> None:
    """Pings sent after the pause follow the backlog from before it."""

    class Echoing(Pinger):
        __slots__ = ()

        def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
            super().on_ping(ctx, source, message)
            if self.me == 1 and source == 0:
                ctx.send_unsynced(0, Ping(message.number))

        def on_timer(self, ctx: Context, name: Any) -> None:
            if self.me == 0:
                super().on_timer(ctx, name)

    slow = Profile(name="slow", source="test", receive_us=20_000)
    for jitter in (NO_JITTER, Jitter("lognormal", 0.5)):
        world = run_toys(Echoing, ["pause:p1@305 ms+33 ms"], profile=slow, jitter=jitter)
        numbers = [number for _, number in pings_received(world, to=0, source=1)]
        assert len(numbers) > 30
        assert numbers == sorted(numbers)


@pytest.mark.slow
def test_a_short_leader_pause_only_delays_responses() -> None:
    """The pause is shorter than the election timeout."""
    world = loaded("raft", ["pause:leader@3+0.6"])
    world.run()
    answered = operations_of(world).answered_ns
    assert (answered > 0).all()
    assert len(world.elections) == 1
    assert (operations_of(world).attempts == 1).all()
    assert not ((answered > 3.1 * SECOND_NS) & (answered < 3.6 * SECOND_NS)).any()
    assert ((answered > 3.6 * SECOND_NS) & (answered < 3.8 * SECOND_NS)).sum() > 5


def test_a_crash_ends_a_pause() -> None:
    world = run_toys(Pinger, ["pause:p1@305 ms+400 ms", "crash:p1,when=pause begins,after=100 ms,duration=100 ms"])
    assert pings_received(world, to=0, source=1)[30:32] == [(525.0, 1), (535.0, 2)]


# Slow machines.


@pytest.mark.slow
def test_a_slow_cpu_adds_latency_and_cpu_time() -> None:
    profile = Profile(name="cpu", source="test", receive_us=100, send_us=10, execute_us=10)
    slow = loaded("raft", ["slow-cpu:p0@3+3,factor=20,delay=200 us"], profile=profile)
    fast = loaded("raft", ["slow-cpu:p0@9.9,factor=20"], profile=profile)
    for world in (slow, fast):
        world.run()
    usage = [world.usage()[0].cpu for world in (slow, fast)]
    assert usage[0] > 2 * usage[1]
    means = []
    for start, end in ((1, 3), (3.2, 6), (6.5, 9.5)):
        pair = []
        for world in (slow, fast):
            due = operations_of(world).due_ns / SECOND_NS
            latency = operations_of(world).latency_ns
            pair.append(latency[(due > start) & (due < end)].mean() / MS)
        means.append(pair[0] - pair[1])
    assert means[1] > 5, "mean latency rises by over 5 ms during the fault"
    assert abs(means[0]) < 1
    assert abs(means[2]) < 1


def test_slow_and_stalled_disks_delay_synced_messages() -> None:
    healthy = pings_received(run_toys(PeriodicWriter, ["clock-skew:p2@1 ms"], profile=fsync(2)), to=0, source=1)
    assert healthy[:2] == [(22.0, 1), (32.0, 2)]
    slow = pings_received(
        run_toys(PeriodicWriter, ["slow-fsync:p1@95 ms+50 ms,factor=3,delay=1 ms"], profile=fsync(2)), to=0, source=1
    )
    assert [at - 10 * number - 12 for at, number in slow[:16]] == [0.0] * 9 + [5.0] * 5 + [0.0] * 2
    stalled = pings_received(
        run_toys(PeriodicWriter, ["stalling-disk:p1@95 ms+50 ms"], profile=fsync(2)), to=0, source=1
    )
    assert stalled[8:14] == [(102.0, 9)] + [(157.0, number) for number in range(10, 15)], "one shared fsync"
    assert stalled[14:16] == [(162.0, 15), (172.0, 16)]


# Clocks.


class Clocked(Toy):
    """Records its local time every 100 ms of local time."""

    __slots__ = ()

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer("look", 100 * MS)

    def on_timer(self, ctx: Context, name: Any) -> None:
        self.seen.append((ctx.clock_ns, self.me, 0))
        ctx.set_timer("look", 100 * MS)


def test_clock_skew_does_not_affect_timers() -> None:
    for offset in (70, -70):
        world = run_toys(Clocked, [f"clock-skew:p1@250 ms+400 ms,offset={offset} ms"], until_ms=950)
        skewed = [t + offset for t in (300, 400, 500, 600)]
        assert [at for at, _ in pings_received(world, to=1)] == [100, 200, *skewed, 700, 800, 900]
        assert [at for at, _ in pings_received(world, to=0)] == [100.0 * number for number in range(1, 10)]


def test_clock_drift_affects_timers() -> None:
    """The clock runs 25 % fast from 0.2 s to 1 s, so a 100 ms timer takes 80 ms. It is then corrected."""
    world = run_toys(Clocked, ["clock-drift:p1@200 ms+800 ms,ppm=250000"], until_ms=1150, duration_s=2.0)
    during = [100.0 * number for number in range(3, 12)]  # at 280, 360, ... 920 ms
    assert [at for at, _ in pings_received(world, to=1)] == pytest.approx([100, 200, *during, 1000, 1100], abs=0.001)
    assert [at for at, _ in pings_received(world, to=0)] == [100.0 * number for number in range(1, 12)]


# Triggers and the fault log.


def test_triggers_can_be_chained() -> None:
    faults = [
        "crash:p1@100 ms+50 ms",
        "pause:p2,when=replica crashed,after=10 ms,duration=20 ms",
        "slow-cpu:p0,when=replica restarted,duration=10 ms,delay=1 ms",
        "clock-skew:p0,when=pause ends,after=500 ms,duration=5 ms",
        "clock-skew:p0,when=crash begins,at=200 ms",
    ]
    assert logged_faults(run_toys(Pinger, faults)) == [
        (100, 150, "crash", "p1"),
        (110, 130, "pause", "p2"),
        (150, 160, "slow-cpu", "p0"),
        (630, 635, "clock-skew", "p0"),
    ]


def test_a_periodic_fault_repeats() -> None:
    assert [start for start, *_ in logged_faults(run_toys(Pinger, ["pause:p1@100 ms+50 ms,every=300 ms"]))] == [
        100,
        400,
        700,
    ]
    twice = run_toys(Pinger, ["pause:p1@100 ms+50 ms,every=200 ms,times=2"])
    assert [start for start, *_ in logged_faults(twice)] == [100, 300]
    thrice = run_toys(
        Pinger, ["crash:p1@100 ms+50 ms,every=200 ms", "pause:p2,when=replica crashed,times=3,duration=9 ms"]
    )
    assert [start for start, _, kind, _ in logged_faults(thrice) if kind == "pause"] == [100, 300, 500]


@pytest.mark.parametrize("protocol", slow_except(["multi-paxos", "raft"], "raft"))
def test_an_election_triggers_a_fault(protocol: str) -> None:
    world = loaded(protocol, ["crash:leader,when=leader elected,after=1500 ms,duration=2 s,times=2"])
    world.run()
    elected = [world.elections[0][0]]
    elected += [at for at, _ in world.elections if at > elected[0] + 1.5 * SECOND_NS][:1]
    assert [entry.start_ns for entry in world.fault_log] == [at + 1500 * MS for at in elected]


def test_inject_begins_a_fault_immediately() -> None:
    world = run_toys(Pinger, ["clock-skew:p2@1 ms"], until_ms=300)
    assert world.injector is not None
    world.injector.inject(parse_fault({"kind": "crash", "target": "p1", "duration": "100 ms"}))
    world.env.run(until=350 * MS)
    assert not world.machines[1].alive
    world.env.run(until=450 * MS)
    assert world.machines[1].alive
    assert logged_faults(world)[1:] == [(300, 400, "crash", "p1")]


def test_faults_skip_stopped_replicas() -> None:
    world = run_toys(Pinger, ["crash:p1@100 ms+500 ms", "crash:all@200 ms+100 ms", "pause:any 3@250 ms"])
    assert logged_faults(world) == [(100, 600, "crash", "p1"), (200, 300, "crash", "p0,p2")]
    assert all(machine.alive for machine in world.machines)


def test_a_crash_restarts_only_the_incarnation_it_stopped() -> None:
    world = run_toys(Pinger, ["crash:p1@100 ms+400 ms"], until_ms=200)
    world.restart(1)
    world.env.run(until=300 * MS)
    world.crash(1)
    world.env.run(until=600 * MS)
    assert not world.machines[1].alive


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
def test_a_restarted_leader_is_not_the_leader_target(protocol: str) -> None:
    """The leader restarts before the next election, so the second fault waits for that election."""
    world = loaded(protocol, ["crash:leader@1+0.2", "clock-skew:leader@1.3"], duration_s=3.5)
    world.run()
    elected = next(at for at, _ in world.elections if at > 1 * SECOND_NS)
    assert elected > 1.5 * SECOND_NS
    assert world.fault_log[1].start_ns == elected


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_fault_support_changes_nothing_before_the_first_fault(protocol: str) -> None:
    """The same operations complete at the same times."""
    healthy, faulty = loaded(protocol, crashable=True), loaded(protocol, ["clock-skew:p0@9.99 s"])
    for world in (healthy, faulty):
        world.run()
    assert operations_of(healthy) == operations_of(faulty)
    assert healthy.usage() == faulty.usage()


def test_a_transfer_command_reaches_only_its_target() -> None:
    """The command is skipped if the protocol lacks leadership transfer. Without ``to``, it names no successor."""

    class NoAdminSupport(Toy):
        __slots__ = ()

        def on_request(self, ctx: Context, command: Command) -> None:
            """Ignore requests."""

    class RecordsAdminCommands(NoAdminSupport):
        __slots__ = ()
        messages = (*Toy.messages, HandOver)

        def on_hand_over(self, ctx: Context, source: int, message: HandOver) -> None:
            self.seen.append((ctx.clock_ns, source, message.to))

    matrix = [[0.0, 30.0, 10.0], [30.0, 0.0, 20.0], [10.0, 20.0, 0.0]]
    for line, to in (("hand-over:p1@1", None), ("hand-over:p1@1,to=p0", 0)):
        world = toy_world(
            RecordsAdminCommands, geography(matrix), faults=(parse_fault(line),), duration_s=2.0, workload=IDLE
        )
        world.run()
        received = [[entry for entry in machine.replica.seen if entry[1] == OPERATOR] for machine in world.machines]
        assert received == [[], [(1_000 * MS, OPERATOR, to)], []]
        assert [entry.kind for entry in world.fault_log] == ["hand-over"]
    world = toy_world(
        NoAdminSupport, geography(matrix), faults=(parse_fault("hand-over:p1@1"),), duration_s=2.0, workload=IDLE
    )
    world.run()
    assert world.fault_log == []
    with pytest.raises(ConfigError, match=in_order("to = 'p1'", "another")):
        toy_world(
            NoAdminSupport,
            geography(matrix),
            faults=(parse_fault("hand-over:p1@1,to=p1"),),
            duration_s=2.0,
            workload=IDLE,
        )


def test_the_log_records_the_outcome_of_admin_commands() -> None:
    """p1 refuses the first transfer, p2 leads 40 ms after the second, and the third is ignored. The membership change
    is reported by a replica other than the one that received it.
    """

    class ReportsOutcomes(Toy):
        __slots__ = ()
        messages = (*Toy.messages, HandOver, ChangeMembers)

        def on_request(self, ctx: Context, command: Command) -> None:
            """Ignore requests."""

        def on_hand_over(self, ctx: Context, source: int, message: HandOver) -> None:
            if message.to == 0:
                ctx.note("refused: 0 is lagging", message)
            elif message.to == 2:
                ctx.send(2, Ping(1))

        def on_change_members(self, ctx: Context, source: int, message: ChangeMembers) -> None:
            ctx.send(0, Ping(2))

        def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
            ctx.note("elected" if message.number == 1 else "members_changed")

    lines = ("hand-over:p1@1,to=p0", "hand-over:p1@2,to=p2", "change-members:p1@3,members=p0+p1", "hand-over:p1@4")
    world = toy_world(
        ReportsOutcomes, uniform(3, 80.0), faults=tuple(map(parse_fault, lines)), duration_s=5.0, workload=IDLE
    )
    world.run()
    assert [(entry.outcome, (entry.end_ns - entry.start_ns) / MS) for entry in world.fault_log] == [
        ("refused: 0 is lagging", 0), ("took effect", 40), ("took effect", 40), ("no effect", 0),
    ]  # fmt: skip


def test_a_membership_change_names_its_members() -> None:
    class NoAdminSupport(Toy):
        __slots__ = ()

        def on_request(self, ctx: Context, command: Command) -> None:
            """Ignore requests."""

    class RecordsAdminCommands(NoAdminSupport):
        __slots__ = ()
        messages = (*Toy.messages, ChangeMembers)

        def on_change_members(self, ctx: Context, source: int, message: ChangeMembers) -> None:
            self.seen.append((ctx.clock_ns, source, message.members))

    def run_command(protocol: type[Toy], line: str) -> World:
        world = toy_world(
            protocol, geography([[0.0, 30.0], [30.0, 0.0]]), faults=(parse_fault(line),), duration_s=2.0, workload=IDLE
        )
        world.run()
        return world

    world = run_command(RecordsAdminCommands, "change-members:p1@1,members=p1+p0")
    assert (1_000 * MS, OPERATOR, (0, 1)) in world.machines[1].replica.seen
    assert [entry.kind for entry in world.fault_log] == ["change-members"]
    assert run_command(NoAdminSupport, "change-members:p1@1,members=p0").fault_log == []
    for line, message in (
        ("change-members:p1@1", "names no members"),
        ("change-members:p1@1,members=p0+p9", "there is no replica at 'p9'"),
        ("change-members:p1@1,members=p0+p0", "'p0' is named twice"),
        ("change-members:p1@1+1,members=p0", "instantaneous"),
    ):
        with pytest.raises(ConfigError, match=message):
            run_command(RecordsAdminCommands, line)
