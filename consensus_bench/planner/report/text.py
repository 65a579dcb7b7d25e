"""The tables and the JSON output of ``plan``: placement, timeouts and traffic."""

import math
from statistics import median
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus_bench.contract.text import joined
from consensus_bench.inputs.latency.prices import Prices
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.planner.report.etcd_timeout import choice_as_data
from consensus_bench.planner.report.names import (
    DEPLOYMENT,
    OBJECTIVES,
    cities,
    city,
    deployment_name,
    family,
    has_cost,
    missing_prices,
    preferred_leaders,
)
from consensus_bench.planner.report.notes import plan_notes
from consensus_bench.planner.report.roles import cost, kinds_section, limits_section, roles_section
from consensus_bench.planner.results import TOLERATED_RATE, Elections, Plan, RoleEffect, Traffic, Validation
from consensus_bench.planner.search import Deployment, failure_region, region_of
from consensus_bench.planner.systems.settings import SYSTEMS
from consensus_bench.planner.timeouts import DEFAULTS, Timeouts, farthest_pair, timeouts_for
from consensus_bench.report.document.blocks import Part, Table, Text, paragraphs
from consensus_bench.report.document.terminal import print_part
from consensus_bench.report.formatting import display_name, machine_costs, machine_name
from consensus_bench.scenario.size_settings import size_text
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.topology import Topology

if TYPE_CHECKING:
    from rich.console import Console

SHOWN: Final = 4
"""The maximum number of deployments listed for each protocol family (leader-based or leaderless)."""


def print_tables(plan: Plan, console: Console) -> None:
    """Print what ``--details`` adds to the recommendation."""
    for part in (latency_section(plan), *details(plan)):
        console.print(part.title)
        print_part(part, console)


def details(plan: Plan) -> list[Part]:
    """Build the sections that follow the ranking, for both the terminal and the HTML page."""
    optional = (
        (plan.limits, limits_section),
        (plan.per_kind_ms, kinds_section),
        (plan.role_effects, roles_section),
    )
    found = [section(plan) for content, section in optional if content]
    if plan.led is not None and plan.timeouts is not None and not plan.system:
        part = timeouts_section(plan.topology, plan.led, plan.timeouts, plan.elections, plan.outage_s)
        etcd_ms = next((each.election_timeout_ms for each in plan.settings if each.system == "etcd"), 0)
        on_etcd = f"These suit the network. etcd gets {etcd_ms:,} ms, to outlast stalls of its disk."
        is_longer = etcd_ms > plan.timeouts.election_timeout_ms[0]
        found.append(msgspec.structs.replace(part, blocks=[*part.blocks, Text(on_etcd if is_longer else "")]))
    return [*found, _traffic(plan)] if plan.traffic else found


def latency_section(plan: Plan) -> Part:
    """The ranked deployments with their latencies."""
    topology = plan.topology
    rows = []
    kinds = list(plan.per_kind_ms) if len(plan.per_kind_ms) > 1 else []
    for each in plan.shown:
        after = f"{each.after_ms:.1f}" if math.isfinite(each.after_ms) else "no majority"
        slowest = f"{city(topology, each.worst_site)} {each.worst_ms:.1f}"
        simulated = [_simulated_mean(plan.validation_of(each))] if plan.validation else []
        by_kind = [f"{getattr(each, f'{kind}_ms'):.1f}" for kind in kinds]
        rows.append([deployment_name(plan, each), f"{each.mean_ms:.1f}", slowest, after, *simulated, *by_kind])
    columns = [DEPLOYMENT, "mean", "slowest site", "after failure"]
    failure = "the worst failure of one region (with --survive leader, of one replica)"
    text = [f"After failure: {OBJECTIVES[plan.objective]} after {failure}."]
    if plan.validation:
        columns.append("simulated")
        machines = find_profile(plan.profile)
        text.append(f"Simulated: mean latency at {plan.rate:,g} ops/s on {machine_name(machines.name)}.")
        text.append(f"Profile {machine_costs(machines.name, msgspec.structs.asdict(machines))}.")
    columns += kinds
    failing = dict.fromkeys(family(each) for each in plan.rows if each.over_limit_ms)
    if failing and not plan.has_given_sites:
        text.append(f"No deployment of {joined(failing, 'or')} meets the limits. The closest are listed.")
    if plan.led is not None and plan.led.preferred_leaders:
        text.append(f"Preferred leaders: {preferred_leaders(topology, plan.led)}.")
    sites = sorted({region_of(topology, site) for each in plan.shown for site in each.replicas})
    if labels := [topology.label(site) for site in sites if topology.label(site) != site]:
        text.append(f"Regions: {', '.join(labels)}.")
    return Part("latency", "Latency, ms", [Table("", columns, rows), *paragraphs(text)])


