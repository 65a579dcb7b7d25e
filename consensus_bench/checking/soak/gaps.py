"""Lists what a soak did not check, and why."""

from collections.abc import Iterator, Sequence
from typing import Final

from consensus_bench.checking.soak.applicability import INVARIANT_NEEDS, SCENARIO_NEEDS, missing
from consensus_bench.checking.soak.faults import FAULT_MODEL
from consensus_bench.checking.soak.healthy_sites import ISOLATED_LEASEHOLDER
from consensus_bench.checking.soak.leaseholder import LEASE_OPTIONS
from consensus_bench.checking.soak.liveness_scenarios import ALL_KINDS, draw_kind
from consensus_bench.checking.soak.read_kinds import read_kinds
from consensus_bench.checking.soak.run import Verdict
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.several_keys import keys_allowed, knows_all_keys, most_keys
from consensus_bench.contract import Replica
from consensus_bench.contract.registry import find_protocol

_SUBJECTS: Final = {
    "durable decisions": "commit",
    "durable state": "restart from an intact disk",
    "votes": "Entry.ballot in a view",
    "elections": "leader in a view",
    "restarted leaders": "leader in a view",
    "safe proposals": "leader under adopts, Entry.promised or owner_of",
    "reads": "read at a leader under reads=index",
    "conflicts": "dependency vector in Entry.extra",
    "fresh instances": "deps in ctx.commit",
    "current ballots": "recovery message with the fields instance and ballot",
}
"""What a schedule must come across to evaluate each invariant."""
_PROBED_SEEDS: Final = range(1, 25)
"""A scenario counts as ruled out if none of these seeds can build it. Some builders draw the options that they need."""


def not_checked(spec: str, fixed: Fixed, verdicts: Sequence[Verdict]) -> dict[str, list[str]]:
    """Return what the runs left out, by the reason. Exemptions are not listed. There must be at least one verdict."""
    protocol = find_protocol(spec)
    [drawn] = draw(spec, verdicts[0].seed, fixed).options.values()
    tested_leases = any(verdict.liveness_scenario == ISOLATED_LEASEHOLDER for verdict in verdicts)
    varied = {*drawn, *(LEASE_OPTIONS if tested_leases else ())}
    options = [name for name in protocol.options_type.__struct_fields__ if name not in varied and "unsafe_" not in name]
    served = frozenset().union(*(verdict.reads for verdict in verdicts))

    gaps = {
        "unsupported by the protocol": [feature for feature, has, _ in FAULT_MODEL if not has(protocol)],
        "reads that no scenario served": [kind for kind in read_kinds(protocol) if kind not in served],
        "liveness scenarios that no seed ran": [],  # before those that more seeds would not run either
    }
    for reason, name in (
        *_several_keys(spec, fixed, verdicts),
        *_scenarios(spec, fixed, verdicts),
        *_invariants(protocol, verdicts),
    ):
        gaps.setdefault(reason, []).append(name)
    gaps["options that are not drawn"] = options
    return {reason: names for reason, names in gaps.items() if names}


def _several_keys(spec: str, fixed: Fixed, verdicts: Sequence[Verdict]) -> Iterator[tuple[str, str]]:
    """Yield the reason, if no scenario had commands with several keys."""
    protocol = find_protocol(spec)
    seeds = (each.seed for each in verdicts if most_keys(protocol, each.seed, fixed.keys_per_command) > 1)
    if any(draw(spec, seed, fixed).workload.key_count > 1 for seed in seeds):
        return
    if fixed.keys_per_command == 1 or keys_allowed(2, fixed.options) == 1:
        reason = "the flags rule out"
    elif protocol.host_spec:
        reason = "a host cannot take"
    elif not knows_all_keys(protocol):
        reason = "need --keys-per-command or knows_all_keys = True"
    else:
        reason = "no scenario drew"
    yield f"commands that {reason}", "several keys"


def _scenarios(spec: str, fixed: Fixed, verdicts: Sequence[Verdict]) -> Iterator[tuple[str, str]]:
    """Yield the reason and the kind of each liveness scenario that did not run."""
    ran = {verdict.liveness_scenario for verdict in verdicts}
    for kind in ALL_KINDS:
        if kind not in ran:
            yield f"liveness scenarios that {_why_not_run(kind, spec, fixed)}", kind


def _why_not_run(kind: str, spec: str, fixed: Fixed) -> str:
    if lacking := missing(SCENARIO_NEEDS[kind], find_protocol(spec)):
        return f"cannot apply without {lacking}"
    if _can_be_drawn(kind, spec, fixed):
        return "no seed ran"
    if fixed.options and _can_be_drawn(kind, spec, Fixed(fixed.replicas)):
        return "--set rules out"
    return "cannot apply without a cluster that tolerates a crash"


def _can_be_drawn(kind: str, spec: str, fixed: Fixed) -> bool:
    return any(draw_kind(kind, spec, seed, fixed) for seed in _PROBED_SEEDS)


def _invariants(protocol: type[Replica], verdicts: Sequence[Verdict]) -> Iterator[tuple[str, str]]:
    """Yield the reason and the name of each invariant that no schedule evaluated."""
    has_schedules = any(verdict.schedules for verdict in verdicts)
    evaluated = frozenset().union(*(verdict.invariants for verdict in verdicts))
    for name, subject in _SUBJECTS.items():
        if name in evaluated or name in protocol.exempt_from:
            continue
        if lacking := missing(INVARIANT_NEEDS.get(name, ()), protocol):
            yield f"invariants that cannot apply without {lacking}", name
        elif name == "restarted leaders" and "elections" in protocol.exempt_from:
            yield "invariants that the exemption from elections includes", name
        elif has_schedules:
            yield f"invariants that found no {subject}", name
        else:
            yield "invariants, because no schedule ran", name
