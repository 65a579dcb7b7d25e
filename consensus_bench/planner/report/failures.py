"""How long each group of a system's users waits after a failure, and how fast their writes are afterwards."""

import math
from collections.abc import Iterable, Iterator
from itertools import zip_longest
from typing import Final

from consensus_bench.contract.text import joined
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.planner.failures import Failure, NextLeader, UserDowntime
from consensus_bench.planner.report.names import cities, city, outage, span
from consensus_bench.planner.results import NOTICEABLE_WAIT_MS, Plan
from consensus_bench.planner.systems.settings import CONSUL_ELECTION_MS, SYSTEMS, SystemSettings
from consensus_bench.report.document.blocks import (
    Part,
    Table,
    Text,
    paragraphs,
)
from consensus_bench.report.formatting import display_name, seconds
from consensus_bench.report.notes import Note, condition
from consensus_bench.simulation.profiles import find_profile

_MOST_NAMED_SITES: Final = 2
_HARDLY_SLOWER: Final = 1.05


def failures_section(plan: Plan, system: SystemSettings | None) -> Part:
    """The downtime at the recommended settings and at the default, and the latency after recovery."""
    pairs = zip_longest(plan.failures, plan.failures_at_default)
    rows = [row for failure, at_default in pairs for row in _rows(plan, failure, at_default)]
    trials = [each.trials for each in plan.failures + plan.failures_at_default if each.includes_leader and each.trials]
    subject = "The average user's writes" if plan.route == "any" else "Writes"
    caption = f"{subject} stop for this long: median (worst of {span([str(min(trials)), str(max(trials))])} trials)"
    table = Table(caption, ["failure", "users in", *_headings(plan, system)], rows, texts=2, grouped=True)
    text = [*_remarks(plan, system), *_latencies(plan)]
    return Part("failures", "Downtime", [table, *paragraphs(text)])


def _headings(plan: Plan, system: SystemSettings | None) -> list[str]:
    if system is None or not plan.system:
        return [system.system if system else display_name(plan.advised.main_protocol)]
    default_ms = SYSTEMS[plan.system].default_election_ms
    name = "timeout" if plan.system == "etcd" else "multiplier"
    recommended = f"{name} {_setting(plan, system.election_timeout_ms)}"
    if not plan.failures_at_default:
        return [f"{recommended} (default)"]
    return [recommended, f"default ({_setting(plan, default_ms)})"]