def _simulated_mean(validation: Validation | None) -> str:
    if validation is None:
        return ""
    return "unbounded" if math.isinf(validation.mean_ms) else f"{validation.mean_ms:.1f}"


def _traffic(plan: Plan) -> Part:
    prices = plan.prices
    is_priced = has_cost(plan.traffic, prices)
    rows = []
    for each in plan.traffic:
        places = cities(plan.topology, each.replicas, plan.advised, plan.system)
        name = f"{display_name(each.protocol)}: {', '.join(places)}"
        usd = [cost(each, prices)] if is_priced else []
        rows.append([name, rounded(each.total_gb), rounded(each.cross_zone_gb), *usd])
    uses_table = is_priced and any(each.known_cost_usd(prices) for each in plan.traffic)
    text = [f"Prices: {prices.source}."] if uses_table else []
    text += missing_prices(plan.traffic, prices)
    caption = f"Per million writes of {size_text(plan.value_bytes)}, including client traffic and excluding heartbeats"
    columns = ["replicas", "GB between regions", "GB between zones", *(["US dollars"] if is_priced else [])]
    return Part("traffic", "Traffic", [Table(caption, columns, rows), *paragraphs(text)])


def timeouts_section(
    topology: Topology, deployment: Deployment, timeouts: Timeouts, seen: Elections | None, outage_s: float = 1.0
) -> Part:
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
            f"simulated crashes, so these timeouts are {factor:g}× as long."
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
    return Part(
        "timeouts", "Timeouts", [Table(caption, ["ms", "for this network", "default"], rows), *paragraphs(text)]
    )


def plan_as_data(plan: Plan) -> dict[str, Any]:
    """Return the output of ``--json``, with one entry in "plans" per deployment and protocol, best first.

    "advised" is one of these entries, and also has the verdicts that decide the exit status.
    The deployments of a system precede those of the protocols that the user has named beside it.
    Latency is infinite if a failure leaves no majority. JSON has no infinity, so such values become null.
    """
    found = plan.found
    named = plan.named
    today = plan.today
    notes = plan_notes(plan)
    warnings = {str(note): note.fact for note in notes if note.kind == "warning"}

    def plans(each: Deployment) -> list[dict[str, Any]]:
        fields = {name: getattr(each, name) for name in each.__struct_fields__ if name != "protocols"}
        fields["after_ms"] = each.after_ms if math.isfinite(each.after_ms) else None
        return [{"protocol": name, **fields, "simulated": _simulated_as_data(plan, each)} for name in each.protocols]

    def main(each: Deployment) -> dict[str, Any]:
        return plans(each)[each.protocols.index(each.main_protocol)]

    own = plan.with_given_leader or plan.yours
    return {
        "route": plan.route,
        "advised": main(plan.advised) | {"limits": msgspec.to_builtins(plan.deciding_limits)},
        "plans": [row for each in found.best + named.best for row in plans(each)],
        "front": [row for each in found.front + named.front for row in plans(each)],
        "by_size": [row for each in found.by_size + named.by_size for row in plans(each)],
        "today": None if today is None else plans(today)[0],
        "with_best_leader": own and main(plan.better_leader or own),
        "best_placement": plan.best_placement and main(plan.best_placement),
        "search": {"limits": plan.search_limits or None, "refusal": plan.no_search or None},
        "considered": found.considered + plan.searched,
        "timeouts": None
        if plan.led is None or plan.timeouts is None
        else _timeouts_as_data(plan, plan.led, plan.timeouts),
        "settings": _plain(plan.settings),
        "per_kind_ms": plan.per_kind_ms,
        "limits": msgspec.to_builtins(plan.limits),
        "role_effects": [_effect_as_data(each, plan.prices) for each in plan.role_effects],
        "not_applicable": plan.not_applicable,
        "system": _system_as_data(plan) if plan.system else None,
        "etcd_timeout": plan.etcd_timeout and choice_as_data(plan.etcd_timeout, plan.stalls),
        "monthly_traffic": plan.monthly_traffic and _month_as_data(plan, plan.monthly_traffic),
        **({"warnings": [*warnings], "warning_facts": warnings} if warnings else {}),
        "notes": [note.as_data() for note in notes if note.kind != "warning"],
        "traffic": [
            {
                "protocol": each.protocol,
                "replicas": each.replicas,
                "gb_per_million_writes": each.total_gb,
                "usd_per_million_writes": each.cost_usd(plan.prices),
                "cross_zone_gb_per_million_writes": each.cross_zone_gb,
                "known_usd_per_million_writes": each.known_cost_usd(plan.prices),
                "usd_range_per_million_writes": _plain(each.cost_range_usd(plan.prices)),
                "missing_prices": each.unpriced(plan.prices),
                "gb_by_regions": {f"{a} to {b}": gb for (a, b), gb in each.gigabytes.items()},
            }
            for each in plan.traffic
        ],
    }


