"""The warnings on a run with real processes."""

from typing import Final

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.notes import Note, as_notes

MIN_TRIALS: Final = 20


def busy_warning(manifest: Manifest) -> str:
    """Return a warning if the host was overloaded during any run."""
    live = manifest.live
    runs = list(live.load.values()) if live else []
    busy = [run for run in runs if run.busy]
    if not busy:
        return ""
    lag = max(run.timer_lag_ms for run in busy)
    cpu = max(run.cpu_share for run in busy)
    fact = (
        f"the host was too busy in {len(busy)} of {len(runs)} runs (CPU up to {cpu:.0%}, p90 timer lag up to "
        f"{lag:.1f} ms), so measured times may be too high."
    )
    return Note(fact, "Stop other programs, or reduce --clients, --rate or --jobs")


def live_notes(manifest: Manifest) -> list[Note]:
    """Say what makes the measurements of a live run doubtful."""
    notes = [Note(f"Warning: {busy.fact}", f"{busy.advice}.") for busy in as_notes([busy_warning(manifest)])]
    if manifest.live and manifest.kind == "failover" and len(manifest.seeds) < MIN_TRIALS:
        fact = "Timeouts are random, so these trials are too few to compare medians."
        notes.append(Note(fact, f"use --runs {MIN_TRIALS} or more."))
    return notes
