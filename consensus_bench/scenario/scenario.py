"""The scenario: every setting that a comparison depends on (docs/reference/scenarios.md).

Flags, keywords and TOML files all produce this structure. ``fields`` explains how a setting is declared.
"""

import math
import re
from collections.abc import Callable, Collection, Mapping
from functools import cache, partial
from statistics import fmean
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final, Literal, Self, TypeAlias, get_type_hints

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.quantities import OPS, PERCENT
from consensus_bench.inputs.workloads.sources import (
    WORKLOAD_KEYS,
    file_states_load,
    is_complete,
    parse_workload,
    trace_end_s,
    workload_table,
)
from consensus_bench.scenario import conditions, flag_values
from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.fields import Completed, Given, Setting, as_text, table_at
from consensus_bench.scenario.given import expand_shorthands, in_current_format, require_tables
from consensus_bench.scenario.option_defaults import recorded_options
from consensus_bench.scenario.profile_tables import parse_profile, resolved
from consensus_bench.scenario.shared_settings import DEFAULT_TOPOLOGY
from consensus_bench.scenario.site_timeouts import flattened
from consensus_bench.scenario.state_size import MAX_STATE_BYTES, parse_state_size, size_of_records
from consensus_bench.scenario.trial_length import ends_after_faults_s, ends_after_retry_s, extra_s, first_election_s
from consensus_bench.simulation.faults import AnyFault, Nemesis
from consensus_bench.simulation.faults.nemesis import parse_nemesis, with_nemesis_kinds
from consensus_bench.simulation.faults.parsing import fault_line, parse_faults
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile
from consensus_bench.simulation.retries import BACKOFF_JITTER
from consensus_bench.simulation.workload import DEFAULT_WORKLOAD, Workload
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route
from consensus_bench.topology.deployment import abbreviate_zones, saved_share
from consensus_bench.topology.matrix import ZONE_RTT_MS
from consensus_bench.topology.table_format import TableFormat

if TYPE_CHECKING:
    from consensus_bench.scenario.resolve import Setup

DEFAULT_SITES: Final = ("us-east-1", "us-west-2", "eu-west-1", "ap-northeast-1", "ap-southeast-1")
DEFAULT_SEEDS: Final = 3
MIN_REPLICAS: Final = 3
AUTO_CONFLICTS: Final = (0.0, 2.0, 10.0, 25.0, 50.0, 100.0)
LOCAL_THINK_MS: Final = 10.0
"""The default think time with local reads. They take almost no time, so nothing else would pace a closed loop."""

LOAD: Final = frozenset(("rate", "clients", "think_ms"))
"""Any of these keys of a workload states its load."""

MAX_SEED: Final = 2**31 - 1
MAX_NAME: Final = 100
MAX_DURATION_S: Final = 86_400
_MOST_SEEDS: Final = 30
_SEARCH_OPERATIONS: Final = 2_000
"""Without a ``rate``, shares divide only the loads of searches and sweeps, whose runs have at least about this size."""

Levels: TypeAlias = tuple[float, ...] | Literal["auto"]


_NO_SWEEPS: Final = "a study has no sweeps"
_TIMEOUTS: Final = ("election_timeout_ms", "heartbeat_ms")
FAULT_TYPES: Final = "Sequence[str | AnyFault | Mapping[str, Any]]"

_LEAST_LOAD: Final = 0.1
"""To give a quiet site samples, its share is raised to at most this multiple of the mean. Its weight stays exact."""


def _parse_kinds(_name: str, text: str) -> list[str]:
    return [] if text == "safe" else flag_values.listed(text)


def _show_sites(sites: tuple[str, ...]) -> str:
    return as_text(abbreviate_zones(sites))


def _show_seeds(seeds: tuple[int, ...]) -> str:
    return str(len(seeds)) if seeds == tuple(range(1, len(seeds) + 1)) else as_text(seeds)


