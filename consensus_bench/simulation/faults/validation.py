"""Validates faults before a run. Each error is one line that names the fault."""

from collections.abc import Sequence
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.simulation.faults.kinds import (
    KINDS,
    ChangeMembers,
    Fault,
    HandOver,
    InstantaneousFault,
    LinkFault,
    ProcessFault,
)
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.targets import Selector, check_selector, parse_links, parse_selector

ELECTED: Final = "leader elected"
CRASHED: Final = "replica crashed"
RESTARTED: Final = "replica restarted"
REPAIRED: Final = "replica repaired"
WRITE_SENT: Final = "write sent"
TRIGGERS: Final = (ELECTED, CRASHED, RESTARTED, REPAIRED, WRITE_SENT)
"""The events that ``when`` accepts, besides "KIND begins" and "KIND ends"."""
_FOREVER_NS: Final = 1 << 62
_SHORTEST_NS: Final = 1_000_000
_MAX_TIMES: Final = 100_000


def check_faults(faults: Sequence[Fault], sites: Sequence[str], client_sites: Sequence[str], duration_s: float) -> None:
    """Raise ``ConfigError`` for an invalid target, trigger or parameter, or for overlapping process faults."""
    for fault in faults:
        try:
            _check_target(fault, sites, client_sites)
            _check_trigger(fault, duration_s)
            fault.check_numbers()
        except ConfigError as error:
            raise ConfigError(f"fault '{fault_line(fault)}': {error}") from error
    _check_overlaps([fault for fault in faults if isinstance(fault, ProcessFault)])


def _check_target(fault: Fault, sites: Sequence[str], client_sites: Sequence[str]) -> None:
    if not fault.target:
        raise ConfigError("names no site or replica: give a target, as in crash:leader@10 or crash:SITE@10")
    if isinstance(fault, LinkFault):
        _check_link_target(fault.target, sites, client_sites)
    else:
        _check_replica_target(fault, sites)


def _check_link_target(target: str, sites: Sequence[str], client_sites: Sequence[str]) -> None:
    sides = parse_links(target).sides
    for side in sides:
        check_selector(side, sites, client_sites)

    seen: set[str] = set()
    for side in sides:
        for site in side.sites:
            if site in seen:
                raise ConfigError(f"target: site '{site}' is on both sides")
            seen.add(site)


def _check_replica_target(fault: Fault, sites: Sequence[str]) -> None:
    has_link_syntax = any(mark in fault.target for mark in "|>*")
    if has_link_syntax or fault.target in ("clients", "replicas"):
        raise ConfigError(f"target '{fault.target}' names links, but {fault.kind} applies to replicas")
    check_selector(parse_selector(fault.target), sites)

    if isinstance(fault, HandOver) and fault.to and (fault.to not in sites or fault.to == fault.target):
        raise ConfigError(f"to = '{fault.to}': is not another replica's site: choose from {', '.join(sites)}")
    if isinstance(fault, ChangeMembers):
        _check_members(fault.sites(), sites)


def _check_members(members: Sequence[str], sites: Sequence[str]) -> None:
    known = f"choose from {', '.join(sites)}, as in members={'+'.join(sites[:3])}"
    if not members:
        raise ConfigError(f"names no members: {known}")
    for number, site in enumerate(members):
        if site not in sites:
            raise ConfigError(f"members: there is no replica at '{site}': {known}")
        if site in members[:number]:
            raise ConfigError(f"members: '{site}' is named twice")


def _check_trigger(fault: Fault, duration_s: float) -> None:
    if not fault.at and not fault.when:
        raise ConfigError("has no trigger: add a time (crash:leader@10) or an event (when=leader elected)")

    end_ns = round(duration_s * 1e9)
    if not 0 <= fault.time_ns("at") < end_ns:
        raise ConfigError(f"at = {fault.at}: must be at least 0 and before the run ends at {duration_s:g} s")

    if fault.when:
        _check_when(fault.when)
    if fault.after and (not fault.when or not 0 <= fault.time_ns("after") < end_ns):
        raise ConfigError(f"after = {fault.after}: requires 'when' and must be at least 0 and below {duration_s:g} s")

    if fault.every:
        if fault.when:
            raise ConfigError("every: cannot be combined with 'when'; use 'times' to repeat the fault")
        if not _SHORTEST_NS <= fault.time_ns("every") < end_ns:
            raise ConfigError(f"every = {fault.every}: must be at least 1 ms and below {duration_s:g} s")
        if fault.time_ns("duration") >= fault.time_ns("every"):
            raise ConfigError(f"duration = {fault.duration}: must be shorter than every = {fault.every}")
        if not fault.duration and not isinstance(fault, InstantaneousFault):
            raise ConfigError(f"every = {fault.every}: requires a duration that is shorter than this period")

    can_repeat = bool(fault.every or fault.when)
    if not 0 <= fault.times <= _MAX_TIMES or (fault.times and not can_repeat):
        raise ConfigError(f"times = {fault.times}: requires 'every' or 'when' and must be from 0 to {_MAX_TIMES}")

    if fault.duration and isinstance(fault, InstantaneousFault):
        raise ConfigError(f"duration = {fault.duration}: {fault.kind} is instantaneous")
    if fault.duration and fault.time_ns("duration") <= 0:
        raise ConfigError(f"duration = {fault.duration}: must be above 0")


def _check_when(when: str) -> None:
    kind, _, phase = when.rpartition(" ")
    if when not in TRIGGERS and not (kind in KINDS and phase in ("begins", "ends")):
        raise ConfigError(f"when = '{when}': choose from {', '.join(TRIGGERS)}, 'KIND begins' and 'KIND ends'")


def _check_overlaps(faults: Sequence[Fault]) -> None:
    """Reject two faults that stop the same replica at the same time.

    Only faults with a fixed time and site can be checked here. The injector skips a fault that cannot apply when it
    begins, such as a crash of a replica that is already down.
    """
    fixed = [(fault, _named_sites(fault)) for fault in faults if fault.at and not fault.when and _named_sites(fault)]
    for number, (later, sites) in enumerate(fixed):
        for earlier, others in fixed[:number]:
            common = [site for site in sites if site in others]
            if common and _overlap(earlier, later):
                raise ConfigError(
                    f"fault '{fault_line(later)}': {common[0]} is stopped already by '{fault_line(earlier)}' "
                    "at that time; let one end before the other begins"
                )


def _named_sites(fault: Fault) -> tuple[str, ...]:
    selector: Selector = parse_selector(fault.target)
    return selector.sites


def _overlap(a: Fault, b: Fault) -> bool:
    """Return whether two faults overlap in time. If both repeat, only their first occurrences are compared."""
    spans = []
    for fault in (a, b):
        start = fault.time_ns("at")
        spans.append((start, start + fault.time_ns("duration") if fault.duration else _FOREVER_NS, fault))
    (start, end, first), (other, other_end, second) = sorted(spans, key=lambda span: span[0])
    if other < end:
        return True
    period = first.time_ns("every")
    if not period or second.every:
        return False
    last = first.times - 1 if first.times else _FOREVER_NS
    occurrence = min((other - start) // period, last)
    length = end - start
    return other < start + occurrence * period + length or (
        occurrence < last and other_end > start + (occurrence + 1) * period
    )
