"""Removes the margin of a pivot table, whose row and column look like those of a site."""

from consensus_bench.inputs.latency.layouts import MARGIN, Layout
from consensus_bench.inputs.tabular.numbers import is_missing
from consensus_bench.topology.matrix import format_sites


def without_margins(layout: Layout) -> Layout:
    """Drop the entries of names such as "All". A name with an empty or zero diagonal is a site after all."""
    names = {end for entry in layout.entries for end in (entry.source, entry.destination)}
    margins = set(filter(MARGIN.fullmatch, names))
    diagonal = (entry for entry in layout.entries if entry.source == entry.destination)
    margins -= {entry.source for entry in diagonal if is_missing(entry.cells[0].strip("0.,"))}
    if not margins:
        return layout

    entries = [entry for entry in layout.entries if margins.isdisjoint((entry.source, entry.destination))]
    description = f"{layout.description}; ignored the margin {format_sites(sorted(margins))}"
    return layout._replace(entries=entries, description=description)
