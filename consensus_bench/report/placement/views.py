"""What the plan's page says about each listed deployment. The page shows the view of the selected one."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from consensus_bench.folder.plan.results import Plan
from consensus_bench.folder.plan.system_settings import SystemSettings
from consensus_bench.report.common.pages.page import Section
from consensus_bench.report.placement.answer import (
    alternative_section,
    answer_section,
    downtime_sentence,
    places_of,
)
from consensus_bench.report.placement.names import preferred_leaders
from consensus_bench.report.placement.system import settings_notes, shown_settings, shown_system, system_sections
from consensus_bench.report.placement.text import details
from consensus_bench.topology.placement import Deployment


class View(NamedTuple):
    """The parts of the page that depend on the deployment, whose cities are ``places``."""

    places: str
    answer: Section
    system: SystemSettings | None
    """The settings that stand beside the map, above ``remarks``."""
    remarks: list[str]
    sections: list[Section]
    collapsed: list[Section]
    settings: list[SystemSettings]
    leaders: str


def advised_view(plan: Plan) -> View:
    """The view with which the page opens. Only it has the full simulations."""
    return _view(plan, answer_section(plan), system_sections(plan), details(plan))


def alternative_view(plan: Plan, deployment: Deployment) -> View:
    """The view of another listed deployment, with its own settings and its own rough simulation."""
    own = plan.with_only(deployment)
    others = details(own)
    downtime = [replace(each, title="Downtime") for each in others if each.key == "downtime"]
    others = [each for each in others if each.key != "downtime"]
    return _view(own, alternative_section(plan, deployment), [*downtime, *system_sections(own)], others)


def _view(plan: Plan, answer: Section, main: list[Section], others: list[Section]) -> View:
    system = shown_system(plan)
    downtime = [downtime_sentence(system)] if system and system.downtime else []
    return View(
        places=places_of(plan, plan.advised),
        answer=answer,
        system=system,
        remarks=[*downtime, *settings_notes(plan)],
        sections=[*main, *(each for each in others if each.key == "limits")],
        collapsed=[each for each in others if each.key != "limits"],
        settings=shown_settings(plan),
        leaders=preferred_leaders(plan.topology, plan.led) if plan.led else "",
    )
