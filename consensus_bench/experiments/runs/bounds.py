"""Closed-form latencies for the report: each protocol's latency at low load, and the lower bound for any protocol."""

from __future__ import annotations

from typing import Final

import msgspec

from consensus_bench.experiments.config.resolve import ProtocolEntry, Setup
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
    geography = setup.geography
    delays, replicas = geography.one_way_ns, geography.replicas
    return [
        Bound(
            entry.label,
            setup.client_sites[number],
            _bound(setup, entry, client),
            floor_ms(delays, replicas, client, _smallest_quorum(setup, entry), _roles(setup, entry)),
        )
        for entry in setup.entries
        for number, client in enumerate(geography.clients)
    ]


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
