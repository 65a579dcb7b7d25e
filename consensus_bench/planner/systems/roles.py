"""Translates a plan's roles, preferred leaders and read mode into features of etcd, Consul, Vault and CockroachDB.

docs/guide/planning.md gives the source of each statement.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus_bench.inputs.latency.loading import named_region
from consensus_bench.planner.search import ReadMode
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route


class Layout(NamedTuple):
    """The region of each replica by role. ``voters`` include the ``witnesses``. Without reads, ``read_by`` is None."""

    voters: Sequence[str]
    witnesses: Sequence[str]
    learners: Sequence[str]
    preferred_leaders: Sequence[str]
    read_by: ReadMode | None
    cities: Mapping[str, str] = {}
    """The city of each region whose name does not show it."""
    route: Route = DEFAULT_ROUTE


class Feature(msgspec.Struct, frozen=True):
    """How to get one ``topic`` of the plan from a system. Unless it is ``supported``, this is a substitute."""

    topic: str
    supported: bool
    text: str
    lines: list[str] = []


_SYSTEM_ZONES: Final = ("RANGE meta", "RANGE liveness", "RANGE system", "DATABASE system")
_SYSTEM_VOTERS: Final = 5
"""CockroachDB's system zones have this many voters anywhere, or fewer in a smaller cluster."""
_MODES: Final = {"log": "reads through the log", "index": "ReadIndex", "lease": "lease reads", "quorum": "quorum reads"}


def etcd_features(layout: Layout) -> Iterator[Feature]:
    """Yield what etcd offers for ``layout``."""
    yield _manual_transfer(
        layout,
        "etcdctl --endpoints=ALL_VOTERS move-leader MEMBER_ID",
        " ALL_VOTERS is the comma-separated client URLs of the voters; omit any that is down, or the command fails.",
    )
    if layout.witnesses:
        yield _no_witness(layout, "member")
    if layout.route == "any" and (others := [*layout.witnesses, *layout.learners]):
        endpoints = "the endpoints for writes" if layout.read_by == "local" else "your clients' endpoints"
        yield Feature("endpoints", True, f"Leave {_listed(layout, others)} out of {endpoints}.")
    if layout.route == "any" and layout.read_by == "local":
        yield Feature("endpoints", True, "Give reads a client of their own, whose only endpoint is the nearest member.")
    if count := len(layout.learners):
        text = (
            f"Add the members in {_listed(layout, layout.learners)} with this command. An etcd learner "
            "serves only serializable reads: send writes and linearizable reads to a voter."
        )
        if count > 1:
            text += f" Start every member with --max-learners={count} (v3.6; the default is 1)."
        command = "etcdctl --endpoints=ALL_VOTERS member add NAME --peer-urls=URL --learner"
        yield Feature("learners", True, text, [command])
    if layout.read_by == "local":
        text = "Ask for serializable reads, which may be stale."
        yield Feature("reads", True, text, ["etcdctl --endpoints=NEAREST_MEMBER get KEY --consistency=s"])
    elif layout.read_by == "index":
        yield Feature("reads", True, "ReadIndex at the contacted member is the default.")
    elif layout.read_by:
        text = f"No {_MODES[layout.read_by]}. Linearizable reads use ReadIndex: plan with --read-by index."
        yield Feature("reads", False, text)


def consul_features(layout: Layout) -> Iterator[Feature]:
    """Yield what Consul offers for ``layout``."""
    yield _manual_transfer(layout, "consul operator raft transfer-leader -id=SERVER_ID")
    if layout.witnesses:
        yield _no_witness(layout, "server")
    if layout.route == "any" and layout.witnesses:
        text = f"Agents cannot be told to skip {_listed(layout, layout.witnesses)}, so the latencies include it."
        yield Feature("endpoints", False, text)
    if layout.route == "any" and layout.read_by == "local":
        yield Feature("endpoints", True, "Send reads straight to the nearest server, because an agent picks any.")
    if layout.learners:
        text = (
            f"Only in Consul Enterprise. Set this on the servers in {_listed(layout, layout.learners)}. They answer "
            "stale reads themselves, and forward the other requests to the leader."
        )
        yield Feature("learners", True, text, ["read_replica = true"])
    if layout.read_by == "local":
        yield Feature("reads", True, "Any server answers a read in the mode stale.", ["GET /v1/kv/KEY?stale"])
    elif layout.read_by == "lease":
        text = "In the default mode the leader answers alone. Around a change of leader, a read can be stale."
        yield Feature("reads", True, text)
    elif layout.read_by:
        is_index = layout.read_by == "index"
        text = "" if is_index else f"No {_MODES[layout.read_by]}. "
        text += "In the mode consistent, the leader confirms its leadership with a quorum before it answers."
        yield Feature("reads", is_index, text, ["GET /v1/kv/KEY?consistent"])


