"""Whether the faults treat all protocols alike. One that a fault missed is not ranked."""

from collections.abc import Collection, Iterable, Mapping
from itertools import permutations
from typing import Final

from consensus_bench.inputs.notices import Doubt
from consensus_bench.simulation.faults.effects import NO_EFFECT, TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.kinds import InstantaneousFault
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.validation import ELECTED
from consensus_bench.simulation.world_state import SECOND_NS, Settings

FAULT_COLUMNS: Final = ("cause", "injected_faults")
"""The last cells of a row in a study of comparisons. The results have them only if the study has faults."""


def load_start_s(keys: str, rate: float, warmup_s: float) -> float:
    """Return when the clients send their first request."""
    return warmup_s if keys == "trace" else warmup_s / 2 if rate else 0


def counts_as_injected(outcome: str, is_before_load: bool = False) -> bool:
    """A fault without an effect counts, unless an idle cluster gave it nothing to act on. A refusal never counts."""
    return outcome == TOOK_EFFECT or (outcome == NO_EFFECT and not is_before_load)


def injected_faults(log: Iterable[Injected], settings: Settings) -> list[str]:
    """Return the faults that were injected in a run.

    Those that ``settings`` do not list count by their kind, because the nemesis and user processes react to the run.
    """
    listed = {fault_line(fault) for fault in settings.faults}
    load_ns = SECOND_NS * load_start_s(settings.workload.keys, settings.workload.rate, settings.warmup_s)
    injected = (each for each in log if counts_as_injected(each.outcome, each.end_ns < load_ns))
    return sorted({each.line if each.line in listed else each.kind for each in injected})


def missed(*seeds: Mapping[str, Collection[str]], are_listed: bool = True) -> dict[str, set[str]]:
    """Return, for each protocol that lacks a fault, the rivals that got it. Each seed has its faults by protocol.

    A leadership transfer by a user's process does not count: a protocol without a leader needs none. Such a fault
    appears as its bare kind, unless all faults ``are_listed`` in the scenario.
    """
    ignored = () if are_listed else ("hand-over",)
    found: dict[str, set[str]] = {}
    for injected in seeds:
        for protocol, rival in permutations(injected, 2):
            if {*injected[rival]}.difference(injected[protocol], ignored):
                found.setdefault(protocol, set()).add(rival)
    return found


def faults_before_load(settings: Settings) -> list[str]:
    """Warn of the faults that begin before an open loop does, except those that are a condition of the whole run."""
    load_s = load_start_s(settings.workload.keys, settings.workload.rate, settings.warmup_s)
    early = []
    for fault in settings.faults:
        begin_ns = fault.time_ns("at") + fault.time_ns("after")
        is_condition = not (begin_ns or fault.duration or fault.when or isinstance(fault, InstantaneousFault))
        if fault.when in ("", ELECTED) and begin_ns < load_s * SECOND_NS and not is_condition:
            early.append(fault_line(fault))
    if not early:
        return []
    which = f"the fault {early[0]} begins" if len(early) == 1 else f"{len(early)} faults begin"
    when = f"before the load, which starts at {load_s:g} s"
    return [Doubt(f"{which} {when}; shorten --warmup or inject later", f"A fault begins {when}.")]
