"""The rows of maximum throughputs: the searches of ``throughput`` and of studies, and the estimates of ``compare``."""

import math
from collections.abc import Collection, Iterator, Mapping
from itertools import combinations
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.contention import IN_BURSTS, all_batches_conflict, hot_write_share
from consensus_bench.folder.throughput import CPU
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.migrations.unmeasured import has_batching_presets, tried_other_options
from consensus_bench.report.common.outcomes.caveats import saturated, with_local_reads
from consensus_bench.report.common.setup.presets import BATCHES_ALONE, batching_alone
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.model import Estimate, Measure, Row, Topic
from consensus_bench.report.ranking import gap, verdict
from consensus_bench.report.topics.maxima import NEVER_SATURATED, Maximum, configured, maxima
from consensus_bench.report.topics.pairs import decided_by
from consensus_bench.report.topics.throughput_limits import (
    lag_details,
    limit_details,
    limit_reasons,
    range_details,
    second_estimates,
)
from consensus_bench.report.topics.throughput_notes import (
    FOLLOWERS_BATCH,
    SECOND_ESTIMATE,
    fault_notes,
    limit_notes,
    order_notes,
    route_notes,
)
from consensus_bench.simulation.profiles import profile_names

type _Rivals = Mapping[str, Collection[str] | None]
"""The protocols that a doubt concerns, each with the ``rivals`` of its ``Doubt``."""


def three_digits(ops: float) -> str:
    """Format a rate to the resolution of a search, as in "21,400"."""
    return f"{float(f'{ops:.3g}'):,.9g}"


def short_count(count: float) -> str:
    """Format a count to two digits, as in "14k"."""
    count = float(f"{count:.2g}")
    return f"{count / 1000:,g}k" if count >= 1000 else f"{count:g}"


SEARCHED: Final = Measure(
    key="max_throughput_ops", name="maximum", number=three_digits, unit="ops/s", better="higher", error=0.05, alike=0.05
)
UNDER_TARGET: Final = replace(SEARCHED, words={0: "target not met", math.inf: "unbounded"})
ESTIMATED: Final = replace(SEARCHED, number=short_count, error=0.15, alike=0.13)
"""For its error, see docs/guide/throughput.md#accuracy. Values are alike unless one exceeds the other by that much."""
PEAK: Final = replace(ESTIMATED, key="peak_ops", name="peak", noun="peak throughput", error=0.1, alike=0.1)
PRAISE: Final = ("sustains the most", "sustain the most")

OPTIONS: Final = {
    "configured": ("as configured", "as configured"),
    "unbatched": ("without batching", "without batching"),
    "thrifty": ("unbatched, thrifty quorums", "with thrifty quorums and no batching"),
    "batched": ("batching, but not by followers", "if followers do not batch"),
    "forwarded": ("followers batch too", "if followers batch too"),
    "tuned": ("followers batch too, thrifty quorums", "with thrifty quorums, if followers batch too"),
    "best": ("best options, such as thrifty quorums", "with the best options"),
}
"""The label and the phrase of each set of options. All but the first and the last are variants of the search."""
_VARIANTS_WITH_ROWS: Final = ("batched", "unbatched", "thrifty", "forwarded")
_WITH_BATCHING: Final = ("batched", "forwarded")
_BATCHING_OPTIONS: Final = frozenset({"batch_size", "batch_ms"})


