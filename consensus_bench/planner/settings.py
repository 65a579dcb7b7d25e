"""The settings of ``plan``."""

from typing import Annotated, Any, ClassVar, Final, Literal

import msgspec
from msgspec.structs import replace

from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.fields import Condition, Config, Setting
from consensus_bench.scenario.flag_values import names
from consensus_bench.simulation.profiles import DEFAULT_PROFILE
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route

_READS: Final = Condition(lambda given: given.read_percent > 0, "reads; add --read-percent")
_EPAXOS: Final = Condition(lambda given: "epaxos" in given.protocols, "epaxos")
_PROOF: Final = Condition(lambda given: not given.no_proof, "simulations; remove --no-proof")
_ROUTED: Final = Condition(
    lambda given: set(given.protocols) != {"epaxos"} or given.route == "any", "protocols with a leader"
)


class Planning(Config, frozen=True, kw_only=True):
    """A request to place replicas. Sites are resolved later, against the topology."""

    command: ClassVar[str] = "plan"
    shorthands: ClassVar[tuple[Setting, ...]] = shared.TABLE_KEYS

    # fmt: off
    users: Annotated[str | tuple[str, ...] | dict[str, float], Setting(
        "Set the client sites and their relative request rates. This is required.", "SITE=SHARE,...", "Cluster",
        common=True, aliases=("client_sites",), accepts="Mapping[str, float] | Sequence[str]")] = ()
    system: Annotated[Literal["", "etcd", "consul", "vault", "cockroachdb"], Setting(
        "Plan for this system, with its preset, its read mode and its client's route.", common=True,
        parse=lambda _flag, name: name.lower(), default_text="that of a scrape")] = ""
    profile: Annotated[Any, Setting(
        "Use this hardware profile or measured disk, such as a scrape of etcd's /metrics, which also chooses the "
        "election timeout.", "NAME|FILE", common=True, accepts="str | Path | Profile | Mapping[str, Any]",
    )] = DEFAULT_PROFILE
    rate: Annotated[float | None, Setting(
        "Simulate latencies and limits at this load, and give its monthly traffic cost.", "OPS/S",
        "Load", common=True, least=1, most=100_000, needs=(_PROOF,), default_text="as scraped, or 200")] = None
    replicas: Annotated[int | tuple[int, ...] | str | None, Setting(
        "Try these numbers of voters, including witnesses.", "COUNT,...", "Cluster", common=True,
        default_text="3,5")] = None
    topology: Annotated[str, shared.TOPOLOGY] = shared.DEFAULT_TOPOLOGY
    table: Annotated[dict[str, str], shared.TABLE] = msgspec.field(default_factory=dict)
    sites: Annotated[tuple[str, ...] | None, Setting(
        "Plan the cluster that you run, and compare it with the best; Dublin:2 means two replicas there.",
        "SITE[:COUNT],...", "Cluster", common=True, parse=names, default_text="the best")] = None
    candidates: Annotated[tuple[str, ...] | None, Setting(
        "Place full voters only at these sites.", "SITE,...", "Cluster", common=True, parse=names,
        default_text="all sites")] = None
    avoid: Annotated[tuple[str, ...] | None, Setting(
        "Place no replica at these sites.", "SITE,...", "Cluster", common=True, parse=names)] = None
    per_region: Annotated[int, Setting(
        "Allow up to COUNT replicas in one region or data centre.", "COUNT", "Cluster", least=1)] = 1
    min_distance_km: Annotated[float, shared.MIN_DISTANCE] = 0.0
    zone_rtt_ms: Annotated[float | None, shared.ZONE_RTT] = None
    leader: Annotated[str | None, Setting(
        "Name today's leader of --sites or --today. Without them, consider only deployments with the leader at SITE.",
        "SITE", "Cluster")] = None
    witnesses: Annotated[tuple[str, ...], replace(shared.WITNESSES, help=(
        "Add a tie-breaker at each of these sites, or give that role to those of --sites. It votes, but neither leads "
        "nor serves clients; under --system it is a full voter. For `best`, any site outside --avoid may be "
        "chosen."))] = ()
    learners: Annotated[tuple[str, ...], replace(shared.LEARNERS, help=(
        "Add a read replica, which does not vote, at each of these sites, or give that role to those of --sites. "
        "For `best`, any site outside --avoid may be chosen."))] = ()
    route: Annotated[Route, replace(
        shared.ROUTE, needs=(_ROUTED,), default_text="any for etcd and Consul, or else nearest")] = DEFAULT_ROUTE
    protocols: Annotated[tuple[str, ...], Setting(
        "Plan for these protocols.", "NAME,...", "Protocols", common=True, aliases=("protocol",), parse=names,
    )] = shared.DEFAULT_PROTOCOLS
    objective: Annotated[Literal["mean", "p99", "worst"], Setting(
        "Minimize the mean latency, the p99 latency, or the mean latency of the slowest site.", common=True)] = "mean"
    survive: Annotated[Literal["region", "leader", "none"], Setting(
        "Rank deployments by their latency after the worst region failure or a leader crash, or before it if that is "
        "higher.", common=True)] = "none"
    outage: Annotated[float | None, Setting(
        "Keep replicas close enough, and timeouts short enough, to elect a new leader within this time.", "SECONDS",
        "Cluster")] = None
    read_percent: Annotated[float, shared.READ_PERCENT] = 0.0
    read_by: Annotated[Literal["log", "index", "lease", "quorum", "local", "best"], Setting(
        "Serve reads through the log, by ReadIndex, under a leader lease, from a quorum, or from the nearest replica's "
        "possibly stale state; best gives each protocol its fastest linearizable reads.", "", "Load",
        needs=(_READS,), default_text="log, or that of --system")] = "log"
    follower_reads: Annotated[bool, Setting(
        "With --read-by index or lease, serve a read at the replica that the client contacts.", "", "Load",
        needs=(_READS,))] = False
    conflict: Annotated[float, replace(shared.CONFLICT, common=False, needs=(_EPAXOS,))] = 2.0
    client_timeout_ms: Annotated[float, Setting(
        "Retry a request at another replica after this time. For Consul, this is the timeout of an agent's calls.",
        "MS", "Load", name="client_timeout", least=1, most=60_000,
        default_text="3000, or 10000 for Consul")] = shared.FAILOVER_TIMEOUT_MS
    today: Annotated[tuple[str, ...] | None, Setting(
        "Compare with an existing deployment at these sites.", "SITE,...", "Cluster", common=True, parse=names)] = None
    size: Annotated[int, shared.SIZE] = 16
    prices: Annotated[str | None, Setting(
        "Read traffic prices from a table with the columns source,destination,usd_per_gb.", "FILE",
        accepts="str | Path", default_text="AWS in 2022")] = None
    limits: Annotated[tuple[str, ...], replace(shared.LIMITS, help=(
        "Consider only deployments that meet this latency limit at every client site, such as read_p99_ms=20 or "
        "write_p50_ms=150 (repeatable). Exit with status 1 if the advised deployment exceeds it."))] = ()
    no_proof: Annotated[bool, Setting("Do not simulate the advised deployment.", common=True)] = False
    jobs: Annotated[int, shared.JOBS] = 0
    out: Annotated[str, shared.OUT] = ""
    # fmt: on
