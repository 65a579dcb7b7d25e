"""Soak runs pass the correct protocols, catch mutants and record their messages."""

from typing import Any

import msgspec
import pytest
from checking_helpers import mutant
from stored_seeds import first_hit

from consensus_bench.checking.soak.campaign import run_seed
from consensus_bench.checking.soak.checks import LIVENESS
from consensus_bench.checking.soak.liveness_scenarios import EVERY
from consensus_bench.checking.soak.run import Recording, record, run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.measure.execution import NO_ERROR
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.faults.parsing import parse_fault

PROTOCOLS = ("multi-paxos", "raft", "epaxos")
SEEDS = range(2001, 2040, EVERY)
"""These seeds lie beyond those of the published soak, and cover each kind of liveness scenario."""


@pytest.mark.parametrize("seed", [SEEDS[0], *(pytest.param(seed, marks=pytest.mark.xslow) for seed in SEEDS[1:])])
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_correct_protocols_pass(protocol: str, seed: int) -> None:
    assert run_seed(protocol, seed, Fixed()).property == ""


@pytest.mark.parametrize(
    ("protocol", "seed", "options"),
    [
        ("epaxos", 346, {}),  # a quorum read waited for a write that was lost in crashes
        ("epaxos", 1069, {}),  # a snapshot covered a response that was not durable yet
        ("epaxos", 1992, {}),  # a repaired replica lost the instances covered by a snapshot
        ("raft", 123, {"snapshot_every": 7}),  # the same bug as seed 1069
    ],
)
@pytest.mark.slow
@pytest.mark.xslow
def test_seeds_that_once_exposed_bugs_pass(protocol: str, seed: int, options: dict[str, Any]) -> None:
    assert run_seed(protocol, seed, Fixed(options=options)).property == ""


@pytest.mark.parametrize(
    ("file", "name", "expected"),
    [
        ("raft", "VotesTwice", NO_ERROR),  # two leaders in one term
        ("multi_paxos", "SkipsPhase1", "agreement"),
        ("multi_paxos", "NeverCatchesUp", "convergence"),
    ],
)
def test_a_scenario_catches_a_mutant(file: str, name: str, expected: str) -> None:
    spec = mutant(name, file)
    assert (
        first_hit(f"scenario {name}", lambda seed: run_scenario(draw(spec, seed)).property or None, range(1, 61))
        == expected
    )


def test_incomplete_operations_violate_liveness() -> None:
    """The scenario crashes a majority permanently, which a soak never draws."""
    scenario = make_scenario(
        {
            "protocols": ["raft"], "sites": ["us-east-1", "us-west-2", "eu-west-1"], "duration": 2.0, "warmup": 0.0,
            "load_rates": "off", "conflict_levels": "off", "seed": 1, "workload": {"clients": 1},
            "client_timeout_ms": 1000.0, "faults": ["crash:any 2@1"],
        }
    )  # fmt: skip
    assert run_scenario(scenario).property == LIVENESS
    restored = msgspec.structs.replace(scenario, faults=(parse_fault("crash:all@1+0.5"),))
    verdict = run_scenario(restored)
    assert not verdict.property
    assert verdict.faults == {"crash": 1}
    assert verdict.longest_wait_ms > 500, "the election after the restart counts as latency"


def recorded(*faults: str) -> Recording:
    return record(
        make_scenario(
            {
                "protocols": ["raft"], "sites": ["us-east-1", "us-west-2", "eu-west-1"], "duration": 2.0, "warmup": 0.0,
                "load_rates": "off", "conflict_levels": "off", "seed": 1, "workload": {"clients": 2},
                "client_timeout_ms": 1000.0, "faults": list(faults),
            }
        )
    )  # fmt: skip


def test_a_recording_marks_exactly_the_lost_messages() -> None:
    healthy = recorded()
    assert len(healthy.messages) > 100
    assert not [message for message in healthy.messages if message.lost]
    assert all(message.end_ns > message.leave_ns for message in healthy.messages)
    cut = recorded("partition:us-east-1>us-west-2@0.5+0.5")
    lost = [message for message in cut.messages if message.lost]
    assert {(message.source, message.to) for message in lost} == {(0, 1)}
    assert all(0.5e9 <= message.end_ns <= 1e9 for message in lost)
    crossed = [m for m in cut.messages if (m.source, m.to) == (0, 1) and 0.5e9 < m.end_ns < 1e9]
    assert crossed == [message for message in lost if 0.5e9 < message.end_ns < 1e9]
    dead = recorded("crash:eu-west-1@0.5+0.5")
    assert {message.to for message in dead.messages if message.lost} == {2}
    twice = recorded("duplicating-link:all@0.2+1,rate=1,delay=1ms")
    assert len(twice.messages) > 1.3 * len(healthy.messages)
