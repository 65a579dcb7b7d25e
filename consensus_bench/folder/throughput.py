"""The tables of a throughput search, and the names in their cells."""

from typing import Annotated, Final, NamedTuple

import msgspec

from consensus_bench.folder.latency_tables import read_csv
from consensus_bench.measure.limits import Measurements
from consensus_bench.measure.metrics.definition import CPU_TIME, RATE, Column, columns_of, metrics_in
from consensus_bench.measure.probes import RESOURCES_THAT_LIMIT

CPU: Final = RESOURCES_THAT_LIMIT["cpu"]
NETWORK: Final = RESOURCES_THAT_LIMIT["network_card"]
DISK: Final = RESOURCES_THAT_LIMIT["disk_bandwidth"]


class Cost(msgspec.Struct, frozen=True):
    """The bottleneck's capacity and cost per operation.

    docs/reference/columns.md describes the fields, which are columns.
    """

    bottleneck_us_per_op: float | None = None
    message_us_per_op: float | None = None
    messages_per_op: float | None = None
    bytes_per_op: float | None = None
    fills_tcp_window: int | None = None
    in_flight_limit: float | None = None
    at_leader: int | None = None
    bottleneck_mbps: float | None = None
    bottleneck_link_mbps: float | None = None
    bottleneck_window_kb: float | None = None
    link_bytes_per_op: float | None = None
    link_rtt_ms: float | None = None


BUSY: Final = 0.9
"""If the backlog grows while all utilizations are below this, the limit lies in the protocol."""
UNEXPLAINED: Final = "unexplained"
BURSTS: Final = "bursts"
ONE_KEY: Final = "hot key"
LATENCY_TARGET: Final = "latency target"
NOT_SATURATED: Final = "not saturated"
NO_LOAD: Final = "no load sustained"
HIGH_LOAD: Final = 0.85
"""The share of the maximum at which ``throughput`` prints the latency."""
HIGH_LOAD_OPERATIONS: Final = 10_000
"""There, the tail comes from a few long busy periods, which a shorter run usually lacks."""
SITE_SEPARATOR: Final = "|"


class Maximum(NamedTuple):
    """The result of one search, or the mean of a protocol's searches.

    docs/reference/columns.md describes the columns.
    """

    max_throughput_ops: Annotated[float, Column(RATE, "Max throughput", section="Throughput", digits=0)]
    bottleneck: str
    bottleneck_resource: str
    bottleneck_site: str | None
    cpu_us_per_op: Annotated[float | None, Column(CPU_TIME, "CPU per operation, all replicas", section="Resource use")]
    busiest_cpu_us_per_op: float | None
    saturation_ops: float


class Evidence(NamedTuple):
    """The cells of ``capacity.csv`` that follow the ``Maximum``, and say how it was found."""

    slowdown: float
    probes: int
    all_up_to_date: int | None
    as_configured: int
    route: str
    batch_size: int | None
    batch_ms: float | None
    window: float | None
    thrifty: int
    low_ops: float
    high_ops: float


class UnderFault(NamedTuple):
    """The cells of ``capacity.csv`` on a lasting fault."""

    successor: str | None
    unserved_sites: str | None
    unserved_cause: str | None


CAUSE: Final = (*Cost.__struct_fields__, *UnderFault._fields)
CAPACITY_COLUMNS: Final = {
    "protocol": Column(cell=str),
    "seed": Column(cell=int),
    "variant": Column(cell=str),
    **columns_of(Maximum, Evidence, Cost, UnderFault),
    "keep_up_ops": Column(),
}
MEASUREMENTS: Final = Measurements(metrics_in(CAPACITY_COLUMNS), lambda folder: read_csv(folder / "throughput.csv"))
