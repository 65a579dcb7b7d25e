"""User processes observe and change a run through ``Simulation``."""

from textwrap import dedent, indent

import numpy as np
import pytest
from checking_helpers import diagonal, slow_except
from fault_worlds import PROTOCOLS, loaded
from worlds import MS, Toy, toy_world, uniform

from consensus_bench.contract import ConfigError, PropertyViolated
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.faults.kinds import KINDS
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import NO_JITTER
from consensus_bench.simulation.process_loading import ProcessError, find_process
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.workload_trace import ROW, WorkloadTrace

S = 1000 * MS
IDEAL = {"geography": uniform(3, 20.0), "profile": find_profile("zero"), "jitter": NO_JITTER}


@pytest.fixture
def process(tmp_path):
    """Write a process with the given body, which starts on line 2, and return its spec."""

    def write(body):
        (tmp_path / "mine.py").write_text("def main(sim):\n" + indent(dedent(body).strip(), "    "))
        return f"{tmp_path / 'mine.py'}:main"

    return write


def run(*processes, protocol="raft", **changes):
    """Run a world and require every check to pass, including that all operations drain."""
    world = loaded(protocol, processes=processes, **{"duration_s": 2.0, **changes})
    result = run_and_check(world)
    assert [check for check in result.checks if check.verdict != "holds"] == []
    return world


def results(world):
    return bytes(operations_of(world).array), world.usage(), world.facts, world.fault_log


def between(world, site, start_s, end_s, column="due_ns"):
    due, sites = operations_of(world).due_ns, operations_of(world).site
    return getattr(operations_of(world), column)[(sites == site) & (start_s * S <= due) & (due < end_s * S)]


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_crash_every_new_leader(process, protocol):
    spec = process("""
        while True:
            leader = yield sim.leader_elected()
            yield sim.env.timeout(sim.seconds(2))
            sim.crash(leader, restart_after=sim.seconds(5))
            if sim.now < sim.duration:
                assert sim.leader is None and sim.view(leader) is None and not sim.replica(leader).up
    """)
    world = run(spec, protocol=protocol, duration_s=10.0, workload=Workload(rate=20))
    elections = [(0, 0), (7 * S, 0)] if protocol == "epaxos" else world.elections
    expected = [(at + 2 * S, f"p{leader}") for at, leader in elections if at < 8 * S]
    assert [(fault.start_ns, fault.target) for fault in world.fault_log] == expected
    assert len(expected) >= 2 and world.fault_log[0].end_ns == expected[0][0] + 5 * S


@pytest.mark.parametrize(
    ("protocol", "changes"), diagonal(PROTOCOLS, [{}, {"faults": ["crash:p1@0.5+0.5"], "workload": Workload(rate=80)}])
)
def test_a_probe_changes_nothing(process, protocol, changes):
    spec = process("""
        while True:
            sim.leader, sim.random.random(), sim.view(0).entries.clear()
            for replica in sim.replicas:
                assert replica.committed >= replica.executed
                sim.record("executed", replica.executed, replica.number)
            yield sim.env.timeout(sim.milliseconds(50))
    """)
    world = run(spec, protocol=protocol, **changes)
    assert results(world) == results(run(protocol=protocol, **changes))
    assert world.metrics[6] == (50 * MS, "executed", "p1", 0.0)
    assert 0.8 * len(world.operations) < world.metrics[-1][3] <= len(world.operations)


@pytest.mark.parametrize("kind", slow_except(KINDS, "crash", "partition", "slow-fsync", "corrupt-record", "hand-over"))
def test_an_injected_fault_equals_the_scheduled_one(process, kind):
    instantaneous = kind in ("corrupt-record", "misdirected-write", "hand-over", "change-members")
    line = f"{kind}:leader" + (",members=p0+p1+p2" if kind == "change-members" else "")
    spec = process(f"yield sim.env.timeout(sim.seconds(0.31))\nsim.inject('{line}', {None if instantaneous else 2e8})")
    small = {"duration_s": 0.7, "workload": Workload(clients=1, reads=0.3), "geography": uniform(4, 40.0)}
    world = run(spec, **small)
    [fault] = world.fault_log
    assert (fault.kind, fault.start_ns) == (kind, 310 * MS)
    assert results(world) == results(run(faults=[parse_fault(fault.line)], **small))


