"""A plan's numbers as rows, for ``results.csv``. They are read from the data of ``plan.json``."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from msgspec.structs import replace

from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.estimates import exact, of_trials
from consensus_bench.report.model import ALL_SITES, Estimate, Measure, Row, Topic

_Data: TypeAlias = Mapping[str, Any]
BESIDE: Final = ("today", "with_best_leader", "best_placement")
"""The keys of single deployments that stand beside the ranking."""
_UNBOUNDED_IF_NULL: Final = ("mean_ms", "after_ms", "median_ms", "worst_ms", "region_dies_ms")
_MEDIANS: Final = ("median_ms", "other_sites_ms", "crashed_site_ms")
_LATENCIES: Final = ("mean_ms", "worst_ms", "p99_ms", "read_ms", "write_ms", "after_ms")
_TRAFFIC: Final = ("gb_per_million_writes", "cross_zone_gb_per_million_writes", "usd_per_million_writes")
_ROLES: Final = (*_LATENCIES, "gb_per_million_operations", "usd_per_million_operations")


class _Subject(NamedTuple):
    """A protocol in one deployment."""

    protocol: str
    where: _Data

    def row(self, condition: str, values: _Data, site: str = ALL_SITES, trials_ms: Sequence[float | None] = ()) -> Row:
        """JSON has null for infinity, and also for what does not apply."""
        known = {key: value for key, value in values.items() if value is not None or key in _UNBOUNDED_IF_NULL}
        return Row(
            condition=condition,
            label=condition,
            measures=tuple(Measure(key=key, name=key, number=rounded) for key in known),
            cells={self.protocol: tuple(_estimate(key, value, trials_ms) for key, value in known.items())},
            site=site,
            where=self.where,
        )


def _estimate(key: str, value: float | None, trials_ms: Sequence[float | None]) -> Estimate:
    """A median of trials has their range. Any other number is computed, or comes from a single run."""
    value = math.inf if value is None else value
    if key not in _MEDIANS or not trials_ms:
        return exact(value)
    found = of_trials({trial: math.inf if ms is None else ms for trial, ms in enumerate(trials_ms)}, 0.5)
    return replace(found, value=value, low=min(found.low, value), high=max(found.high, value))


def plan_topic(data: _Data) -> Topic:
    """Return the rows of each listed deployment, beginning with the advised one."""
    beside = [data[key] for key in BESIDE if data[key]]
    listed = [data["advised"], *data["plans"], *data["by_size"], *beside]
    advised = _subject(data["advised"])
    rows = [row for each in listed for row in _deployment(each)]
    rows += _of_advice(data, advised)
    for each in data["traffic"]:
        same = [plan for plan in listed if (plan["protocol"], plan["replicas"]) == (each["protocol"], each["replicas"])]
        rows.append(_subject([*same, each][0]).row("traffic", _only(each, _TRAFFIC)))
    return Topic(metric="plan", rows=tuple(rows), deciding=())


def _subject(plan: _Data) -> _Subject:
    return _Subject(plan["protocol"], {"replicas": ", ".join(plan["replicas"]), "leader": plan.get("leader")})


def _deployment(plan: _Data) -> Iterator[Row]:
    subject = _subject(plan)
    yield subject.row("network", _only(plan, _LATENCIES))
    yield from (subject.row("network", {"mean_ms": ms}, site) for site, ms in plan["per_site_ms"].items())
    if not (simulated := plan["simulated"]):
        return

    tails = {f"{kind}_p99_ms": ms for kind, ms in simulated["p99_ms"].items()}
    yield subject.row("simulated", _only(simulated, ("mean_ms", "read_ms", "write_ms", "region_dies_ms")) | tails)
    for users in ("other_sites", "crashed_site"):
        for lost, ms in simulated.get(f"{users}_ms", {}).items():
            trials_ms = simulated[f"{users}_trials_ms"].get(lost, ())
            yield subject.row(f"loss of {lost}", {f"{users}_ms": math.inf if ms is None else ms}, trials_ms=trials_ms)


def _of_advice(data: _Data, advised: _Subject) -> Iterator[Row]:
    for kind, by_site in data["per_kind_ms"].items():
        yield from (_subject(data["plans"][0]).row("network", {f"{kind}_ms": ms}, site) for site, ms in by_site.items())
    for each in data["settings"]:
        yield advised.row(each["system"], _only(each, ("heartbeat_ms", "election_timeout_ms")))
        if each["downtime"]:
            yield from _failure(advised, f"{each['system']}: leader crash", each["downtime"]["users"])

    system = data["system"] or {}
    for key, timeouts in (("failures", ""), ("failures_at_default", ", default timeout")):
        for each in system.get(key, ()):
            yield from _failure(advised, f"{system['name']}: loss of {each['region'] or 'leader'}{timeouts}", each)
    for each in data["role_effects"]:
        if each["change"] != "none":
            yield advised.row(f"{each['role']} in {each['region']}: {each['change']}", _only(each, _ROLES))
    yield advised.row("traffic per month", _only(data["monthly_traffic"] or {}, ("gb", "cross_zone_gb", "usd")))


def _failure(subject: _Subject, condition: str, failure: _Data) -> Iterator[Row]:
    for users in ("lost_users", "other_users"):
        if downtime := failure[users]:
            values = _only(downtime, ("median_ms", "worst_ms", "share"))
            yield subject.row(f"{condition}, {users}", values, trials_ms=downtime["trials_ms"])
    for each in failure["next_leaders"]:
        yield subject.row(f"{condition}, next leader", _only(each, ("wins", "write_ms")), each["site"])


def _only(data: _Data, keys: tuple[str, ...]) -> dict[str, Any]:
    return {key: data[key] for key in keys if key in data}
