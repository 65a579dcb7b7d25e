"""The section of a comparison's report in which the player explains the latency and the downtime."""

from __future__ import annotations

from pathlib import Path

from consensus_bench.report.common.page import Section
from consensus_bench.report.common.style import drawing, save
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.player.figure import operations_figure
from consensus_bench.report.player.page import player, player_script
from consensus_bench.report.player.stored import LIVE, read_scenes

_KEY = "why"
_FIGURE = "critical_path"


def step_by_step(run: ComparisonFolder) -> Section:
    """Embed the stored scenes, or say why there are none."""
    section = Section(_KEY, "Step by step")
    _fill(section, run)
    return section


def add_late_scenes(parts: list[Section], run: ComparisonFolder) -> None:
    """Update the section among ``parts``, which were built before the scenes were stored."""
    for section in parts:
        if section.key == _KEY:
            section.text.clear()
            section.notes.clear()
            _fill(section, run)


def _fill(section: Section, run: ComparisonFolder) -> None:
    if run.recorded.live:
        section.text.append(f"Not shown: {LIVE}.")
    elif (stored := read_scenes(run.folder)) is None:
        section.text.append("This run has no stored scenes. The command 'consensus-bench view' reruns it to make them.")
    else:
        section.text += stored.notes
        if stored.scenes:
            section.player = player(stored.scenes)
            section.script = player_script()
            section.stills = [(_FIGURE, "The messages of one operation, and its critical path.")]
            section.notes.append(
                "The critical path is the chain of messages and waits that ends in the response. Its parts add up to "
                "the latency. The command 'consensus-bench view' shows other sites, percentiles and time windows."
            )


def draw_critical_path(run: ComparisonFolder, folder: Path) -> dict[str, str]:
    """Save the first side-by-side scene as a figure, if there is one, and return its SVG by name."""
    stored = read_scenes(run.folder)
    if stored is None:
        return {}
    for scene in stored.scenes:
        if scene.compact:
            with drawing():
                return {_FIGURE: save(operations_figure(scene), folder, _FIGURE)}
    return {}
