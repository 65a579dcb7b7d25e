"""The base class of finished runs, which display their summary in a notebook or a REPL."""

from __future__ import annotations

from functools import cached_property
from io import StringIO
from pathlib import Path
from typing import Any

from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.common.limits import limit_sections
from consensus_bench.report.common.page import WIDTH, Section, print_section, section_html


class Folder:
    """A finished run. ``manifest`` is its parsed ``manifest.json``, with the settings and the outcome."""

    def __init__(self, folder: Path, manifest: dict[str, Any]) -> None:
        self.folder = folder
        self.manifest = manifest

    @cached_property
    def recorded(self) -> Manifest:
        """The manifest as typed values."""
        return Manifest.of(self.manifest)

    def summary_section(self) -> Section:
        """Build the first section of the report, which summarizes the results."""
        raise NotImplementedError

    def pictures(self) -> dict[str, str]:
        """Return the SVG of each figure in the first section, by name."""
        return {}

    def __repr__(self) -> str:
        from rich.console import Console

        title, section, out = f"{type(self).__name__} in {self.folder}:", self.summary_section(), StringIO()
        limits = limit_sections(self.recorded)
        if not (section.headline or limits):
            return f"{title} {section.text[0]}"
        for each in (*limits, section):
            print_section(each, Console(file=out, width=WIDTH, force_jupyter=False, color_system=None))
        return f"{title}\n{out.getvalue().rstrip()}"

    def _repr_html_(self) -> str:
        limits = "".join(section_html(section, {}) for section in limit_sections(self.recorded))
        return limits + section_html(self.summary_section(), self.pictures())
