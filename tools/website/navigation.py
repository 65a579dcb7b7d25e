"""Derives the site's navigation from the manual's index, so that the pages are listed only once."""

import posixpath
from pathlib import Path
from typing import Final

from lxml.html import HtmlElement

from tools.website.pages import render

ENTRANCES: Final = {
    "Reference report": "results/reference/report.html",
    "Example plan": "results/plan/plan.html",
    "Play: break Paxos": "game/index.html",
}
"""The interactive pages, by title."""
_START: Final = {"Overview": "README.md", "Installation": "docs/guide/installation.md", "Manual": "docs/README.md"}
_PROJECT: Final = {
    "Results": "results/README.md",
    "Changelog": "CHANGELOG.md",
    "Contributing": "CONTRIBUTING.md",
}


def _section(link: HtmlElement) -> str:
    """Return the book in which the index has ``link``, with its part if the book has several, as in "Guide: Tasks"."""
    book, nearest = (link.xpath(path)[-1] for path in ("preceding::h2", "preceding::h2 | preceding::h3"))
    return book.text_content() if nearest is book else f"{book.text_content()}: {nearest.text_content()}"


def sections(root: Path) -> dict[str, dict[str, str]]:
    """Return the paths of the pages by section and title.

    A page is in the section of the index that has it in a table's first column, or else in the first that links to it.
    """
    index = render(root / "docs/README.md")
    links = [link for link in index.iter("a") if link.xpath("preceding::h2")]
    chosen = {}
    for link in [*index.xpath(".//td[1]//a"), *links]:
        path = posixpath.normpath("docs/" + link.get("href").partition("#")[0])
        if path.endswith(".md") and (root / path).is_file() and path not in (_START | _PROJECT).values():
            chosen.setdefault(path, link)
    paths = {link: path for path, link in chosen.items()}
    found: dict[str, dict[str, str]] = {}
    for link in filter(paths.__contains__, links):
        found.setdefault(_section(link), {})[link.text_content()] = paths[link]
    return {"Start": _START, **found, "Project": _PROJECT}
