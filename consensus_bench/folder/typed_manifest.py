"""A run folder's ``manifest.json`` as typed values, which is what the reports read.

One type covers all kinds of run. A field that a manifest lacks has the default given here. Unknown keys are ignored.
"""

import math
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, Replica, readable_error
from consensus_bench.contract.options import option_value
from consensus_bench.contract.text import Explained
from consensus_bench.inputs.notices import table_doubts, with_facts
from consensus_bench.measure.limits import LimitVerdict
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.workload import Workload
from consensus_bench.topology.matrix import Location

_DEFAULT: Final = Scenario()
_RESOLVED_KINDS: Final = ("compare", "throughput", "failover", "elections")
"""The kinds that record resolved settings. A study records them as the user wrote them, in any accepted form."""
_ALWAYS_TYPED: Final = ("kind", "protocol", "duration", "warmup", "vary")
_CLUSTER: Final = ("command", "scenario", "protocols", "sites", "client_sites", "topology", "workload", "profile")
_NEVER_MISSING: Final = {
    "compare": _CLUSTER,
    "throughput": _CLUSTER,
    "failover": (*_CLUSTER, "violations", "runs"),
    "elections": ("command", "scenario"),
    "study": ("command", "scenario", "violations", "undecided"),
}
"""Keys that every stored manifest has. A default would misreport the run, for example as one without violations."""


class RecordedScenario(msgspec.Struct, frozen=True):
    """The settings on which a report depends. A study or a soak has only those in ``_ALWAYS_TYPED``."""

    kind: str | None = None
    """In a study, the kind of its runs. Comparisons have None or "study"."""
    vary: dict[str, Any] = {}
    protocols: list[str] = []
    """As on the command line, such as "mine=raft"."""
    duration: float = _DEFAULT.duration
    warmup: float = _DEFAULT.warmup
    route: str = _DEFAULT.route
    client_timeout_ms: float = _DEFAULT.client_timeout_ms
    retries: int | str = _DEFAULT.retries
    retry_backoff_ms: float = 0.0
    local_rtt_ms: float = 0.0
    faults: list[dict[str, Any]] = []
    processes: list[str] = []
    load_rates: str | list[float] = []
    load_duration: float = 0.0
    conflict_levels: str | list[float] = []
    conflict_duration: float = 0.0
    sweep_warmup: float = 0.0
    sweep_seeds: int = 1
    min_distance_km: float = 0.0
    slo: dict[str, float] = {}
    # The settings of ``elections``. A soak also has a ``protocol``.
    protocol: str = ""
    servers: int = 0
    down: int = 0
    since: str = "crash"
    topology: str | None = None
    sites: list[str] | None = None


class RecordedWorkload(msgspec.Struct, frozen=True):
    """See ``Workload``."""

    name: str = ""
    clients: int = 0
    think_ms: float = 0.0
    rate: float = 0.0
    keys: str = ""
    conflict: float = 0.0
    records: int = 0
    hot_keys: int = 0
    hot_move_every: int = 0
    reads: float = 0.0
    swaps: float = 0.0
    inserts: bool = False
    size: int = 0
    zipf_constant: float = 0.99
    locality: float | None = None
    private_keys: int | None = None
    keys_per_command: int = 1
    written_keys: int | None = None
    written_share: float | None = None

    @property
    def stated_keys(self) -> str:
        """The keys per command, for a sentence. Those of a trace's commands vary."""
        return "several" if self.keys in ("trace", "trace-mix") else f"{self.keys_per_command:,}"

    @property
    def stated_writes(self) -> str:
        """How many of them a write changes, to follow ``stated_keys``. It is empty if that is all."""
        workload = self.as_workload()
        if not workload.has_read_keys:
            return ""
        if workload.from_trace:
            return ", some only read"
        return f", {'about ' * (self.written_keys is None)}{workload.mean_written:.3g} of them written"

    @property
    def shares_keys(self) -> bool:
        """See ``Workload.shares_keys``."""
        return self.as_workload().shares_keys

    def as_workload(self) -> Workload:
        """The workload with the recorded settings."""
        return Workload(**{name: value for name, value in msgspec.structs.asdict(self).items() if value is not None})


class _Site(msgspec.Struct, frozen=True):
    place: str
    latitude: float | None = None
    longitude: float | None = None


class _Matrix(msgspec.Struct, frozen=True):
    sites: list[str] = []
    matrix: list[list[float | None]] = []