def searched_topic(searches: Frame, manifest: Manifest, *, hot_share: float | None = None) -> Topic:
    """Return the maxima that ``throughput`` found, or one combination of a study, with what limits each.

    ``hot_share`` is the share of the operations that write the hottest key, if the workload is a trace.
    """
    found = maxima(searches, manifest.protocols)
    stale = with_local_reads(manifest, manifest.protocols)
    if "local_reads" in searches:  # a study may vary them
        stale = [*searches.loc[searches["local_reads"] == 1, "protocol"]]

    batched = [name for name, each in found.items() if each.batches]
    rivals = [name for name in found if name not in batched]
    if "batch_size" not in searches and has_batching_presets(searches):  # a study stores no options
        batched = rivals
    cells = _with_doubts(_estimates(found), manifest, stale, (), batching_alone(manifest, batched, rivals))

    row = _row("configured", _own_options(found), SEARCHED, cells)
    if manifest.scenario.slo:
        row = _row("configured", ("within the target", "within the target"), UNDER_TARGET, cells)
    details = (*lag_details(found, SEARCHED), *range_details(row), *limit_details(found, manifest, SEARCHED))
    row = replace(row, details=details, reasons=limit_reasons(found))
    notes = (
        *limit_notes(found, row, manifest),
        *route_notes(found, manifest),
        *order_notes([row], searches, manifest, hot_share),
        *fault_notes(found, manifest),
    )
    return Topic(metric="throughput", praise=PRAISE, rows=(row,), notes=notes)


def estimated_topic(
    searches: Frame, manifest: Manifest, early: Collection[str] = (), *, hot_share: float | None = None
) -> Topic:
    """Return a comparison's estimates with its own options, with batching, and with any that change the winner.

    Batching decides as the measured systems do it, without the followers (docs/guide/throughput.md#estimates). The
    scenario's own options decide instead if the user chose how to batch, and against a protocol that cannot.
    The ``early`` protocols respond before a write is durable.
    """
    by_options = option_rows(searches, manifest, early, hot_share=hot_share)
    own = by_options.get("configured")
    batched = None if own and _sets_batching(manifest) else by_options.get("batched")
    all_batch = batched and batched.cells.keys() >= {*searches.dropna(subset=SEARCHED.key)["protocol"]}
    deciding = (batched if all_batch else own) or by_options["best"]
    rows = _worth_showing(by_options, deciding, batched)
    position = [row.condition for row in rows].index(deciding.condition)

    by_cpu_time = False
    for index, row in enumerate(rows):
        found = maxima(with_options(searches)[row.condition], manifest.protocols)
        second = second_estimates(found, ESTIMATED) if index in (position, len(rows) - 1) else []
        by_cpu_time |= bool(second)
        rows[index] = replace(row, details=(*lag_details(found, ESTIMATED), *second))
    found = maxima(with_options(searches)[deciding.condition], manifest.protocols)
    limits = (*range_details(deciding), *limit_details(found, manifest, ESTIMATED, is_brief=True))
    rows[position] = replace(deciding, details=(*rows[position].details, *limits), reasons=limit_reasons(found))

    notes = (
        *(FOLLOWERS_BATCH for row in rows if row.condition == "forwarded"),
        *limit_notes(found, deciding, manifest),
        *[SECOND_ESTIMATE] * by_cpu_time,
        *order_notes(rows, searches, manifest, hot_share),
    )
    is_fitted = manifest.profile.name not in profile_names()  # only a profile of the user's own can be
    topic = Topic(
        metric="throughput",
        heading="estimate" if is_fitted else "rough estimate",
        praise=PRAISE,
        rows=tuple(rows),
        deciding=(position,),
        notes=notes,
    )
    if batched and not all_batch:
        able = [row for row in rows if row.condition == batched.condition]
        topic = decided_by(topic, [*combinations(batched.cells, 2)], able)
    is_level = verdict(topic.deciding_rows).kind in ("tie", "uncertain")
    depends = is_level and any(verdict([row]).winners for row in rows)
    return replace(topic, data={"kind": "depends on options"} if depends else {})


