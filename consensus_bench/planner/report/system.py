"""What ``plan`` says about the user's own system: its simulated figures, and the timeout that suits its disk."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.planner.report.answer import print_settings
from consensus_bench.planner.report.etcd_timeout import DISK_KEY, disk_section
from consensus_bench.planner.report.failures import failures_section, tie_breaker_section
from consensus_bench.planner.report.names import cities, city, missing_prices, span
from consensus_bench.planner.results import Plan
from consensus_bench.planner.settings import Planning
from consensus_bench.planner.systems.clients import LEAST_KEEPALIVE_S
from consensus_bench.planner.systems.settings import CONSUL_ELECTION_MS, ETCD_DEFAULT_MS, SystemSettings
from consensus_bench.planner.timeouts import farthest_pair, outage_with_s
from consensus_bench.report.document.blocks import (
    Part,
    Table,
    paragraphs,
)
from consensus_bench.report.document.terminal import print_lines, print_paragraphs, print_part
from consensus_bench.report.formatting import machine_name, seconds
from consensus_bench.report.notes import Note, as_notes, condition, notes_among
from consensus_bench.scenario.option_defaults import options_under_load
from consensus_bench.scenario.size_settings import size_text
from consensus_bench.simulation.profiles import Profile, find_profile

if TYPE_CHECKING:
    from rich.console import Console

_ETCD_LOCAL_READS: Final = "Up to ten times a second, etcd's reads wait for two fsyncs. These latencies count none."
_NO_SYSTEM: Final = Note("etcd, Consul and CockroachDB cannot run this plan.", "Plan for one with --system.", "caveat")


def print_system(plan: Plan, console: Console, details: bool) -> None:
    """Print ``shown_system``'s settings, and then ``system_sections``."""
    system = shown_system(plan)
    if system is not None:
        print_settings(system, console, details, system_remarks(plan, system, details))
    else:
        print_paragraphs(settings_notes(plan), console)
    for part in system_sections(plan):
        if part.key == DISK_KEY:
            print_lines([part.title], console)
        blocks = [_without_repeats(each) if isinstance(each, Table) and each.grouped else each for each in part.blocks]
        print_part(replace(part, blocks=blocks), console)


def _without_repeats(table: Table) -> Table:
    """Name each group only in its first row."""
    groups = ["", *(row[0] for row in table.rows)]
    rows = [["" if row[0] == above else row[0], *row[1:]] for above, row in zip(groups, table.rows, strict=False)]
    return replace(table, rows=rows)


def shown_settings(plan: Plan) -> list[SystemSettings]:
    """The settings of the user's system, or else of each."""
    own = plan.own_settings
    return [_without_repeated_downtime(plan, each) for each in ([own] if own else plan.settings)]


def shown_system(plan: Plan) -> SystemSettings | None:
    """The settings that the answer prints."""
    system = plan.main_settings
    return system and _without_repeated_downtime(plan, system)


def _without_repeated_downtime(plan: Plan, system: SystemSettings) -> SystemSettings:
    return replace(system, downtime=None) if plan.shows_each_failure else system


def system_remarks(plan: Plan, system: SystemSettings, details: bool) -> list[str]:
    """The lines below the settings. With ``details``, the system's features follow anyway."""
    remarks = [*_disk_notes(plan, system), *_missed_outage(plan, system), *_lower_multiplier(plan, system)]
    if system.system == "etcd" and plan.read_by == "local" and plan.reads < 1:
        remarks.append(Note(_ETCD_LOCAL_READS, kind="caveat"))
    if not plan.system:
        if system.downtime and plan.route == "leader":
            timeout = seconds(plan.client_timeout_ms)
            remarks.insert(0, condition(f"Clients send to the leader, and retry elsewhere after {timeout}."))
        return remarks

    if not details:
        remarks += _lacking(plan, system)
    if system.protocol:
        remarks += as_notes(_real_clients(plan, system), "caveat")
    return remarks


def settings_notes(plan: Plan) -> list[Note]:
    """Return the notes below the settings of ``shown_system``."""
    system = shown_system(plan)
    if system is None:
        return [_NO_SYSTEM] if plan.led else []
    return [*as_notes(system.warnings), *notes_among(system_remarks(plan, system, details=False))]


