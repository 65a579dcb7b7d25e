"""Resolves the sites of witnesses, learners and preferred leaders to replica numbers (docs/guide/options.md).

A protocol has a role if its options have a field of that name and of the type ``tuple[int, ...]``. Otherwise it runs a
full voter at that site.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, Protocol

from consensus_bench.contract import ConfigError, Options, Replica
from consensus_bench.contract.options import option_value
from consensus_bench.scenario.scenario import MIN_REPLICAS, type_hints
from consensus_bench.simulation.faults.kinds import Fault, HandOver
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.topology.closed_forms import NO_ROLES, Roles
from consensus_bench.topology.deployment import join_names, matching_sites
from consensus_bench.topology.matrix import Topology

_MIN_FULL_VOTERS: Final = 2


class _RoleNames(Protocol):
    """Settings that name the sites of each role."""

    @property
    def witnesses(self) -> Sequence[str]: ...
    @property
    def learners(self) -> Sequence[str]: ...
    @property
    def preferred_leaders(self) -> Sequence[str]: ...


def resolve_roles(named: _RoleNames, topology: Topology, sites: Sequence[str]) -> Roles:
    """Return the roles as indices into the replicas' ``sites``, or raise ``ConfigError``.

    A region stands for all its zones or, as a preferred leader, for those that can lead.
    """

    def numbers(role: str, others: Roles = NO_ROLES) -> tuple[int, ...]:
        found: list[int] = []
        for name in join_names(topology, getattr(named, role)):
            matches = replicas_named(f"{role}:", name, topology, sites, others)
            found += [replica for replica in matches if replica not in found]
        return tuple(found)

    witnesses = tuple(sorted(numbers("witnesses")))
    learners = tuple(sorted(numbers("learners")))
    for replica in witnesses:
        if replica in learners:
            raise ConfigError(
                f"{sites[replica]} cannot be both a witness and a learner: a witness votes, a learner does not"
            )

    roles = Roles(witnesses, learners)
    voters = roles.voters(range(len(sites)))
    full = roles.full_voters(range(len(sites)))
    if roles.learners and len(voters) < MIN_REPLICAS:
        raise ConfigError(
            f"learners: too few voters remain ({len(voters)}); tolerating a failure requires {MIN_REPLICAS}"
        )
    if roles.witnesses and len(full) < _MIN_FULL_VOTERS:
        raise ConfigError(
            f"witnesses: too few replicas can lead ({len(full)}); tolerating a failure requires {_MIN_FULL_VOTERS}"
        )

    return roles._replace(preferred_leaders=numbers("preferred_leaders", roles))


def replicas_named(
    setting: str, name: str, topology: Topology, sites: Sequence[str], roles: Roles = NO_ROLES, also: str = ""
) -> list[int]:
    """Return the replicas at the site, region or city ``name`` that are full voters under ``roles``.

    If there is none, the error starts with ``setting``, and its list of choices ends with ``also``.
    """
    matches = [sites.index(site) for site in matching_sites(topology, name, sites)]
    if found := roles.full_voters(matches):
        return found
    choices = f": choose from {', '.join(sites[r] for r in roles.full_voters(range(len(sites))))}{also}"
    if matches:
        raise ConfigError(f"{setting} '{name}' is a {_role_of(matches[0], roles)} and cannot lead{choices}")
    is_known = matching_sites(topology, name, topology.sites) or topology.printed_site(name)  # but without a replica
    hint = choices if is_known else topology.did_you_mean(name, choices)
    raise ConfigError(f"{setting} '{name}' is not a replica's site{hint}")


def _role_of(replica: int, roles: Roles) -> str:
    return "witness" if replica in roles.witnesses else "learner"


def check_transfers(faults: Iterable[Fault], topology: Topology, sites: Sequence[str], roles: Roles) -> None:
    """Reject a leadership transfer to a witness or learner."""
    for fault in faults:
        if isinstance(fault, HandOver) and fault.to:
            replicas_named(f"fault '{fault_line(fault)}': to =", fault.to, topology, sites, roles)


def has_role(protocol: type[Replica], role: str) -> bool:
    """Whether ``protocol`` implements ``role``, which is a field of ``Roles``."""
    return bool(type_hints(protocol.options_type).get(role) == tuple[int, ...])


def why_missing(protocol: type[Replica], role: str) -> str:
    """Return why ``protocol`` runs without ``role``, as a key for reports."""
    if has_role(protocol, role):
        return "not set"
    return "hosted" if protocol.host_spec else "no option" if protocol.has_leader else "leaderless"


def study_roles(data: Mapping[str, Any], protocols: Mapping[str, type[Replica]]) -> dict[str, Any]:
    """Return the manifest's ``roles`` for the study ``data``. A role that the study varies has no sites."""
    found = {}
    for role in Roles._fields:
        is_varied = any(role in keys for keys in (data.get("vary", ()), *data.get("points", ())))
        if is_varied or data.get(role):
            missing = {label: why_missing(each, role) for label, each in protocols.items() if not has_role(each, role)}
            found[role] = {"sites": [] if is_varied else list(data[role]), "missing": missing}
    return found


def role_options(protocol: type[Replica], roles: Roles) -> dict[str, Any]:
    """Return the options that give ``roles`` to ``protocol``, as far as it has them."""
    return {role: list(replicas) for role, replicas in roles._asdict().items() if replicas and has_role(protocol, role)}


def roles_in(protocol: type[Replica], options: Options) -> Roles:
    """Return the roles that ``options`` assign."""
    return Roles(**{role: getattr(options, role) for role in Roles._fields if has_role(protocol, role)})


def with_non_members(roles: Roles, options: Options, size: int) -> Roles:
    """Add the replicas that the option ``first_members`` leaves out. They are learners until a membership change."""
    members = option_value(options, "first_members", 0)
    others = range(members, size) if members and type(members) is int else ()
    return roles._replace(learners=tuple(sorted({*roles.learners, *others})))


def combined(all_roles: Sequence[Roles]) -> Roles:
    """Return the roles that any of several protocols assigns. The first list of preferred leaders counts."""
    return Roles(
        tuple(sorted({replica for roles in all_roles for replica in roles.witnesses})),
        tuple(sorted({replica for roles in all_roles for replica in roles.learners})),
        next((roles.preferred_leaders for roles in all_roles if roles.preferred_leaders), ()),
    )