def _setting(plan: Plan, election_timeout_ms: int) -> str:
    if plan.system == "etcd":
        return f"{election_timeout_ms:,} ms"
    return str(election_timeout_ms // CONSUL_ELECTION_MS)


def _rows(plan: Plan, failure: Failure, at_default: Failure | None) -> Iterator[list[str]]:
    """Yield a row for each group of users whose writes stop."""
    name = _name(plan, failure)
    settings = [failure, at_default] if at_default else [failure]
    if not failure.trials:
        yield [name, "all sites", *["no majority" for _ in settings]]
        return

    groups = {"nearby": [each.lost_users for each in settings], "other": [each.other_users for each in settings]}
    for kind, group in groups.items():
        downtimes = [each for each in group if each is not None]
        if any(each.median_ms for each in downtimes):
            cells = [_cell(each, with_worst=failure.includes_leader) for each in downtimes]
            yield [name, _users(plan, downtimes[0], kind), *cells]


def _name(plan: Plan, failure: Failure) -> str:
    has_leader = plan.advised.leader is not None
    if failure.region is None:
        return "The leader crashes" if has_leader else "One replica crashes"
    place = city(plan.topology, failure.region)
    return f"{place} (leader) fails" if failure.includes_leader and has_leader else f"{place} fails"


def _users(plan: Plan, users: UserDowntime, kind: str) -> str:
    if len(users.sites) <= _MOST_NAMED_SITES:
        places = ", ".join(city(plan.topology, site) for site in users.sites)
    elif len(users.sites) == len(plan.advised.per_site_ms):
        return "all sites"
    else:
        places = f"{len(users.sites)} {kind} sites"
    return f"{places} ({100 * users.share:.2g} %)" if users.share < 0.995 else places


def _cell(users: UserDowntime, *, with_worst: bool) -> str:
    typical = outage(users.median_ms)
    return f"{typical} ({outage(users.worst_ms)})" if with_worst else typical


def _remarks(plan: Plan, system: SystemSettings | None) -> Iterator[str]:
    pairs = list(zip_longest(plan.failures, plan.failures_at_default))
    counts = {failure: len(list(_rows(plan, failure, at_default))) for failure, at_default in pairs}
    if harmless := [city(plan.topology, each.region) for each, rows in counts.items() if each.region and not rows]:
        yield f"No user waits if {joined(harmless, 'or')} fails."
    if any(rows == 1 and each.lost_users and each.other_users for each, rows in counts.items()):
        yield "Users who are not listed for a failure do not wait."
    if system and (client := system.client):
        hung = f"These figures are for a hung server, which keeps its turn for {seconds(client.drop_after_ms)}."
        yield condition(f"{hung} {client.dead_host}")
        yield condition(client.without)
    else:
        yield condition(f"Users wait {seconds(plan.client_timeout_ms)} at each silent server.", "see --client-timeout.")
    if system and plan.system and system.election_timeout_ms > SYSTEMS[plan.system].default_election_ms:
        yield condition(_against_default(plan))
    if plan.system == "vault":
        yield Note("Vault then needs more time to activate the new leader, which is not simulated.", kind="caveat")


def _against_default(plan: Plan) -> str:
    """Stalls were measured, whereas the margin for the network is a rule of thumb."""
    choice = plan.etcd_timeout
    if plan.system == "etcd" and choice is not None and choice.verdict == "raise":
        return "The default is too short for these disks, and risks needless elections."
    return "On this network, the default leaves less margin against needless elections than advised."


def _latencies(plan: Plan) -> Iterator[str]:
    """Compare the usual latency with that after the largest failure that includes the leader."""
    healthy = plan.validation
    if healthy is None:
        return
    before_ms = healthy.write_ms if plan.read_by else healthy.mean_ms
    *_, failure = _elections(plan)
    leaders = [each for each in failure.next_leaders if not each.is_tie_breaker]
    if before_ms is None or math.isinf(before_ms):
        return
    usual = f"In the simulation, writes take {rounded(before_ms)} ms"
    cause = f"{city(plan.topology, failure.region)} fails" if failure.region else "the leader crashes"
    after = _latency_span(leaders)
    if any(each.write_ms == math.inf for each in leaders):
        yield Note(f"{usual}. After {cause}, this load can overload the cluster.")
    elif after:
        yield f"{usual}, and {after} ms after {cause}."
        if find_profile(plan.profile).fsync_percentiles_ms:
            yield condition("These means include the disk's stalls, which vary from run to run.")
    if (unlimited_ms := healthy.unlimited_write_ms) and before_ms - unlimited_ms > NOTICEABLE_WAIT_MS:
        yield f"They would take {rounded(unlimited_ms)} ms without hashicorp/raft's limit on calls in flight."


def _latency_span(leaders: Iterable[NextLeader]) -> str:
    """Return the range of the latencies under ``leaders``, or nothing if none was measured or one is unbounded."""
    latencies_ms = [each.write_ms for each in leaders if each.write_ms is not None]
    if not latencies_ms or math.inf in latencies_ms:
        return ""
    return span([rounded(min(latencies_ms)), rounded(max(latencies_ms))])


def _elections(plan: Plan) -> list[Failure]:
    return [each for each in plan.failures if each.includes_leader and each.trials]


def _no_better_leader(plan: Plan, tie_breakers: Iterable[NextLeader]) -> str:
    """Name the best other winner of an election, if writes are hardly slower under the tie-breakers."""
    others = [leader for each in _elections(plan) for leader in each.next_leaders if not leader.is_tie_breaker]
    best_ms, site = min(((each.write_ms, each.site) for each in others if each.write_ms is not None), default=(0, ""))
    worst_ms = max(each.write_ms or 0 for each in tie_breakers)
    if worst_ms > _HARDLY_SLOWER * best_ms:
        return ""
    return f"{city(plan.topology, site)} would be {'no' if worst_ms <= best_ms else 'hardly'} faster."


def tie_breaker_section(plan: Plan, system: SystemSettings) -> Part:
    """How often a tie-breaker became the leader, what that costs, and the command that ends it."""
    witnesses = plan.advised.witnesses
    places = joined(cities(plan.topology, witnesses))
    role = "is a full voter. It" if len(witnesses) == 1 else "are full voters. They"
    elections = _elections(plan)
    winners = [leader for each in elections for leader in each.next_leaders if leader.is_tie_breaker]
    wins = sum(each.wins for each in winners)
    trials = sum(each.trials for each in elections)
    won = f"{system.system} has no witnesses, so {places} {role} won {wins} of {trials} elections."

    remedy = "If that happens, move the leader away:"
    latency = _latency_span(winners)
    if latency:
        leaders = joined(dict.fromkeys(city(plan.topology, each.site) for each in winners), "or")
        cost = f"With {leaders} as the leader, writes take {latency} ms."
        remedy = f"{cost} Move the leader away:"
        if alternative := _no_better_leader(plan, winners):
            preferred = city(plan.topology, plan.advised.preferred_leaders[0])
            remedy = f"{cost} {alternative} Move the leader back to {preferred}:"
    commands = [line for each in system.features if each.topic == "preferred leaders" for line in each.lines]
    return Part("tie-breaker", "Tie-breaker", [Text(condition(won, remedy), "lead"), *paragraphs(commands, "command")])
