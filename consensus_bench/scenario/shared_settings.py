"""The settings that several commands have. This module loads quickly, because the help of most commands needs it."""

from typing import Final, Literal

from consensus_bench.contract.quantities import timeout_range_ms
from consensus_bench.inputs.workloads.sizes import parse_size
from consensus_bench.scenario import conditions, flag_values
from consensus_bench.scenario.fields import Setting

FAILOVER_TIMEOUT_MS: Final = 3_000.0
"""The default client timeout of every run with faults."""
DEFAULT_TOPOLOGY: Final = "aws-2025-net"
DEFAULT_PROTOCOLS: Final = ("multi-paxos", "raft", "epaxos")

# fmt: off
TOPOLOGY: Final = Setting(
    "Use a built-in latency matrix, a file of round-trip times, or a folder of ping output.", "NAME|FILE", "Cluster",
    common=True, accepts="str | Path", default_text=DEFAULT_TOPOLOGY, always_saved=True)
ZONE_RTT: Final = Setting(
    "Set the round-trip time between two zones of a region.", "MS", "Cluster", name="zone_rtt", default_text="1",
    key="zone_rtt_ms", type=float)
MIN_DISTANCE: Final = Setting(
    "Choose only regions that are at least this far apart, so that one disaster does not hit two.", "KM", "Cluster",
    name="min_distance", least=0, most=20_000)
ROUTE: Final = Setting(
    "Choose the path of requests. With nearest, the nearest replica forwards the request and sends the response. "
    "With leader, clients send to the leader. With direct, the nearest replica forwards and the leader responds. "
    "With any, clients use all voters in turn, as etcd's client does.",
    "", "Cluster", always_saved=True, needs=(conditions.FORWARDING, conditions.ONE_CONTACT))
WITNESSES: Final = Setting(
    "Make the replicas at these sites witnesses, which vote but serve no clients and do not keep the leadership "
    "(docs/guide/options.md).", "SITE,...", "Cluster", parse=flag_values.names_or_none, default_text="none",
    accumulates=True)
LEARNERS: Final = Setting(
    "Make the replicas at these sites learners (read replicas), which serve clients but neither vote nor lead.",
    "SITE,...", "Cluster", parse=flag_values.names_or_none, default_text="none", accumulates=True)
PREFERRED_LEADERS: Final = Setting(
    "Keep the leadership at the first healthy site of this list.", "SITE,...", "Cluster",
    parse=flag_values.names_or_none, default_text="none", accumulates=True, needs=(conditions.LEADER,))
TABLE: Final = Setting(
    "Override how the topology file is read, for example its `unit`.", has_flag=False, accepts="Mapping[str, str]",
    fixed="only controls how the latency file is read")
TABLE_KEYS: Final = tuple(
    Setting(text, {"sheet": "NAME", "where": "COLUMN=VALUE,..."}.get(key, "COLUMN") if kind is str else "",
            "Latency table (overrides what is inferred from the file)", name=f"table_{key}", key=f"table_{key}",
            type=kind, into=f"table.{key}", fixed=TABLE.fixed)
    for key, kind, text in (
        ("unit", Literal["s", "ms", "us", "ns"], "Assume this unit for numbers written without one."),
        ("latency", Literal["rtt", "one-way"],
         "Read the numbers as round-trip times, or as one-way latencies to be doubled."),
        ("column", str, "Select the latency column by name or number."),
        ("source", str, "Select the source column by name or number; for a matrix, use 'rows' or 'columns'."),
        ("destination", str, "Select the destination column by name or number."),
        ("zero", Literal["keep", "missing"], "Treat a latency of 0 between two sites as measured or as missing."),
        ("decimal", Literal["point", "comma"], "Use this decimal mark; the other one separates thousands."),
        ("delimiter", Literal["comma", "semicolon", "tab", "bar", "space"], "Split cells at this delimiter."),
        ("sheet", str, "Select one of several tables by worksheet name, JSON key or position in the document."),
        ("where", str, "Read only the rows with these values, as in tier=premium."),
    )
)
OPTIONS: Final = Setting(
    "Set an option of one protocol, or of every protocol that has the option (repeatable; see "
    "`consensus-bench list protocols`).", "[PROTOCOL.]OPTION=VALUE", "Protocols", common=True, name="options",
    repeated="set", aliases=("settings",), accepts="Mapping[str, Any] | Sequence[str]",
    parse=lambda _, value: flag_values.options_by_protocol(value), key="options")
ELECTION_TIMEOUT: Final = Setting(
    "Set the range of every protocol's election timeout in ms. One time T means T,2T.", "LOW,HIGH", "Protocols",
    name="election_timeout", accepts="Sequence[float | str] | float | str", parse=timeout_range_ms,
    default_text="1000,2000", key="election_timeout_ms", type=tuple[float, float] | None)
HEARTBEAT: Final = Setting(
    "Set every protocol's heartbeat interval.", "MS", "Protocols", name="heartbeat", default_text="100",
    key="heartbeat_ms", type=float)
CONFLICT: Final = Setting(
    "Set the percentage of operations that access the hot key.", "PERCENT", "Load", common=True, key="conflict",
    type=float)
READ_PERCENT: Final = Setting(
    "Set the percentage of operations that are reads.", "PERCENT", "Load", common=True, default_text="0",
    key="read_percent", type=float)
READ_BY: Final = Setting(
    "Choose how reads are served. They can use the log, a leader lease, a quorum, ReadIndex, or local "
    "state, which may be stale. With best, each protocol gets its fastest linearizable reads.", "", "Load", common=True,
    default_text="log", key="read_by", type=Literal["log", "lease", "quorum", "index", "local", "best"])
SIZE: Final = Setting(
    "Set the value size, in bytes (16) or with a unit (64KB).", "BYTES", "Load", accepts="int | str",
    parse=lambda _, text: parse_size(text), least=0, key="size")
LIMITS: Final = Setting(
    "Exit with status 1 if any site violates this limit (repeatable). For example, p99_ms=300 is a maximum latency, "
    "and in_time_share=0.999 is a minimum availability. The status is 3 if there are too few samples to tell.",
    "[PROTOCOL.]MEASURE=VALUE", "Output", common=True,
    name="limits", repeated="limit", accepts="Sequence[str] | Mapping[str, float]",
    parse=flag_values.assignments, affects_results=False, fixed="is checked after the runs", key="limits")
JOBS: Final = Setting(
    "Use this many worker processes.", "COUNT", "Output", name="jobs", default_text="one per CPU", least=0, most=1024,
    affects_results=False, fixed="does not affect a run", key="jobs", type=int)
OUT: Final = Setting(
    "Write the results to DIR.", "DIR", "Output", common=True, name="out", default_text="results/runs/<time>-<name>",
    accepts="str | Path", affects_results=False, fixed="a study has one folder", key="out", type=str)
# fmt: on
