"""Checks every protocol against the rules of consensus_bench/contract, using recordings of randomized runs."""

import itertools
import os
import subprocess
import sys
from collections.abc import Callable, Hashable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import offenders
import pytest
from checking_helpers import slow_except
from recordings import EXAMPLE, MILD_FAULTS, SUBJECT_IDS, SUBJECTS, Incarnation, new_replica, record, scheduler

from consensus_bench.checking.harness.durability import forgotten
from consensus_bench.checking.random_runs import Faults, Load, Scheduler
from consensus_bench.contract import Command, ConfigError, Entry, Message, PropertyViolated, Replica
from consensus_bench.contract.context import COMMIT, PERSIST, SET_TIMER
from consensus_bench.contract.registry import find_protocol
from consensus_bench.contract.steps import Deliver, Recover, Request, step, write
from consensus_bench.contract.values import sizer, wire_bytes

SEEDS = (1, 2)
SHORT = Load(commands=10)
MAIN = ("epaxos", "multi-paxos", "raft")


def subjects_fast_for(*specs: str) -> pytest.MarkDecorator:
    """Parametrize over all protocol configurations. All are marked slow except ``specs`` with default options."""
    cases = [
        pytest.param(spec, settings, marks=() if spec in specs and not settings else pytest.mark.slow)
        for spec, settings in SUBJECTS
    ]
    return pytest.mark.parametrize(("spec", "settings"), cases, ids=SUBJECT_IDS)


def replay(run: Scheduler, incarnation: Incarnation) -> Iterator[Replica]:
    """Replay an incarnation, yielding the same replica object after each step."""
    replica = new_replica(run, incarnation.replica)
    for event, clock_ns, effects in incarnation.steps:
        assert step(replica, event, clock_ns) == effects
        yield replica


def disks(incarnation: Incarnation) -> Iterator[dict[Hashable, Any]]:
    """Yield the incarnation's initial disk and the disk after each record that it wrote."""
    first = incarnation.steps[0][0]
    disk: dict[Hashable, Any] = dict(first.disk) if isinstance(first, Recover) else {}
    yield dict(disk)
    for _, _, effects in incarnation.steps:
        writes = [effect for effect in effects if PERSIST <= effect[0] < SET_TIMER]
        write(disk, writes)
        if writes:
            yield dict(disk)


@pytest.mark.xslow
@subjects_fast_for(EXAMPLE)
def test_steps_are_deterministic_on_clones(spec: str, settings: dict[str, Any]) -> None:
    run, recording = record(spec, settings, seed=SEEDS[0], load=SHORT)
    for incarnation in recording.incarnations:
        replica = new_replica(run, incarnation.replica)
        before = replica.key()
        for event, clock_ns, effects in incarnation.steps:
            left, right = replica.clone(), replica.clone()
            assert len({before, left.key(), right.key()}) == 1, "clones have equal keys and hashes"
            assert step(left, event, clock_ns) == effects
            assert replica.key() == before == right.key(), "a clone shares state with its original"
            assert step(replica, event, clock_ns) == effects
            assert right.key() == before, "an original shares state with its clone"
            after = replica.key()
            assert (replica == right) == (after == before)
            assert left == replica
            before = after