class Scenario(Completed, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of a comparison, under the names that saved files use.

    docs/reference/scenarios.md describes each one.

    Durations are simulated seconds unless the name ends in ``_ms``. Empty ``sites`` select the topology's default
    sites, and empty sweep levels turn that sweep off.
    """

    command: ClassVar[str] = "compare"
    separate_faults: ClassVar[bool] = False
    """Whether each of ``faults`` has its own runs."""
    highest_default_rate: ClassVar[float] = 400.0
    """The rate of the default open loop, unless the machines are too slow for it. With 0, there is none."""

    # fmt: off
    name: Annotated[str, Setting(
        "Name the run and its default output folder.", "NAME", "Output", default_text="the command's or file's name",
        fixed="does not affect a run", always_saved=True)] = "compare"
    topology: Annotated[str, shared.TOPOLOGY] = DEFAULT_TOPOLOGY
    table: Annotated[TableFormat, shared.TABLE] = TableFormat()
    sites: Annotated[tuple[str, ...], Setting(
        "Place the replicas in these regions or cities; us-east-1:2 means us-east-1a and us-east-1b.",
        "SITE[:COUNT],...", "Cluster", common=True, parse=flag_values.names, show=_show_sites, always_saved=True)] = ()
    client_sites: Annotated[tuple[str, ...], Setting(
        "Place the clients at these sites; Frankfurt=5 gives that site 5 shares of any rate and of averages.",
        "SITE[:COUNT][=SHARE],...", "Cluster", common=True, aliases=("users",), parse=flag_values.names,
        show=_show_sites, default_text="the replica sites, except witnesses", always_saved=True, is_derived=True)] = ()
    witnesses: Annotated[tuple[str, ...], shared.WITNESSES] = ()
    learners: Annotated[tuple[str, ...], shared.LEARNERS] = ()
    preferred_leaders: Annotated[tuple[str, ...], shared.PREFERRED_LEADERS] = ()
    leader: Annotated[str, Setting(
        "Choose the initial leader. 'best' is the first preferred leader, or else minimizes the mean latency; 'none' "
        "starts with an election.", "SITE|best|none", "Cluster", common=True, always_saved=True,
        needs=(conditions.LEADER, conditions.ONE_FIRST_LEADER))] = "best"
    route: Annotated[Route, shared.ROUTE] = DEFAULT_ROUTE
    protocols: Annotated[tuple[str, ...], Setting(
        "Run these protocols. Each is a name, FILE.py:CLASS or exec:PATH, optionally preceded by LABEL=.", "NAME,...",
        "Protocols", common=True, aliases=("protocol",), accepts="Sequence[str | type[Replica]]",
        parse=flag_values.names, fixed="every protocol runs at every combination; list them with --protocols",
        always_saved=True)] = shared.DEFAULT_PROTOCOLS
    workload: Annotated[Workload, Setting(
        "Use a built-in workload, a trace (CSV or Parquet) or a YCSB properties file (docs/guide/workloads.md). "
        "Adjust it with --set workload.KEY=VALUE.", "NAME|FILE", "Load", accepts="str | Path | Mapping[str, Any]",
        default_text="conflict", always_saved=True, entry_needs=conditions.WORKLOAD_NEEDS)] = DEFAULT_WORKLOAD
    state_size: Annotated[int | None, Setting(
        "Start each replica with this much data, such as 2GB. A replica that lacks it must copy it "
        "(docs/guide/state.md).",
        "BYTES", "Load", accepts="int | str", parse=parse_state_size, least=0, most=MAX_STATE_BYTES, is_derived=True,
        default_text="the preloaded records of YCSB or of workload.records, otherwise 0")] = None
    profile: Annotated[str | Profile, Setting(
        "Use this hardware profile of CPU, NIC and disk overhead (docs/reference/scenarios.md#profiles). Adjust it "
        "with --set profile.KEY=VALUE.", "NAME|FILE", "Cluster", accepts="str | Path | Profile | Mapping[str, Any]",
        always_saved=True, entry_needs=conditions.PROFILE_NEEDS)] = DEFAULT_PROFILE
    # The default of 2% lies between the jitter measured with pings and that measured with TCP connections. As one-way
    # coefficients of variation, the ICMP pings of aws-2020 give 0.43% (median of 342 pairs; 90th percentile 1.6%), and
    # a log-normal fit to the p50 and p90 of the connection times in aws-2025 gives 4.3% (median pair).
    jitter: Annotated[str, Setting(
        "Choose the distribution of message delays; CV is the coefficient of variation.", "none|lognormal:CV|empirical",
        "Cluster", always_saved=True)] = "lognormal:0.02"
    seeds: Annotated[tuple[int, ...], Setting(
        "Run each protocol COUNT times with different seeds, or once per listed seed.", "COUNT|SEED,...", "Runs",
        common=True, name="runs", accepts="int | Sequence[int]", parse=flag_values.runs,
        show=_show_seeds, fixed="every combination uses the same seeds; set their number with --runs",
        always_saved=True, is_derived=True)] = tuple(range(1, DEFAULT_SEEDS + 1))
    precision: Annotated[float, Setting(
        "Add runs until the confidence interval of each mean latency is within PERCENT of the mean. With 0, no runs "
        "are added.", "PERCENT", "Runs", accepts="float | str", parse=flag_values.percent,
        fixed="does not affect a run")] = 0.0
    most_seeds: Annotated[int, Setting(
        "Add runs, up to COUNT, while random elections leave open which protocol responds in time most often.", "COUNT",
        "Runs", name="most_runs", least=0, most=1000, is_derived=True, fixed="a study adds no runs for elections",
        default_text=f"{_MOST_SEEDS} with --fault, unless --runs or --seed is given")] = 0
    duration: Annotated[float, Setting(
        "Set the simulated time of each run, including the warm-up. With faults, the default grows with their times "
        "and with the timeouts. Without faults, it grows until the run has enough samples.", "SECONDS", "Runs",
        common=True, above=0, most=MAX_DURATION_S, always_saved=True, is_derived=True)] = 16.0
    warmup: Annotated[float, Setting(
        "Exclude this much simulated time from the measurements. An open loop starts halfway through it.", "SECONDS",
        "Runs", always_saved=True, is_derived=True)] = 1.0
    client_timeout_ms: Annotated[float, Setting(
        "Retry a request at another replica after this time.", "MS", "Load", name="client_timeout", least=1, most=1e9,
        default_text="10000, or 3000 with faults", always_saved=True, is_derived=True)] = 10_000.0
    retries: Annotated[int | Literal["unlimited"], Setting(
        "Let a request fail once this many retries have got no response.", "COUNT|unlimited", "Load", least=0,
        most=1_000_000, accepts="int | str", parse=flag_values.count_or_unlimited)] = "unlimited"
    retry_backoff_ms: Annotated[float, Setting(
        "Wait about this long before a request's first retry, and twice as long before each further one.", "MS", "Load",
        name="backoff", least=0, most=600_000, needs=(conditions.RETRIES,))] = 0.0
    drop_after_ms: Annotated[float, Setting(
        "With --route any, let a silent replica keep its turn for this long, as a keepalive does. It always keeps it "
        "until a request has timed out there.", "MS", "Load", name="drop_after", least=0, most=3_600_000,
        needs=(conditions.ROTATION,))] = 0.0
    # The diagonal of the latency matrix is not used for this, because in aws-2025 it is the monitor's overhead.
    local_rtt_ms: Annotated[float, Setting(
        "Set the round-trip time between a client and its local replica.", "MS", "Cluster", name="local_rtt", least=0,
        most=1000, always_saved=True, needs=(conditions.LOCAL_CLIENTS,))] = 0.0
    zone_rtt_ms: Annotated[float, replace(
        shared.ZONE_RTT, least=0, most=1000, always_saved=True, needs=(conditions.ZONES,))] = ZONE_RTT_MS
    load_rates: Annotated[Levels, Setting(
        "Sweep over these offered loads. Maximum throughput and downtime are measured only with 'auto'.",
        "auto|off|OPS,...", "Sweeps", accepts="Sequence[float] | str", parse=partial(flag_values.levels, OPS),
        fixed=f"{_NO_SWEEPS}: vary rate", always_saved=True)] = "auto"
    load_duration: Annotated[float, Setting(
        "Set the simulated time per offered load. With --load-rates auto, runs may be shorter.", "SECONDS", "Sweeps",
        above=0, most=MAX_DURATION_S, fixed=_NO_SWEEPS, always_saved=True, needs=(conditions.LOAD_SWEEP,))] = 2.0
    conflict_levels: Annotated[Levels, Setting(
        "Sweep over these conflict percentages.", "auto|off|PERCENT,...", "Sweeps", accepts="Sequence[float] | str",
        parse=partial(flag_values.levels, PERCENT), fixed=f"{_NO_SWEEPS}: vary conflict",
        always_saved=True)] = "auto"
    conflict_duration: Annotated[float, Setting(
        "Set the simulated time per conflict level. With --conflict-levels auto, runs may be shorter.", "SECONDS",
        "Sweeps", above=0, most=MAX_DURATION_S, fixed=_NO_SWEEPS, always_saved=True, is_derived=True,
        needs=(conditions.CONFLICT_SWEEP,))] = 16.0
    sweep_warmup: Annotated[float, Setting(
        "Set the warm-up time of each sweep run.", "SECONDS", "Sweeps", fixed=_NO_SWEEPS, always_saved=True,
        needs=(conditions.ANY_SWEEP,))] = 0.5
    sweep_seeds: Annotated[int, Setting(
        "Set the number of runs per sweep level, up to --runs.", "COUNT", "Sweeps", name="sweep_runs", least=1,
        most=1000, fixed=_NO_SWEEPS, always_saved=True, needs=(conditions.ANY_SWEEP, conditions.SEVERAL_RUNS))] = 1
    min_distance_km: Annotated[float, replace(
        shared.MIN_DISTANCE, help="Keep the replicas of the optimal placement at least this far apart.",
        group="Sweeps", fixed=_NO_SWEEPS, needs=(conditions.BEST_SITES,))] = 0.0
    least_samples: Annotated[float | None, Setting(
        "Raise a tiny share of the load until its site sends this many operations per run, but to at most a tenth of "
        "the mean share (docs/guide/workloads.md#quiet-sites).", "COUNT", "Load", least=0, is_derived=True,
        default_text="2, or what the limits need", fixed="every combination gets the same")] = None
    options: Annotated[dict[str, dict[str, Any]], Setting(
        'Set protocol options, by protocol label. The label "*" applies to every protocol that has the option. Python '
        "also accepts options without a label, and --set lines.", has_flag=False, accepts=shared.OPTIONS.accepts,
        fixed="name an option, as in raft.batch_size", always_saved=True)] = msgspec.field(default_factory=dict)
    saturated_presets: Annotated[tuple[str, ...], Setting(
        "Give these presets the options that their systems use under load, such as batching for raft-etcd "
        "(docs/guide/throughput.md#presets).", "NAME,...", "Protocols", parse=flag_values.names_or_none,
        is_derived=True, default_text="those that the load saturates",
        fixed="name the option, as in raft-etcd.batch_size", needs=(conditions.LISTED_PRESET,))] = ()
    faults: Annotated[tuple[AnyFault, ...], Setting(
        "Inject a fault (repeatable; see docs/reference/faults.md). Sweeps run without it. For example, "
        "crash:leader@10+5 crashes the leader at 10 s and restarts it 5 s later.", "KIND:TARGET@AT+DURATION",
        "Faults", common=True, repeated="fault", accepts=FAULT_TYPES, show=fault_line)] = ()
    nemesis: Annotated[Nemesis | None, Setting(
        "Inject random faults of these kinds; 'safe' selects kinds that a crash-tolerant protocol must survive. Adjust "
        "them with --set nemesis.KEY=VALUE.", "safe|KIND,...", "Faults",
        accepts="str | Sequence[str] | Nemesis | Mapping[str, Any]", parse=_parse_kinds)] = None
    processes: Annotated[tuple[str, ...], Setting(
        "Add your own SimPy process (repeatable; see docs/guide/workloads.md). Sweeps run without it.",
        "FILE.py:FUNCTION", "Faults", repeated="process", accepts="Sequence[str | Process]")] = ()
    jobs: Annotated[int, shared.JOBS] = 0
    out: Annotated[str, shared.OUT] = ""
    limits: Annotated[tuple[str, ...], shared.LIMITS] = ()
    given: Given | None = None
    """The settings from which a command completed this scenario. Without them, every value counts as stated."""

    shorthands: ClassVar[tuple[Setting, ...]] = (
        Setting("Offer this many operations per second in total (open loop).", "OPS", "Load", common=True, key="rate",
                type=float, into="workload.rate", default_text="up to 400"),
        Setting("Use a closed loop of this many clients per site.", "COUNT", "Load", common=True, key="clients",
                type=int, into="workload.clients", default_text="none"),
        replace(shared.CONFLICT, into="workload.conflict"),
        Setting("Set the skew of Zipfian keys: the key of rank k has a weight of 1/k^CONSTANT.", "CONSTANT", "Load",
                default_text="0.99", key="zipf_constant", type=float, into="workload.zipf_constant"),
        Setting("Give each command this many distinct keys (docs/guide/workloads.md).",
                "COUNT", "Load", default_text="1", key="keys_per_command", type=int, into="workload.keys_per_command"),
        Setting("Let a writing command write only this many of its keys, and read the others.",
                "COUNT", "Load", default_text="all", key="written_keys", type=int, into="workload.written_keys"),
        Setting("Direct this share of each client's operations to keys whose home is its site (docs/guide/groups.md).",
                "PERCENT", "Load", default_text="keys have no home", key="locality", type=float,
                into="workload.locality"),
        Setting("Run this many groups of each protocol NAME+groups (docs/guide/groups.md). Without --protocols, this "
                "adds raft+groups.", "COUNT", "Protocols", default_text="25", key="groups", type=int,
                into="options.*.groups"),
        Setting("Lead the groups from all sites in turn, from --leader, or from the home of their keys.", "",
                "Protocols", default_text="spread", key="leaders", type=Literal["spread", "one-site", "home"],
                into="options.*.leaders"),
        shared.READ_PERCENT,
        replace(shared.READ_BY, into="options.*.reads"),
        replace(shared.SIZE, into="workload.size"),
        Setting("Set the seed of the first run. With --seed but no --runs, only that seed is run.", "SEED", "Runs",
                fixed="every combination uses the same seeds; set their number with --runs", key="seed", type=int),
        Setting("Measure only latency; skip the throughput search, leader crash and sweeps.", "", "Sweeps", common=True,
                fixed=_NO_SWEEPS, key="no_sweeps", type=bool),
        replace(shared.OPTIONS, name="set", key="set", aliases=("options", "settings"), parse=flag_values.assignments,
                fixed="name an option, as in raft.batch_size"),
        shared.ELECTION_TIMEOUT,
        shared.HEARTBEAT,
        *shared.TABLE_KEYS,
    )
    # fmt: on

    @classmethod
    def stored(cls, given: Mapping[str, Any], format_key: Callable[[str], str] = str) -> dict[str, Any]:
        return expand_shorthands(super().stored(given, format_key), format_key)

    @classmethod
    def with_implied(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        """A comparison with faults may add seeds, unless they are given."""
        if cls.command != Scenario.command or not data.get("faults") or data.keys() & {"seeds", "seed"}:
            return data
        return {"most_seeds": _MOST_SEEDS, **data}

    @classmethod
    def from_values(cls, values: dict[str, Any]) -> Self:
        values = in_current_format(values)
        defaults = values.pop("defaults", {})
        require_tables(defaults, "defaults")
        values = _with_flat_options(values, cls.__struct_fields__)

        given_workload = values.get("workload", {})
        _parse_fields(values)
        scenario = cls.unvalidated(values)

        if "state_size" not in values:
            scenario = replace(scenario, state_size=size_of_records(scenario.workload, given_workload))

        if "client_timeout_ms" not in values:
            scenario = replace(scenario, client_timeout_ms=scenario.default_client_timeout_ms())

        if "duration" not in values:
            scenario = replace(scenario, duration=scenario.default_duration_s(scenario.duration))
            scenario = replace(scenario, duration=scenario.past_faults_s(scenario.duration))
            if scenario.workload.keys == "trace" and 0 <= scenario.warmup < MAX_DURATION_S:
                scenario.workload.validate()
                scenario = replace(scenario, duration=scenario.trace_duration())

        if "warmup" not in values:
            scenario = replace(scenario, warmup=scenario.default_warmup_s(scenario.warmup))

        think_ms = scenario.default_think_ms()
        sets_think_time = not isinstance(given_workload, str) and "think_ms" in given_workload
        if think_ms and not sets_think_time:
            scenario = replace(scenario, workload=replace(scenario.workload, think_ms=think_ms))

        scenario.validate()
        if defaults:
            scenario = replace(scenario, options=recorded_options(scenario.protocols, scenario.options, defaults))
        return scenario

    @classmethod
    def _known_names(cls) -> list[str]:
        return [*super()._known_names(), *WORKLOAD_KEYS, "version", "defaults"]

    @classmethod
    def _quoted(cls, setting: Setting, value: str) -> str:
        return f"{setting.key if setting.key.endswith('_ms') else setting.name} = {value}"  # the key shows the unit

    @property
    def shares(self) -> dict[str, float]:
        """The weight of each listed client site in averages over sites."""
        return dict(map(saved_share, self.client_sites))

    @property
    def is_disturbed(self) -> bool:
        """Whether the runs have faults, or processes that may inject some."""
        return bool(self.faults or self.nemesis is not None or self.processes)

    @property
    def has_events(self) -> bool:
        """Whether anything happens at a set time, so that the runs can be neither stretched nor thinned out."""
        return self.is_disturbed or self.workload.keys == "trace"

    @property
    def varies_load(self) -> bool:
        """Whether a search or a sweep offers loads of its own."""
        return self.command == "throughput" or (self.command == Scenario.command and self.load_rates != ())

    def site_loads(self, shares: Collection[float]) -> tuple[float, ...]:
        """Return each client site's rate as a multiple of the mean. An outage must meet requests at every site."""
        if self.least_samples is None or self.has_events:
            return site_loads(shares)
        operations = self.workload.rate * (self.duration - self.warmup) or _SEARCH_OPERATIONS
        return site_loads(shares, self.least_samples / operations)

    def states_load(self, stated: Mapping[str, Any]) -> bool:
        """Whether the ``stated`` settings, or their workload file, leave no rate to the command."""
        if not self.highest_default_rate or self.workload.keys == "trace" or LOAD & table_at(stated, "workload").keys():
            return True
        return not is_complete(stated.get("workload")) and file_states_load(self.workload.name)

    @property
    def has_default_load(self) -> bool:
        """Whether a command chose the rate, because the user gave no load."""
        return self.given is not None and not self.states_load(self.given.values)

    @property
    def has_local_reads(self) -> bool:
        """Whether the workload has reads, and any protocol serves them from local state."""
        return self.workload.reads > 0 and any(table.get("reads") == "local" for table in self.options.values())

    @property
    def first_retry_ms(self) -> float:
        """The time by which each request to a replica that falls silent has been retried, or has failed."""
        in_turn_ms = self.drop_after_ms if self.route == "any" else 0.0
        pause_ms = 0.0 if self.retries == 0 else max(BACKOFF_JITTER) * self.retry_backoff_ms
        return in_turn_ms + self.client_timeout_ms + pause_ms

    def default_think_ms(self) -> float:
        """The think time unless one is given. It is the same for all protocols, so that they get the same clients."""
        is_closed_loop = not self.workload.rate and self.workload.keys != "trace"
        return LOCAL_THINK_MS if self.has_local_reads and is_closed_loop else 0.0

    def default_client_timeout_ms(self) -> float:
        """The client timeout unless one is given. Without faults, it is so long that only an overload meets it."""
        return shared.FAILOVER_TIMEOUT_MS if self.is_disturbed else type(self)().client_timeout_ms

    def identity(self) -> dict[str, Any]:
        """Return the settings that determine the results, as data that TOML can represent."""
        data = with_nemesis_kinds(super().identity())
        if isinstance(self.profile, Profile):
            data["profile"] = resolved(self.profile)
        data["workload"] = workload_table(self.workload)
        return data

    def default_duration_s(self, default_s: float) -> float:
        """The ``duration`` unless one is given. Longer timeouts need more time to recover from a fault."""
        if not self.faults:
            return default_s
        usual_ms = type(self)().client_timeout_ms
        return default_s + math.ceil(extra_s(self.protocols, self.options, self.first_retry_ms, usual_ms))

    def past_faults_s(self, default_s: float) -> float:
        """Extend the default ``duration`` of a comparison beyond each fault's end, and beyond the clients' retries."""
        if self.command != Scenario.command:
            return default_s
        duration_s = max([default_s, *ends_after_faults_s(self.faults, MAX_DURATION_S)])
        return max([duration_s, *ends_after_retry_s(self.faults, self.first_retry_ms, duration_s)])

    def default_warmup_s(self, default_s: float) -> float:
        """The ``warmup`` unless one is given. It covers a first election, unless it would hide a fault or most of the
        run."""
        if self.leader != "none" or self.command != Scenario.command or self.has_events:
            return default_s
        warmup_s = default_s + first_election_s(self.protocols, self.options)
        return warmup_s if warmup_s <= self.duration / 2 else default_s

    def trace_duration(self) -> float:
        """The default ``duration`` if the workload is a trace: long enough to replay all of it."""
        end_s = trace_end_s(self.workload, self.warmup)
        if end_s > MAX_DURATION_S:
            raise ConfigError(
                f"workload {self.workload.name}: the trace lasts {end_s:,.0f} s, more than a day; state its unit with "
                "--set workload.time_unit=ms, replay a part with --duration, or speed it up with --rate"
            )
        return end_s

    def finished(self, setup: "Setup") -> "Setup":  # noqa: UP037
        """Complete the ``setup`` of this scenario with what only its kind has."""
        return setup

    def validate(self) -> None:
        """Raise ``ConfigError`` if a number is out of range or the name is invalid."""
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", self.name):
            raise ConfigError(f"name '{self.name}': use letters, digits, '.', '_' and '-' (it names the folder)")
        if len(self.name) > MAX_NAME:
            raise ConfigError(f"name: {len(self.name)} characters are too many; the limit is {MAX_NAME}")
        super().validate()

        for warmup_key, length_key in (
            ("warmup", "duration"),
            ("sweep_warmup", "load_duration"),
            ("sweep_warmup", "conflict_duration"),
        ):
            warmup = getattr(self, warmup_key)
            length = getattr(self, length_key)
            if not 0 <= warmup < length:
                raise ConfigError(
                    f"{warmup_key} = {warmup:g}: must be at least 0 and below {length_key} ({length:g} s)"
                )

        if not self.seeds or len(set(self.seeds)) < len(self.seeds) or min(self.seeds) < 0:
            raise ConfigError(f"seeds = {list(self.seeds)}: expected one or more distinct, non-negative seeds")
        if max(self.seeds) > MAX_SEED:
            raise ConfigError(f"seeds: {max(self.seeds)} is too large: must be at most {MAX_SEED}")
        if not (self.precision == 0 or 0.01 <= self.precision <= 100):
            raise ConfigError(f"precision = {self.precision:g}: must be 0 (off) or between 0.01 and 100 percent")

        _check_levels("load_rates", self.load_rates, 1e-3, 1e7)
        _check_levels("conflict_levels", self.conflict_levels, 0, 100)
        if self.conflict_levels not in ((), "auto") and self.workload.keys != "conflict":
            raise ConfigError(
                f"conflict_levels: the keys of this workload are '{self.workload.keys}', not 'conflict'; "
                "omit the levels or choose the workload 'conflict'"
            )
        self.workload.validate()


def _check_levels(name: str, levels: Levels, low: float, high: float) -> None:
    if levels == "auto":
        return
    for level in levels:
        if not low <= level <= high:
            raise ConfigError(f"{name}: {level:g} must be between {low:g} and {high:g}")
    if list(levels) != sorted(set(levels)):
        raise ConfigError(f"{name} = {list(levels)}: the levels must be strictly increasing")


type_hints = cache(get_type_hints)
"""A cached ``get_type_hints``. A study calls it for every combination of settings."""


def make_scenario(data: Mapping[str, Any], where: str = "") -> Scenario:
    """Build and validate a scenario from plain data, as stated: unlike a command, this chooses no load or length.

    ``where`` prefixes every error message.
    """
    return make_scenario_of(Scenario, data, where)


def make_scenario_of[S: Scenario](kind: type[S], data: Mapping[str, Any], where: str = "") -> S:
    """Like ``make_scenario``, for a subclass of ``Scenario``."""
    return kind.of(kind.stored(data), where)


def _given_levels(key: str, given: Any) -> tuple[float, ...]:
    try:
        return msgspec.convert(given, tuple[float, ...])
    except msgspec.ValidationError:
        raise ConfigError(f'{key} = {given!r}: expected "auto", "off" or numbers such as [10, 100]') from None


def _seeds(given: Any, first: Any) -> dict[str, Any]:
    """Return the ``seeds`` setting. ``given`` is a list of seeds, or a count of consecutive seeds from ``first``."""
    if first is not None and type(first) is not int:
        raise ConfigError(f"seed = {first!r}: expected an integer")
    if given is None:
        return {} if first is None else {"seeds": (first,)}
    if isinstance(given, int) and not isinstance(given, bool):
        if not 1 <= given <= 10_000:
            raise ConfigError(f"runs or seeds = {given}: must be between 1 and 10000, or a list of seeds")
        start = 1 if first is None else first
        return {"seeds": tuple(range(start, start + given))}
    if first is not None:
        raise ConfigError("seed: cannot be combined with a list of seeds")
    if not isinstance(given, list | tuple) or any(type(seed) is not int for seed in given):
        raise ConfigError(f"runs or seeds = {given!r}: expected a number of runs or a list of seeds")
    return {"seeds": tuple(given)}


def _with_flat_options(values: dict[str, Any], fields: Collection[str]) -> dict[str, Any]:
    """Flatten the tables of options, and add the timeouts among ``values`` to the options for all protocols.

    A timeout also stays in ``values`` if it is one of the scenario's ``fields``.
    """
    tables = values.get("options", {})
    require_tables(tables)
    options = {label: flattened(label, table) for label, table in tables.items()}

    timeouts = {}
    for key, value in values.items():
        if key in _TIMEOUTS:
            timeouts[key] = list(value) if type(value) is tuple else value
    if timeouts:
        values = {key: value for key, value in values.items() if key in fields or key not in timeouts}
        options["*"] = {**timeouts, **options.get("*", {})}
    return {**values, "options": options}


def _parse_fields(values: dict[str, Any]) -> None:
    """Replace the ``values`` that users may write in several forms with their parsed form."""
    values["workload"] = parse_workload(values.get("workload", {}))
    for key, parse in (("profile", parse_profile), ("faults", parse_faults), ("nemesis", parse_nemesis)):
        if key in values:
            values[key] = parse(values[key])

    seeds = values.pop("seeds", None)
    first_seed = values.pop("seed", None)
    values.update(_seeds(seeds, first_seed))

    for key in ("load_rates", "conflict_levels"):
        if key in values and values[key] != "auto":
            values[key] = _given_levels(key, values[key])


def site_loads(shares: Collection[float], enough: float = math.inf) -> tuple[float, ...]:
    """Return each site's rate as a multiple of the mean, or nothing if the ``shares`` are equal.

    ``enough`` is the fraction of all operations that gives a site its samples.
    """
    if len(set(shares)) < 2:
        return ()

    highest = _LEAST_LOAD * fmean(shares)
    least = min(highest, enough * sum(max(share, highest) for share in shares))
    raised = [max(share, least) for share in shares]
    mean = fmean(raised)
    return tuple(share / mean for share in raised)