def _real_clients(plan: Plan, system: SystemSettings) -> Iterator[str]:
    if plan.route != "any":
        contact = "the leader" if plan.route == "leader" else "the nearest server"
        yield f"These figures need clients that prefer {contact}."
    if plan.route == "direct":
        yield f"The leader answers them directly, which {system.system} does not do."


def _lower_multiplier(plan: Plan, system: SystemSettings) -> Iterator[str]:
    """HashiCorp's default suits small machines, and its manuals advise a lower one for production."""
    if system.protocol != "raft-hashicorp" or plan.max_outage_s is not None or plan.timeouts is None:
        return
    lowest = math.ceil(plan.timeouts.election_timeout_ms[0] / CONSUL_ELECTION_MS)
    if lowest * CONSUL_ELECTION_MS < system.election_timeout_ms:
        rtt_ms, _, _ = farthest_pair(plan.topology, plan.advised.replicas)
        next_s = outage_with_s((lowest + 1) * CONSUL_ELECTION_MS, rtt_ms)
        outage_s = (math.ceil(2 * next_s) - 1) / 2  # the longest that selects it, in half seconds
        fact = f"On servers with spare capacity, a multiplier of {lowest} would fail over sooner than the default."
        yield condition(fact, f"to plan for that, add --outage {outage_s:g}.")


def _missed_outage(plan: Plan, system: SystemSettings) -> Iterator[str]:
    """The search bounds the election time only in closed form, and a system's coarser timeouts can take longer."""
    if plan.max_outage_s is None:
        return
    limit_ms = 1000 * plan.max_outage_s
    crash = plan.failures[0] if plan.failures else None
    detection_ms = system.detection_ms(len(plan.advised.voters))
    if crash is not None and crash.longest_ms > limit_ms:
        fact = "The median downtime exceeds the limit."
    elif crash is None and detection_ms >= limit_ms:
        fact = f"The outage limit is missed: {system.system} takes about {seconds(detection_ms)} to detect a crash."
    else:
        return

    others_ms = crash.other_users.median_ms if crash and crash.other_users else 0
    is_elected_in_time = max(detection_ms, others_ms) < limit_ms
    if crash and system.client and system.system == "etcd" and (is_elected_in_time or not system.has_shorter_timeouts):
        yield Note(f"{fact} It includes the keepalive, and gRPC pings at most every {LEAST_KEEPALIVE_S} s.")
    elif is_elected_in_time and crash and crash.lost_users and plan.client_timeout_ms >= limit_ms:
        yield Note(fact, "Clients retry only after --client-timeout, so lower that.")
    elif not system.has_shorter_timeouts:
        yield Note(fact)
    elif plan.has_given_sites:
        yield Note(fact, "Closer voters allow shorter timeouts.")
    else:
        yield Note(fact, "A lower --outage keeps replicas closer.")


def _lacking(plan: Plan, system: SystemSettings) -> Iterator[str]:
    """Name what the plan asks for and the system lacks, unless the tie-breaker's section does."""
    has_section = _has_simulated_tie_breaker(plan)
    topics = ["reads"] if has_section else ["reads", "witnesses"]
    for each in system.features:
        if each.topic == "endpoints":
            yield condition(each.text)
        if not each.supported and each.topic in topics:
            yield Note(f"{each.topic.capitalize()}: {each.text}", kind="caveat")
    has_several_regions = len(cities(plan.topology, plan.rows[0].voters)) > 1  # within one, any leader will do
    if system.protocol and has_several_regions and not has_section:
        best = city(plan.topology, plan.advised.preferred_leaders[0])
        yield f"After each election, move the leader to {best}; --details has the command."


def _has_simulated_tie_breaker(plan: Plan) -> bool:
    return bool(plan.system and plan.failures and plan.advised.witnesses)


