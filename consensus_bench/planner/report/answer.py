"""The default terminal output of ``plan``: the best deployments, the advice, and one system's settings."""

import math
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from consensus_bench.contract.text import joined
from consensus_bench.files.shell import quoted
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.planner.report.names import (
    OBJECTIVES,
    cities,
    city,
    family,
    leader_first,
    outage,
    role_name,
    row_label,
    system_name,
)
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import NEAR_TIE, SMALL_LOSS, Deployment, is_clearly_lower, region_of
from consensus_bench.planner.systems.settings import SystemSettings
from consensus_bench.report.document.blocks import Block, Table, Text, paragraphs
from consensus_bench.report.document.terminal import print_lines, print_paragraphs, print_table, text_width
from consensus_bench.report.formatting import display_name, plural
from consensus_bench.report.notes import Note, as_notes, condition, notes_among
from consensus_bench.scenario.size_settings import size_text
from consensus_bench.topology.closed_forms import majority

if TYPE_CHECKING:
    from rich.console import Console

_RANKED_AFTER: Final = {
    None: '; "after failure" is the same statistic',
    "region": " after the worst failure of a region",
    "leader": " before or after a leader crash, whichever is higher",
}
_ROTATING_CLIENTS: Final = {
    "etcd": "etcd's client uses its endpoints in turn",
    "consul": "Consul's agents pick a server at random",
}
_MUCH_FASTER: Final = 0.8
_NOTICEABLE_MS: Final = 1.0
"""Other clients are worth a remark if their mean is below that share of the advised one, by at least this much."""


def print_ranking(plan: Plan, console: Console) -> None:
    """Print the rows that are new. With given sites, the best placement follows the others, after its search."""
    numbered = [*enumerate(ranked_rows(plan), 1)]
    outcome = _search_outcome(plan)
    if not outcome:
        _print_rows(plan, _setup(plan), numbered, _on_ranking(plan), console)
        return

    console.print()
    if plan.best_placement:
        _print_rows(plan, [outcome], numbered[-1:], "", console)
    else:
        print_paragraphs([outcome], console)


def _print_rows(
    plan: Plan, heading: list[str], rows: list[tuple[int, Deployment]], remark: str, console: Console
) -> None:
    print_paragraphs(heading, console)
    print_table(_ranking(plan, rows), console)
    print_paragraphs([remark], console)
    print_lines([f"{number}. {', '.join(_cities(plan, each))}" for number, each in rows], console, text_width(console))


def advice_blocks(plan: Plan) -> list[Block]:
    """The terminal's advice for the page, which has room for the cities."""
    first = plan.advised
    places = places_of(plan, first)
    sites = _where(first, plan.system)
    text = [] if sites == places else [f"That is {sites}."]
    text += filter(None, [*_constraint_remarks(plan), _latency_by_site(plan), _leaderless_remark(plan)])
    return [Text(f"{_action(plan, first)} in {places}{_outcome(plan, first)}", "lead"), *paragraphs(text)]


def ranking_with_cities(plan: Plan) -> Table:
    """The terminal's ranking for the page."""
    ranking = _ranking(plan, enumerate(ranked_rows(plan), 1))
    pairs = zip(ranking.rows, ranked_rows(plan), strict=True)
    rows = [[f"{name}: {', '.join(_cities(plan, each))}", *cells] for (name, *cells), each in pairs]
    lost = "the leader, or else one replica," if plan.survive == "leader" else "the region whose loss hurts most"
    footnote = f'"After failure" is {OBJECTIVES[plan.objective]} once {lost} has failed.'
    footnote = " ".join(filter(None, [footnote, _on_ranking(plan), _search_outcome(plan)]))
    return Table(". ".join(_setup(plan)), ranking.columns, rows, grouped=True, footnote=footnote)