class RecordedTopology(msgspec.Struct, frozen=True):
    """The sites in use and the RTTs between them. It is empty in a study, which has no single topology."""

    name: str = ""
    source: str = ""
    date: str = ""
    licence: str = ""
    statistic: str = ""
    reading: str = ""
    has_assumptions: bool = False
    warnings: list[str] = []
    sites: dict[str, _Site] = {}
    rtt_ms: _Matrix = msgspec.field(default_factory=_Matrix)

    def location(self, site: str) -> Location | None:
        """Return where ``site`` is, or None if that is unknown."""
        found = self.sites[site]
        if found.latitude is None or found.longitude is None:
            return None
        return Location(found.place, found.latitude, found.longitude)

    def rtt(self, source: str, destination: str) -> float:
        """Return the RTT in ms, or NaN if it was not measured."""
        sites = self.rtt_ms.sites
        ms = self.rtt_ms.matrix[sites.index(source)][sites.index(destination)]
        return math.nan if ms is None else ms


class _Profile(msgspec.Struct, frozen=True):
    name: str = ""
    source: str = ""
    costs: dict[str, float] = {}


class _Host(msgspec.Struct, frozen=True):
    library: str = ""
    version: str = ""


class _Code(msgspec.Struct, frozen=True):
    version: str = ""
    sha256: str = ""
    hosts: dict[str, _Host] = {}


class _Role(msgspec.Struct, frozen=True):
    sites: list[str] = []
    missing: dict[str, str] = {}
    """Why a protocol ran without the role, by its label."""


class _Crash(msgspec.Struct, frozen=True):
    clients: int = 0
    client_timeout_ms: float = 0.0
    probe_trials: int = 0
    keeps_workload: bool = False
    """Whether the trials keep the scenario's workload where it matters."""


class Deviation(msgspec.Struct, frozen=True):
    """The runs that ``measures`` names, of one protocol, had another value of a ``setting`` that the user chose."""

    measures: str
    protocol: str
    setting: str
    used: Any = None
    """None if the runs lack the setting, or if it has no short form."""


class _Violation(Explained, frozen=True):
    protocol: str = ""
    seed: int | list[int] = 0
    property: str = ""
    detail: str = ""
    replay: str = ""
    file: str | None = None
    """The failure that a soak saved."""
    reproducible: bool = True


class _HostLoad(msgspec.Struct, frozen=True):
    protocol: str = ""
    busy: bool = False
    timer_lag_ms: float = 0.0
    cpu_share: float = 0.0
    errors: dict[str, int] = {}


class RecordedLive(msgspec.Struct, frozen=True):
    """The machine of a live run, the version of etcd if it took part, and the machine's load during each run."""

    host: str = ""
    etcd: str | None = None
    load: dict[str, _HostLoad] = {}