def vault_features(layout: Layout) -> Iterator[Feature]:
    """Yield what Vault offers for ``layout``."""
    yield _manual_transfer(layout, "vault operator step-down", " The command names no successor, so repeat it.")
    if layout.witnesses:
        yield _no_witness(layout, "server")
    if layout.learners:
        text = f"Only in Vault Enterprise. Set this on the servers in {_listed(layout, layout.learners)}."
        text += " They also need a retry_join block."
        yield Feature("learners", True, text, ["retry_join_as_non_voter = true"])
    if layout.read_by == "local":
        yield Feature("reads", True, "Only in Vault Enterprise, whose performance standbys answer most reads.")
    elif layout.read_by == "lease":
        yield Feature("reads", True, "The leader, Vault's active node, answers alone.")
    elif layout.read_by:
        text = f"No {_MODES[layout.read_by]}. The leader answers alone: plan with --read-by lease."
        yield Feature("reads", False, text)


def cockroach_features(layout: Layout) -> Iterator[Feature]:
    """Yield what CockroachDB offers for ``layout``."""
    replicas = [*layout.voters, *layout.learners]
    leaders = dict.fromkeys(map(named_region, layout.preferred_leaders))
    preferences = ", ".join(f"[{_constraint(region)}]" for region in leaders)
    settings = [
        f"  num_replicas = {len(replicas)}, num_voters = {len(layout.voters)},",
        f"  constraints = '{_counted(replicas)}',",
        f"  voter_constraints = '{_counted(layout.voters)}',",
        f"  lease_preferences = '[{preferences}]';",
    ]
    text = (
        "Start each node with --locality=region=REGION. This SQL places the replicas and the leaseholder. "
        "The zone default does not cover the system ranges, and the cluster stops if one of them loses its majority. "
    )
    statements = ["ALTER RANGE default CONFIGURE ZONE USING", *settings]
    for_system = [line for zone in _SYSTEM_ZONES for line in (f"ALTER {zone} CONFIGURE ZONE USING", *settings)]
    is_large = len(layout.voters) > _SYSTEM_VOTERS
    if is_large:
        statements += for_system
        text += "The other statements give them the plan's voters."
    else:
        text += f"They have up to {_SYSTEM_VOTERS} voters by default, which is enough for this plan."
    yield Feature("preferred leaders", True, text, statements)
    if layout.witnesses:
        text = (
            f"None. The statement puts a full voter in {_listed(layout, layout.witnesses)}, without a lease preference."
        )
        yield Feature("witnesses", False, text)
    if layout.learners:
        text = (
            f"The statement puts non-voting replicas in {_listed(layout, layout.learners)}. They serve follower reads."
        )
        if not is_large:
            text += " These statements keep the voters of the system ranges away from there."
        yield Feature("learners", True, text, [] if is_large else for_system)
    if layout.read_by == "local":
        text = "Use follower reads. They return data that is at least 4.2 s old."
        yield Feature("reads", True, text, ["SELECT * FROM t AS OF SYSTEM TIME follower_read_timestamp();"])
    elif layout.read_by == "lease":
        yield Feature("reads", True, "The leaseholder serves reads by default.")
    elif layout.read_by:
        text = f"No {_MODES[layout.read_by]}. The leaseholder serves reads: plan with --read-by lease."
        yield Feature("reads", False, text)


def _manual_transfer(layout: Layout, command: str, usage: str = "") -> Feature:
    order = _listed(layout, layout.preferred_leaders, ", or else ")
    text = f"There is no such setting. After each election, move the leadership to {order}.{usage}"
    return Feature("preferred leaders", False, text, [command])


def _no_witness(layout: Layout, substitute: str) -> Feature:
    text = (
        f"None. In {_listed(layout, layout.witnesses)}, run a full {substitute}. It can be elected and stay the leader."
    )
    return Feature("witnesses", False, text)


def _listed(layout: Layout, regions: Sequence[str], separator: str = " and ") -> str:
    names = [f"{layout.cities[region]} ({region})" if region in layout.cities else region for region in regions]
    return separator.join(dict.fromkeys(names))


def _constraint(region: str) -> str:
    """Return the constraint for a region. Characters that have a meaning in SQL, YAML or ``--locality`` become "-"."""
    return "+region=" + re.sub(r"[^\w.-]+", "-", region).strip("-")


def _counted(sites: Sequence[str]) -> str:
    regions = map(named_region, sites)
    return "{" + ", ".join(f'"{_constraint(region)}": {count}' for region, count in Counter(regions).items()) + "}"
