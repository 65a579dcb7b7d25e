"""Says how real implementations differ, where a verdict favours the model (docs/internals/validation.md)."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import split_entry
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.notes import Note
from consensus_bench.report.ranking import Verdict
from consensus_bench.simulation.faults.targets import parse_selector

EPAXOS_CAVEATS: Final = {
    "Real EPaxos code can be slower.": "was slower",
    "Real EPaxos code can have less throughput than a leader if clients share a hot key.": (
        "sometimes had less throughput than a leader on a hot key"
    ),
    "In some implementations of EPaxos, a crash can stop whole sites for 10 s or for good.": (
        "could stop sites for good after a crash"
    ),
}
"""The caveat on each metric, and what real code did, for the sentence in which a scorecard joins them."""
LATENCY_CAVEAT, _ORDER_CAVEAT, FAILOVER_CAVEAT = EPAXOS_CAVEATS
_STALLING_WRITES: Final = 15
"""The writes to one key per quorum round trip from which the published order stalls: 140/s at the default sites."""
_MOSTLY_FAST: Final = 0.99
"""With this share on the fast path, the slow one does not reach the p99."""
_REGION_MS: Final = 3
"""A quorum that is this near is within one region, where no such limit was found."""


def joint_caveat(caveats: Collection[str]) -> str:
    """Join those of ``caveats`` that are about real EPaxos code into one text, or return "" if there are none."""
    shortfalls = [EPAXOS_CAVEATS[each] for each in caveats if each in EPAXOS_CAVEATS]
    is_best_case = LATENCY_CAVEAT in caveats or _ORDER_CAVEAT in caveats
    opening = "EPaxos is a best case here. Real code" if is_best_case else "Real EPaxos code"
    if len(shortfalls) > 1:
        shortfalls[-1] = f"and {shortfalls[-1]}"
    return f"{opening} {', '.join(shortfalls)}." if shortfalls else ""


def best_cases(manifest: Manifest, protocols: Iterable[str]) -> list[str]:
    """Select the simulated protocols that execute commands sooner than the code of EPaxos' authors does."""
    names = []
    for name in () if manifest.live else protocols:
        options = manifest.options_of(name)
        if options.get("execution_order") == "pairwise" and options.get("waits_for") != "rows":
            names.append(name)
    return names


def is_best_case_of_epaxos(manifest: Manifest, protocol: str) -> bool:
    """Whether ``protocol`` is a simulated EPaxos with this project's order of execution."""
    return bool(best_cases(manifest, [protocol])) and _is_epaxos(manifest, protocol)


def latency_caveats(manifest: Manifest, winners: Iterable[str]) -> tuple[str, ...]:
    """Say that real code can be slower if the best case of EPaxos is among the ``winners``."""
    if not any(_is_epaxos(manifest, name) for name in best_cases(manifest, winners)):
        return ()
    return (LATENCY_CAVEAT,)


def variant_caveats(manifest: Manifest, found: Verdict, fast_shares: Mapping[str, float]) -> Iterator[Note]:
    """Say if EPaxos* loses on a slow path that the original protocol, which then needs only one vote, does not have."""
    voters = len(manifest.sites) - len(manifest.sites_with("learners"))
    if voters != 3 or found.kind not in ("win", "trade-off") or manifest.scenario.faults:
        return
    for name, share in fast_shares.items():
        is_star = is_best_case_of_epaxos(manifest, name) and manifest.options_of(name)["rules"] == "star"
        if is_star and share < _MOSTLY_FAST and name not in found.winners:
            fact = "With three replicas, the EPaxos of 2013 has no slow path, and may win."
            yield Note(fact, f"try --set {name}.rules=sosp13.")


def estimate_caveats(run: ComparisonFolder, stated: Iterable[str] = ()) -> Iterator[str]:
    """Say which of a comparison's estimated maxima the published measurements do not confirm, unless ``stated``."""
    manifest = run.recorded
    has_epaxos = any(_is_epaxos(manifest, name) for name in manifest.protocols)
    if has_epaxos and _has_conflicts(manifest) and _ORDER_CAVEAT not in stated:
        yield "Conflicts can cost a real EPaxos more than ours."
    if "forwarded" in {*run.capacity.get("variant", ())}:
        yield "Followers that batch are not validated."


def order_caveats(hot_writes_per_s: float, round_ms: float) -> tuple[str, ...]:
    """Say if a key with this load needs this project's order, given the round trip to a quorum."""
    if round_ms > _REGION_MS and hot_writes_per_s * round_ms / 1000 > _STALLING_WRITES:
        return (_ORDER_CAVEAT,)
    return ()


def failover_caveats(
    manifest: Manifest, medians_ms: Mapping[str, float], stalls_ms: Mapping[Any, float] = {}
) -> tuple[str, ...]:
    """Say what a stalled key does to real code if EPaxos has no downtime, unless its ``stalls_ms`` show no such key."""
    serving = [name for name, ms in medians_ms.items() if not ms and stalls_ms.get(name) != 0]
    if manifest.live or not _has_conflicts(manifest) or not any(_is_epaxos(manifest, name) for name in serving):
        return ()
    return (FAILOVER_CAVEAT,)


def imdea_caveats(manifest: Manifest, medians_ms: Mapping[str, float]) -> tuple[str, ...]:
    """Say how long its real code takes if ``epaxos-imdea`` has a downtime. The preset has the timeouts of EPaxos."""
    entries = map(split_entry, manifest.scenario.protocols)
    presets = [label or spec for label, spec in entries if spec == "epaxos-imdea"]
    if not any(medians_ms.get(name) for name in presets):
        return ()
    return ("IMDEA's real code takes about 10 s to recover from a crash, and can then stop again.",)


def leader_disk_caveats(
    manifest: Manifest, unbeaten: Iterable[str], faults: Iterable[Mapping[str, Any]]
) -> tuple[str, ...]:
    """Say if an ``unbeaten`` protocol responds without its leader's disk, which a fault slows or stalls."""
    on_disks = [fault for fault in faults if fault.get("kind") in ("slow-fsync", "stalling-disk")]
    targets = [parse_selector(fault["target"]) for fault in on_disks]
    for name in unbeaten:
        is_hit = any(each.role == "leader" or each.sites == (manifest.leaders.get(name),) for each in targets)
        skips_disk = option_value(manifest.options_of(name), "respond_on_quorum", False)
        if is_hit and skips_disk and name not in manifest.leaderless:
            return ("Responding without the leader's disk is a best case: etcd and hashicorp/raft wait for it.",)
    return ()


def _has_conflicts(manifest: Manifest) -> bool:
    workload = manifest.workload
    return workload.reads < 1 and (workload.conflict > 0 or workload.keys != "conflict")


def _is_epaxos(manifest: Manifest, protocol: str) -> bool:
    """A label can be any name, but only EPaxos has both of these options."""
    return {"execution_order", "rules"} <= manifest.options_of(protocol).keys()
