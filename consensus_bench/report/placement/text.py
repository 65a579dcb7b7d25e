"""The terminal and JSON output of ``plan``: placement, downtime, timeouts, traffic and settings."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.experiments.placement.results import (
    TOLERATED_RATE,
    TRIALS,
    Elections,
    Plan,
    RoleEffect,
    Validation,
)
from consensus_bench.experiments.placement.timeouts import DEFAULTS, Timeouts, farthest_pair, timeouts_for
from consensus_bench.report.common.formatting import display_name, filled, joined, seconds
from consensus_bench.report.common.page import MISSING, Section, Table, print_lines, print_table
from consensus_bench.report.placement.names import (
    OBJECTIVES,
    cities,
    city,
    family,
    leader_first,
    preferred_leaders,
    role_of,
    with_cities,
)
from consensus_bench.report.placement.roles import cost, kinds_section, limits_section, roles_section
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.topology import Topology
from consensus_bench.topology.placement import Deployment, region_of
from consensus_bench.topology.prices import Prices

if TYPE_CHECKING:
    from rich.console import Console

SHOWN: Final = 4
"""The maximum number of deployments listed for each protocol family (leader-based or leaderless)."""
DEPLOYMENT: Final = "replicas, leader first"


def print_plan(plan: Plan, console: Console) -> None:
    """Print the recommendation for each protocol family, the tables and the settings."""
    for kind in dict.fromkeys(each.protocols for each in plan.rows):
        best = next(each for each in plan.rows if each.protocols == kind)
        console.print(filled(_advice(plan, best), console.width))
    for section in (latency_section(plan), *details(plan)):
        console.print(f"\n{section.title}")
        for table in section.tables:
            print_table(table, console)
        for text in section.text:
            console.print(filled(text, console.width))
    for each in plan.settings:
        console.print(f"\n{each.system} ({each.where}; election timeout {each.election_timeout_ms:,} ms)")
        for line in each.lines:
            console.print(f"    {line}", soft_wrap=True)  # a wrapped line could not be pasted
        print_lines([*each.notes, *(f"Warning: {warning}" for warning in each.warnings)], console)
        for feature in each.features:
            print_lines([f"{feature.topic.capitalize()}: {with_cities(plan.topology, feature.text)}"], console)
            for line in feature.lines:
                console.print(f"    {line}", soft_wrap=True, markup=False)


def details(plan: Plan) -> list[Section]:
    """Build the sections that follow the ranking, for both the terminal and the HTML page."""
    optional = (
        (plan.limits, limits_section),
        (plan.per_kind_ms, kinds_section),
        (plan.role_effects, roles_section),
        (plan.validations, _downtime),
    )
    found = [section(plan) for content, section in optional if content]
    if plan.led is not None and plan.timeouts is not None:
        found.append(timeouts_section(plan.topology, plan.led, plan.timeouts, plan.elections, plan.outage_s))
    return [*found, _traffic(plan)] if plan.traffic else found


def _name(plan: Plan, each: Deployment) -> str:
    places = cities(plan.topology, leader_first(each), each)
    return f"{'today' if each is plan.today else family(each)}: {', '.join(places)}"


def latency_section(plan: Plan) -> Section:
    """The ranked deployments with their latencies."""
    topology, rows = plan.topology, []
    kinds = list(plan.per_kind_ms) if len(plan.per_kind_ms) > 1 else []
    for each, validation in plan.shown:
        after = f"{each.after_ms:.1f}" if math.isfinite(each.after_ms) else "no majority"
        slowest = f"{city(topology, each.worst_site)} {each.worst_ms:.1f}"
        simulated = [f"{validation.mean_ms:.1f}" if validation else ""] if plan.validations else []
        by_kind = [f"{getattr(each, f'{kind}_ms'):.1f}" for kind in kinds]
        rows.append([_name(plan, each), f"{each.mean_ms:.1f}", slowest, after, *simulated, *by_kind])
    columns = [DEPLOYMENT, "mean", "slowest site", "after failure"]
    failure = "the worst failure of one region (with --survive leader, of one replica)"
    text = [f"After failure: {OBJECTIVES[plan.objective]} after {failure}."]
    if plan.validations:
        columns.append("simulated")
        fsync_ms = find_profile(Scenario().profile).fsync_ms
        text.append(f"Simulated: mean latency with CPU, network and disk overhead, such as {fsync_ms:g} ms per fsync.")
    if failing := dict.fromkeys(family(each) for each in plan.rows if each.over_limit_ms):
        text.append(f"No deployment of {joined(failing, 'or')} meets the limits. The closest are listed.")
    sites = sorted({region_of(topology, site) for each, _ in plan.shown for site in each.replicas})
    if labels := [topology.label(site) for site in sites if topology.label(site) != site]:
        text.append(f"Regions: {', '.join(labels)}.")
    return Section("latency", "Latency, ms", text, [Table("", [*columns, *kinds], rows)])


def _downtime(plan: Plan) -> Section:
    rows = [
        [
            _name(plan, each),
            _by_clients(validation, "leader", validation.leader_dies_ms),
            _by_clients(validation, validation.worst_region, validation.region_dies_ms),
            city(plan.topology, validation.worst_region),
        ]
        for each, validation in plan.shown
        if validation is not None
    ]
    text = (
        f"The longest time without a response, median of {TRIALS} trials; 0 if no gap is longer than usual. Each "
        "region is lost in turn. Clients whose nearest replica crashed retry at another one after "
        f"{seconds(plan.client_timeout_ms)} (--client-timeout). {MISSING}: there are no such clients."
    )
    if any(each.leader is None for each, _ in plan.shown):
        text += " Under EPaxos, a leader crash is the crash of one replica."
    if plan.read_by == "local":
        text += " These trials have only writes, because local reads continue at every replica that is up."
    columns = [DEPLOYMENT, "leader crash", "worst region loss", "region"]
    caption = "Clients at the other sites / clients at the crashed site"
    return Section("downtime", "Downtime", [text], [Table(caption, columns, rows)])


def _by_clients(validation: Validation, fault: str, worst_ms: float) -> str:
    times = [each.get(fault) for each in (validation.other_sites_ms, validation.crashed_site_ms)]
    if times == [None, None]:  # the loss leaves no majority, so it was not simulated
        return _outage(worst_ms)
    return " / ".join(MISSING if ms is None else _outage(ms) for ms in times)


def _outage(ms: float) -> str:
    return (seconds(ms) if ms else "0") if math.isfinite(ms) else "no recovery"


def _traffic(plan: Plan) -> Section:
    prices, rows = plan.prices, []
    for each in plan.traffic:
        deployment = next((row for row, _ in plan.shown if row.replicas == each.replicas), None)
        name = f"{display_name(each.protocol)}: {', '.join(cities(plan.topology, each.replicas, deployment))}"
        rows.append([name, rounded(each.total_gb), rounded(each.cross_zone_gb), cost(each, prices)])
    text = [f"Prices: {prices.source}."] if any(each.known_cost_usd(prices) for each in plan.traffic) else []
    if missing := {_flow(prices, *flow) for each in plan.traffic for flow in each.unpriced(prices)}:
        text.append(f"No price for traffic {joined(sorted(missing))}: give --prices.")
    caption = f"Per million writes of {plan.value_bytes:,} bytes, including client traffic and excluding heartbeats"
    columns = ["replicas", "GB between regions", "GB between zones", "US dollars"]
    return Section("traffic", "Traffic", text, [Table(caption, columns, rows)])


def _flow(prices: Prices, origin: str, target: str) -> str:
    """Describe an unpriced flow. All flows from a region that the price table lacks share one description."""
    if origin == target:
        return f"between zones of {origin}"
    return f"from {origin} to {target}" if any(origin == known for known, _ in prices.usd_per_gb) else f"from {origin}"


def _more_resilient(rows: Sequence[Deployment], best: Deployment) -> Deployment | None:
    """Find a deployment that is at most 5 % slower than ``best`` and at least 10 % faster after a region failure.

    If ``best`` does not survive a region failure, any deployment that does qualifies.
    """
    limit_ms = 1.05 * best.mean_ms if math.isfinite(best.after_ms) else math.inf
    near = [each for each in rows if each.protocols == best.protocols and each.mean_ms <= limit_ms]
    safest = min(near, key=lambda each: each.after_ms)
    return safest if safest.after_ms < 0.9 * best.after_ms else None


def _advice(plan: Plan, best: Deployment) -> str:
    """The recommendation, and an alternative that fares much better when a region is lost."""
    topology, today = plan.topology, plan.today
    latency, current = rounded(best.mean_ms), today and rounded(today.mean_ms)
    gain = "" if current is None else ", as today" if current == latency else f" instead of {current} ms today"
    advice = f"{family(best)}: {_where(topology, best)}. Mean latency: {latency} ms{gain}."
    if best.preferred_leaders:
        advice += f" Preferred leaders: {preferred_leaders(topology, best)}."
    if best.over_limit_ms:
        advice += f" It misses a limit by {rounded(best.over_limit_ms)} ms."
    advice += _worst_outage(plan, best)
    safer = _more_resilient(plan.rows, best) if plan.objective == "mean" else None
    if safer is not None:
        advice += (
            f" An alternative with lower latency after a failure ({rounded(safer.after_ms)} ms) has "
            f"{_where(topology, safer)}.{_worst_outage(plan, safer)}"
        )
    return advice


def _worst_outage(plan: Plan, each: Deployment) -> str:
    validation = plan.validation_of(each)
    if validation is None:
        return ""
    region = _site_and_city(plan.topology, validation.worst_region)
    other_ms = validation.other_sites_ms.get(validation.worst_region, math.inf)
    waiting = other_ms < validation.region_dies_ms
    others = f" ({_outage(other_ms)} for clients that need no timeout to reach a replica)" if waiting else ""
    return f" Worst downtime: {_outage(validation.region_dies_ms)}, when {region} is lost{others}."


def _where(topology: Topology, deployment: Deployment) -> str:
    places: dict[str, list[str]] = {}
    for site in leader_first(deployment):
        places.setdefault(role_of(deployment, site), []).append(_site_and_city(topology, site))
    full = places.pop("")
    roles = "".join(f", {role} in {joined(sites)}" for role, sites in places.items())
    return f"replicas in {joined(full)}{roles}" + ("" if deployment.leader is None else f", leader in {full[0]}")


def _site_and_city(topology: Topology, site: str) -> str:
    return site if topology.names_location(site) else f"{topology.city(site)} ({site})"


def timeouts_section(
    topology: Topology, deployment: Deployment, timeouts: Timeouts, seen: Elections | None, outage_s: float = 1.0
) -> Section:
    """Build the section that compares the recommended ``timeouts`` with the defaults.

    If ``seen`` holds simulated elections, the section also gives their duration, and the largest RTT between replicas
    at which a leader would be elected within ``outage_s`` seconds.
    """
    rtt_ms, a, b = farthest_pair(topology, deployment.voters)
    both = (timeouts, DEFAULTS)
    rows = [
        ["heartbeat interval", *(rounded(each.heartbeat_ms) for each in both)],
        ["election timeout", *(" to ".join(map(rounded, each.election_timeout_ms)) for each in both)],
        ["suitable for RTT up to", *(rounded(each.farthest_ms) for each in both)],
    ]
    text = [
        "etcd recommends a heartbeat interval of one RTT and an election timeout of at least ten RTTs. "
        f"The largest RTT {'among the voters' if deployment.learners else 'here'} is {rounded(rtt_ms)} ms, "
        f"between {city(topology, a)} and {city(topology, b)}."
    ]
    if (factor := timeouts.heartbeat_ms / timeouts_for(topology, deployment.voters).heartbeat_ms) > 1:
        text.append(
            f"With that rule, spurious or failed elections followed more than {100 * TOLERATED_RATE:g} % of the "
            f"simulated crashes, so these timeouts are {factor:g}× as long. The downtime table applies the same factor "
            "to every leader-based deployment."
        )
    if seen is not None:
        times_ms = seen.leaderless_ms
        # Election time is proportional to the RTT from which the timeouts are derived.
        farthest_ms = timeouts_for(topology, deployment.voters).farthest_ms * 1000 * outage_s / median(times_ms)
        rows.append(["time to elect, median / worst", f"{rounded(median(times_ms))} / {rounded(max(times_ms))}", ""])
        text += [
            f"In the simulation: {len(times_ms)} leader crashes, {seen.needless} spurious elections.",
            f"For a median election time of {outage_s:g} s, keep the RTT between replicas below "
            f"{rounded(farthest_ms)} ms and scale the timeouts with it.",
        ]
    caption = f"for {family(deployment)} in {joined(cities(topology, deployment.voters))}"
    return Section("timeouts", "Timeouts", text, [Table(caption, ["ms", "recommended", "default"], rows)])


def plan_as_data(plan: Plan) -> dict[str, Any]:
    """Return the output of ``--json``, with one entry in "plans" per deployment and protocol, best first.

    Latency is infinite if a failure leaves no majority. JSON has no infinity, so such values become null.
    """
    found, today = plan.found, plan.today

    def plans(each: Deployment) -> list[dict[str, Any]]:
        fields = {name: getattr(each, name) for name in each.__struct_fields__ if name != "protocols"}
        fields["after_ms"] = each.after_ms if math.isfinite(each.after_ms) else None
        simulated = msgspec.json.decode(msgspec.json.encode(plan.validation_of(each)))  # infinity becomes null
        return [{"protocol": name, **fields, "simulated": simulated} for name in each.protocols]

    return {
        "plans": [row for each in found.best for row in plans(each)],
        "front": [row for each in found.front for row in plans(each)],
        "today": None if today is None else plans(today)[0],
        "considered": found.considered,
        "timeouts": None
        if plan.led is None or plan.timeouts is None
        else _timeouts_as_data(plan, plan.led, plan.timeouts),
        "settings": msgspec.to_builtins(plan.settings),
        "per_kind_ms": plan.per_kind_ms,
        "limits": msgspec.to_builtins(plan.limits),
        "role_effects": [_effect_as_data(each, plan.prices) for each in plan.role_effects],
        "not_applicable": plan.not_applicable,
        "traffic": [
            {
                "protocol": each.protocol,
                "replicas": each.replicas,
                "gb_per_million_writes": each.total_gb,
                "usd_per_million_writes": each.cost_usd(plan.prices),
                "cross_zone_gb_per_million_writes": each.cross_zone_gb,
                "known_usd_per_million_writes": each.known_cost_usd(plan.prices),
                "missing_prices": each.unpriced(plan.prices),
                "gb_by_regions": {f"{a} to {b}": gb for (a, b), gb in each.gigabytes.items()},
            }
            for each in plan.traffic
        ],
    }


def _effect_as_data(effect: RoleEffect, prices: Prices) -> dict[str, Any]:
    each, traffic = effect.deployment, effect.traffic
    return {
        **{name: getattr(effect, name) for name in ("change", "role", "region")},
        **{name: getattr(each, name) for name in ("replicas", "mean_ms", "read_ms", "write_ms")},
        "after_ms": each.after_ms if math.isfinite(each.after_ms) else None,
        "gb_per_million_operations": traffic and traffic.total_gb,
        "usd_per_million_operations": traffic and traffic.cost_usd(prices),
    }


def _timeouts_as_data(plan: Plan, led: Deployment, timeouts: Timeouts) -> dict[str, Any]:
    rtt_ms, *between = farthest_pair(plan.topology, led.voters)
    seen = plan.elections
    return {
        **timeouts.options(),
        "farthest_ms": timeouts.farthest_ms,
        "largest_rtt_ms": rtt_ms,
        "between": between,
        "defaults": DEFAULTS.options(),
        "simulated": seen and {"needless_elections": seen.needless, "leaderless_ms": median(seen.leaderless_ms)},
    }
