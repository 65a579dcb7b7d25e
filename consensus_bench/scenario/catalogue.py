"""Lists the available protocols, topologies, workloads, profiles and faults as plain data."""

import ast
import inspect
import sys
import textwrap
from itertools import pairwise
from typing import Any

import msgspec

from consensus_bench.contract import Options, Replica
from consensus_bench.contract.registry import find_protocol, protocol_names
from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.inputs.workloads.sources import parse_workload
from consensus_bench.simulation.faults.kinds import KINDS, Fault
from consensus_bench.simulation.profiles import find_profile, profile_names
from consensus_bench.simulation.workload import PRESETS


def protocols() -> dict[str, Any]:
    """The description and options of each registered protocol."""
    found = {}
    for name in protocol_names():
        protocol = find_protocol(name)
        found[name] = {"about": about(protocol), "options": option_table(protocol.options_type)}
    return found


def topologies() -> dict[str, Any]:
    """The sites and provenance of each shipped latency matrix."""
    found = {}
    for name in topology_names():
        topology = load_topology(name)
        found[name] = {
            "sites": list(topology.sites),
            "date": topology.date,
            "statistic": topology.statistic,
            "source": topology.source,
        }
    return found


def workloads() -> dict[str, Any]:
    """The description and settings of each workload preset."""
    return {
        name: {"about": text, "settings": msgspec.to_builtins(parse_workload(name))}
        for name, (text, _) in PRESETS.items()
    }


def profiles() -> dict[str, Any]:
    """The costs and source of each machine profile."""
    return {name: msgspec.to_builtins(find_profile(name)) for name in profile_names()}


def faults() -> dict[str, Any]:
    """The description of each fault kind, and its specific keys with their defaults."""
    common = Fault.__struct_fields__
    return {
        name: {
            "about": _described(kind),
            "keys": {f.name: f.default for f in msgspec.structs.fields(kind) if f.name not in common},
        }
        for name, kind in KINDS.items()
    }


def fault_meanings() -> dict[str, str]:
    """A one-sentence description of each fault kind."""
    return {name: _described(kind).split(". ")[0].rstrip(".") + "." for name, kind in KINDS.items()}


def _described(kind: type[Fault]) -> str:
    return " ".join((kind.__doc__ or "").replace("``", "").split())


def about(protocol: type[Replica]) -> str:
    """The first line of the protocol's module docstring, or else of its class docstring. A host has the latter."""
    module = "" if protocol.host_spec else sys.modules[protocol.__module__].__doc__
    text = module or protocol.__doc__ or protocol.__name__
    return text.strip().splitlines()[0]


def option_table(options_type: type[Options]) -> dict[str, Any]:
    """The default and description of each option. Descriptions come from attribute docstrings, or from a host."""
    meanings: dict[str, str] = {}
    for base in reversed(options_type.__mro__):
        if issubclass(base, Options):
            meanings |= _attribute_docstrings(base)
    meanings |= {name: each.about for name, each in getattr(options_type, "declared", {}).items() if each.about}
    defaults = msgspec.to_builtins(options_type())
    return {name: {"default": value, "about": meanings.get(name, "")} for name, value in defaults.items()}


def _attribute_docstrings(kind: type) -> dict[str, str]:
    try:
        body = ast.parse(textwrap.dedent(inspect.getsource(kind))).body[0]
    except OSError, TypeError:  # the source is unavailable
        return {}
    assert isinstance(body, ast.ClassDef)
    texts = {}
    for field, below in pairwise(body.body):
        if (
            isinstance(field, ast.AnnAssign)
            and isinstance(field.target, ast.Name)
            and isinstance(below, ast.Expr)
            and isinstance(below.value, ast.Constant)
            and isinstance(below.value.value, str)
        ):
            texts[field.target.id] = " ".join(below.value.value.split())
    return texts