def option_rows(
    searches: Frame, manifest: Manifest, early: Collection[str] = (), *, hot_share: float | None = None
) -> dict[str, Row]:
    """Return a comparison's estimates by their ``OPTIONS``. Only "configured" is there if no others were tried."""
    stale = with_local_reads(manifest, manifest.protocols)
    is_untuned = not tried_other_options(searches, manifest.settings)
    tried = with_options(searches)
    if len(tried["configured"]) == len(searches):
        tried = {"configured": searches}
    if hot_share is None:
        hot_share = hot_write_share(manifest) if manifest.leaderless and manifest.client_sites else 0.0

    rows = {}
    for options, own in tried.items():
        found = maxima(own, manifest.protocols)
        cells = _estimates(found) | _with_conflicting_batches(found, manifest, hot_share)
        if is_untuned:
            cells = _doubted(cells, dict.fromkeys(cells), "no other options were tried", high=math.inf)
        if options == "best":
            cells = _doubted(cells, _unable_to_batch(searches, manifest), "batching could not be tried", high=math.inf)

        batched = [name for name, each in found.items() if each.batches]
        alone = batching_alone(manifest, batched, [name for name in found if name not in batched])
        if found:
            cells = _with_doubts(cells, manifest, stale, early, alone)
            row = _row(options, _words(options, searches, manifest), ESTIMATED, cells)
            rows[options] = replace(row, where={"options": options})
    return rows


def peak_topic(levels: Frame, manifest: Manifest, early: Collection[str] = ()) -> Topic:
    """Return the highest throughput among the loads of ``--load-rates``. ``levels`` are the rows of ``load.csv``."""
    cells = {}
    for name, own in split_by(levels.dropna(subset="throughput_ops"), "protocol").items():
        by_seed = {int(str(seed)): float(ops) for seed, ops in own.groupby("seed")["throughput_ops"].max().items()}
        ops = max(by_seed.values())
        cells[name] = Estimate(ops, min(by_seed.values()), ops, by_seed)
        if not saturated(own).any():
            cells[name] = replace(cells[name], is_least=True).doubted(NEVER_SATURATED, high=math.inf)

    cells = {name: cells[name] for name in manifest.protocols if name in cells}
    cells = _with_doubts(cells, manifest, with_local_reads(manifest, manifest.protocols), early, {})
    row = _row("configured", ("of the given loads", ""), PEAK, cells)
    row = replace(row, where={"options": "configured"})
    return Topic(metric="throughput", heading="load sweep", praise=PRAISE, rows=(row,))


def _row(options: str, words: tuple[str, str], measure: Measure, cells: Mapping[str, Estimate]) -> Row:
    label, phrase = words
    estimates = {name: (each,) for name, each in cells.items()}
    return Row(condition=options, label=label, phrase=phrase, measures=(measure,), cells=estimates)


def _estimates(found: Mapping[str, Maximum]) -> dict[str, Estimate]:
    return {name: each.estimate for name, each in found.items()}


# Doubts


def _with_doubts(
    cells: Mapping[str, Estimate],
    manifest: Manifest,
    stale: Collection[str],
    early: Collection[str],
    batch_alone: _Rivals,
) -> dict[str, Estimate]:
    """Widen the ranges of protocols that do less than their rivals, or whose costs are modelled in another way."""
    cells = _doubted(cells, dict.fromkeys(early), "writes are answered before they are durable", low=0)
    cells = _doubted(cells, batch_alone, BATCHES_ALONE, low=0)
    for why, unlike in (("reads may be stale", stale), ("real code runs, not a model", manifest.code.hosts)):
        cells = _doubted(cells, dict.fromkeys(unlike, cells.keys() - unlike), why, low=0, high=math.inf)
    return cells


def _doubted(cells: Mapping[str, Estimate], rivals: _Rivals, why: str, **ends: float) -> dict[str, Estimate]:
    return {
        name: each.doubted(why, **ends, rivals=rivals[name]) if name in rivals else each for name, each in cells.items()
    }


