"""A plan's numbers as rows, for ``results.csv``. They are read from the data of ``plan.json``."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.estimates import exact
from consensus_bench.report.model import ALL_SITES, Measure, Row, Topic

_Data: TypeAlias = Mapping[str, Any]
_UNBOUNDED_IF_NULL: Final = ("mean_ms", "after_ms", "median_ms", "p90_ms", "worst_ms", "region_dies_ms")
_LATENCIES: Final = ("mean_ms", "worst_ms", "p99_ms", "read_ms", "write_ms", "after_ms", "default_client_mean_ms")
_TRAFFIC: Final = ("gb_per_million_writes", "cross_zone_gb_per_million_writes", "usd_per_million_writes")
_ROLES: Final = (*_LATENCIES, "gb_per_million_operations", "usd_per_million_operations")


class _Subject(NamedTuple):
    """A protocol in one deployment."""

    protocol: str
    where: _Data

    def row(self, condition: str, values: _Data, site: str = ALL_SITES) -> Row:
        """JSON has null for infinity, and also for what does not apply."""
        known = {key: value for key, value in values.items() if value is not None or key in _UNBOUNDED_IF_NULL}
        return Row(
            condition=condition,
            label=condition,
            measures=tuple(Measure(key=key, name=key, number=rounded) for key in known),
            cells={self.protocol: tuple(exact(math.inf if value is None else value) for value in known.values())},
            site=site,
            where=self.where,
        )


def plan_topic(data: _Data) -> Topic:
    """Return the rows of each listed deployment, beginning with the advised one."""
    listed = [data["advised"], *data["plans"], *data.get("by_size", ()), *filter(None, [data.get("today")])]
    advised = _subject(data["advised"])
    rows = [row for each in listed for row in _deployment(each)]
    rows += _of_advice(data, advised)
    for each in data.get("traffic", ()):
        same = [plan for plan in listed if (plan["protocol"], plan["replicas"]) == (each["protocol"], each["replicas"])]
        rows.append(_subject([*same, each][0]).row("traffic", _only(each, _TRAFFIC)))
    return Topic(metric="plan", rows=tuple(rows), deciding=())


def _subject(plan: _Data) -> _Subject:
    return _Subject(plan["protocol"], {"replicas": ", ".join(plan["replicas"]), "leader": plan.get("leader")})


def _deployment(plan: _Data) -> Iterator[Row]:
    subject = _subject(plan)
    yield subject.row("network", _only(plan, _LATENCIES))
    yield from (subject.row("network", {"mean_ms": ms}, site) for site, ms in plan.get("per_site_ms", {}).items())
    if not (simulated := plan.get("simulated")):
        return

    tails = {f"{kind}_p99_ms": ms for kind, ms in simulated.get("p99_ms", {}).items()}
    yield subject.row("simulated", _only(simulated, ("mean_ms", "read_ms", "write_ms", "region_dies_ms")) | tails)
    for key in ("other_sites_ms", "crashed_site_ms"):
        for lost, ms in simulated.get(key, {}).items():
            yield subject.row(f"loss of {lost}", {key: math.inf if ms is None else ms})


def _of_advice(data: _Data, advised: _Subject) -> Iterator[Row]:
    for kind, by_site in data.get("per_kind_ms", {}).items():
        yield from (_subject(data["plans"][0]).row("network", {f"{kind}_ms": ms}, site) for site, ms in by_site.items())
    for each in data.get("settings", ()):
        condition = f"{each['system']}: leader crash"
        downtime = each.get("downtime") or {}
        yield advised.row(each["system"], _only(each, ("heartbeat_ms", "election_timeout_ms")))
        yield advised.row(condition, _only(downtime, ("median_ms", "p90_ms")))
        yield from _failure(advised, condition, downtime.get("users") or {})

    system = data.get("system") or {}
    for key, timeouts in (("failures", ""), ("failures_at_default", ", default timeout")):
        for each in system.get(key, ()):
            yield from _failure(advised, f"{system['name']}: loss of {each['region'] or 'leader'}{timeouts}", each)
    for each in data.get("role_effects", ()):
        if each["change"] != "none":
            yield advised.row(f"{each['role']} in {each['region']}: {each['change']}", _only(each, _ROLES))
    yield advised.row("traffic per month", _only(data.get("monthly_traffic") or {}, ("gb", "cross_zone_gb", "usd")))


def _failure(subject: _Subject, condition: str, failure: _Data) -> Iterator[Row]:
    for users in ("lost_users", "other_users"):
        yield subject.row(f"{condition}, {users}", _only(failure.get(users) or {}, ("median_ms", "worst_ms", "share")))
    for each in failure.get("next_leaders", ()):
        yield subject.row(f"{condition}, next leader", _only(each, ("wins", "write_ms")), each["site"])


def _only(data: _Data, keys: tuple[str, ...]) -> dict[str, Any]:
    return {key: data[key] for key in keys if key in data}
