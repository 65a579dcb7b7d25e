"""Says which replicas were members, in a run whose membership changed."""

from consensus_bench.contract.options import option_value
from consensus_bench.contract.quorums import replicas_in
from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.places import Places
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.formatting import display_name
from consensus_bench.report.frames import Frame, records
from consensus_bench.simulation.faults.effects import TOOK_EFFECT
from consensus_bench.simulation.faults.kinds import ChangeMembers
from consensus_bench.simulation.faults.parsing import parse_fault

CHANGE_MEMBERS = str(ChangeMembers.__struct_config__.tag)


def membership_changes(run: ComparisonFolder) -> Frame:
    """Return the rows of ``faults.csv`` for the membership changes that took effect, in the order of time."""
    faults = run.faults
    if not len(faults):
        return faults
    return faults[faults["kind"].eq(CHANGE_MEMBERS) & faults["outcome"].eq(TOOK_EFFECT)].sort_values("start_ms")


def member_lines(run: ComparisonFolder) -> list[str]:
    """List the successive memberships of the protocols whose membership changed."""
    changes = membership_changes(run)
    city = Places(run.recorded).city
    by_history: dict[str, list[str]] = {}
    for protocol in run.protocols:
        lines = dict.fromkeys(row["fault"] for row in records(changes) if row["protocol"] == protocol)
        faults = (parse_fault(line) for line in lines if isinstance(line, str))
        if later := [fault.sites() for fault in faults if isinstance(fault, ChangeMembers)]:
            stages = [joined(map(city, sites)) for sites in (_first_members(run.recorded, protocol), *later)]
            by_history.setdefault(", then ".join(stages), []).append(display_name(protocol))
    return [f"Members of {joined(names)}: {history}." for history, names in by_history.items()]


def _first_members(manifest: Manifest, protocol: str) -> list[str]:
    options = manifest.options_of(protocol)
    sites = manifest.sites[: option_value(options, "first_members", 0) or None]
    return [site for number, site in enumerate(sites) if number not in replicas_in(options, "learners")]
