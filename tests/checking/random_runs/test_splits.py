"""The short schedules for protocols whose clients count replies."""

import curp_mutants
import pytest
import swift_raft_mutants
from early_responders import spec
from stored_seeds import first_hit

from consensus_bench.checking.random_runs import (
    Comebacks,
    Episodes,
    LateReads,
    ScheduleViolated,
    Splits,
    run_seeds,
    splits,
)
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.checking.random_runs.replacements import Replacements
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import schedules
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES

CURP = curp_mutants.SPEC
SWIFT_RAFT = swift_raft_mutants.SPEC
WRONG_RESPONSES = ("acknowledged writes", "linearizability")


def violation(protocol, seed, size=3):
    try:
        run_seeds(protocol, [seed], size=size, style=Splits)
    except ScheduleViolated as violated:
        return violated
    return None


def styles(protocol, fixed):
    return [type(run) for run in schedules(draw(protocol, 1, fixed), fixed)]


@pytest.mark.slow
def test_splits_follow_the_episodes_only_if_clients_count_replies():
    assert styles(CURP, Fixed(3)) == [Episodes] * 10 + [Splits] * 40 + [Comebacks] * 6
    assert styles(CURP, Fixed(2)) == [Episodes] * 10
    assert styles("raft", Fixed(3)) == [Episodes] * 10 + [LateReads] * 6 + [Comebacks] * 6 + [Replacements] * 4


@pytest.mark.parametrize("size", [3, 4, 5])
@pytest.mark.parametrize("protocol", [CURP, SWIFT_RAFT], ids=["curp", "swift-raft"])
def test_a_correct_protocol_passes(protocol, size):
    summary = run_seeds(protocol, [1, 2], size=size, style=Splits)
    assert summary.answers >= 4 and summary.notes["elected"] >= 4


def test_a_seed_determines_a_split():
    first, again, other = (run_seeds(CURP, [seed], style=Splits) for seed in (5, 5, 6))
    assert first == again != other


@pytest.mark.parametrize(
    ("mutant", "correct"),
    [
        (f"{curp_mutants.__file__}:AnyTerm", CURP),
        (f"{curp_mutants.__file__}:NoRecovery", CURP),
        (f"{swift_raft_mutants.__file__}:AcksBeforeTheDisk", SWIFT_RAFT),
        (f"{swift_raft_mutants.__file__}:CountsFastAcksOfAnyTerm", SWIFT_RAFT),
        pytest.param(spec("ReadsPastOpenWrites"), spec("QuorumReads"), marks=pytest.mark.slow),
    ],
    ids=lambda name: name.rpartition(":")[2],
)
def test_a_split_finds_a_wrong_early_response(mutant, correct):
    found = first_hit(f"splits {mutant.rpartition(':')[2]}", lambda seed: violation(mutant, seed), range(300))
    assert found.name in WRONG_RESPONSES
    assert violation(correct, found.run.seed) is None


@pytest.mark.slow
@pytest.mark.parametrize("first", [1, 501])
@pytest.mark.parametrize(
    "mutant",
    [
        f"{curp_mutants.__file__}:AnyTerm",
        f"{curp_mutants.__file__}:NoRecovery",
        f"{swift_raft_mutants.__file__}:FollowerReadsIdleKey",
    ],
    ids=lambda name: name.rpartition(":")[2],
)
def test_the_splits_of_ten_seeds_find_what_episodes_seldom_do(mutant, first):
    runs = (run for seed in range(first, first + 10) for run in schedules(draw(mutant, seed), Fixed()))
    with pytest.raises(ScheduleViolated) as raised:
        for run in runs:
            if isinstance(run, Splits):
                run.run()
    assert raised.value.name in WRONG_RESPONSES


@pytest.mark.slow
def test_a_failed_split_is_repeated_by_its_call_and_becomes_a_trace():
    mutant = f"{curp_mutants.__file__}:AnyTerm"
    found = first_hit("splits AnyTerm", lambda seed: violation(mutant, seed), range(300))
    with pytest.raises(ScheduleViolated) as again:
        exec(found.reproduction.replace("; ", "\n"), {})
    assert again.value.first_line == found.first_line
    trace = execution_of(found).trace(mutant)
    assert trace.violation.property in WRONG_RESPONSES and trace.length <= 60


def test_a_chunk_of_the_shipped_protocols_holds_one_large_command_but_not_two():
    assert CHUNK_BYTES // splits._LARGE_BYTES == 1
