"""What the plan's page says about each listed deployment. The page shows the view of the selected one."""

from typing import NamedTuple

from msgspec.structs import replace

from consensus_bench.planner.report.answer import (
    advice_blocks,
    advice_line,
    alternative_blocks,
    downtime_sentence,
    places_of,
)
from consensus_bench.planner.report.names import preferred_leaders
from consensus_bench.planner.report.notes import plan_notes
from consensus_bench.planner.report.system import settings_notes, shown_settings, shown_system, system_sections
from consensus_bench.planner.report.text import details, latency_section
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import Deployment
from consensus_bench.planner.systems.settings import SystemSettings
from consensus_bench.report.document.blocks import (
    Block,
    Figure,
    Fold,
    Part,
    Text,
    method,
    paragraphs,
    tables_in,
    texts_in,
    with_content,
)


class View(NamedTuple):
    """The parts of the page that depend on the deployment, whose cities are ``places``."""

    places: str
    answer: list[Block]
    system: SystemSettings | None
    """The settings that stand beside the map, above ``remarks``."""
    remarks: list[str]
    sections: list[Part]
    collapsed: list[Part]
    settings: list[SystemSettings]
    leaders: str


def advised_view(plan: Plan) -> View:
    """The view with which the page opens. Only it has simulations."""
    return _view(plan, advice_blocks(plan), system_sections(plan), details(plan))


def alternative_view(plan: Plan, deployment: Deployment) -> View:
    """The view of another listed deployment, with its own settings."""
    own = plan.with_only(deployment)
    return _view(own, alternative_blocks(plan, deployment), system_sections(own), details(own))


def notebook_blocks(plan: Plan) -> list[Block]:
    """The advice, its notes, the ranking and the map, above a fold for each other table."""
    advice = advice_line(plan, plan.advised)
    system = shown_system(plan)
    if system:
        advice += f" For {system.system}, in the {system.where}:"
    notes = plan_notes(plan)
    ranking = latency_section(plan)
    parts = [*system_sections(plan), *details(plan)]
    return [
        *(note for note in notes if note.kind == "warning"),
        Text(advice, "lead"),
        *paragraphs(system.lines if system else (), "command"),
        *_client_blocks(system),
        *(replace(table, caption=ranking.title) for table in tables_in([ranking])),
        Figure("map"),
        *(note for note in notes if note.kind != "warning"),
        *(Fold(part.title, tables_in([part])) for part in parts),
        method(text for text in texts_in([ranking, *parts]) if text not in notes),
    ]


def _client_blocks(system: SystemSettings | None) -> list[Block]:
    if system is None or system.client is None:
        return []
    return [Text(f"And in the {system.client.where}:", "lead"), *paragraphs(system.client.lines, "command")]


def _pruned(parts: list[Part]) -> list[Part]:
    return [replace(part, blocks=with_content(part.blocks)) for part in parts]


def _view(plan: Plan, answer: list[Block], main: list[Part], others: list[Part]) -> View:
    system = shown_system(plan)
    downtime = [downtime_sentence(system)] if system and system.downtime else []
    return View(
        places=places_of(plan, plan.advised),
        answer=answer,
        system=system,
        remarks=[*downtime, *settings_notes(plan)],
        sections=_pruned([*main, *(each for each in others if each.key == "limits")]),
        collapsed=_pruned([each for each in others if each.key != "limits"]),
        settings=shown_settings(plan),
        leaders=preferred_leaders(plan.topology, plan.led) if plan.led else "",
    )
