"""The settings of an election experiment."""

import math
from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, Self

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.quantities import MS, range_ms, timeout_range_ms
from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.conditions import ZONES, has_zones
from consensus_bench.scenario.fields import Completed, Given, Setting, as_text
from consensus_bench.scenario.flag_values import names, settings_of
from consensus_bench.scenario.option_defaults import of_classes, recorded_options
from consensus_bench.topology.table_format import TableFormat

Range = tuple[float, float]
MAX_TRIALS: Final = 10_000_000
DEFAULT_ONE_WAY: Final = "uniform:30,40"
_WRITE: Final = Setting(
    "", "LOW,HIGH", "Protocols", accepts="Sequence[float | str] | str", parse=range_ms, always_saved=True
)
_ZONES: Final = ZONES._replace(holds=lambda prepared: has_zones(prepared.identity["sites"]))


def _parse_count(name: str, text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ConfigError(f"{name} {text}: expected a number of elections") from None


def _parse_seeds(name: str, text: str) -> int | list[int]:
    try:
        first, *others = map(int, text.split(","))
    except ValueError:
        raise ConfigError(f"{name} {text}: expected a seed, or several such as 1,2,3") from None
    return [first, *others] if others else first


class Elections(Completed, frozen=True, kw_only=True):
    """The settings of an election experiment. Times are in ms, and (low, high) ranges are sampled uniformly.

    Delays come either from ``one_way`` or from a ``topology`` with one server at each of ``sites``.
    """

    command: ClassVar[str] = "elections"

    # fmt: off
    protocol: Annotated[str, Setting(
        "Run raft, multi-paxos or FILE.py:CLASS.", "NAME", "Protocols", common=True, aliases=("protocols",),
        always_saved=True)] = "raft"
    servers: Annotated[int | None, Setting(
        "Set the cluster size, including failed replicas.", "COUNT", "Cluster", common=True, name="replicas", least=1,
        default_text="5", always_saved=True)] = None
    down: Annotated[int, Setting(
        "Set the number of failed replicas, including the old leader.", "COUNT", "Cluster", common=True, least=0,
        always_saved=True)] = 1
    one_way: Annotated[str | None, Setting(
        "Set the one-way message delay in ms.", "constant:MS|uniform:LOW,HIGH", "Cluster", common=True,
        default_text=DEFAULT_ONE_WAY, always_saved=True)] = None
    topology: Annotated[str | None, shared.TOPOLOGY] = None
    sites: Annotated[tuple[str, ...], Setting(
        "Place the replicas at these sites. The failed replicas (--down) are the last in the list.", "SITE[:COUNT],...",
        "Cluster", common=True, parse=names, always_saved=True)] = ()
    zone_rtt_ms: Annotated[float | None, replace(shared.ZONE_RTT, show=str, least=0, needs=(_ZONES,))] = None
    table: Annotated[dict[str, str], shared.TABLE] = msgspec.field(default_factory=dict)
    election_timeout: Annotated[tuple[float, float], replace(
        _WRITE, help="Set the range of the election timeout in ms. One time T means T,2T.", common=True,
        aliases=("election_timeout_ms",), accepts=shared.ELECTION_TIMEOUT.accepts, parse=timeout_range_ms,
    )] = (300.0, 600.0)
    timer_resolution_ms: Annotated[float, Setting(
        "Round the random part of each timeout to the nearest multiple of this many ms.", "MS", "Protocols",
        name="timer_resolution", least=0, default_text="no rounding")] = 0.0
    logs: Annotated[Literal["equal", "staggered"], Setting(
        "Start the surviving replicas with equal logs, or with logs of different lengths.", "", "Protocols",
        always_saved=True)] = "equal"
    vote_write: Annotated[tuple[float, float], replace(
        _WRITE, help="Set a voter's disk write time in ms.")] = (0.0, 0.0)
    candidate_write: Annotated[tuple[float, float], replace(
        _WRITE, help="Set a candidate's disk write time in ms.")] = (0.0, 0.0)
    since: Annotated[Literal["", "last-heartbeat", "crash"], Setting(
        "Measure from the last heartbeat, or from a crash at a random time in the following heartbeat interval.", "",
        "Runs", default_text="last-heartbeat with equal logs, crash with staggered logs", always_saved=True)] = ""
    trials: Annotated[int, Setting(
        "Set the number of elections.", "COUNT", "Runs", common=True, name="runs", parse=_parse_count, least=1,
        most=MAX_TRIALS, aliases=("seeds", "elections_per_seed"), always_saved=True)] = 1000
    seed: Annotated[int | tuple[int, ...], Setting(
        "Set the random seed. With several, each runs a series of --runs elections, as in a study, and the mean and "
        "the percentiles are averaged over the series.", "SEED,...", "Runs", parse=_parse_seeds, always_saved=True)] = 1
    options: Annotated[dict[str, Any], replace(shared.OPTIONS, always_saved=True)] = msgspec.field(default_factory=dict)
    jobs: Annotated[int, shared.JOBS] = 0
    out: Annotated[str, shared.OUT] = ""
    limits: Annotated[tuple[str, ...], replace(
        shared.LIMITS, help="Exit with status 1 if this limit is exceeded (repeatable), such as p99_ms=1000.")] = ()
    given: Given | None = None

    shorthands: ClassVar[tuple[Setting, ...]] = (
        replace(shared.HEARTBEAT, default_text="half the shortest election timeout", into="options.*.heartbeat_ms"),
        *shared.TABLE_KEYS,
    )
    # fmt: on

    @property
    def seeds(self) -> tuple[int, ...]:
        """The seed of each series."""
        return (self.seed,) if isinstance(self.seed, int) else self.seed

    def validate(self) -> None:
        super().validate()
        if not self.seeds or len({*self.seeds}) < len(self.seeds):
            raise ConfigError(f"--seed {as_text(self.seed)}: expected one or more distinct seeds")

    @classmethod
    def from_file(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        kept = {key: value for key, value in data.items() if key not in ("name", "defaults")}
        by_class = of_classes(data.get("defaults", {}))
        return kept | {"defaults": by_class} if by_class else kept

    @classmethod
    def from_values(cls, values: dict[str, Any]) -> Self:
        given = values.get("protocol", "raft")
        protocols = names("--protocol", given) if isinstance(given, str | list | tuple) else []
        if len(protocols) != 1 or not isinstance(protocols[0], str):
            raise ConfigError(f"protocols = {given!r}: elections runs one protocol; use a study for several")
        for key, each in cls.declared().items():
            if each.quantity and key in values:
                values[key] = each.parsed(each.flag, values[key])
        options = settings_of(protocols[0], values.get("options"))
        if defaults := values.pop("defaults", {}):
            options = settings_of(protocols[0], recorded_options(protocols, {"*": options}, defaults))
        return super().from_values({**values, "protocol": protocols[0], "options": options})


def command_line(e: Elections) -> str:
    """Return the ``consensus-bench elections`` command that reproduces ``e``."""
    return e.command_line(table=TableFormat.of(e.table).flags())


def as_pair(bounds: Range) -> str:
    return ",".join(f"{value:g}" for value in bounds)


def check_range(name: str, bounds: Range) -> None:
    low, high = bounds
    if not (math.isfinite(low) and math.isfinite(high) and low >= 0):
        raise ConfigError(f"{name} {as_pair(bounds)}: must be two times in ms, neither negative")
    if low > high:
        raise ConfigError(f"{name} {as_pair(bounds)}: the lower bound must come first, as in {as_pair((high, low))}")


def one_way_bounds(text: str) -> Range:
    """Return the lowest and highest delay of a value of ``--one-way``, in ms."""
    kind, _, rest = text.partition(":")
    try:
        values = [MS.parse("--one-way", word) for word in rest.split(",")]
    except ConfigError:
        values = []
    if len(values) != {"constant": 1, "uniform": 2}.get(kind):
        raise ConfigError(f"--one-way {text}: write constant:MS or uniform:LOW,HIGH, as in uniform:30,40")
    bounds = (values[0], values[-1])
    check_range("--one-way", bounds)
    return bounds
