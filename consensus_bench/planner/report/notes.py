"""The one list of a plan's warnings, conditions and caveats.

The terminal and the page show each note beside its numbers. A notebook and the JSON get them from here.
"""

from collections.abc import Iterator
from typing import Final

from consensus_bench.inputs.latency.loading import known_locations, named_region
from consensus_bench.planner.report.answer import ranking_notes
from consensus_bench.planner.report.system import settings_notes, system_sections
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import region_of
from consensus_bench.report.document.blocks import (
    Part,
    Text,
)
from consensus_bench.report.notes import Note, as_notes, input_note, notes_among

MAX_LISTED_SITES: Final = 10


def plan_notes(plan: Plan) -> list[Note]:
    """Return each note once, in the terminal's order."""
    in_sections = [line for part in system_sections(plan) for line in _sentences(part)]
    found = [
        *map(input_note, plan.input_warnings),
        *search_warnings(plan),
        *ranking_notes(plan),
        *settings_notes(plan),
        *notes_among(in_sections),
    ]
    return [*dict.fromkeys(found)]


def _sentences(part: Part) -> Iterator[str]:
    """A part's lead introduces its commands, so they belong to its advice."""
    texts = [block for block in part.blocks if isinstance(block, Text) and block.text]
    commands = [each.text for each in texts if each.style == "command"]
    for each in texts:
        if each.style == "lead" and isinstance(note := each.text, Note):
            yield Note(note.fact, "\n".join([note.advice, *commands]), note.kind)
        else:
            yield each.text


def search_warnings(plan: Plan) -> list[Note]:
    """Return the warnings that precede the advice, because they put all of it in doubt."""
    warnings = []
    if plan.violations:
        warnings.append(f"VIOLATED in the simulations: {', '.join(plan.violations)}.")
    if skipped := plan.unmeasured:
        listed = ", ".join(skipped[:MAX_LISTED_SITES])
        more = f" and {len(skipped) - MAX_LISTED_SITES:,} more" if len(skipped) > MAX_LISTED_SITES else ""
        warnings.append(f"Not considered for replicas because RTTs are missing: {listed}{more}.")
    if plan.survive == "region" and (unknown := _voters_without_region(plan)):
        warnings.append(
            f"No region is known for {', '.join(unknown)}, so each counts as a region of its own. "
            "If sites fail together, name them as zones in the table, such as east1a and east1b."
        )
    return as_notes(warnings)


def _voters_without_region(plan: Plan) -> list[str]:
    """List the advised voters that are no cloud region or zone, and have no location of their own."""
    sites = dict.fromkeys(region_of(plan.topology, site) for site in plan.advised.voters)
    places = [plan.topology.place(site) for site in sites]
    unplaced = [site for site, place in zip(sites, places, strict=True) if place is None or places.count(place) > 1]
    return [site for site in unplaced if named_region(site) == site and site not in known_locations()]
