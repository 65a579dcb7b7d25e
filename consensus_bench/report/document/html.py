"""Renders a document as an HTML page, or as a fragment for a notebook."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from consensus_bench.report.document.blocks import (
    NARROW_INCHES,
    Block,
    Columns,
    Part,
    Player,
    Table,
    Text,
    figure_names,
    walk,
    with_content,
)
from consensus_bench.report.document.origin import ORIGIN_STYLE, UNKNOWN_ORIGIN, Origin

if TYPE_CHECKING:
    from jinja2 import Template

FOR_PHONES: Final = "-narrow"
"""Follows the name of a wide figure to name another drawing of it, which a phone shows in its place."""
_FLAG: Final = re.compile(r"(?<![\w-])--[a-z][a-z-]{0,30}")
"""A command-line flag, which a browser would otherwise wrap after any of its hyphens."""
_WITHIN_NAME: Final = re.compile(r"(?<=[a-z][_.])(?=[a-z])")
"""Where a setting's name, such as "profile.fsync_ms", may wrap."""
_BEFORE_UNIT: Final = re.compile(r"(?:(?<=\d)|(?<=\dk)) (?=%|(?:[mµ]?s|ops/s|[KM]B|km)\b)")


def page_html(title: str, parts: Sequence[Part], drawn: Mapping[str, str], origin: Origin = UNKNOWN_ORIGIN) -> str:
    """Render a page. ``drawn`` maps figure names to SVG."""
    parts = [replace(part, blocks=with_content(part.blocks, drawn)) for part in parts]
    return _rendered(
        "report.html.j2",
        drawn,
        title=title,
        parts=parts,
        keys={part.key for part in parts},
        has_charts=any(' class="chart">' in drawn[name] for name in figure_names(parts)),
        scripts=dict.fromkeys(block.script for block in walk(parts) if isinstance(block, Player)),
        links={part.key: "scorecard" if _has_scorecard(part) else part.key for part in parts},
        origin=origin,
    )


def _has_scorecard(part: Part) -> bool:
    """Tables that follow the opening charts get a heading, to which the navigation leads."""
    return any(isinstance(one, Columns) and isinstance(other, Table) for one, other in pairwise(part.blocks))


def notebook_html(blocks: Iterable[Block], drawn: Mapping[str, str]) -> str:
    """Render a first screen for a notebook."""
    return _rendered("notebook.html.j2", drawn, blocks=with_content(blocks, drawn), keys=set())


def _by_type(blocks: Iterable[Block]) -> list[tuple[str, list[Block]]]:
    """Group neighbours of one type, because figures and folds share a line, and the setup's lines a paragraph."""

    def name(block: Block) -> str:
        return "setup" if isinstance(block, Text) and block.style == "setup" else type(block).__name__

    return [(each, [*group]) for each, group in groupby(blocks, name)]


def load_template(name: str, *packages: str) -> Template:
    """Load a template of a page, from the reports' templates/ or those of ``packages``. It escapes every value."""
    from jinja2 import ChoiceLoader, Environment, PackageLoader
    from markupsafe import Markup, escape

    def whole_flags(text: str) -> Markup:
        return Markup(_FLAG.sub(r'<span class="s">\g<0></span>', str(escape(text))))

    def breakable(name: str) -> Markup:
        return Markup(_WITHIN_NAME.sub("<wbr>", str(escape(name))))

    loader = ChoiceLoader([PackageLoader(package) for package in ("consensus_bench.report", *packages)])
    environment = Environment(loader=loader, autoescape=True, trim_blocks=True, lstrip_blocks=True)
    environment.filters["whole_flags"] = whole_flags
    environment.filters["breakable"] = breakable
    environment.filters["whole_units"] = partial(_BEFORE_UNIT.sub, "\N{NO-BREAK SPACE}")
    environment.filters["by_type"] = _by_type
    environment.globals["origin_style"] = Markup(ORIGIN_STYLE)
    return environment.get_template(name)


def _rendered(template: str, drawn: Mapping[str, str], **data: Any) -> str:
    from markupsafe import Markup

    pictures = {name: Markup(_inline_svg(svg, name)) for name, svg in drawn.items()}
    panels = {name for name, svg in drawn.items() if _inches(svg) < NARROW_INCHES}
    narrow = {name: pictures[name + FOR_PHONES] for name in drawn if name + FOR_PHONES in drawn}
    return load_template(template).render(pictures=pictures, panels=panels, narrow=narrow, **data)


def _inches(svg: str) -> float:
    width = re.search(r'viewBox="0 0 ([\d.]+)', svg)
    return float(width[1]) / 72 if width else math.inf


def _inline_svg(svg: str, name: str) -> str:
    """Make the SVG's ids unique within the page, and remove its fixed size so that it scales."""
    svg = re.sub(r'(id="|url\(#|href="#)(?=[^<>]*>)', rf"\g<1>{name}-", svg)
    return re.sub(r'<svg ([^>]*?)width="[^"]*" height="[^"]*"|<svg height="[^"]*"', r"<svg \1", svg, count=1)