@subjects_fast_for(*MAIN, EXAMPLE)
def test_a_diverging_clone_does_not_affect_the_original(spec: str, settings: dict[str, Any]) -> None:
    """The clone receives new requests and then its earlier inputs in reverse order."""
    run, recording = record(spec, settings, seed=SEEDS[1], faults=MILD_FAULTS, load=SHORT)
    diverged = 0
    for incarnation in recording.incarnations:
        replica = new_replica(run, incarnation.replica)
        past = [(event, clock_ns) for event, clock_ns, _ in incarnation.steps[: len(incarnation.steps) // 2]]
        for event, clock_ns in past:
            step(replica, event, clock_ns)
        before = replica.key()
        clone = replica.clone()
        for sequence, key in enumerate((0, 1, 0), 1):
            step(clone, Request(Command(99, sequence, "swap", key, 1000 + sequence)), clock_ns)
        for event, clock_ns in reversed(past):
            if isinstance(event, (Deliver, Request)):
                step(clone, event, clock_ns)
                clone.check()
        diverged += clone.key() != before
        assert replica.key() == before
    assert diverged


@subjects_fast_for(*MAIN, EXAMPLE)
def test_messages_are_values_of_known_types_and_sizes(spec: str, settings: dict[str, Any]) -> None:
    protocol = find_protocol(spec)
    for seed in SEEDS:
        _, recording = record(spec, settings, seed)
        assert recording.messages
        for message, hashed in recording.messages.items():
            kind = type(message)
            assert kind in protocol.messages, f"{kind.__name__} is sent but not listed in messages"
            assert hash(message) == hashed, f"{message} was changed after it was sent"
            assert message == msgspec.structs.replace(message)
            size = sizer(kind)
            assert (size if isinstance(size, int) else size(message)) == wire_bytes(message)


@subjects_fast_for(*MAIN, EXAMPLE)
def test_persisted_values_are_immutable(spec: str, settings: dict[str, Any]) -> None:
    _, recording = record(spec, settings, seed=SEEDS[0])
    written = [
        e
        for incarnation in recording.incarnations
        for _, _, effects in incarnation.steps
        for e in effects
        if e[0] == PERSIST
    ]
    assert written
    for _, key, value in written:
        hash((key, value))


@subjects_fast_for(*MAIN, EXAMPLE)
def test_an_unknown_message_is_ignored(spec: str, settings: dict[str, Any]) -> None:
    class UnknownMessage(Message, frozen=True):
        ballot: int

    run, recording = record(spec, settings, seed=SEEDS[0], load=SHORT)
    for replica in itertools.islice(replay(run, recording.incarnations[0]), 0, None, 20):
        before = replica.key()
        assert step(replica, Deliver(1, UnknownMessage(7))) == []
        assert replica.key() == before


@subjects_fast_for(*MAIN)
def test_redelivering_old_messages_is_safe(spec: str, settings: dict[str, Any]) -> None:
    """After a run with crashes, its messages are delivered again in random order, interleaved with new commands."""
    for seed in SEEDS:
        sent: list[tuple[int, int, Message]] = []
        run = scheduler(spec, settings, seed, load=Load(commands=16))
        deliver = run.world.deliver

        run.world.start()
        for _ in range(600):
            in_flight = len(run.world.in_flight)
            run.disturb(1)
            sent += run.world.in_flight[in_flight:]
        run.settle()
        Random(seed).shuffle(sent)
        for number, packet in enumerate(sent):
            run.step += 1
            run.world.in_flight.append(packet)
            deliver(len(run.world.in_flight) - 1)
            if number % 8 == 0:
                run.disturb(1)
        assert len(sent) > 50
        run.settle()
        run.check()


@subjects_fast_for(*MAIN)
def test_every_durable_prefix_can_be_recovered_from(spec: str, settings: dict[str, Any]) -> None:
    for seed in SEEDS:
        run, recording = record(spec, settings, seed, load=SHORT)
        for incarnation in recording.incarnations:
            for disk in disks(incarnation):
                replica, other = new_replica(run, incarnation.replica), new_replica(run, incarnation.replica)
                effects = step(replica, Recover(disk))
                replica.check()
                assert step(other, Recover(dict(reversed(disk.items())))) == effects, "depends on the disk's order"
                assert other == replica


@pytest.mark.slow
@pytest.mark.xslow
@subjects_fast_for(EXAMPLE)
def test_cluster_survives_a_crash_at_any_write(spec: str, settings: dict[str, Any]) -> None:
    """Crash each replica at many steps, keeping each prefix of its pending writes, then finish and check the run."""
    slow_disk = msgspec.structs.replace(MILD_FAULTS, sync=0.0, request=0.08)
    unwritten = 0
    for crash_step in range(12, 400, 18):
        for victim in range(3):
            for durable_writes in itertools.count():
                run = scheduler(spec, settings, seed=crash_step, faults=slow_disk, load=Load(commands=12, keys=1))
                run.world.start()
                run.disturb(crash_step)
                lost = len(run.world.servers[victim].pending) - durable_writes
                unwritten += lost
                run.world.crash(victim, durable_writes)
                run.world.restart(victim)
                run.disturb(50)
                run.settle()
                run.check()
                if not lost:
                    break
    assert unwritten > 10


@subjects_fast_for("raft")
def test_durable_attributes_are_restored(spec: str, settings: dict[str, Any]) -> None:
    """After each step, a replica recovered from the writes so far must have the same durable attributes.

    Recoveries that write new state cannot be compared. Log entries are compared only if the log is declared durable.
    """
    protocol = find_protocol(spec)
    assert protocol.durable
    compared = 0
    for seed in SEEDS:
        run, recording = record(spec, settings, seed, faults=MILD_FAULTS)
        for incarnation in recording.incarnations:
            disk: dict[Hashable, Any] = {}
            for replica, (_, _, effects) in zip(replay(run, incarnation), incarnation.steps, strict=True):
                write(disk, effects)
                recovered = new_replica(run, incarnation.replica)
                if any(e[0] == PERSIST for e in step(recovered, Recover(dict(disk)))):
                    continue
                compared += 1
                assert forgotten(replica, recovered) == ""
                if "log" in protocol.durable:
                    restored = recovered.view().entries
                    for position, entry in replica.view().entries.items():
                        assert (restored[position].command, restored[position].extra) == (entry.command, entry.extra)
    assert compared > 20


@subjects_fast_for("raft")
def test_views_are_well_formed(spec: str, settings: dict[str, Any]) -> None:
    protocol = find_protocol(spec)
    statuses = set()
    for seed in SEEDS:
        run, recording = record(spec, settings, seed, load=SHORT)
        chosen: dict[Hashable, Command] = {}
        for incarnation in recording.incarnations:
            for _, _, effects in incarnation.steps:
                chosen.update({position: command for tag, position, command in effects if tag == COMMIT})
        for incarnation in recording.incarnations:
            for replica in itertools.islice(replay(run, incarnation), 0, None, 5):
                before = replica.key()
                view = replica.view()
                assert replica.key() == before
                assert view == replica.view()
                assert view.leader is None or view.leader in range(run.size)
                assert isinstance(view.ballot, tuple) and list(map(type, view.ballot)) == [int, int]
                for position, entry in view.entries.items():
                    assert isinstance(entry, Entry)
                    assert entry.status in {"promised", "preaccepted", "accepted", "committed", "executed"}
                    assert isinstance(position, tuple if protocol.decides == "graph" else int)
                    statuses.add(entry.status)
                    if entry.is_decided:
                        assert entry.command == chosen[position]
    assert "executed" in statuses


DIGEST = """
import hashlib, sys
sys.path.insert(0, sys.argv[1])
from recordings import SUBJECTS, scheduler
from consensus_bench.checking.random_runs import Transcript
for spec, settings in SUBJECTS:
    for seed in range(2):
        transcript = Transcript()
        scheduler(spec, settings, seed, size=3 + 2 * (seed % 2), observer=transcript).run()
        print(spec, settings, seed, hashlib.sha256("\\n".join(transcript.lines).encode()).hexdigest())
"""


@pytest.mark.slow
@pytest.mark.xslow
def test_runs_do_not_depend_on_the_hash_seed() -> None:
    def digests(hash_seed: str) -> list[str]:
        command = [sys.executable, "-c", DIGEST, str(Path(__file__).parent)]
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
        return done.stdout.splitlines()

    first = digests("1")
    assert len(first) == 2 * len(SUBJECTS)
    assert first == digests("20261123")


@subjects_fast_for(*MAIN)
@pytest.mark.parametrize("size", slow_except([1, 2, 4, 7], 1, 2))
def test_clusters_of_unusual_size_work(spec: str, settings: dict[str, Any], size: int) -> None:
    if spec == "atlas" and size < 3:  # it always tolerates a crash
        with pytest.raises(ConfigError):
            scheduler(spec, settings, SEEDS[0], size=size)
        return
    for seed in SEEDS:
        scheduler(spec, settings, seed, size=size, faults=Faults(steps=400), load=SHORT).run()


OFFENDERS: list[tuple[type, Callable[..., None]]] = [
    (offenders.SharesItsLog, test_steps_are_deterministic_on_clones),
    (offenders.SharesItsLog, test_a_diverging_clone_does_not_affect_the_original),
    (offenders.CountsInAGlobal, test_steps_are_deterministic_on_clones),
    (offenders.SendsAList, test_messages_are_values_of_known_types_and_sizes),
    (offenders.SendsUndeclaredMessage, test_messages_are_values_of_known_types_and_sizes),
    (offenders.WritesAList, test_persisted_values_are_immutable),
    (offenders.LosesASlot, test_durable_attributes_are_restored),
    (offenders.LosesASlot, test_cluster_survives_a_crash_at_any_write),
    (offenders.DependsOnDiskOrder, test_every_durable_prefix_can_be_recovered_from),
    (offenders.FailsOnEmptyDisk, test_every_durable_prefix_can_be_recovered_from),
    (offenders.AssumesOrderedDelivery, test_redelivering_old_messages_is_safe),
    (offenders.ReportsUncommittedEntries, test_views_are_well_formed),
]
"""Each contract violation in offenders.py, and a test above that must detect it."""


@pytest.mark.parametrize(
    ("offender", "check"), OFFENDERS, ids=[f"{offender.__name__}-{check.__name__}" for offender, check in OFFENDERS]
)
def test_a_contract_violation_is_detected(offender: type, check: Callable[..., None]) -> None:
    spec = f"{Path(offenders.__file__)}:{offender.__name__}"
    with pytest.raises((AssertionError, TypeError, KeyError, PropertyViolated)):
        check(spec, {})
