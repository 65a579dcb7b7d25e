"""Hands the rendered pages to MkDocs, which adds the theme, the navigation and the search."""

from functools import cache
from html import escape
from pathlib import Path
from typing import Any, Final

from lxml.html import fragment_fromstring, tostring
from markdown.extensions.toc import nest_toc_tokens
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from mkdocs.structure.toc import get_toc

from consensus_bench.report.comparison_folder import load
from tools.website.keywords import KEYWORDS, WEIGHTS
from tools.website.navigation import ENTRANCES, sections
from tools.website.pages import Site, address, collect, headings, keep_percent_signs
from tools.website.scorecard import replace_scorecard, scorecard_html

_ROOT: Final = Path(__file__).parents[2]
_SHOW_THE_REFERENCE: Final = ("docs/guide/tutorial.md",)
"""The pages whose scorecard is that of results/reference. Any other page keeps its own."""


@cache
def _site() -> Site:
    return collect(_ROOT)


@cache
def _scorecard() -> str:
    return scorecard_html(load(_ROOT / "results/reference"))


def _name(path: str) -> str:
    """Return the name of a Markdown file that MkDocs would publish at the address of ``path``."""
    return address(_ROOT, path).removesuffix(".html") + ".md"


def on_config(config: MkDocsConfig) -> None:
    listed = {
        section: [{title: _name(path)} for title, path in pages.items()] for section, pages in sections(_ROOT).items()
    }
    start = listed.pop("Start")  # MkDocs finds the landing page, to which the logo links, only outside a section
    interactive = {"Interactive": [{title: link} for title, link in ENTRANCES.items()]}
    config.nav = [*start, interactive, *({section: pages} for section, pages in listed.items())]
    config.theme.static_templates.discard("404.html")  # it would need the address of the site


def on_files(files: Files, config: MkDocsConfig) -> None:
    for path in _site().pages:
        file = File.generated(config, _name(path), content="")
        file.edit_uri = path
        files.append(file)
    for path in _site().copies:
        files.append(File.generated(config, path, abs_src_path=str(_ROOT / path)))


def on_page_content(_html: str, page: Page, **_: Any) -> str:
    path = page.file.edit_uri
    content = _site().pages[path]
    entries = [
        {"level": int(heading.tag[1]), "id": heading.get("id"), "name": escape(heading.text_content())}
        for heading in headings(content)
    ]
    page.toc = get_toc(nest_toc_tokens(entries))
    page.meta["title"] = entries[0]["name"] if entries else path
    page.meta["hide"] = [] if len(entries) > 1 else ["toc"]
    page.meta["search"] = {"exclude": not _is_prose(path), "boost": WEIGHTS.get(path, 1)}
    page.meta["tags"] = list(KEYWORDS.get(path, ()))
    if path in _SHOW_THE_REFERENCE:
        replace_scorecard(content, _scorecard())
    keep_percent_signs(content)
    if page.is_homepage:
        buttons = "".join(f'<a class="md-button" href="{link}">{title}</a>' for title, link in ENTRANCES.items())
        content.find("p").addnext(fragment_fromstring(f'<p class="entrances">{buttons}</p>'))
    return "".join(tostring(block, encoding="unicode") for block in content)


def _is_prose(path: str) -> bool:
    """Source files would crowd the search results."""
    return path.endswith(".md")
