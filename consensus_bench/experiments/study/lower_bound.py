"""Checks a run of a study against its lower bounds. Unlike a comparison, a study does not store them."""

from __future__ import annotations

from collections.abc import Iterable

from consensus_bench.folder.latency_tables import SUMMARY, Row
from consensus_bench.measure.metrics.plausibility import beats_bound, independent_samples, jitter_cv
from consensus_bench.scenario.bounds import WriteQuorum
from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.kinds import ChangeMembers
from consensus_bench.simulation.world_state import Settings


def below_bound_cell(settings: Settings, quorum: WriteQuorum, faults: Iterable[Injected], rows: Iterable[Row]) -> int:
    """Return 1 if some site's writes beat their lower bound, and otherwise 0. ``rows`` are those of ``summary.csv``.

    The bounds assume the first members and the matrix's delays, which a user process can shorten.
    """
    changed_members = any(
        fault.kind == ChangeMembers.__struct_config__.tag and fault.outcome == TOOK_EFFECT for fault in faults
    )
    if changed_members or settings.processes:
        return 0

    geography = settings.geography
    clients = {geography.places[client]: client for client in geography.clients}
    cv = jitter_cv(settings.jitter, geography)
    for cells in rows:
        row = dict(zip(SUMMARY, cells, strict=True))
        if row["metric"] != "execute" or row["site"] not in clients or row["write_p50_ms"] is None:
            continue
        floor_ms = quorum.floor_ms(geography, clients[row["site"]])
        samples = independent_samples(row["write_count"], settings.duration_s - settings.warmup_s)
        if beats_bound(row["write_p50_ms"], samples, floor_ms, cv, needs_majority=quorum.is_majority):
            return 1
    return 0
