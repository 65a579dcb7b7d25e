"""``diff``: find regressions between two finished runs."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from consensus_bench.experiments.config.flag_values import percent
from consensus_bench.experiments.runs.saved_settings import differences
from consensus_bench.report.diff import Change, compare_folders
from consensus_bench.report.readers import _verdict_notes

if TYPE_CHECKING:
    from pandas import DataFrame


class DiffResult(msgspec.Struct, frozen=True):
    """The result of ``diff``."""

    changes: list[Change]
    """The change in every metric that both runs have."""
    settings: dict[str, tuple[Any, Any]]
    """Each setting that differs, with its values before and after."""
    threshold: float
    """The tolerated regression, in percent."""
    redefined: list[str] = []
    """The metrics that are not compared, because the two runs define them differently."""
    warnings: list[str] = []
    """Why a protocol does not recover in one of the runs, and which faults missed it."""

    @property
    def regressions(self) -> list[Change]:
        """The significant changes for the worse that exceed the threshold."""
        return [change for change in self.changes if change.is_worse(self.threshold / 100)]

    @property
    def ok(self) -> bool:
        """Whether there is no regression."""
        return not self.regressions

    @property
    def results(self) -> DataFrame:
        """A row per protocol and metric. ``ratio`` is ``after / before``."""
        from pandas import DataFrame

        return DataFrame(
            {**each.where, "measure": each.measure, "before": each.before, "after": each.after}
            | {"ratio": each.ratio.mean, "changed": each.significant, "worse": each.is_worse(self.threshold / 100)}
            for each in self.changes
        )

    def __str__(self) -> str:
        return (
            f"metrics: {len(self.changes)} compared, {sum(each.significant for each in self.changes)} changed, "
            f"{len(self.regressions)} worse by more than {self.threshold:g} %"
        )

    def _repr_html_(self) -> str:
        return f"<p>{self}</p>{self.results.query('changed').to_html(index=False)}"


def diff(before: str | Path, after: str | Path, *, threshold: float | str = 1) -> DiffResult:
    """Compare two run folders seed by seed. A regression is significant, and larger than ``threshold`` percent.

    >>> small = dict(protocols=["raft"], runs=1, clients=1, duration=2, no_sweeps=True)
    >>> before = consensus_bench.compare(**small)
    >>> after = consensus_bench.compare(**small, profile={"fsync_ms": 10})
    >>> result = consensus_bench.diff(before.folder, after.folder)
    >>> result.ok, list(result.settings)
    (False, ['profile.fsync_ms'])
    """
    tolerated = percent("--threshold", str(threshold))
    found, redefined = compare_folders(Path(before), Path(after))
    old, new = _verdict_notes(Path(before)), _verdict_notes(Path(after))
    warnings = [f"{'both' if note in new else 'before'}: {note}" for note in old]
    warnings += [f"after: {note}" for note in new if note not in old]
    return DiffResult(found, differences(Path(before), Path(after)), tolerated, redefined, warnings)
