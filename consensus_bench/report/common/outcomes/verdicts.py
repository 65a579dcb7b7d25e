"""What all reports share to say which protocols are not ranked or do not recover."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.treatment import counts_as_injected
from consensus_bench.report.formatting import display_name
from consensus_bench.report.frames import Frame
from consensus_bench.simulation.faults.effects import TOOK_EFFECT

MISSED: Final = "a fault missed"


def injected_rows(faults: Frame, load_s: float = 0) -> Frame:
    """Select the rows of ``faults.csv`` that count as injected. Those without an outcome all do."""
    rows = zip(faults["outcome"].astype(object).fillna(TOOK_EFFECT), faults["end_ms"] < 1000 * load_s, strict=True)
    return faults.loc[[counts_as_injected(*row) for row in rows]]


def not_ranked(protocols: Sequence[str], reason: str, where: str = "") -> list[str]:
    """Return a sentence on ``protocols``, if there are any. They are the object of ``reason``."""
    if not protocols:
        return []
    verb, pronoun = ("is", "it") if len(protocols) == 1 else ("are", "them")
    return [f"{joined(map(display_name, protocols))} {verb} not ranked{where}: {reason} {pronoun}."]


def is_left_to_chance(manifest: Manifest, protocols: Iterable[str]) -> bool:
    """Whether each seed draws its own faults, or the leader of one of ``protocols``."""
    settings = manifest.settings
    has_nemesis = any(key.partition(".")[0] == "nemesis" and value is not None for key, value in settings.items())
    has_leader = any(name not in manifest.leaderless for name in protocols)
    return has_nemesis or (settings.get("leader") == "none" and has_leader)


def has_steady_rate(manifest: Manifest | None) -> bool:
    """Whether the runs have an open loop, and nothing disturbs them."""
    if manifest is None or not manifest.workload.rate:
        return False
    return not any(manifest.settings.get(key) for key in ("faults", "processes")) and "nemesis" not in manifest.settings


def sets_own_load(manifest: Manifest | None) -> bool:
    """Whether the run is known to be a closed loop without listed faults or processes."""
    if manifest is None or manifest.workload.rate or manifest.workload.keys == "trace":
        return False
    return not (manifest.scenario.faults or manifest.scenario.processes)


def notable_tolerance(manifest: Manifest) -> dict[str, int]:
    """Return the failures that each protocol tolerates, or nothing if all tolerate a minority of the same voters."""
    minority = (len(manifest.sites) - len(manifest.sites_with("learners")) - 1) // 2
    return {} if {*manifest.tolerates.values()} <= {minority} else manifest.tolerates


def weaker(tolerates: Mapping[str, int]) -> list[str]:
    """Return the protocols that tolerate fewer failures than another one."""
    return [protocol for protocol, failures in tolerates.items() if failures < max(tolerates.values())]


def not_recovering(causes: Mapping[str, str], where: str = "") -> list[str]:
    """Return a sentence for each distinct one of ``causes``, which are by protocol."""
    sentences = []
    for cause in dict.fromkeys(causes.values()):
        names = [display_name(protocol) for protocol in causes if causes[protocol] == cause]
        sentences.append(f"{joined(names)} {'does' if len(names) == 1 else 'do'} not recover{where}: {cause}.")
    return sentences
