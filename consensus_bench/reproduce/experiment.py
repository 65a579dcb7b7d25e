"""The TOML format that describes a published experiment: its source, a base scenario, and the published values."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any, Final, Literal, TypeAlias

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean, readable_error
from consensus_bench.files.toml import load_toml
from consensus_bench.migrations.experiments import EXPERIMENT_VERSION, migrate_experiment

SHIPPED: Final = Path(__file__).parent / "published"

Kind: TypeAlias = Literal["compare", "failover", "elections"]
Text: TypeAlias = Annotated[str, msgspec.Meta(min_length=1)]
Fraction: TypeAlias = Annotated[float, msgspec.Meta(ge=0, le=1)]

_STATISTICS: Final = ("mean", "p50", "p90", "p95", "p99", "p999")
MEASURES: Final[dict[Kind, dict[str, str]]] = {
    "compare": {
        **{f"{of}_{name}_ms": "latency" for of in ("commit", "execute", "read", "write") for name in _STATISTICS},
        "sites_mean_ms": "latency",
        "sites_p99_ms": "latency",
        "fast_path_percent": "latency",
        "throughput_ops": "throughput",
        "available": "exact",
    },
    "failover": dict.fromkeys(("recovery_ms", "downtime_ms", "stalled_percent", "stall_ms"), "failover"),
    "elections": {f"election_{name}_ms": "failover" for name in ("mean", "p10", "p50", "p90", "p99", "p999")},
}
"""For each kind of run, maps its metrics to the ``Tolerance`` field that applies, or to "exact"."""
MEASURED: Final = {"wan": "WAN latency", "lan": "LAN latency", "failover": "Failover", "throughput": "Throughput"}
"""The categories of measurements on real systems. Only these count toward the total."""
NOT_MEASURED: Final = {
    "simulation": "Other simulators",
    "exact": "Yes-or-no outcomes",
    "estimate": "Rules of thumb",
    "unverified": "Unverified",
}


class Tolerance(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The largest accepted deviation, as a fraction of the published value."""

    latency: Fraction = 0.10
    failover: Fraction = 0.15
    throughput: Fraction = 0.25


class Case(msgspec.Struct, frozen=True, omit_defaults=True):
    """One configuration of an experiment. ``scenario`` overrides keys of the experiment's base scenario.

    The keys of ``published`` are called quantities: a measure, such as "commit_p50_ms", or "MEASURE@SITE". ``cause`` is
    a key of ``Experiment.causes`` and explains any values outside the tolerance.
    """

    name: Text
    published: dict[str, Any]
    scenario: dict[str, Any] = {}
    kind: Kind | None = None
    operations_per_client: Annotated[int, msgspec.Meta(ge=0)] = 0
    fitted: bool | tuple[str, ...] = False
    cause: str = ""

    def is_fitted(self, quantity: str) -> bool:
        """Return whether a simulator parameter was tuned to match the published value of ``quantity``."""
        return self.fitted if isinstance(self.fitted, bool) else quantity in self.fitted