def alternative_blocks(plan: Plan, other: Deployment) -> list[Block]:
    """What the page says in place of the advice while another listed deployment is selected."""
    name = system_name(plan) or family(other)
    places = places_of(plan, other)
    sites = _where(other, plan.system)
    text = [] if sites == places else [f"That is {sites}."]
    text += filter(None, [_latency_of_sites(plan, other)])
    first = "Your placement" if plan.has_given_sites else "The advice"
    text.append(f"{first} is {places_of(plan, plan.advised)}, in row 1.")
    result = f"Selected: {name} in {places}{_outcome(plan.with_only(other), other)}"
    return [Text(result, "lead"), *paragraphs(text)]


def places_of(plan: Plan, deployment: Deployment) -> str:
    """Name the cities and their roles, as in "Ohio (leader), Oregon and Montreal"."""
    return joined(_cities(plan, deployment))


def _ranking(plan: Plan, rows: Iterable[tuple[int, Deployment]]) -> Table:
    tail = "p99" if plan.objective == "p99" else "slowest site"
    columns = ["", "replicas", "tolerates", "mean", tail, "after failure"]
    return Table("", columns, [_row(plan, number, each) for number, each in rows])


def _on_ranking(plan: Plan) -> str:
    loses_majority = any(math.isinf(each.after_ms) for each in ranked_rows(plan))
    notes = ['"No majority" is after the failure of a whole region.'] if loses_majority else []
    return " ".join([*_shared_rows(plan), *notes])


def ranking_notes(plan: Plan) -> list[Note]:
    """Return the notes that stand beside the ranking and the advice."""
    best = plan.advised
    conditions = [*_search_condition(plan), _search_outcome(plan), *_read_condition(plan), *_route_condition(plan)]
    conditions += [*_constraint_remarks(plan), _leaderless_remark(plan)]
    return [*as_notes(conditions, "condition"), *notes_among([_under_own_load(plan, best)])]


def _shared_rows(plan: Plan) -> Iterator[str]:
    best = plan.advised
    others = [display_name(name) for name in best.protocols if name != best.main_protocol]
    numbers = [str(number) for number, each in enumerate(ranked_rows(plan), 1) if each.protocols == best.protocols]
    if others:
        rows = f"Rows {joined(numbers)} also hold" if len(numbers) > 1 else "Row 1 also holds"
        yield f"{rows} for {joined(others)}."


def ranked_rows(plan: Plan) -> list[Deployment]:
    """The deployments in the numbered rows of the ranking."""
    return [*_choices(plan), *plan.beside]


def _choices(plan: Plan) -> list[Deployment]:
    first = plan.advised
    safer = _surviving(plan, first)
    others = [each for size, each in _by_size(plan).items() if size != len(first.voters) and each != safer]
    return [each for each in (first, safer, *others, _leaderless(plan)) if each is not None]


def _setup(plan: Plan) -> list[str]:
    """Say what was ranked. The load and the order are named unless they are writes and the mean."""
    lines = [_subject(plan)]
    lines += _search_condition(plan)
    lines += _read_condition(plan)
    lines += _route_condition(plan)
    if plan.objective != "mean" or plan.survive:
        lines.append(f"Ranked by {OBJECTIVES[plan.objective]}{_RANKED_AFTER[plan.survive]}")
    return lines


def _subject(plan: Plan) -> str:
    if not plan.has_given_sites:
        return f"The best of {plural(plan.found.ranked, 'deployment')} on {plan.topology.name}, by network latency"
    leader = "" if plan.has_given_leader or not plan.advised.leader else ", with its best leader"
    return f"The network latency of your placement on {plan.topology.name}{leader}"


def _search_outcome(plan: Plan) -> str:
    """Say among which deployments the best placement was chosen for given sites, or why there is none."""
    if plan.no_search:
        return f"No other placement was ranked: {plan.no_search}."
    if plan.best_placement is None:
        return ""
    return f"The search ranked {plural(plan.searched, 'deployment')}, limited to {plan.search_limits}."


def _search_condition(plan: Plan) -> Iterator[str]:
    if not plan.has_given_sites:
        yield f"Limited to {plan.search_limits}"


def _read_condition(plan: Plan) -> Iterator[str]:
    if not plan.read_by:
        return
    reads = _reads(plan, plan.advised)
    line = f"With {100 * plan.reads:g} % {reads}"
    if plan.read_by == "local":
        line += ", which may be stale"
    if (other := _leaderless(plan)) and _reads(plan, other) != reads:
        line += f"; {family(other)} {_reads(plan, other)}"
    yield line