def _plain(value: object) -> Any:
    return msgspec.json.decode(msgspec.json.encode(value))  # infinity becomes null


def _simulated_as_data(plan: Plan, deployment: Deployment) -> Any:
    validation = plan.validation_of(deployment)
    if validation is None:
        return None
    return _plain(msgspec.structs.asdict(validation) | {"violated": plan.violations} | _downtimes_as_data(plan))


def _downtimes_as_data(plan: Plan) -> dict[str, Any]:
    """The medians of the simulated failures, by region and under the key "leader"."""
    if not plan.failures:
        return {}
    by_region = {each.region: each for each in plan.failures if each.region is not None}
    named = by_region | {"leader": plan.failures[0]}
    others = {name: each.other_users for name, each in named.items() if each.other_users}
    lost = {name: each.lost_users for name, each in named.items() if each.lost_users}
    data: dict[str, Any] = {"leader_dies_ms": plan.failures[0].longest_ms}
    for key, groups in (("other_sites", others), ("crashed_site", lost)):
        data[f"{key}_ms"] = {name: each.median_ms for name, each in groups.items()}
        data[f"{key}_trials_ms"] = {name: each.trials_ms for name, each in groups.items()}
    if not plan.shows_each_failure:
        return data

    regions = (failure_region(plan.topology, site) for site in plan.advised.replicas)
    downtimes_ms = {region: by_region[region].longest_ms if region in by_region else 0.0 for region in regions}
    worst = max(downtimes_ms, key=downtimes_ms.__getitem__)
    return data | {"region_dies_ms": downtimes_ms[worst], "worst_region": worst, "downtime_ms": downtimes_ms}


def _system_as_data(plan: Plan) -> Any:
    return _plain(
        {
            "name": plan.system,
            "rate": plan.rate,
            "p99_ms": plan.p99_ms,
            "failures": plan.failures,
            "failures_at_default": plan.failures_at_default,
            "default_election_timeout_ms": SYSTEMS[plan.system].default_election_ms or None,
            "client_timeout_ms": plan.client_timeout_ms,
        }
    )


def _month_as_data(plan: Plan, traffic: Traffic) -> dict[str, Any]:
    usd = {
        "usd": traffic.cost_usd(plan.prices),
        "known_usd": traffic.known_cost_usd(plan.prices),
        "usd_range": _plain(traffic.cost_range_usd(plan.prices)),
    }
    return {"rate": plan.rate, "gb": traffic.total_gb, "cross_zone_gb": traffic.cross_zone_gb, **usd}


def _effect_as_data(effect: RoleEffect, prices: Prices) -> dict[str, Any]:
    each = effect.deployment
    traffic = effect.traffic
    return {
        **{name: getattr(effect, name) for name in ("change", "role", "region")},
        **{name: getattr(each, name) for name in ("replicas", "mean_ms", "read_ms", "write_ms")},
        "after_ms": each.after_ms if math.isfinite(each.after_ms) else None,
        "gb_per_million_operations": traffic and traffic.total_gb,
        "usd_per_million_operations": traffic and traffic.cost_usd(prices),
        "usd_range_per_million_operations": traffic and _plain(traffic.cost_range_usd(prices)),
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
