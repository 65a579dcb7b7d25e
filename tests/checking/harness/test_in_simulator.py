"""A trace ends in the same state in the simulator and in the harness."""

from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest
from checking_helpers import ROOT
from text_checks import in_order

from consensus_bench.checking.harness import in_simulator
from consensus_bench.checking.harness.events import Event, NotEnabled
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.in_simulator import replay_in_simulator
from consensus_bench.checking.harness.manual import ManualNetwork, ViolationFound
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import Envelope, Trace, read_trace, write_trace
from consensus_bench.cli import explore
from consensus_bench.contract import Cluster, Command, ConfigError, Context, PropertyViolated
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.repair.repair import RepairQuery

TRACES = sorted((ROOT / "results" / "break" / "traces").glob("*.json"))
COMMANDS = (Command(0, 1, "put", "x", 1), Command(1, 1, "swap", "x", 2), Command(2, 1, "get", "x"))
VARIANTS: dict[str, tuple[str, dict[str, Any]]] = {
    "basic-paxos": ("basic-paxos", {}),
    "multi-paxos": ("multi-paxos", {}),
    "multi-paxos, quorum reads": ("multi-paxos", {"reads": "quorum"}),
    "raft": ("raft", {"pre_vote": False, "check_quorum": False}),
    "raft, ReadIndex": ("raft", {"reads": "index"}),
    "epaxos": ("epaxos", {}),
    "epaxos, sosp13": ("epaxos", {"rules": "sosp13"}),
}


