"""States the setup of ``elections``, or of a study of them."""

from collections.abc import Iterator
from pathlib import PurePath
from typing import Any, Final

import msgspec

from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest, RecordedScenario
from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.scenario.elections import one_way_bounds
from consensus_bench.scenario.shared_settings import DEFAULT_TOPOLOGY

_START_OF_TIMING: Final = {
    "last-heartbeat": "Time is measured from the last heartbeat that the followers received",
    "crash": "Time is measured from the leader's crash (uniformly distributed within a heartbeat interval)",
}


class _Conditions(msgspec.Struct, frozen=True):
    """The saved settings that determine the election time, besides the cluster. Times are in ms."""

    election_timeout: tuple[float, float] | None = None
    one_way: str | None = None
    timer_resolution_ms: float = 0.0
    logs: str = ""
    vote_write: tuple[float, float] = (0.0, 0.0)
    candidate_write: tuple[float, float] = (0.0, 0.0)
    options: dict[str, Any] = {}


def election_setup(manifest: Manifest) -> str:
    """State the cluster, its conditions, and what is timed. The ``manifest`` of a study lacks what varies."""
    settings = manifest.settings
    cluster = _cluster(manifest.scenario) if {"servers", "down"} <= settings.keys() else "several clusters"
    conditions = ", ".join(_named_conditions(msgspec.convert(settings, _Conditions)))
    start = _START_OF_TIMING.get(settings.get("since", ""), "Time is measured from a varied start")
    return f"{cluster}; {conditions}. {start} until a candidate has a majority."


def _cluster(scenario: RecordedScenario) -> str:
    cities = cities_of(scenario)
    if not cities:
        return f"{scenario.servers} servers, {scenario.down} down"
    survivors = scenario.servers - scenario.down
    down = f", with {joined(cities[survivors:])} down" if scenario.down else ""
    matrix = f" ({PurePath(scenario.topology).name})" if scenario.topology else ""
    return f"{scenario.servers} servers{matrix}: {joined(cities[:survivors])}{down}"


def _named_conditions(conditions: _Conditions) -> Iterator[str]:
    if conditions.one_way:
        yield f"one-way delay {_range(one_way_bounds(conditions.one_way))}"
    if conditions.election_timeout:
        yield f"election timeout {_range(conditions.election_timeout)}"
    if conditions.timer_resolution_ms:
        yield f"timer resolution {conditions.timer_resolution_ms:g} ms"
    for name, bounds in (("voter", conditions.vote_write), ("candidate", conditions.candidate_write)):
        if any(bounds):
            yield f"{name}'s disk write {_range(bounds)}"
    if conditions.logs:
        yield f"{conditions.logs} logs"
    if "pre_vote" in conditions.options:
        yield "PreVote" if conditions.options["pre_vote"] else "no PreVote"


def _range(bounds_ms: tuple[float, float]) -> str:
    return " to ".join(f"{ms:,g}" for ms in dict.fromkeys(bounds_ms)) + " ms"


def cities_of(scenario: RecordedScenario) -> list[str]:
    """Name the sites. The folder stores no topology, so only the cities of a built-in one are known."""
    name = scenario.topology or DEFAULT_TOPOLOGY
    sites = scenario.sites or []
    if not sites or name not in topology_names():
        return sites
    topology = load_topology(name)
    return [site if topology.city(site) == site else f"{topology.city(site)} ({site})" for site in sites]