def system_sections(plan: Plan) -> list[Part]:
    """The table of etcd's timeouts and the simulated figures of the recommended deployment, where there are any."""
    sections: list[Part | None] = []
    system = shown_system(plan)
    choice = plan.etcd_timeout
    if system is not None and system.system == "etcd" and choice is not None:
        sections.append(disk_section(choice, find_profile(plan.profile), plan.stalls))
    if plan.failures and plan.shows_each_failure:
        sections.append(failures_section(plan, system))
    if system is not None and _has_simulated_tie_breaker(plan):
        sections.append(tie_breaker_section(plan, system))
    sections.append(Part("system", "Under load", paragraphs(_under_load(plan))))
    return [each for each in sections if each and each.blocks]


def _under_load(plan: Plan) -> Iterator[str]:
    """Give the tail latency and monthly traffic of the recommended deployment, as far as they were simulated."""
    system = plan.own_settings
    if system is not None and not system.protocol:
        yield condition(f"{system.system} has no preset, so simulated p99, downtime and traffic do not apply.")
        return
    if system is not None and plan.p99_ms:
        profile = find_profile(plan.profile)
        tails = ", ".join(f"{kind} p99 {_latency(ms, profile)}" for kind, ms in plan.p99_ms.items())
        size = f" of {size_text(plan.value_bytes)}" if plan.value_bytes > Planning().size else ""
        outcome = f"{size}, as {system.protocol} on {machine_name(profile.name)}: {tails}."
        if math.inf in plan.p99_ms.values():
            yield Note(f"At {plan.rate:,g} ops/s{outcome}")
        else:
            yield f"At {plan.rate:,g} ops/s (--rate){outcome}"
    yield from _without_batching(plan)
    if traffic := plan.monthly_traffic:
        gigabytes = rounded(traffic.total_gb + traffic.cross_zone_gb)
        usd = traffic.cost_range_usd(plan.prices)
        price = f", {span(map(_dollars, usd))}" if usd else ""
        yield f"Traffic per month at {plan.rate:,g} ops/s: {gigabytes} GB{price}."
        yield from missing_prices([traffic], plan.prices)


def _without_batching(plan: Plan) -> Iterator[str]:
    """Name the option that an overloaded preset lacked."""
    best = plan.advised
    simulated = plan.validation_of(best)
    after_ms = [leader.write_ms for failure in plan.failures for leader in failure.next_leaders]
    if simulated is None or math.inf not in (simulated.mean_ms, *plan.p99_ms.values(), *after_ms):
        return
    for protocol in best.protocols:
        for name, value in options_under_load(protocol).items():
            advice = f"`throughput` finds the maximum of {protocol} with {name}={value}."
            yield Note("The real system would batch.", advice, "caveat")


def _dollars(usd: float) -> str:
    return f"${usd:,.2f}" if usd < 10 else f"${usd:,.0f}"


def _latency(ms: float | None, profile: Profile) -> str:
    if ms is None:
        return "too few samples"
    if math.isinf(ms):
        return "overloaded"
    if profile.fsync_percentiles_ms:  # stalls are rare
        return f"about {rounded(float(f'{ms:.2g}'))} ms"
    return f"{rounded(ms)} ms"


def _disk_notes(plan: Plan, system: SystemSettings) -> list[str]:
    """Say what stalls of the disk mean for ``system``, unless ``disk_section`` does."""
    profile = find_profile(plan.profile)
    if system.protocol == "raft-hashicorp" and (plan.stalls or profile.fsync_percentiles_ms):
        return [condition(f"{system.system} keeps a leader whose disk stalls, so no timeout helps against stalls.")]
    if system.system != "etcd":
        return [condition("Timeouts are estimated from a disk's stalls only for etcd.")] if plan.stalls else []

    of_sites = [(site, times) for site, key, times in profile.sites or () if key == "fsync_percentiles_ms"]
    slowest_ms, site = max(((ms, site) for site, times in of_sites for _, ms in times or ()), default=(0, ""))
    if slowest_ms > system.election_timeout_ms:
        return [Note(f"The disk in {site} has fsyncs of up to {seconds(slowest_ms)}, over the election timeout.")]
    if profile.fsync_percentiles_ms or system.election_timeout_ms < ETCD_DEFAULT_MS:  # the settings have a warning
        return []
    survived_ms = system.election_timeout_ms - system.heartbeat_ms
    fact = f"The election timeout is too short if an fsync takes over {seconds(survived_ms)}."
    return [condition(fact, "see --profile.")]
