"""Derives the site's navigation from the manual's index, so that the pages are listed only once."""

import posixpath
from pathlib import Path
from typing import Final

from tools.website.pages import render

ENTRANCES: Final = {
    "Reference report": "results/reference/report.html",
    "Example plan": "results/plan/plan.html",
    "Play: break Paxos": "game/index.html",
}
"""The interactive pages, by title."""
_START: Final = {"Overview": "README.md", "Installation": "docs/guide/installation.md", "Manual": "docs/README.md"}
_PROJECT: Final = {
    "Further findings": "docs/guide/findings.md",
    "Results": "results/README.md",
    "Changelog": "CHANGELOG.md",
    "Contributing": "CONTRIBUTING.md",
}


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
        section = link.xpath("preceding::h2")[-1].text_content()
        found.setdefault(section, {})[link.text_content()] = paths[link]
    return {"Start": _START, **found, "Project": _PROJECT}
