"""Whether the faults treat all protocols alike. One that a fault missed is not ranked."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping

from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.kinds import Fault, InstantaneousFault
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.validation import ELECTED
from consensus_bench.simulation.world import SECOND_NS, Settings


def effective_faults(log: Iterable[Injected], faults: Iterable[Fault] = ()) -> list[str]:
    """Return the faults that took effect in a run. Those that are not among ``faults`` count by their kind."""
    listed = {fault_line(fault) for fault in faults}
    return sorted({each.line if each.line in listed else each.kind for each in log if each.outcome == TOOK_EFFECT})


def missed_faults(seeds: Iterable[Mapping[str, Collection[Hashable]]]) -> dict[str, set[Hashable]]:
    """Return the faults that missed a protocol but hit another. Each seed has the effective faults by protocol."""
    missed: dict[str, set[Hashable]] = {}
    for effective in seeds:
        anywhere = set[Hashable]().union(*effective.values())
        for protocol, own in effective.items():
            if lacking := anywhere.difference(own):
                missed.setdefault(protocol, set()).update(lacking)
    return missed


def faults_before_load(settings: Settings) -> list[str]:
    """Warn of the faults that begin before an open loop does, except those that are a condition of the whole run."""
    is_trace = settings.workload.keys == "trace"
    load_s = settings.warmup_s if is_trace else settings.warmup_s / 2 if settings.workload.rate else 0
    early = []
    for fault in settings.faults:
        begin_ns = fault.time_ns("at") + fault.time_ns("after")
        is_condition = not (begin_ns or fault.duration or fault.when or isinstance(fault, InstantaneousFault))
        if fault.when in ("", ELECTED) and begin_ns < load_s * SECOND_NS and not is_condition:
            early.append(fault_line(fault))
    if not early:
        return []
    which = f"the fault {early[0]} begins" if len(early) == 1 else f"{len(early)} faults begin"
    return [f"{which} before the load, which starts at {load_s:g} s; shorten --warmup or inject later"]
