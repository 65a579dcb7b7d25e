"""The failures that each protocol tolerates, if that is not a minority of the replicas under all of them."""

from collections.abc import Sequence

from msgspec.structs import replace

from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.outcomes.verdicts import notable_tolerance, weaker
from consensus_bench.report.estimates import exact
from consensus_bench.report.formatting import display_name
from consensus_bench.report.model import Measure, Row, Topic
from consensus_bench.report.notes import condition


def with_tolerance(topics: Sequence[Topic], manifest: Manifest) -> list[Topic]:
    """End the first topic with these numbers, and say below each which protocols tolerate fewer than a rival."""
    counts = notable_tolerance(manifest)
    if not (counts and topics):
        return [*topics]

    row = Row(
        condition="tolerance",
        label="tolerated failures",
        measures=(Measure(key="tolerated_failures", name="", number="{:.0f}".format),),
        cells={name: (exact(count),) for name, count in counts.items() if name in manifest.protocols},
    )
    names = [display_name(name) for name in weaker(counts)]
    notes = [condition(f"{joined(names)} {'tolerate' if names[1:] else 'tolerates'} fewer failures.")] if names else []
    first, *others = (replace(topic, notes=(*notes, *topic.notes)) for topic in topics)
    return [replace(first, rows=(*first.rows, row)), *others]