def _route_condition(plan: Plan) -> Iterator[str]:
    if plan.route == "any":
        clients = _ROTATING_CLIENTS.get(plan.system, "Clients use the voters in turn")
        yield clients + ("; reads go to the nearest replica" if plan.read_by == "local" else "")


def print_advice(plan: Plan, warnings: Sequence[str], console: Console, scenario: Path | None = None) -> None:
    """Print where to place the replicas, and what EPaxos would gain. ``scenario`` is the file of the best of all."""
    advice = advice_line(plan, plan.advised, is_in_list=len(_choices(plan)) > 1 and not plan.has_given_sites)
    paragraphs = [*warnings, " ".join([advice, *_constraint_remarks(plan)]), _latency_by_site(plan)]
    remark = _leaderless_remark(plan)
    if not remark or scenario is None or _leaderless(plan) != plan.found.best[0]:
        print_paragraphs([*paragraphs, remark], console)
        return

    print_paragraphs(paragraphs, console)
    flags = "--protocols raft,epaxos" + (" --read-by best" if plan.read_by else "")
    print_lines([f"{remark} To compare the two in a simulation:"], console, text_width(console))
    print_code([f"consensus-bench compare {quoted(scenario)} {flags}"], console)
    console.print()


def _latency_by_site(plan: Plan) -> str:
    """Show who pays for the advice, and what a ranking by something else costs the mean."""
    first = plan.advised
    line = _latency_of_sites(plan, first)
    if not line:
        return ""

    lowest_ms = min(each.mean_ms for each in plan.found.front if each.protocols == first.protocols)
    if (plan.objective != "mean" or plan.survive) and first.mean_ms > (1 + SMALL_LOSS) * lowest_ms:
        line += f" The deployment with the lowest mean has {_ms(lowest_ms)} instead of {_ms(first.mean_ms)}."
    return line


def _latency_of_sites(plan: Plan, deployment: Deployment) -> str:
    if len(deployment.per_site_ms) == 1:
        return ""
    sites = ", ".join(f"{city(plan.topology, site)} {_ms(ms)}" for site, ms in deployment.per_site_ms.items())
    return f"Network latency by site: {sites}."


def _constraint_remarks(plan: Plan) -> Iterator[str]:
    first = plan.advised
    if not {*first.replicas} <= {*plan.topology.sites, *plan.own_zones}:
        yield "The last letters only tell the replicas at one site apart; such zones may not exist."
    yield from _gain_of_leader(plan)
    yield from _gain_of_placement(plan)
    if plan.today is not None and not _is_todays(plan, first):
        yield from _against_today(plan, plan.today, first)
    for flag, count in plan.needed_per_region.items():
        fact = f"{'Among the candidates' if flag == '--candidates' else 'Today'}, one region has {count} replicas."
        yield condition(
            fact, f"to allow that{' in the search' if flag == '--sites' else ''}, add --per-region {count}."
        )
    if missing := [str(size) for size in plan.sizes if size not in _by_size(plan)]:
        yield f"No deployment of {joined(missing, 'or')} replicas meets the constraints."
    yield from _met_only_without_leader(plan)
    yield from _gain_of_nearest(plan)
    yield from _restricted_nearby(plan)


def _gain_of_leader(plan: Plan) -> Iterator[str]:
    own = plan.with_given_leader
    best = plan.better_leader
    if own and best and best.leader:
        subject = "today's leader" if own is plan.today else "the leader"
        yield f"Moving {subject} to {city(plan.topology, best.leader)} {_gain(plan, best, own)}."
    elif own and own is plan.yours:
        yield "Yours is the best leader for those replicas."


def _gain_of_placement(plan: Plan) -> Iterator[str]:
    best = plan.best_placement
    if best is None:
        return
    own = plan.better_leader or plan.advised
    if best.over_limit_ms < own.over_limit_ms or (1 + SMALL_LOSS) * _score_ms(plan, best) < _score_ms(plan, own):
        yield f"The best placement {_gain(plan, best, plan.advised)}."
    elif is_clearly_lower(best.after_ms, own.after_ms):
        yield f"Moving replicas pays only after a failure: {_ms(best.after_ms)} instead of {_ms(own.after_ms)}."
    else:
        yield "No placement in the search is clearly faster."