def _with_conflicting_batches(
    found: Mapping[str, Maximum], manifest: Manifest, hot_share: float
) -> dict[str, Estimate]:
    """Widen the estimates of leaderless protocols whose batches all write the hottest key.

    Such batches depend on each other, and execute in bursts that delay the votes. A light load does not show that.
    """
    cells = {}
    for name, each in found.items():
        all_conflict = all_batches_conflict(hot_share, each.batch_size or 1)
        if name in manifest.leaderless and each.batches and each.resource == CPU and all_conflict:
            why = "all batches conflict, so the estimate may be too high"
            cells[name] = replace(each.estimate, is_rough=True).doubted(why, low=each.estimate.value / IN_BURSTS)
    return cells


def _unable_to_batch(searches: Frame, manifest: Manifest) -> dict[str, set[str]]:
    """Return the protocols that were never searched with batching, each with the rivals that were, unasked.

    To beat them by batching would say nothing about their design.
    """
    if "batch_size" not in searches:
        return {}
    able = {*searches.loc[searches["batch_size"] > 1, "protocol"]}
    tuned = able - {name for name, each in maxima(configured(searches), manifest.protocols).items() if each.batches}
    return dict.fromkeys({*searches["protocol"]} - able, tuned) if tuned else {}


# Options


def with_options(searches: Frame) -> dict[str, Frame]:
    """Return the searches with each set of options. A protocol without thrifty quorums has its plain search there."""
    variant = searches["variant"]
    by_variant = {name: searches[variant == name] for name in _VARIANTS_WITH_ROWS}
    has_thrifty = searches["protocol"].isin(searches.loc[variant.isin(["thrifty", "tuned"]), "protocol"])
    by_variant["thrifty"] = searches[(variant == "thrifty") | ((variant == "unbatched") & ~has_thrifty)]
    return {"configured": configured(searches), "best": searches, **by_variant}


def _sets_batching(manifest: Manifest) -> bool:
    """Whether the user set a batching option. A preset's own do not count."""
    return any(_BATCHING_OPTIONS & given.keys() for given in manifest.settings.get("options", {}).values())


def _words(options: str, searches: Frame, manifest: Manifest) -> tuple[str, str]:
    """Name the scenario's options by what they are. Beside a row without batching, the usual batching is just that."""
    own = _own_options(maxima(configured(searches), manifest.protocols))
    if options == "batched" and own == OPTIONS["unbatched"]:
        return "with batching", "with batching"
    return own if options == "configured" else OPTIONS[options]


def _own_options(found: Mapping[str, Maximum]) -> tuple[str, str]:
    return OPTIONS["unbatched" if {each.batch_size for each in found.values()} == {1} else "configured"]


def _worth_showing(rows: Mapping[str, Row], *needed: Row | None) -> list[Row]:
    """Select the scenario's own row and the ``needed`` ones, those that batching changes, and any with new winners."""
    shown = {row.condition: row for row in (rows.get("configured"), *needed) if row}
    for name in (*_WITH_BATCHING, "unbatched", "thrifty", "best"):
        row = rows.get(name)
        if row is None or not all(_differs(row, other) for other in shown.values()):
            continue
        known = {(), *(verdict([other]).winners for other in shown.values())}
        is_telling = name in _WITH_BATCHING or verdict([row]).winners not in known
        if is_telling and not _backfires(row, rows.get("unbatched", row)):
            shown[name] = row
    return [shown[name] for name in OPTIONS if name in shown]


def _differs(row: Row, other: Row) -> bool:
    """Whether the options change a maximum. If not, noise alone would decide on which side of a margin each lies."""
    return any(gap(*values) > ESTIMATED.least for values in _side_by_side(row, other))


def _backfires(row: Row, unbatched: Row) -> bool:
    """Whether the options lower some protocol's maximum. Nobody would run it that way."""
    return any((1 + ESTIMATED.error) * ops < plain_ops for ops, plain_ops in _side_by_side(row, unbatched))


def _side_by_side(row: Row, other: Row) -> Iterator[tuple[float, float]]:
    return ((cell[0].value, other.cells[name][0].value) for name, cell in row.cells.items() if name in other.cells)
