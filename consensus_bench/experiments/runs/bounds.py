"""Closed-form latencies for the report: each protocol's latency at low load, and the lower bound for any protocol."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

import msgspec

from consensus_bench.contract.registry import GROUPED
from consensus_bench.experiments.config.resolve import ProtocolEntry, Setup
from consensus_bench.simulation.groups.layout import Layout
from consensus_bench.simulation.workload import HOT_KEY
from consensus_bench.topology.closed_forms import Roles, epaxos_fast_ms, floor_ms, leader_based_ms, majority
from consensus_bench.topology.placement import LEADER_BASED as LEADER_BASED

LEADERLESS: Final = ("epaxos",)
"""Only these protocols and the leader-based ones in ``LEADER_BASED`` have a closed-form latency.

They are listed by name, because the formula depends on the message pattern, which a protocol class does not declare.
"""


class Bound(msgspec.Struct, frozen=True):
    """The closed forms for one protocol and client site.

    ``bound_ms`` is the protocol's latency without jitter, processing costs or conflicts, or None if it is unknown.
    ``floor_ms`` is the lower bound for any protocol with majority quorums. If this protocol's phase 2 quorum is smaller
    than a majority (Flexible Paxos), the bound uses that quorum size instead.
    """

    protocol: str
    site: str
    bound_ms: float | None
    floor_ms: float


def bounds(setup: Setup) -> list[Bound]:
    """Return a ``Bound`` for each protocol and client site, ordered by protocol."""
    return [bound for entry in setup.entries for bound in _bounds_of(setup, entry)]


def _bounds_of(setup: Setup, entry: ProtocolEntry) -> list[Bound]:
    geography = setup.geography
    delays, replicas = geography.one_way_ns, geography.replicas
    if layout := setup.layout(entry):
        return [_over_groups(setup, entry, layout, site) for site in range(len(geography.clients))]
    return [
        Bound(
            entry.label,
            setup.client_sites[number],
            _bound(setup, entry, client),
            floor_ms(delays, replicas, client, _smallest_quorum(setup, entry), _roles(setup, entry)),
        )
        for number, client in enumerate(geography.clients)
    ]


def _over_groups(setup: Setup, entry: ProtocolEntry, layout: Layout, site: int) -> Bound:
    """Average the latency over the groups that a client site uses. The lower bound is that of the fastest one."""
    delays, places, client = setup.geography.one_way_ns, setup.geography.replicas, setup.geography.clients[site]
    quorum = _phase2_quorum(setup, entry)
    shares: dict[tuple[int, tuple[int, ...]], float] = defaultdict(float)  # by the places of the leader and members
    for group, share in _group_shares(setup, layout, site).items():
        shares[places[layout.homes[group]], tuple(places[machine] for machine in layout.members[group])] += share
    latencies = [
        leader_based_ms(delays, members, client, leader, quorum, setup.scenario.route) for leader, members in shares
    ]
    size = majority(len(layout.members[0]))
    floor = min(floor_ms(delays, members, client, min(size, quorum or size)) for members in {key[1] for key in shares})
    knows_shares = setup.workload.keys in ("conflict", "uniform") or len(set(latencies)) == 1
    if not knows_shares or setup.first_leader is None or entry.spec.removesuffix(GROUPED) not in LEADER_BASED:
        return Bound(entry.label, setup.client_sites[site], None, floor)
    mean_ms = sum(share * latency for share, latency in zip(shares.values(), latencies, strict=True))
    return Bound(entry.label, setup.client_sites[site], mean_ms, floor)


def _group_shares(setup: Setup, layout: Layout, site: int) -> dict[int, float]:
    """The expected share of a client site's operations in each group that it uses, if keys are equally popular."""
    workload, sites = setup.workload, len(setup.client_sites)
    local = 1 / sites if workload.locality is msgspec.UNSET or sites == 1 else workload.locality / 100
    hot = workload.conflict / 100 if workload.keys == "conflict" else 0.0
    shares = defaultdict(float, {layout.group_of(HOT_KEY): hot})
    for home in range(sites):
        groups = layout.groups_at(home)
        for group in groups:
            shares[group] += (1 - hot) * (local if home == site else (1 - local) / (sites - 1)) / len(groups)
    return {group: share for group, share in shares.items() if share}


def _bound(setup: Setup, entry: ProtocolEntry, client: int) -> float | None:
    geography = setup.geography
    delays, replicas = geography.one_way_ns, geography.replicas
    options, roles = entry.all_options(len(replicas)), _roles(setup, entry)
    if entry.spec in LEADERLESS:
        # The formula does not cover timestamp-ordered queueing (toq), which deliberately delays PreAccept messages.
        return None if getattr(options, "toq", False) else epaxos_fast_ms(delays, replicas, client, roles=roles)
    first_leader = None if setup.first_leader is None else replicas[setup.first_leader]
    leader = next(iter(roles.full_voters(roles.preferred_leaders)), first_leader)
    if entry.spec not in LEADER_BASED or leader is None:
        return None  # the message pattern or the leader is unknown
    return leader_based_ms(delays, replicas, client, leader, _phase2_quorum(setup, entry), setup.scenario.route, roles)


def _roles(setup: Setup, entry: ProtocolEntry) -> Roles:
    """The protocol's roles as indices into the matrix. Clients avoid a witness' site under every protocol."""
    return entry.initial_roles(len(setup.sites))._replace(witnesses=setup.witnesses).at(setup.geography.replicas)


def _phase2_quorum(setup: Setup, entry: ProtocolEntry) -> int | None:
    return getattr(entry.all_options(len(setup.sites)), "phase2_quorum", None) or None


def _smallest_quorum(setup: Setup, entry: ProtocolEntry) -> int:
    majority_size = majority(len(_roles(setup, entry).voters(setup.geography.replicas)))
    return min(majority_size, _phase2_quorum(setup, entry) or majority_size)
