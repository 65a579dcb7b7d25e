"""How much longer a run with faults must be than the default, given its timeouts and the faults' times."""

import math
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, Options
from consensus_bench.contract.registry import find_protocol, parse_options, parsed, split_entry
from consensus_bench.scenario.site_timeouts import BY_REPLICA, by_site
from consensus_bench.simulation.faults.kinds import Fault, InstantaneousFault, Swizzle

USUAL_ELECTION_MS: Final = Options().election_timeout_ms[1]
DISABLED_MS: Final = 600_000
"""A timeout above this is meant never to expire, so no run waits for it."""
_ELECTIONS: Final = 8
"""The delay of the fault, its detection, and repeated split votes."""
_RETRIES: Final = 4
"""A client may try each replica of a failed minority."""
_AFTERMATH_S: Final = 5
"""A comparison continues this long after the first retry that a fault causes, and after a fault's end."""


def extra_s(
    protocols: Iterable[str], options: Mapping[str, Mapping[str, Any]], client_ms: float, usual_client_ms: float
) -> float:
    """Return the time to add for all protocols alike. The settings need not be valid yet."""
    elections_ms = [_excess(ms, USUAL_ELECTION_MS) for ms in _longest_elections_ms(protocols, options)]
    return (_ELECTIONS * max(elections_ms, default=0) + _RETRIES * _excess(client_ms, usual_client_ms)) / 1000


def ends_after_retry_s(faults: Iterable[Fault], client_ms: float, duration_s: float) -> Iterator[float]:
    """Yield the earliest end of a run for each fault that begins within ``duration_s`` and outlasts the timeout."""
    if not 0 < client_ms <= DISABLED_MS:
        return
    for fault in faults:
        with suppress(ConfigError):  # validation reports it
            start_s = (fault.time_ns("at") + fault.time_ns("after")) / 1e9
            lasts_ms = fault.time_ns("duration") / 1e6 or math.inf
            if start_s < duration_s and lasts_ms >= client_ms and not isinstance(fault, InstantaneousFault):
                yield float(math.ceil(start_s + client_ms / 1000) + _AFTERMATH_S)


def ends_after_faults_s(faults: Iterable[Fault], longest_s: float) -> Iterator[float]:
    """Yield the earliest end of a run for each fault that ends, unless that is beyond ``longest_s``."""
    for fault in faults:
        with suppress(ConfigError):  # validation reports it
            end_s = last_end_s(fault) + _AFTERMATH_S
            if end_s <= longest_s:
                yield float(math.ceil(end_s))


def last_end_s(fault: Fault) -> float:
    """Return when the last repetition of ``fault`` ends, or infinity. One that waits for an event may end later."""
    is_endless = not fault.times if fault.every else not (fault.duration or isinstance(fault, InstantaneousFault))
    if is_endless:
        return math.inf
    repeats_ns = fault.time_ns("every") * (fault.times - 1)
    return (repeats_ns + sum(fault.time_ns(name) for name in ("at", "after", "duration"))) / 1e9


def lasts(fault: Fault, duration_s: float) -> bool:
    """Whether ``fault`` lasts, or keeps repeating, until a run of ``duration_s`` is over."""
    if fault.every:
        return not fault.times
    end_s = sum(fault.time_ns(name) for name in ("at", "after", "duration")) / 1e9
    return not isinstance(fault, Swizzle) and (not fault.duration or end_s >= duration_s)


def first_election_s(protocols: Iterable[str], options: Mapping[str, Mapping[str, Any]]) -> float:
    """Return the time by which some replica has started an election, under all protocols."""
    return max((ms for ms in _longest_elections_ms(protocols, options) if ms <= DISABLED_MS), default=0) / 1000


def _excess(timeout_ms: float, usual_ms: float) -> float:
    return timeout_ms - usual_ms if usual_ms < timeout_ms <= DISABLED_MS else 0.0


def _longest_elections_ms(protocols: Iterable[str], options: Mapping[str, Mapping[str, Any]]) -> Iterator[float]:
    for table in options.values():
        for given in (table.get("election_timeout_ms"), table.get(BY_REPLICA), *by_site(table).values()):
            with suppress(msgspec.ValidationError):
                yield from msgspec.convert(parsed(given, is_list=False), tuple[float, ...], strict=False)[1::2]
    for entry in protocols:
        with suppress(ConfigError):
            yield parse_options(find_protocol(split_entry(entry)[1]), {}).election_timeout_ms[1]
