"""Resolves election timeouts by site, ``[options.PROTOCOL.sites.SITE]``, to the option that lists them by replica.

A scenario holds each as an option named ``sites.SITE.election_timeout_ms``, so that flags and files merge key by key.
"""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.contract.registry import parse_options
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology

BY_REPLICA: Final = "replica_timeouts_ms"
_TIMEOUT: Final = "election_timeout_ms"
BY_SITE: Final = re.compile(r"sites\.(?P<site>.+)\.(?P<option>[^.]+)")


def flattened(label: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the table ``sites`` among a protocol's options with one option per entry."""
    sites = options.get("sites")
    if not isinstance(sites, Mapping):
        return dict(options)
    found: dict[str, Any] = {}
    for site, table in sites.items():
        if not isinstance(table, Mapping):
            raise ConfigError(f"option '{label}.sites.{site}' = {table}: expected a table with {_TIMEOUT}")
        found |= {f"sites.{site}.{name}": value for name, value in table.items()}
    return found | {name: value for name, value in options.items() if name != "sites"}


def by_site(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of ``options`` that name a site."""
    return {name: value for name, value in options.items() if BY_SITE.fullmatch(name)}


def resolved(
    label: str, protocol: type[Replica], options: Mapping[str, Any], topology: Topology, sites: Sequence[str]
) -> dict[str, Any]:
    """Replace the options that name a site with the timeouts of all replicas. A zone overrides its region."""
    given = by_site(options)
    others = {name: value for name, value in options.items() if name not in given}
    if not given:
        return others
    if BY_REPLICA not in protocol.options_type.__struct_fields__:
        raise ConfigError(f"{label} has no election timeouts by site; raft, raft-etcd and raft-hashicorp do")
    if others.get(BY_REPLICA):
        raise ConfigError(f"option '{label}.{BY_REPLICA}' cannot be combined with timeouts by site; use only one")

    ranges = _given_ranges(label, protocol, given, topology, sites)
    common = others.get(_TIMEOUT, protocol.options_type().election_timeout_ms)
    range_of_site = dict.fromkeys(sites, _range_ms(f"{label}.{_TIMEOUT}", protocol, common))
    for matches in sorted(ranges, key=len, reverse=True):  # regions first, so that their zones override them
        range_of_site |= dict.fromkeys(matches, ranges[matches])

    limits: list[float] = []
    for site in sites:
        limits += range_of_site[site]
    return others | {BY_REPLICA: limits}


def _given_ranges(
    label: str, protocol: type[Replica], given: Mapping[str, Any], topology: Topology, sites: Sequence[str]
) -> dict[tuple[str, ...], tuple[float, float]]:
    """The range of timeouts that each option in ``given`` sets, by the sites that its name matches."""
    ranges: dict[tuple[str, ...], tuple[float, float]] = {}
    for name, value in given.items():
        site, _, option = name.removeprefix("sites.").rpartition(".")
        if option != _TIMEOUT:
            raise ConfigError(f"option '{label}.{name}': only {_TIMEOUT} can be set by site")
        matches = matching_sites(topology, site, sites)
        if not matches:
            raise ConfigError(f"option '{label}.{name}': no replica is there; the replicas are at {', '.join(sites)}")

        timeout_ms = _range_ms(f"{label}.{name}", protocol, value)
        first_given_ms = ranges.setdefault(matches, timeout_ms)
        if first_given_ms != timeout_ms:
            raise ConfigError(f"option '{label}.{name}' is given twice, under two names of {', '.join(matches)}")
    return ranges


def _range_ms(name: str, protocol: type[Replica], value: Any) -> tuple[float, float]:
    problem = f"option '{name}' = {value}: expected LOW,HIGH with 0 < LOW <= HIGH"
    try:
        low, high = parse_options(protocol, {_TIMEOUT: value}).election_timeout_ms
    except ConfigError as error:
        raise ConfigError(problem) from error
    if not 0 < low <= high < math.inf:
        raise ConfigError(problem)
    return low, high
