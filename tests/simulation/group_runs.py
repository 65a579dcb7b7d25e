"""Verified runs of protocols with groups, from scenario keys or drawn at random."""

from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from consensus_bench.measure import outcome
from consensus_bench.measure.execution import run_and_check
from consensus_bench.scenario.resolve import Setup, prepare
from consensus_bench.scenario.run_list import plan_run
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.faults.nemesis import KINDS, SAFE
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

MINI_RAFT = f"{Path(__file__).parents[2] / 'docs/examples/mini_raft.py'}:MiniRaft"
_PROTOCOLS = ["raft", "raft", "raft-etcd", "raft-hashicorp", "multi-paxos", "multi-paxos", "multi-paxos", MINI_RAFT]
NINE = ["us-east-1:3", "us-west-2:3", "eu-west-1:3"]


class Outcome(NamedTuple):
    setup: Setup
    world: Any
    result: outcome.Outcome
    table: Any

    @property
    def problems(self) -> list[str]:
        return [f"{c.property}: {c.detail}" for c in self.result.checks if c.verdict != "holds"]


class _OpenWorld(World):
    """Keeps its events after the checks, so that a test can continue the run."""

    def close(self) -> None:
        pass


def setup_of(protocol: str, options: dict[str, Any] | None = None, **keys: Any) -> Setup:
    return prepare(make_scenario({"protocols": [f"p={protocol}"], "options": {"p": options or {}}, **keys}))


def run(protocol: str, options: dict[str, Any] | None = None, seed: int = 1, **keys: Any) -> Outcome:
    setup = setup_of(protocol, options, **keys)
    world = _OpenWorld(plan_run(setup, "main", setup.entries[0], seed, None).settings)
    result = run_and_check(world)
    return Outcome(setup, world, result, result.operations)


def random_run(seed: int, protocol: str = "") -> Outcome:
    """Cross groups with random faults, snapshots, read modes, routes, slow links and damaged disks."""
    draw = Random(seed)
    protocol = protocol or draw.choice(_PROTOCOLS)
    in_subsets = draw.random() < 0.4
    options = {
        "groups": 9 if in_subsets else 5,
        "leaders": draw.choice(["spread", "home", "one-site"]),
        "coalesce": draw.random() < 0.4,
        "group_size": 3 * in_subsets,
        "survive": draw.choice(["region", "zone"]),
    }
    size = draw.choice([16, 20_000])
    keys: dict[str, Any] = {
        "duration": 8,
        "clients": 1 if in_subsets else 2,
        "sites": NINE if in_subsets else [],
        "route": draw.choice(["nearest", "leader", "direct"]),
        "client_timeout_ms": 800,
        "workload": {"preset": "uniform", "records": 20, "reads": 0.4, "locality": 60, "think_ms": 20, "size": size},
        "profile": draw.choice(["m5-large", {"base": "m5-large", "link_mbps": 8}]),
        "nemesis": {"stop": "7 s", "gap": "500 ms", "duration": ["200 ms", "2 s"]},
    }
    if protocol != MINI_RAFT:
        options["snapshot_every"] = draw.choice([0, 3, 3])
        options["batch_size"] = draw.choice([1, 10])
        options["reads"] = draw.choice(["log", "index", "lease", "local", *["quorum"] * (protocol == "multi-paxos")])
        options["follower_reads"] = draw.random() < 0.5
        options["thrifty"] = draw.random() < 0.25
        # A lease assumes that no clock steps.
        kinds = [kind for kind in SAFE if options["reads"] != "lease" or not kind.startswith("clock")]
        if draw.random() < 0.6:  # a damaged disk, and a second crash during its repair
            site = "us-west-2a" if in_subsets else "us-west-2"
            lose = [f"crash:{site}@3+0.5,disk=lose"]
            corrupt = [f"corrupt-record:{site}@2.9,records=20", f"crash:{site}@3+0.5"]
            keys["faults"] = [*draw.choice([lose, corrupt]), f"crash:{site}@{3.6 + 1.5 * draw.random():.3f}+0.3"]
            kinds = [kind for kind in kinds if not KINDS[kind].stops]
        keys["nemesis"]["kinds"] = kinds
    return run(f"{protocol}+groups", options, seed, **keys)


def unsettled(world: Any, seconds: int = 60) -> str:
    """Continue a finished run until each group's members agree and are repaired. Return what is missing, or ""."""
    for _ in range(seconds):
        world.env.run(until=world.env.now + SECOND_NS)
        world.verifier.check_durable()
        convergence = world.verifier.finish(settled=True)[-1]
        if convergence.verdict == "holds" and not _unrepaired(world):
            return ""
    return f"{convergence.detail}; unrepaired: {_unrepaired(world)}"


def _unrepaired(world: Any) -> list[tuple[int, int]]:
    """The damaged (machine, group) pairs."""
    return [(machine, group) for machine, groups in world.groups.damaged.items() for group in groups]
