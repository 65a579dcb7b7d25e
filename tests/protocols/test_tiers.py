"""The library options stay in the third tier, and what was released before the tiers still takes effect."""

import ast
import inspect
import re
from pathlib import Path

import pytest

from consensus_bench.contract.registry import find_protocol
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

ROOT = Path(__file__).parents[2]
PROTOCOLS = ROOT / "protocols"
THIRD_TIER = {
    "raft": {"raft.py", "elections.py", "inflights.py", "backoff.py", "etcd.py", "hashicorp.py"},
    "multi_paxos": {"multi_paxos.py"},
}


def library_options(package):
    """The fields under the headings of options.py that name the third tier."""
    groups = (PROTOCOLS / package / "options.py").read_text().split("    # --- ")
    return {name for group in groups if group.startswith("library") for name in re.findall(r"\n    (\w+): ", group)}


def names_in(file):
    nodes = list(ast.walk(ast.parse(file.read_text())))
    attributes = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    return attributes | {node.id for node in nodes if isinstance(node, ast.Name)}


@pytest.mark.parametrize(("package", "count"), [("raft", 17), ("multi_paxos", 6)])
def test_only_the_third_tier_tests_library_options(package, count):
    options = library_options(package)
    assert len(options) >= count
    files = [file for file in (PROTOCOLS / package).rglob("*.py") if file.name != "options.py"]
    tested = {file.name: names_in(file) & {*options, "gives_way"} for file in files}  # gives_way tests one
    assert {name for name, found in tested.items() if found} == THIRD_TIER[package]
    assert set().union(*tested.values()) >= options


def failover(protocol):
    delays_ns = tuple(tuple(0 if a == b else 20_000_000 for b in range(3)) for a in range(3))
    settings = Settings(
        protocol=protocol,
        geography=Geography(("a", "b", "c"), delays_ns, (0, 1, 2), (0, 1, 2)),
        workload=Workload(rate=10.0),
        profile=find_profile("m5-large"),
        seed=1,
        first_leader=0,
        duration_s=3.0,
        warmup_s=0.0,
        faults=(parse_fault("disk-stall-leader@0.5+2"),),
    )
    world = World(settings)
    world.run()
    return world.elections, bytes(operations_of(world).array)


@pytest.mark.parametrize(
    ("protocol", "second_tier"),
    [("raft", "raft.extended:ExtendedRaft"), ("multi-paxos", "multi_paxos.extended:ExtendedMultiPaxos")],
)
def test_the_third_tier_changes_nothing_by_default(protocol, second_tier):
    elections, operations = failover(protocol)
    assert len(elections) == 2
    assert failover(f"consensus_bench.protocols.{second_tier}") == (elections, operations)


@pytest.mark.parametrize("package", ["raft", "multi_paxos", "epaxos"])
@pytest.mark.parametrize("subpackage", [".", "repair"])
def test_a_reading_guide_names_every_module_and_no_other(package, subpackage):
    folder = PROTOCOLS / package / subpackage
    named = set(re.findall(r"[\w/]+\.py", ast.get_docstring(ast.parse((folder / "__init__.py").read_text()))))
    assert {file.name for file in folder.glob("*.py")} - named <= {"__init__.py", "former_keywords.py"}
    places = (folder, folder.parent, ROOT / "consensus_bench")
    assert [name for name in named if not any((place / name).exists() for place in places)] == []


@pytest.mark.parametrize("protocol", ["raft", "raft-etcd", "multi-paxos", "epaxos"])
def test_options_take_no_positional_arguments_so_they_can_be_grouped_by_tier(protocol):
    parameters = inspect.signature(find_protocol(protocol).options_type).parameters.values()
    assert {parameter.kind for parameter in parameters} == {inspect.Parameter.KEYWORD_ONLY}
