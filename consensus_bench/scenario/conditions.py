"""The conditions under which settings take effect. Declarations name them in ``needs`` and ``entry_needs``.

This module loads quickly, because the help of most commands needs it.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final

from consensus_bench.scenario.fields import Condition

if TYPE_CHECKING:
    from consensus_bench.scenario.resolve import Setup


def _sweeps_load(setup: Setup) -> bool:
    return setup.scenario.load_rates != ()


def _sweeps_conflicts(setup: Setup) -> bool:
    return setup.scenario.conflict_levels != () and setup.scenario.workload.keys == "conflict"


def _has_faults(setup: Setup) -> bool:
    """Whether any run has a fault. A comparison with automatic load levels includes leader crashes."""
    s = setup.scenario
    return bool(s.faults or s.nemesis or s.processes or (s.command == "compare" and s.load_rates == "auto"))


def _has_dependencies(setup: Setup) -> bool:
    return any(entry.protocol.decides == "graph" for entry in setup.entries)


def _has_leader(setup: Setup) -> bool:
    return any(entry.protocol.has_leader for entry in setup.entries)


def _has_listed_preset(setup: Setup) -> bool:
    return any(entry.label in setup.scenario.saturated_presets and entry.has_load_options for entry in setup.entries)


def _has_closed_loop(setup: Setup) -> bool:
    return not (setup.workload.rate or "clients" in setup.scenario.unused)


def _draws_keys(setup: Setup) -> bool:
    workload = setup.workload
    return workload.reads > 0 or workload.has_read_keys or not (workload.inserts or workload.keys == "latest")


def _has_fsyncs(setup: Setup) -> bool:
    return any(setup.profile.at(site).fsync_ms for site in setup.sites)


def _notices_homes(setup: Setup) -> bool:
    """Whether the home of a key can matter: it selects a group, or it separates keys that would conflict."""
    has_quorum_reads = any(entry.options.get("reads") == "quorum" for entry in setup.entries)
    has_conflicts = setup.workload.keys != "conflict" and (_has_dependencies(setup) or has_quorum_reads)
    return has_conflicts or any(map(setup.has_several_groups, setup.entries))


def _starts_at_leader(setup: Setup) -> bool:
    return any(entry.options.get("leaders") != "home" and entry.protocol.has_leader for entry in setup.entries)


def has_zones(sites: Iterable[str]) -> bool:
    """Whether two of ``sites`` lie in the same region."""
    from consensus_bench.topology.matrix import split_zone

    regions = [split_zone(site)[0] for site in set(sites)]
    return len(set(regions)) < len(regions)


def has_other_workloads(setup: Setup) -> bool:
    """Their runs have no faults, so there are none if the scenario has: they would differ in two ways."""
    s = setup.scenario
    return s.load_rates == "auto" and not (s.faults or s.nemesis or s.processes)


def may_move_replicas(setup: Setup) -> bool:
    """Replicas stay if they have zones, roles, groups, hardware or timeouts of their own, or serve local reads."""
    is_special = has_zones(setup.sites) or any(setup.roles) or any(map(setup.layout, setup.entries))
    differ = setup.profile.sites or any(entry.options.get("replica_timeouts_ms") for entry in setup.entries)
    return has_other_workloads(setup) and not (is_special or differ or setup.scenario.has_local_reads)


def _keys(*distributions: str, presets: str) -> Condition:
    return Condition(lambda setup: setup.workload.keys in distributions, f"the {presets}")


LOAD_SWEEP: Final = Condition(_sweeps_load, "the load sweep")
CONFLICT_SWEEP: Final = Condition(_sweeps_conflicts, "the conflict sweep")
ANY_SWEEP: Final = Condition(lambda setup: _sweeps_load(setup) or _sweeps_conflicts(setup), "the sweeps")
BEST_SITES: Final = Condition(may_move_replicas, "the optimal placement, which this comparison omits")
RETRIES: Final = Condition(lambda setup: setup.scenario.retries != 0, "clients that retry")
ROTATION: Final = Condition(lambda setup: setup.scenario.route == "any", "the route any")
SEVERAL_RUNS: Final = Condition(lambda setup: len(setup.scenario.seeds) > 1, "more than one run")
ZONES: Final = Condition(lambda setup: has_zones(setup.geography.places), "sites in the same region")
LOCAL_CLIENTS: Final = Condition(
    lambda setup: not set(setup.client_sites).isdisjoint(setup.sites), "clients at the site of a replica"
)
LISTED_PRESET: Final = Condition(_has_listed_preset, "presets among the protocols, such as raft-etcd")
LEADER: Final = Condition(lambda setup: _has_leader(setup) or _has_faults(setup), "protocols with a leader")
ONE_FIRST_LEADER: Final = Condition(
    lambda setup: _starts_at_leader(setup) or _has_faults(setup), "protocols other than groups with --leaders home"
)
ONE_CONTACT: Final = Condition(
    lambda setup: not all(entry.protocol.counts_replies for entry in setup.entries),
    "protocols whose clients contact one replica",
)
FORWARDING: Final = Condition(
    lambda setup: (
        _has_leader(setup) or setup.scenario.route == "any" or (setup.scenario.route == "direct" and _has_faults(setup))
    ),
    "protocols with a leader",
)

_CLOSED_LOOP: Final = Condition(_has_closed_loop, "closed-loop clients, and this load is an open loop")
_DRAWN_KEYS: Final = Condition(_draws_keys, "reads and updates, and this workload only inserts")
_WRITES: Final = Condition(lambda setup: setup.workload.reads < 1, "workloads with writes")
_HOTSPOT: Final = (
    _keys("hotspot", presets="workload hotspot"),
    Condition(lambda setup: setup.workload.conflict > 0, "a hotspot with a conflict percentage above 0"),
    _DRAWN_KEYS,
)
WORKLOAD_NEEDS: Final[Mapping[str, tuple[Condition, ...]]] = {
    "clients": (_CLOSED_LOOP,),
    "think_ms": (_CLOSED_LOOP,),
    "keys": (Condition(lambda setup: _draws_keys(setup) or not setup.workload.inserts, _DRAWN_KEYS.subject),),
    "conflict": (_keys("conflict", "hotspot", presets="workloads conflict and hotspot"), _DRAWN_KEYS),
    "records": (
        Condition(lambda setup: setup.workload.keys != "conflict", "workloads other than conflict"),
        _DRAWN_KEYS,
    ),
    "hot_keys": _HOTSPOT,
    "hot_move_every": _HOTSPOT,
    "zipf_constant": (_keys("zipf", "scrambled", "latest", presets="workloads with Zipfian keys"), _DRAWN_KEYS),
    "private_keys": (_keys("conflict", presets="workload conflict"), _DRAWN_KEYS),
    "locality": (
        Condition(lambda setup: len(setup.client_sites) > 1, "clients at several sites"),
        Condition(_notices_homes, "groups with --leaders home, and to conflicts on keys that the sites share"),
    ),
    "inserts": (
        _WRITES,
        Condition(lambda setup: setup.workload.keys != "latest", "keys other than latest, whose writes always insert"),
    ),
    "written_keys": (_WRITES,),
    "written_share": (
        _WRITES,
        Condition(lambda setup: setup.workload.write_chance < 1, "several keys per command, without written_keys"),
    ),
    "size": (
        Condition(lambda setup: setup.workload.reads < 1 or setup.workload.preloaded, "writes and preloaded records"),
    ),
}

_DEPENDENCIES: Final = Condition(_has_dependencies, "protocols with dependencies, such as EPaxos")
PROFILE_NEEDS: Final[Mapping[str, tuple[Condition, ...]]] = {
    "fsync_cv": (Condition(_has_fsyncs, "a disk with fsync_ms above 0"),),
    "dependency_us": (_DEPENDENCIES,),
    "conflict_us": (_DEPENDENCIES,),
}
