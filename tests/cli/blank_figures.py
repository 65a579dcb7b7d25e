"""Speeds up tests that write reports but never look at them, or at their figures."""

import pytest
from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine

import consensus_bench.report.throughput  # noqa: F401  # if it loaded during skip_panels, it would keep the stub


def skip_rendering(monkeypatch: pytest.MonkeyPatch) -> None:
    """Save a blank image in place of each figure. The figures are still built, but not laid out or rendered."""
    monkeypatch.setattr(Figure, "savefig", Figure(figsize=(0.1, 0.1)).savefig)
    monkeypatch.setattr(ConstrainedLayoutEngine, "execute", lambda *_: None)
    monkeypatch.setattr("consensus_bench.report.common.drawing.style.warn_of_missing_glyphs", lambda _: None)


def skip_panels(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave the charts out of a comparison's report. Its text and tables are still written."""
    skip_rendering(monkeypatch)
    monkeypatch.setattr("consensus_bench.report.compare.write.draw_panels", lambda *_: {})


def skip_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the commands that run an experiment name its report without writing it or rerunning its scenes."""
    for result in ("BenchmarkResult", "Comparison"):
        target = f"consensus_bench.api.results.{result}.write_report_with"
        monkeypatch.setattr(target, lambda self, *_, **__: self.folder / "report.html")