class Experiment(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of an experiment file. docs/guide/reproduce.md describes each key."""

    version: int
    title: Text
    source: Text
    description: str = ""
    verified: bool = True
    evidence: Literal["measurement", "simulation", "estimate"] = "measurement"
    network: Literal["wan", "lan"] = "wan"
    kind: Kind = "compare"
    scenario: dict[str, Any] = {}
    tolerance: Tolerance = Tolerance()
    causes: dict[str, str] = {}
    cases: tuple[Case, ...] = msgspec.field(name="case")

    def tolerance_of(self, case: Case, quantity: str) -> float:
        """Return the relative tolerance of a quantity, which is 0 for a yes-or-no outcome."""
        group = self._group(case, quantity)
        return 0.0 if group == "exact" else float(getattr(self.tolerance, group))

    def category_of(self, case: Case, quantity: str) -> str:
        """Return the entry of ``MEASURED`` or ``NOT_MEASURED`` under which a quantity is counted."""
        group = self._group(case, quantity)
        if not self.verified:
            return NOT_MEASURED["unverified"]
        if group == "exact":
            return NOT_MEASURED[group]
        if self.evidence != "measurement":
            return NOT_MEASURED[self.evidence]
        return MEASURED[self.network if group == "latency" else group]

    def _group(self, case: Case, quantity: str) -> str:
        return MEASURES[case.kind or self.kind][quantity.partition("@")[0]]


def shipped() -> dict[str, Path]:
    """Return the files of the shipped experiments by name."""
    return {path.stem: path for path in sorted(SHIPPED.glob("*.toml"))}


def find_experiment(name: str) -> Path:
    """Return the file of a shipped experiment, or ``name`` itself if it is a path."""
    if name in shipped():
        return shipped()[name]
    if not name or (re.fullmatch(r"[\w -]{1,100}", name) and not Path(name).is_file()):
        raise ConfigError(f"experiment '{name}' is unknown{did_you_mean(name, shipped())}")
    return Path(name)


@contextmanager
def error_prefix(prefix: str) -> Iterator[None]:
    """Turn validation errors in the block into a ``ConfigError`` that starts with ``prefix``."""
    try:
        yield
    except msgspec.ValidationError as error:
        raise ConfigError(f"{prefix}: {readable_error(error)}") from error
    except ConfigError as error:
        raise ConfigError(f"{prefix}: {error}") from error


def read_experiment(path: Path) -> Experiment:
    """Read and validate a file. Its scenarios are validated when its cases are prepared."""
    data = load_toml(path, "an experiment in TOML")
    with error_prefix(str(path)):
        if not (tables := data.get("case")) or not isinstance(tables, list):
            raise ConfigError("an experiment needs at least one [[case]] table")
        if data.get("version") not in range(1, EXPERIMENT_VERSION + 1):
            version = data.get("version", "missing")
            raise ConfigError(f"version is {version!r}; this release reads 1 to {EXPERIMENT_VERSION}")
        experiment = convert({**migrate_experiment(data), "case": []}, Experiment)
        cases = {}
        for number, table in enumerate(tables, 1):
            with error_prefix(f"case {number}"):
                case = convert(table, Case)
                if case.name in cases:
                    raise ConfigError(f"the name {case.name!r} is used twice")
                _validate(case, experiment)
                cases[case.name] = case
    return msgspec.structs.replace(experiment, cases=tuple(cases.values()))


def convert[S: msgspec.Struct](table: Any, kind: type[S]) -> S:
    """Convert a TOML table to ``kind``, rejecting unknown keys."""
    known = [field.encode_name for field in msgspec.structs.fields(kind)]
    if isinstance(table, dict):
        for key in table:
            if key not in known:
                raise ConfigError(f"key {key!r} is unknown{did_you_mean(key, known)}")
    return msgspec.convert(table, kind)


def _validate(case: Case, experiment: Experiment) -> None:
    kind = case.kind or experiment.kind
    if not case.published:
        raise ConfigError("published: give at least one value")
    for quantity, value in case.published.items():
        _validate_value(kind, quantity, value)
    if not isinstance(case.fitted, bool):
        for quantity in case.fitted:
            if quantity not in case.published:
                raise ConfigError(f"fitted: {quantity!r} has no published value")
    if case.cause and case.cause not in experiment.causes:
        raise ConfigError(f"cause {case.cause!r} is not a key of [causes]")
    if case.operations_per_client and kind != "compare":
        raise ConfigError('operations_per_client requires kind = "compare"')


def _validate_value(kind: Kind, quantity: str, value: Any) -> None:
    measure, has_site, _ = quantity.partition("@")
    if measure not in MEASURES[kind]:
        raise ConfigError(f'kind "{kind}" has no measure {measure!r}{did_you_mean(measure, MEASURES[kind])}')
    if has_site and (kind == "elections" or measure == "recovery_ms"):
        raise ConfigError(f"{measure} is not measured per site")
    if measure == "available":
        if not isinstance(value, bool):
            raise ConfigError(f"{quantity} = {value!r}: must be true or false")
    elif type(value) not in (int, float) or not 0 <= value <= (100 if measure.endswith("percent") else 1e15):
        expected = "a percentage" if measure.endswith("percent") else "a number from 0 to 1e15"
        raise ConfigError(f"{quantity} = {value!r}: must be {expected}, without quotes or a unit")