@pytest.mark.slow
def test_faults_end_on_request_and_never_begin_in_the_drain(process):
    spec = process("""
        cut = sim.inject({"kind": "partition", "target": "p3"}, sim.seconds(1.5))
        sim.crash("p4"), sim.crash(4)
        yield sim.env.timeout(sim.seconds(1))
        cut.end(), cut.end(), sim.restart(4), sim.restart(4)
        yield sim.load_ended()
        sim.inject("crash:all")
        sim.record("up", sum(replica.up for replica in sim.replicas))
    """)
    world = run(spec)
    assert [fault[:3] for fault in world.fault_log] == [(0, S, "partition"), (0, S, "crash")]
    assert world.metrics == [(2 * S, "up", "", 5.0)]


@pytest.mark.parametrize(("arguments", "round_trip_ms"), [("2e6", 4), ("50e6", 100), ("50e6, both_ways=False", 60)])
def test_set_latency(process, arguments, round_trip_ms):
    spec = process(f"""
        yield sim.env.timeout(sim.seconds(1))
        assert sim.latency("p0", 1) == sim.milliseconds(10)
        for other in sim.sites[1:]:
            sim.set_latency(0, other, {arguments})
    """)
    world = run(spec, workload=Workload(rate=60), **IDEAL)
    for span, expected_ms in ((0.3, 0.9), 20), ((1.1, 2), round_trip_ms):
        assert set(between(world, 0, *span, "answered_ns") - between(world, 0, *span)) == {expected_ms * MS}


