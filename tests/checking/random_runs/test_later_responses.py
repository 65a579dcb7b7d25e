"""A client would have accepted any response had the earlier ones been lost, so the random runs check them all."""

from copy import copy
from random import Random

import pytest
import swift_raft_mutants
from early_responders import Ack, DirectAcks
from stored_seeds import first_hit

from consensus_bench.checking.harness.replies import Reply
from consensus_bench.checking.random_runs import Episodes, Load, ScheduleViolated, Splits, run_seeds
from consensus_bench.checking.random_runs.clients import Clients
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.contract import Options, PropertyViolated


def write(clients, sent, answered):
    """Complete a write, and return its value. A swap must be the first write, or follow one with the value 1."""
    command = clients.new_request(sent, reads=0).command
    previous = command.value - 1 if command.kind == "swap" and command.value == 2 else None
    clients.record_response(0, command, previous, answered)
    return command.value


@pytest.fixture
def clients():
    return Clients(Load(keys=1), 3, Random(1))


@pytest.mark.parametrize(
    ("first", "later", "name"),
    [
        (True, False, "acknowledged writes"),
        (False, True, "acknowledged writes"),
        (True, True, "acknowledged writes"),
        (False, False, "exactly once"),
    ],
)
def test_two_results_of_a_write_are_named_by_whether_one_is_speculative(first, later, name):
    run = Episodes(DirectAcks, Options(), 3, 1)
    command = run.clients.new_request(0, reads=0).command

    def respond(is_speculative, result):
        if is_speculative:
            run.world.accept(Reply(0, command, Ack(1, True), result))
        else:
            run.world.answered(0, command, result)

    run._drops_responses = False
    respond(first, 7)
    respond(later, 7)
    with pytest.raises(PropertyViolated) as raised:
        respond(later, 8)
    assert raised.value.name == name


@pytest.mark.parametrize(("local_reads", "verdict"), [(False, "violated"), (True, "holds")])
def test_a_stale_second_response_to_a_read_is_found_unless_the_read_is_local(clients, local_reads, verdict):
    value = write(clients, 1, 2)
    read = clients.new_request(3, reads=1).command
    clients.record_response(0, read, value, 4, via_log=False)
    assert clients.check().verdict == "holds"
    clients.record_response(1, read, None, 5, via_log=False)
    assert clients.check({read} if local_reads else ()).verdict == verdict


@pytest.mark.parametrize("is_newer_first", [False, True])
def test_responses_to_a_read_may_see_any_value_since_its_request(clients, is_newer_first):
    old = write(clients, 1, 2)
    read = clients.new_request(3, reads=1).command
    if not is_newer_first:
        clients.record_response(0, read, old, 4, via_log=False)
    new = write(clients, 5, 6)
    clients.record_response(1, read, new, 7, via_log=False)
    clients.record_response(2, read, old, 8, via_log=False)
    assert (clients.check().verdict, clients.answered) == ("holds", 3)


def test_a_second_response_cannot_see_a_later_write(clients):
    read = clients.new_request(1, reads=1).command
    clients.record_response(0, read, None, 2, via_log=False)
    clients.record_response(1, read, 2, 3, via_log=False)
    command = clients.new_request(4, reads=0).command
    assert (command.value, clients.check().verdict) == (2, "violated")


@pytest.mark.slow
def test_a_failure_of_only_a_second_response_becomes_a_trace():
    mutant = f"{swift_raft_mutants.__file__}:FollowerReadsIdleKey"

    def attempt(seed):
        try:
            run_seeds(mutant, [seed], style=Splits)
        except ScheduleViolated as violated:
            first_responses = copy(violated.run.clients)
            first_responses._differing = {}
            return violated if first_responses.check().verdict == "holds" else None
        return None

    violated = first_hit("stale second response", attempt, range(1000))
    assert violated.name == execution_of(violated).trace(mutant).violation.property == "linearizability"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["AcksBeforeTheDisk", "RetrySeesLaterWrites"])  # the first is wrong, or the second
def test_two_speculative_results_become_a_trace_although_neither_is_executed_yet(name):
    mutant = f"{swift_raft_mutants.__file__}:{name}"

    def attempt(seed):
        try:
            run_seeds(mutant, [seed], style=Splits)
        except ScheduleViolated as violated:
            contradicted = [command for command in violated.run.clients.with_several_results() if command.kind != "get"]
            executed = violated.run.world.verifier.final_writes()
            return violated if contradicted and set(contradicted).isdisjoint(executed) else None
        return None

    violated = first_hit(f"two speculative results {name}", attempt, range(1000))
    assert execution_of(violated).trace(mutant).violation.property in ("acknowledged writes", "linearizability")