def random_trace(spec: str, settings: dict[str, Any], seed: int, steps: int = 150) -> Trace:
    """Record an execution with message loss, duplication and reordering, timeouts, crashes and disk stalls."""
    random, protocol = Random(seed), find_protocol(spec)
    execution = Execution(protocol, make_options(protocol, settings, 3), Cluster(3, first_leader=0), COMMANDS)
    execution.start()
    lagging: set[int] = set()
    for _ in range(steps):
        replica, draw = random.randrange(3), random.random()
        server = execution.servers[replica]
        others = [e for e in execution.envelopes if e.to == replica != e.source]
        if draw < 0.015:
            event = Event("crash", replica)
            lagging.discard(replica)
        elif draw < 0.1:
            event = Event("request", replica, random.choice(COMMANDS), replica not in lagging)
        elif draw < 0.14 and server.timers:
            event = Event("timer", replica, random.choice(sorted(server.timers, key=repr)), replica not in lagging)
        elif others:
            envelope = random.choice(others[-4:])
            argument = (envelope.source, execution.messages[envelope.number - 1])
            if random.random() < 0.01:
                lagging.add(replica)
            event = Event("deliver", replica, argument, replica not in lagging)
        else:
            continue
        try:
            execution.take(event)
        except NotEnabled:
            continue
        if execution.violation is not None:
            break
    return execution.trace(spec, settings, execution.violation)


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
def test_published_traces_end_in_the_same_state(path: Path) -> None:
    trace = read_trace(path)
    protocol = find_protocol(trace.protocol)
    explored = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas)).violation
    replayed = replay_in_simulator(trace)
    assert replayed.differences == ()
    assert (replayed.violation and replayed.violation.property) == (explored and explored.property)


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
@pytest.mark.slow
def test_published_traces_reproduce_their_violation(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The command also runs an attack's own check, since no client history reveals ``epochs-not-checked``."""
    recorded = read_trace(path).violation
    arguments = ["--replay", str(path), "--world", "simulator", "--strict"]
    if recorded is None:
        assert not explore.command.main(arguments, standalone_mode=False)
        return
    with pytest.raises(PropertyViolated) as found:
        explore.command.main(arguments, standalone_mode=False)
    assert found.value.name == recorded.property


@pytest.mark.parametrize("name", VARIANTS)
@pytest.mark.slow
@pytest.mark.xslow
def test_random_executions_end_in_the_same_state(name: str) -> None:
    spec, settings = VARIANTS[name]
    crashes = lost = decided = 0
    for seed in range(25):
        trace = random_trace(spec, settings, seed)
        replayed = replay_in_simulator(trace)
        assert replayed.differences == () and replayed.violation is None and trace.violation is None, seed
        crashes += sum(step.kind == "crash" for step in trace.steps)
        lost += sum(not step.durable and bool(step.written) for step in trace.steps)
        decided += sum(bool(step.committed) for step in trace.steps)
    assert crashes > 15 and lost > 5 and decided > 15, (crashes, lost, decided)


def test_a_simulator_that_loses_a_record_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:

    class Forgetful(in_simulator.Disk):
        __slots__ = ()

        def contents(self) -> Any:
            return {key: value for key, value in super().contents().items() if key != "vote"}

    traces = (random_trace("raft", VARIANTS["raft"][1], seed) for seed in range(20))
    trace = next(trace for trace in traces if any(step.kind == "restart" and step.disk for step in trace.steps))
    assert replay_in_simulator(trace).differences == ()
    monkeypatch.setattr(in_simulator, "Disk", Forgetful)
    try:
        found = replay_in_simulator(trace).differences
    except ConfigError as error:
        found = (str(error),)
    assert found


def test_a_diverging_step_is_rejected() -> None:
    trace = random_trace("raft", {}, 3)
    at = next(i for i, step in enumerate(trace.steps) if step.kind == "deliver" and step.sent)
    steps = list(trace.steps)
    steps[at] = msgspec.structs.replace(steps[at], sent=())
    world = in_simulator.ScriptedWorld(msgspec.structs.replace(trace, steps=tuple(steps)))
    with pytest.raises(ConfigError, match=f"step {at + 1} sends"):
        for step in steps:
            world.take(step)
    unarmed = msgspec.structs.replace(trace.steps[0], number=1, kind="timer", timer="heartbeat")
    with pytest.raises(ConfigError, match=in_order("step 1", "heartbeat", "replica 0", "armed")):
        in_simulator.ScriptedWorld(trace).take(unarmed)


def test_the_command_compares_both_drivers(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "trace.json"
    write_trace(path, random_trace("raft", {}, 5, steps=20))

    def run(*arguments: str) -> None:
        assert not explore.command.main(list(arguments), standalone_mode=False)

    run("--replay", str(path), "--world", "simulator", "--strict")
    assert "simulator" in capsys.readouterr().out
    with pytest.raises(ConfigError, match="--replay"):
        run("raft", "--world", "simulator")
    monkeypatch.setattr(in_simulator, "_differences", lambda execution, world: ["the disk of replica 1 holds nothing"])
    with pytest.raises(PropertyViolated, match="disk of replica 1"):
        run("--replay", str(path), "--world", "simulator")


def test_both_drivers_order_peers_identically() -> None:
    world = in_simulator.ScriptedWorld(random_trace("epaxos", {}, 1, steps=1))
    assert [world.cluster.nearest(r) for r in range(3)] == [Cluster(3).nearest(r) for r in range(3)]


def test_former_message_names_are_decoded() -> None:
    fields = {"life": 7, "ballot": [1, 0], "first": 3}
    envelope = Envelope(number=1, step=1, source=0, to=1, kind="Recall", fields=fields, text="")
    assert envelope.decode(MultiPaxos) == RepairQuery(7, (1, 0), 3)


class AnswersBeforeReplicating(MultiPaxos):
    """Serves every read from its own state machine, and then goes on to write and send."""

    __slots__ = ()

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind == "get":
            ctx.read(command)
            ctx.answer(command)
        super().on_request(ctx, command)


def test_a_step_that_the_harness_cuts_short_at_a_stale_response_replays() -> None:
    """The harness stops at the response. The simulator checks the history only at the end, and sends the Forward."""
    spec, (write, _, read) = f"{__file__}:AnswersBeforeReplicating", COMMANDS
    network = ManualNetwork(spec, {"pre_vote": False}, 3, COMMANDS)
    network.fire(0, "election")
    network.exchange((0, 1, 2))
    network.submit(0, write)
    network.exchange((0, 1))
    with pytest.raises(ViolationFound):
        network.submit(2, read)
    network.execution.take(Event("timer", 0, "heartbeat"))
    network.execution.take(Event("deliver", 1, (0, network.execution.messages[-2])))
    replayed = replay_in_simulator(network.execution.trace(spec, network.settings, network.execution.violation))
    assert replayed.violation is not None and replayed.violation.property == "linearizability"
    assert replayed.differences == ()