class Manifest(msgspec.Struct, frozen=True):
    """The settings and the outcome of a run. docs/reference/output.md describes the fields."""

    kind: str = "compare"
    name: str = ""
    command: str = ""
    code: _Code = msgspec.field(default_factory=_Code)
    versions: dict[str, str] = {}
    definitions: dict[str, str] = {}
    """A tag for each subject, such as "downtime", that the run measured by another definition than today's."""

    complete: bool = True
    runs: int = 0
    planned_runs: int = 0
    violations: list[_Violation] = []
    undecided: list[str] = []
    limits: list[LimitVerdict] = []
    limit_notes: list[str] = []
    scenario_warnings: list[str] = []
    """Like the limits and their notes, these belong to the last call, because they do not change the runs."""

    scenario: RecordedScenario = msgspec.field(default_factory=RecordedScenario)
    settings: dict[str, Any] = {}
    """The whole scenario as it was saved, for code that lists or reloads it."""
    setup: dict[str, Any] = {}
    """A study's resolved settings (study/shared_setup.py)."""
    seeds: list[int] = []
    protocols: list[str] = []
    options: dict[str, dict[str, Any]] = {}
    """By protocol. Each protocol defines its own."""
    workload: RecordedWorkload = msgspec.field(default_factory=RecordedWorkload)
    workload_reading: list[str] = []
    has_probes: bool = False
    """Whether probe requests were added to the load of some trials."""
    ignored_settings: list[str] = []
    warning_facts: dict[str, str] = {}
    trace: dict[str, str | int] = {}
    profile: _Profile = msgspec.field(default_factory=_Profile)
    jitter: str = ""
    empirical_jitter_cv: float | None = None
    """The largest coefficient of variation of a delay under empirical jitter, if the lower bounds hold under it."""

    topology: RecordedTopology = msgspec.field(default_factory=RecordedTopology)
    sites: list[str] = []
    client_sites: list[str] = []
    shares: dict[str, float] | None = {}
    """The weight of each client site, which is 1 if it is not listed. None if a study varies the weights."""
    loads: dict[str, float] = {}
    """Each client site's part of any rate, as a multiple of the mean. It is empty if they are equal."""
    divides_rate: bool = False
    """Whether the latency runs have these ``loads``."""
    entry_replicas: dict[str, str] = {}
    """By client site, if several replicas are equally near."""
    roles: dict[str, _Role] = {}
    leader_choice: str = ""
    own_leader_choices: dict[str, str] = {}
    counts_replies: list[str] = []
    responds_on_quorum: dict[str, bool] = {}
    leaders: dict[str, str | None] = {}
    leader_shares: dict[str, dict[str, float]] = {}
    group_leaders: dict[str, list[str]] = {}
    leaderless: list[str] = []
    tolerates: dict[str, int] = {}
    """By protocol, how many replicas may crash. A study has the column ``tolerated_failures`` instead."""

    crash: _Crash | None = None
    deviations: list[Deviation] = []
    light_clients: int = 0
    """If above 0, the other workloads and the conflict sweep have so many clients per site, unlike the main runs."""
    sweeps_own_load: bool = False
    """Whether the conflict sweep of an open loop is one too."""
    fault_kinds: dict[str, str] = {}
    faults_without_effect: list[str] = msgspec.field(default=[], name="struck_nobody")
    not_injected: dict[str, dict[str, str]] = {}
    """By protocol and fault, why the fault never began."""
    live: RecordedLive | None = None
    summary: dict[str, Any] = {}
    """The totals of a soak, or the statistics of election times."""
    simulated: dict[str, list[dict[str, Any]]] = {}
    """The results of ``reproduce``: by experiment, the values of each case."""
    omitted_faults: list[str] = []

    @staticmethod
    def of(manifest: Mapping[str, Any]) -> Manifest:
        """Convert the contents of ``manifest.json``. Raises ``ConfigError`` if they are damaged."""
        try:
            typed = msgspec.convert(_rearranged(manifest), Manifest)
        except msgspec.ValidationError as error:
            raise ConfigError(f"manifest.json: {readable_error(error)}; repeat the run") from error
        missing = [key for key in _NEVER_MISSING.get(typed.kind, ()) if key not in manifest]
        if missing and "format" in manifest:  # otherwise the caller passed only the keys that a function needs
            raise ConfigError(f"manifest.json: missing {', '.join(missing)}; repeat the run")
        return typed if "tolerates" in manifest else msgspec.structs.replace(typed, tolerates=_by_quorums(typed))

    @property
    def has_leader(self) -> bool:
        """Whether any of the protocols has a leader."""
        return not self.leaderless or bool({*self.protocols} - {*self.leaderless})

    @property
    def warnings(self) -> list[str]:
        """The warnings about the settings and the latency table."""
        on_settings = dict.fromkeys([*self.scenario_warnings, *self.ignored_settings])
        return [*with_facts(on_settings, self.warning_facts), *table_doubts(self.topology.warnings)]

    def sites_with(self, role: str) -> list[str]:
        """Return the sites of the "witnesses", "learners" or "preferred_leaders"."""
        return self.roles[role].sites if role in self.roles else []

    @property
    def serving_sites(self) -> list[str]:
        """The sites of the replicas that clients may contact, which witnesses are not."""
        return [site for site in self.sites if site not in self.sites_with("witnesses")]

    def options_of(self, protocol: str) -> dict[str, Any]:
        """Return the options of ``protocol``, as far as they were recorded."""
        return self.options.get(protocol, {})


def _by_quorums(manifest: Manifest) -> dict[str, int]:
    """Return the crashes that each protocol tolerates if it has the default quorums."""
    tolerates = {}
    for label, options in manifest.options.items():
        size = option_value(options, "group_size", 0) or len(manifest.sites)
        tolerates[label] = Replica.tolerates(size, options)
    return tolerates


def _rearranged(manifest: Mapping[str, Any]) -> dict[str, Any]:
    """Give the saved data the shape of ``Manifest``. A malformed part is left for the conversion to reject."""
    data = dict(manifest)
    scenario = data.get("scenario")
    profile = data.get("profile")
    if isinstance(scenario, Mapping):
        data["settings"] = scenario
        if data.get("kind", "compare") not in _RESOLVED_KINDS:
            data["scenario"] = {key: scenario[key] for key in _ALWAYS_TYPED if key in scenario}
    if isinstance(profile, Mapping):
        costs = {key: value for key, value in profile.items() if isinstance(value, int | float)}
        data["profile"] = {**profile, "costs": costs}
    return data
