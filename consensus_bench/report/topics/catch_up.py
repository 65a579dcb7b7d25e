"""The row on the time to catch up. It is never ranked."""

import math
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.failover import CATCH_UP, TRIAL_COLUMNS
from consensus_bench.report.model import Row
from consensus_bench.report.topics.fault_trials import FaultTrials, by_protocol
from consensus_bench.report.topics.outage_times import MAIN, times_row

NOTABLE_MS: Final = 1000


def catch_up_row(trials: FaultTrials, statistics: Sequence[str] = ("p50", "max")) -> Row:
    """Give quantiles of the time. One that a trial's end may have shortened is a lower bound."""
    whole = trials.whole
    row = times_row(
        whole,
        trials.manifest,
        CATCH_UP,
        condition=MAIN,
        label=TRIAL_COLUMNS[CATCH_UP].label,
        statistics=statistics,
        is_ranked=False,
    )
    cells = {}
    for name, own in by_protocol(whole.dropna(subset=CATCH_UP), trials.manifest).items():
        cut_short_ms = own.loc[own["caught_up"].eq(0), CATCH_UP].min()
        cells[name] = tuple(
            replace(each, is_least=bool(cut_short_ms <= each.value < math.inf)) for each in row.cells[name]
        )
    measures = (replace(each, noun=f"{each.name} time to catch up", words={math.inf: "never"}) for each in row.measures)
    return replace(row, measures=tuple(measures), cells=cells)


def is_notable(trials: FaultTrials) -> bool:
    """Whether a replica took long in some trial, or did not catch up. Otherwise a first screen omits the time."""
    return bool((trials.whole[CATCH_UP].ge(NOTABLE_MS) | trials.whole["caught_up"].eq(0)).any())