def _gain(plan: Plan, new: Deployment, old: Deployment) -> str:
    """Compare two deployments by what ranks them."""
    if new.over_limit_ms < old.over_limit_ms:
        return "comes closer to the limits" if new.over_limit_ms else "meets the limits"
    when = " around a failure" if plan.survive else ""
    old_ms, new_ms = (_score_ms(plan, each) for each in (old, new))
    change = f"by {old_ms - new_ms:.1g} ms" if _ms(old_ms) == _ms(new_ms) else f"from {_ms(old_ms)} to {_ms(new_ms)}"
    return f"lowers {OBJECTIVES[plan.objective]}{when} {change}"


def _score_ms(plan: Plan, each: Deployment) -> float:
    return max(plan.objective_ms(each), each.after_ms if plan.survive else 0)


def _restricted_nearby(plan: Plan) -> Iterator[str]:
    """Name the regions that were left out, although they are nearer to a voter than the leader's majority is."""
    topology = plan.topology
    voters = [region_of(topology, site) for site in plan.advised.voters]
    centre = region_of(topology, plan.advised.leader or voters[0])
    reach_ms = sorted(topology.rtt(centre, site) for site in voters)[majority(len(voters)) - 1]
    listed = [site for site in plan.restricted if site in topology.sites]
    if near := [site for site in listed if any(topology.rtt(voter, site) < reach_ms for voter in voters)]:
        fact = f"Left out, because access needs the provider's approval: {joined(near)}."
        yield condition(fact, "if you have it, list your regions in --candidates.")


def _gain_of_nearest(plan: Plan) -> Iterator[str]:
    mean_ms = plan.advised.mean_ms
    best = plan.via_nearest
    if best and best.mean_ms < min(_MUCH_FASTER * mean_ms, mean_ms - _NOTICEABLE_MS):
        change = "leader" if {*best.replicas} == {*plan.advised.replicas} else "placement"
        is_faster = _ms(best.mean_ms) != _ms(plan.via_nearest_ms) and best.mean_ms < plan.via_nearest_ms
        otherwise = f", or {_ms(best.mean_ms)} with another {change}" if is_faster else ""
        fact = f"Clients that prefer the nearest replica would get {_ms(plan.via_nearest_ms)}{otherwise}."
        yield condition(fact, "to plan for them, add --route nearest.")


def _met_only_without_leader(plan: Plan) -> Iterator[str]:
    other = _leaderless(plan)
    if other is None:
        return
    missed = {(each.measure, each.limit) for each in plan.deciding_limits if each.verdict == "exceeded"}
    own = [each for each in plan.limits if each.protocol in other.protocols]
    passed = {(each.measure, each.limit) for each in own if each.verdict == "passed"}
    if missed and missed <= passed and all(each.verdict == "passed" for each in own):
        how = "in the simulation" if plan.simulated_limits else "by network latency"
        has_tried_all = plan.advised.over_limit_ms and not plan.has_given_sites  # the simulation tries no others
        only = "Only" if has_tried_all else "Of the two, only"
        fact = f"{only} {family(other)}, which has no leader, meets the limits {how}."
        yield condition(fact, f"to plan for it, add --protocols {other.main_protocol}.")


def _against_today(plan: Plan, today: Deployment, first: Deployment) -> Iterator[str]:
    """Say if today's deployment is faster, or if only a failure shows the reason to move."""
    is_as_fast = plan.objective_ms(today) <= (1 + SMALL_LOSS) * plan.objective_ms(first)
    if _has_lower_network_latency(plan, today):
        outside = "" if plan.has_given_sites else ", but is outside the constraints of this search"
        yield f"Today's deployment has a lower network latency{outside}."
    elif is_as_fast and is_clearly_lower(first.after_ms, today.after_ms):
        yield f"Moving pays only after a failure: {_ms(first.after_ms)} instead of {_ms(today.after_ms)}."


