"""Refuses, or warns of, the faults that a protocol does not support."""

from collections.abc import Iterator, Sequence

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.contract.overrides import PREFIX
from consensus_bench.contract.text import joined
from consensus_bench.inputs.notices import Doubt
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.state_size import is_large
from consensus_bench.simulation.faults.kinds import KINDS, ChangeMembers, Crash, DiskFault, Fault
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.replicas import ADMIN_MESSAGES


def check_disk_faults(scenario: Scenario, label: str, protocol: type[Replica]) -> None:
    """Raise ``ConfigError`` if ``protocol`` runs in a host and ``scenario`` damages a disk, or if a fault leaves a
    replica without a large state that the protocol cannot copy."""
    for name, fault in possible_faults(scenario).items():
        if protocol.host_spec and _damages_disk(fault):
            raise ConfigError(f"fault '{name}': {label} runs in a host, which cannot restart from a damaged disk")
        if is_large(scenario.state_size) and not protocol.copies_state and _needs_copy(fault, protocol):
            raise ConfigError(f"fault '{name}': {label} cannot copy the state to an empty replica; use --state-size 0")


def _needs_copy(fault: Fault, protocol: type[Replica]) -> bool:
    """Whether ``fault`` leaves a replica empty that ``protocol`` would bring back."""
    adds_members = isinstance(fault, ChangeMembers) and ADMIN_MESSAGES[ChangeMembers] in protocol.messages
    return adds_members or (_loses_disk(fault) and protocol.repairs_disks)


def check_disk_repair(scenario: Scenario, entries: Sequence[ProtocolEntry]) -> None:
    """Refuse a lost disk for the shipped protocols without repair. Seeing one's own class fail there is a use."""
    shipped = [entry for entry in entries if entry.protocol.__module__.startswith(f"{PREFIX}protocols.")]
    labels = [entry.label for entry in shipped if not entry.protocol.repairs_disks]
    for name, fault in possible_faults(scenario).items():
        if labels and _loses_disk(fault):
            remedy = f"leave {'them' if labels[1:] else 'it'} out of --protocols"
            raise ConfigError(f"fault '{name}': {joined(labels)} cannot repair a lost disk; {remedy}")


def check_admin_commands(faults: Sequence[Fault], entries: Sequence[ProtocolEntry]) -> None:
    """Reject a leadership transfer or membership change in ``faults`` if none of the protocols supports it."""
    for fault in faults:
        if len(labels := _ignoring(fault, entries)) == len(entries):
            raise ConfigError(f"fault '{fault_line(fault)}': {fault.kind} is not supported by {', '.join(labels)}")


def unsupported_faults(scenario: Scenario, entries: Sequence[ProtocolEntry]) -> Iterator[str]:
    """Yield a warning for each kind of fault that some protocols do not support. Disk damage is injected anyway."""
    faults = possible_faults(scenario).values()
    for fault in {fault.kind: fault for fault in faults}.values():
        if labels := _ignoring(fault, entries):
            warning = f"{fault.kind} is skipped for {', '.join(labels)}: it is not supported"
            yield Doubt(warning, f"The fault {warning}.")
    fragile = [entry.label for entry in entries if not entry.protocol.repairs_disks]
    if fragile and any(map(_damages_disk, faults)):
        yield f"a lost or damaged disk can violate safety in {', '.join(fragile)}: disk repair is not supported"


def possible_faults(scenario: Scenario) -> dict[str, Fault]:
    """Return the scheduled faults and one of each kind that the nemesis draws, by their names in messages."""
    scheduled = {fault_line(fault): fault for fault in (*scenario.faults, *getattr(scenario, "background", ()))}
    drawn = scenario.nemesis.kinds if scenario.nemesis else ()
    return scheduled | {kind: KINDS[kind]() for kind in drawn if kind in KINDS}


def _damages_disk(fault: Fault) -> bool:
    return isinstance(fault, DiskFault) or _loses_disk(fault)


def _loses_disk(fault: Fault) -> bool:
    return isinstance(fault, Crash) and fault.disk == "lose"


def _ignoring(fault: Fault, entries: Sequence[ProtocolEntry]) -> list[str]:
    message_type = ADMIN_MESSAGES.get(type(fault))
    return [entry.label for entry in entries if message_type and message_type not in entry.protocol.messages]
