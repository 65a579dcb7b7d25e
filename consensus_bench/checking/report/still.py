"""The static diagram that a notebook shows in place of the player, where scripts do not run."""

from base64 import b64encode

from consensus_bench.checking.harness.trace import Trace
from consensus_bench.checking.report.spacetime import space_time
from consensus_bench.report.common.drawing.style import svg


def still_diagram(trace: Trace) -> str:
    """Return an <img>, which survives the sanitizer of an untrusted notebook and keeps the SVG's ids to itself."""
    figure = space_time(trace)
    source = f"data:image/svg+xml;base64,{b64encode(svg(figure).encode()).decode()}"
    size = f"max-width:100%;min-width:{66 * figure.get_figwidth():.0f}px"
    return f'<div style="overflow-x:auto"><img alt="Space-time diagram" style="{size}" src="{source}"></div>'
