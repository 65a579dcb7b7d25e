"""Reads the folder that ``plan`` wrote."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.notices import with_facts
from consensus_bench.measure.limits import LimitVerdict
from consensus_bench.migrations.plans import migrate_plan
from consensus_bench.planner.report.estimates import BESIDE, plan_topic
from consensus_bench.report.common.drawing.style import figure_inches, new_figure
from consensus_bench.report.common.drawing.whole_figures import WholeFigure
from consensus_bench.report.common.pages.folder import Folder
from consensus_bench.report.document.blocks import (
    Block,
    Table,
    Text,
)
from consensus_bench.report.formatting import MISSING, display_name, number
from consensus_bench.report.model import Topic
from consensus_bench.report.notes import Note, input_note
from consensus_bench.scenario.resolve import topology_of
from consensus_bench.scenario.scenario_file import load_scenario

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame


class _Row(msgspec.Struct):
    protocol: str
    replicas: list[str]
    leader: str | None
    mean_ms: float
    worst_ms: float
    per_site_ms: dict[str, float]
    witnesses: list[str]
    learners: list[str]
    limits: list[LimitVerdict] = []
    """Only the advised row has them."""


class _SavedNote(msgspec.Struct):
    fact: str
    advice: str
    kind: Literal["condition", "caveat"]


class _PlanFile(msgspec.Struct):
    """The parts of ``plan.json`` that are read back. Only ``limits`` has the same meaning as in a manifest."""

    plans: list[dict[str, Any]]
    advised: _Row
    limits: list[LimitVerdict]
    notes: list[_SavedNote]
    warnings: list[str] = []
    warning_facts: dict[str, str] = {}


class PlanFolder(Folder):
    """A finished plan. ``manifest`` holds the data that ``plan --json`` prints."""

    def __init__(self, folder: Path) -> None:
        try:
            super().__init__(folder, migrate_plan(json.loads((folder / "plan.json").read_bytes())))
            self._saved = msgspec.convert(self.manifest, _PlanFile)
            beside = [self.manifest[key] for key in BESIDE if self.manifest[key]]
            self._rows = msgspec.convert([*self._saved.plans, *beside], list[_Row])
            self._advised = self._saved.advised
        except (
            OSError,
            AttributeError,
            LookupError,
            TypeError,
            ValueError,
            RecursionError,
            msgspec.MsgspecError,
        ) as error:
            raise ConfigError(f"{folder}: plan.json is missing or damaged; open plan.html, or repeat `plan`") from error
        self.recorded = Manifest(kind="plan", limits=self._advised.limits)

    @property
    def ok(self) -> bool:
        return not any(_violations(self.manifest))

    @property
    def limits(self) -> tuple[LimitVerdict, ...]:
        return tuple(self._saved.limits)

    @property
    def deployments(self) -> DataFrame:
        """A row per protocol and deployment, best first."""
        import pandas as pd

        return pd.json_normalize(self._saved.plans)

    def _scores(self) -> DataFrame:
        rows = self.deployments.assign(replicas=self.deployments["replicas"].str.join(", "))
        return rows.set_index(["protocol", "replicas", "leader"])[["mean_ms", "worst_ms"]]

    @property
    def title(self) -> str:
        return "Deployments"

    @property
    def other_topics(self) -> list[Topic]:
        return [plan_topic(self.manifest)]

    def warnings(self) -> list[str]:
        notes = (Note(each.fact, each.advice, each.kind) for each in self._saved.notes)
        return [*map(input_note, with_facts(self._saved.warnings, self._saved.warning_facts)), *notes]

    def whole_figures(self, **_options: str) -> dict[str, WholeFigure]:
        protocol = display_name(self._advised.protocol)
        caption = f"The replicas advised for {protocol}, and each client site's latency from network delays."
        return {"map": WholeFigure(self._map, caption)} if (self.folder / "map.svg").exists() else {}

    def _map(self) -> Figure:
        from consensus_bench.report.common.drawing.maps import world_map

        scenario = load_scenario(self.folder / "plan.toml")
        best = self._advised
        witnesses = [] if self.manifest["system"] else best.witnesses  # a tie-breaker is an ordinary replica
        topology = topology_of(scenario).select(best.replicas, [*best.per_site_ms])
        width, _ = figure_inches()
        figure = new_figure(figsize=(width, 0.415 * width))
        world_map(
            figure.add_axes((0.005, 0.01, 0.99, 0.98)), topology, best.replicas, [*best.per_site_ms], best.leader,
            best.per_site_ms, witnesses=witnesses, learners=best.learners, zoomed=True,
        )  # fmt: skip
        return figure

    def findings(self) -> list[Block]:
        advised = self._advised
        listed = [replace(advised, limits=[]), *self._rows]
        distinct = [each for number, each in enumerate(listed) if each not in listed[:number]]
        rows = [
            [
                each.protocol,
                ", ".join(each.replicas),
                each.leader or MISSING,
                number(each.mean_ms),
                number(each.worst_ms),
            ]
            for each in distinct
        ]
        table = Table(
            "The advised deployment, then the others as --objective and --survive rank them, then any beside the "
            "ranking. Latency from network delays, without a failure.",
            ["protocol", "replicas", "leader", "mean ms", "worst ms"],
            rows,
            3,
        )
        return [table, Text("plan.html has the map and the simulated results.")]


def _violations(data: object) -> Iterator[str]:
    """Yield the violated properties of every simulation in a part of ``plan.json``."""
    if isinstance(data, dict):
        yield from data.get("violated", ())
        data = [*data.values()]
    if isinstance(data, list):
        for each in data:
            yield from _violations(each)