LOAD_STEPS = """
    for load in ({{"factor": 0}}, {tripled}, {{"factor": 1}}):
        yield sim.env.timeout(sim.seconds(0.5))
        sim.set_load("p1", **load)
"""


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_set_load_rescales_the_arrivals_of_one_site(process, protocol):
    changes = {"workload": Workload(rate=150), **IDEAL}
    world = run(process(LOAD_STEPS.format(tripled={"rate": 150})), protocol=protocol, **changes)
    steady = run(duration_s=2.5, **changes)
    assert sorted(between(world, 0, 0, 2)) == sorted(between(steady, 0, 0, 2))
    assert not len(between(world, 1, 0.5, 1))
    tripled = S + (np.sort(between(steady, 1, 0.5, 2)) - S // 2) / 3
    assert len(tripled) > 50 and sorted(between(world, 1, 1, 1.5)) == tripled.round().tolist()
    assert sorted(between(world, 1, 1.5, 2)) == sorted(between(steady, 1, 2, 2.5) - S // 2)


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
@pytest.mark.parametrize("tripled", [{"factor": 3}, {"clients": 6}])
def test_set_load_changes_the_clients_of_one_site(process, protocol, tripled):
    workload = Workload(clients=2, think_ms=30, reads=0.5)
    world = run(process(LOAD_STEPS.format(tripled=tripled)), protocol=protocol, workload=workload, **IDEAL)
    active = [[len(set(between(world, site, t, t + 0.5, "client"))) for t in (0, 0.5, 1, 1.5)] for site in (0, 1)]
    assert active == [[2, 2, 2, 2], [2, 0, 6, 2]]


@pytest.mark.parametrize("clients", [2, 4])
def test_added_clients_use_the_trace_of_their_own_site(process, clients):
    trace = WorkloadTrace(tuple(ROW.pack(0, 100 + site, 16, 1) for site in range(3)), "test")
    spec = process(f"yield sim.env.timeout(0)\nsim.set_load('p0', clients={clients})")
    world = run(spec, workload=Workload(clients=1, keys="trace-mix"), trace=trace, duration_s=0.7, **IDEAL)
    assert len(set(between(world, 0, 0, 1, "client"))) == clients
    assert [set(between(world, site, 0, 1, "key")) for site in range(3)] == [{100}, {101}, {102}]


def test_randomness_depends_on_the_seed_and_the_process_only(process):
    spec = process("yield sim.env.timeout(sim.random.expovariate(1) * 1e6)\nsim.record('woke', 1)")
    raft, epaxos, other = (
        run(spec, spec, duration_s=0.6, **c).metrics for c in ({}, {"protocol": "epaxos"}, {"seed": 9})
    )
    assert raft == epaxos != other and raft[0] != raft[1]


def test_sub_processes_share_resources_and_pass_on_exceptions(process):
    spec = process("""
        import simpy
        operator = simpy.Resource(sim.env)
        def reboot(replica):
            with operator.request() as turn:
                yield turn
                sim.crash(replica)
                yield sim.env.timeout(sim.milliseconds(100))
                sim.restart(replica)
        try:
            yield sim.env.all_of([sim.env.process(reboot(replica)) for replica in (3, 4, 5)])
        except ValueError:
            sim.record("caught", 1)
    """)
    world = run(spec, duration_s=0.6)
    assert [fault[:4] for fault in world.fault_log] == [(0, 1e8, "crash", "p3"), (1e8, 2e8, "crash", "p4")]
    assert world.metrics == [(200 * MS, "caught", "", 1.0)]


@pytest.mark.parametrize(
    ("code", "cause"),
    [
        ("1 / 0", "ZeroDivisionError"),
        ("raise SystemExit", "SystemExit"),
        ("raise KeyError('a') from KeyError('b')", "'a'"),
        ("import json; json.loads('')", "JSONDecodeError"),  # SimPy cannot copy this exception
        ("raise ValueError('two\\nlines')", "two lines"),
        ("yield 5", "event"),
        ("yield sim.env.timeout(0.4)", "zero"),
        ("sim.seconds(1e-12)", "zero"),
        ("while True: yield sim.env.timeout(1)", "nanoseconds"),
        ("def child(): yield 1 / 0\nyield sim.env.process(child())", "child"),
        ("def child(): yield 1 / 0\nsim.env.process(child())", "child"),
        ("sim.env.timeout(0).callbacks.append(lambda _: 1 / 0)", "ZeroDivisionError"),
        ("sim.crash(None)", "None"),
        ("sim.crash(-1)", "-1"),
        ("sim.crash(0, restart_after=0)", "duration"),
        ("sim.crash(0, restart_after=5)", "nanoseconds"),
        ("sim.inject('partition:p1', '5 s')", "nanoseconds"),
        ("sim.set_latency(0, 1, 80)", "nanoseconds"),
        ("sim.inject('crash:p9')", "p9"),
        ("sim.inject('crash:p1@5')", "trigger"),
        ("sim.inject('stalling-disk:p1').end()", "duration"),
        ("sim.set_latency(0, 1, -5)", "-5"),
        ("sim.set_load('p1', rate=5)", "closed"),
        ("sim.set_load('p1', -1)", "factor"),
        ("sim.record('lag', float('nan'))", "finite"),
    ],
)
def test_an_error_is_one_line_with_its_location(process, code, cause):
    with pytest.raises(ProcessError) as raised:
        loaded("raft", processes=(process(f"yield sim.env.timeout(sim.seconds(0.01))\n{code}"),)).run()
    [line] = str(raised.value).splitlines()
    assert "mine.py:3" in line and "0.01" in line and cause in line


def test_a_process_cannot_hide_a_violation(process):
    class Broken(Toy):
        __slots__ = ()

        def recover(self, ctx, disk):
            raise PropertyViolated("agreement", "detail")

    spec = process("sim.crash(0)\ntry: sim.restart(0)\nexcept Exception: yield sim.load_ended()")
    with pytest.raises(PropertyViolated, match="detail"):
        toy_world(Broken, uniform(3, 20.0), processes=(spec,)).run()


@pytest.mark.parametrize(
    ("source", "spec", "cause"),
    [
        ("", "mine.py", "FUNCTION"),
        ("", "absent.py:main", "no file"),
        ("\n1 / 0", "mine.py:main", "mine.py:2"),
        ("def main(", "mine.py:main", "line 1"),
        ("def main(sim): yield", "mine.py:mian", "'main'"),
        ("def main(sim): pass", "mine.py:main", "generator function"),
        ("def main(): yield", "mine.py:main", "one argument"),
    ],
)
def test_an_invalid_process_is_rejected_before_the_run(tmp_path, source, spec, cause):
    (tmp_path / "mine.py").write_text(source)
    with pytest.raises(ConfigError, match=cause):
        find_process(str(tmp_path / spec))