def _has_lower_network_latency(plan: Plan, other: Deployment) -> bool:
    """Whether ``other`` is below the recommended deployment in the mean, and in whatever the user ranks by.

    The closed form knows no queues and no dependencies between commands, so this does not make ``other`` faster.
    """
    first = plan.advised
    pairs = [(other.mean_ms, first.mean_ms), (plan.objective_ms(other), plan.objective_ms(first))]
    rivals = [each for each in plan.found.best if each.protocols == first.protocols]  # the advice need not be fastest
    if plan.survive:
        pairs += [(other.after_ms, each.after_ms) for each in rivals]
    else:
        pairs += [(plan.objective_ms(other), plan.objective_ms(each)) for each in rivals]
    return all((1 + NEAR_TIE) * other_ms < first_ms for other_ms, first_ms in pairs)


def _leaderless_remark(plan: Plan) -> str:
    """Say why a deployment without a leader is not recommended despite its network latency, if there is one."""
    other = plan.leaderless or _leaderless(plan)
    if other is None or other.over_limit_ms or not _has_lower_network_latency(plan, other):
        return ""

    load = f"{100 * plan.conflict:g} % conflicts"
    if plan.read_by:
        load += f" and {_reads(plan, other)}"
    if plan.system:  # the ranking has no row for it
        where = "" if {*other.replicas} == {*plan.advised.replicas} else " at other sites"
        latency = f"Network latency of {family(other)}{where}: {_ms(other.mean_ms)}"
        return f"{latency} with {load}, but {system_name(plan)} runs Raft."

    waits = ", but conflicting writes also wait for each other" if plan.conflict and plan.reads < 1 else ""
    claim = f"{family(other)} has the lower network latency with {load}{waits}."
    return f"{claim} etcd, Consul and CockroachDB run Raft."


def _reads(plan: Plan, deployment: Deployment) -> str:
    """Name the read mode that the closed form gives ``deployment``."""
    mode = plan.leaderless_read_by if deployment.leader is None else plan.read_by
    return "reads through the log" if mode == "log" else f"{mode} reads"


def _by_size(plan: Plan) -> dict[int, Deployment]:
    protocols = plan.advised.protocols
    return {len(each.voters): each for each in plan.found.by_size if each.protocols == protocols}


def _leaderless(plan: Plan) -> Deployment | None:
    """The best deployment without a leader, if the recommended one has a leader."""
    return next((each for each in plan.rows if each.leader is None and plan.led is not None), None)


def _cities(plan: Plan, each: Deployment) -> list[str]:
    first, *others = cities(plan.topology, leader_first(each), each, plan.system)
    return [f"{first} (leader)" if each.leader else first, *others]


def _row(plan: Plan, number: int, each: Deployment) -> list[str]:
    """The sites are listed below the table, so that a row fits 80 columns."""
    name = row_label(plan, each) or system_name(plan) or display_name(each.main_protocol)
    if plan.has_given_sites and plan.system and each is plan.advised:
        name = "yours"
    tolerated = plural(len(each.voters) - majority(len(each.voters)), "failure")
    tail_ms = each.p99_ms if plan.objective == "p99" else each.worst_ms
    latencies = [_ms(ms) for ms in (each.mean_ms, tail_ms, each.after_ms)]
    return [f"{number}. {name}", str(len(each.replicas)), tolerated, *latencies]


def _ms(value: float) -> str:
    return f"{rounded(value)} ms" if math.isfinite(value) else "no majority"


def _surviving(plan: Plan, best: Deployment) -> Deployment | None:
    """Find a deployment that survives the failure of any region, if ``best`` does not."""
    if math.isfinite(best.after_ms):
        return None
    others = [each for each in plan.rows if each.protocols == best.protocols and math.isfinite(each.after_ms)]
    return min(others, key=lambda each: each.after_ms, default=None)


def _is_todays(plan: Plan, best: Deployment) -> bool:
    has_roles = best.witnesses or best.learners
    return plan.today is not None and {*plan.today.replicas} == {*best.replicas} and not has_roles


