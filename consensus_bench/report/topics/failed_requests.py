"""The row on the requests that got no response in a trial. It is never ranked."""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.estimates import exact
from consensus_bench.report.formatting import mean_count
from consensus_bench.report.frames import Frame
from consensus_bench.report.model import Row
from consensus_bench.report.topics.fault_trials import by_protocol
from consensus_bench.report.topics.outage_times import COUNT, MAIN, times_row

FAILED_LABEL: Final = "failed requests"
MEDIAN_FAILED: Final = "failed_p50"
_FAILED: Final = "failed"


def has_failed_requests(trials: Frame) -> bool:
    """Whether any protocol has some. ``trials`` has a row per protocol and seed."""
    return _FAILED in trials and bool(trials[_FAILED].gt(0).any())


def failed_row(trials: Frame, manifest: Manifest, statistics: Sequence[str] = ("p50", "max")) -> Row:
    """Give quantiles of the number in one trial, with the mean as a detail. Protocols have unequally many trials."""
    row = times_row(trials, manifest, _FAILED, condition=MAIN, label=FAILED_LABEL, statistics=statistics)
    measures = (
        replace(COUNT, key=each.key.removesuffix("_ms"), name=each.name, noun=f"{each.name} number of {FAILED_LABEL}")
        for each in row.measures
    )
    cells = {
        name: tuple(replace(exact(each.value), by_seed=each.by_seed) for each in own) for name, own in row.cells.items()
    }

    own = by_protocol(trials.dropna(subset=_FAILED), manifest)
    mean = replace(COUNT, key=_FAILED, name="mean", noun=f"mean number of {FAILED_LABEL}", number=mean_count)
    means = {name: (exact(rows[_FAILED].mean()),) for name, rows in own.items()}
    detail = Row(condition="", label="mean per trial", measures=(mean,), cells=means)
    return replace(row, measures=tuple(measures), cells=cells, details=(detail,))