def _action(plan: Plan, best: Deployment) -> str:
    if plan.has_given_sites:
        return "Your replicas are"
    return "Keep today's replicas" if _is_todays(plan, best) else "Place the replicas"


def advice_line(plan: Plan, best: Deployment, *, is_in_list: bool = False) -> str:
    """Say where to place the replicas. ``is_in_list`` means that ``best`` heads a list of deployments by city."""
    where = f"{'as in row 1:' if is_in_list else 'in'} {_where(best, plan.system)}"
    return f"{_action(plan, best)} {where}{_outcome(plan, best)}"


def _outcome(plan: Plan, best: Deployment) -> str:
    """End the advice with what it means for the user's reads, limits and load."""
    verdicts = {each.verdict for each in plan.deciding_limits if each.protocol in (*best.protocols, "all")}
    advice = ""
    if best.read_ms is not None and best.write_ms is not None and len(plan.per_kind_ms) > 1 and not plan.p99_ms:
        advice += f"; reads take {_ms(best.read_ms)} and writes {_ms(best.write_ms)}"
    if best.over_limit_ms:
        advice += f"; this misses a limit by {_ms(best.over_limit_ms)}"
    elif "exceeded" in verdicts:
        advice += "; this misses a limit in the simulation"
    elif verdicts == {"passed"}:
        advice += "; this meets the limits" if plan.simulated_limits else "; its network latency meets the limits"
    return f"{advice}. {_under_own_load(plan, best)}".rstrip()


def _under_own_load(plan: Plan, best: Deployment) -> str:
    """The ranking ignores the load, so give its effect, unless the system's section does."""
    simulated = plan.validation_of(best)
    if not plan.has_own_load or plan.system or simulated is None:
        return ""
    load = f"at {plan.rate:,g} ops/s with values of {size_text(plan.value_bytes)}"
    if math.isinf(simulated.mean_ms):
        return Note(f"The cluster is overloaded {load}.")
    return f"Its simulated mean is {_ms(simulated.mean_ms)} {load}."


def _where(deployment: Deployment, system: str) -> str:
    roles = {site: role_name(deployment, site, system) for site in leader_first(deployment)}
    if deployment.leader:
        roles[deployment.leader] = "leader"
    return joined(f"{site} ({role})" if role else site for site, role in roles.items())


def downtime_sentence(system: SystemSettings) -> str:
    """Say how long the users of ``system`` are down, or why that is unknown. Empty if it was not simulated."""
    if not system.protocol:
        return f"No downtime is given: {system.system} also waits for leases, which are not modelled."
    crash = system.downtime.users if system.downtime else None
    if crash is None:
        return ""
    times = [outage(each.median_ms) for each in crash.groups]
    if len(set(times)) == 1:
        wait = "" if crash.other_users or system.client else ", with their client timeout"
        return f"Your users' median downtime after a leader crash{wait}: {times[0]}."
    return f"Median downtime after a leader crash: {times[0]} for users who send to it, {times[1]} for the others."


def print_settings(system: SystemSettings, console: Console, details: bool, remarks: Sequence[str] = ()) -> None:
    """Print one system's timeouts and downtime, and with ``details`` its notes and its commands for roles and reads."""
    width = text_width(console)
    print_lines([f"{system.system}, in the {system.where}:"], console, width)
    print_code(system.lines, console)
    if system.client:
        print_lines([f"And in the {system.client.where}:"], console, width)
        print_code(system.client.lines, console)
    downtime = downtime_sentence(system) if system.downtime or details else ""
    print_lines([downtime, *system.warnings, *remarks, *(system.notes if details else ())], console, width)
    if not details and any(feature.supported and feature.lines for feature in system.features):
        print_lines(["The plan also needs the statements that --details prints."], console, width)
    if details:
        for feature in system.features:
            print_lines([f"{feature.topic.capitalize()}: {feature.text}"], console, width)
            print_code(feature.lines, console)
    console.print()


def print_code(lines: Sequence[str], console: Console) -> None:
    """Print settings or commands, indented."""
    for line in lines:
        console.print(f"    {line}", soft_wrap=True, markup=False)  # a wrapped line could not be pasted
