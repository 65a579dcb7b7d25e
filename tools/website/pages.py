"""Renders the manual, and every file of the repository that it links to, as the content of the site's pages.

Markdown is rendered as CommonMark, as on GitHub: the dialect of MkDocs would misread lists and code blocks.
"""

import posixpath
import re
from collections import Counter
from dataclasses import dataclass, field
from html import escape
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote, urlsplit

import nbformat
import pygments
from lxml.html import HtmlElement, fragment_fromstring
from markdown_it import MarkdownIt
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, get_lexer_by_name
from pygments.util import ClassNotFound

REPORT: Final = "results/reference/report.md"
"""The site has the interactive report in place of this page."""
_SOURCES: Final = ("", ".cff", ".cfg", ".go", ".js", ".py", ".rs", ".tla", ".toml", ".txt")
"""The suffixes of the files that are shown on a page, because a browser would only download them."""


@dataclass
class Site:
    pages: dict[str, HtmlElement] = field(default_factory=dict)
    """The content of each page, by the path of its source."""
    copies: set[str] = field(default_factory=set)
    """The paths of the files that are published unchanged."""


def collect(root: Path) -> Site:
    """Render the manual and follow its links. A dead link stays, for links.py to report."""
    site = Site()
    waiting = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md"]
    waiting += [page.relative_to(root).as_posix() for page in sorted(root.glob("docs/**/*.md"))]
    while waiting:
        path = waiting.pop()
        if path in site.pages or path == REPORT or path.startswith(("/", "..")) or not (root / path).exists():
            continue
        if _is_download(root / path):
            site.copies.add(path)
        if address(root, path) != path:
            site.pages[path] = render(root / path)
            waiting += _relink(root, path, site.pages[path])
    return site


def address(root: Path, path: str) -> str:
    """Return where the site has the repository's ``path``."""
    file = root / path
    if file.is_dir():
        return posixpath.normpath(f"{path}/index.html")
    if file.name == "README.md":
        return path.removesuffix(file.name) + "index.html"
    if file.suffix == ".md":
        return path.removesuffix(".md") + ".html"
    return f"{path}.html" if file.suffix in (*_SOURCES, ".ipynb") else path


def _is_download(file: Path) -> bool:
    return file.is_file() and file.suffix != ".md"


def render(file: Path) -> HtmlElement:
    """Return the content of the page for a file or a folder. Its headings have GitHub's anchors."""
    if file.is_dir():
        html = _folder(file)
    elif file.suffix == ".md":
        html = _markdown(file.read_text(encoding="utf-8"))
    elif file.suffix == ".ipynb":
        html = "".join(map(_cell, nbformat.read(file, as_version=4).cells))
    else:
        html = f"<h1>{escape(file.name)}</h1>" + _code(file.read_text(encoding="utf-8"), file.suffix[1:])
    content = fragment_fromstring(html, create_parent="div")
    seen: Counter[str] = Counter()
    for heading in headings(content):
        anchor = re.sub(r"[^\w\- ]", "", heading.text_content().lower()).replace(" ", "-")
        heading.set("id", f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor)
        seen[anchor] += 1
    return content


def headings(content: HtmlElement) -> list[HtmlElement]:
    return list(content.iter("h1", "h2", "h3", "h4", "h5", "h6"))


def keep_percent_signs(content: HtmlElement) -> None:
    """Keep each percent sign on the line of its number. Code stays as it is, because readers copy it."""
    for text in content.xpath(".//text()[contains(., ' %') and not(ancestor::code)]"):
        joined = text.replace(" %", "\N{NO-BREAK SPACE}%")
        setattr(text.getparent(), "tail" if text.is_tail else "text", joined)


def _relink(root: Path, path: str, content: HtmlElement) -> list[str]:
    """Point the links of a page to the site's addresses, and return the paths that they named."""
    folder = posixpath.dirname(address(root, path))
    targets = []

    def rewrite(link: str) -> str:
        url = urlsplit(link)
        if url.scheme or url.netloc or not url.path:
            return link
        target = posixpath.normpath(posixpath.join(folder, unquote(url.path)))
        if (root / target / "README.md").is_file():
            target = posixpath.normpath(f"{target}/README.md")
        targets.append(target)
        return url._replace(path=quote(posixpath.relpath(address(root, target), folder or "."))).geturl()

    content.rewrite_links(rewrite)
    if _is_download(root / path):
        download = (
            f'<p><a download href="{quote(posixpath.basename(path))}">Download</a> <code>{escape(path)}</code></p>'
        )
        content.insert(1, fragment_fromstring(download))
    return targets


def _markdown(text: str) -> str:
    options = {"highlight": lambda code, language, _attributes: _code(code, language)}
    return MarkdownIt("commonmark", options).enable(["table", "strikethrough"]).render(text)


def _code(text: str, language: str) -> str:
    try:
        lexer = get_lexer_by_name(language)
    except ClassNotFound:
        lexer = TextLexer()
    return f'<pre class="highlight"><code>{pygments.highlight(text, lexer, HtmlFormatter(nowrap=True))}</code></pre>'


def _folder(folder: Path) -> str:
    names = sorted(file.name for file in folder.iterdir() if not file.name.startswith((".", "__")))
    items = "".join(f'<li><a href="{quote(name)}">{escape(name)}</a></li>' for name in names)
    return f"<h1>{escape(folder.name)}/</h1><ul>{items}</ul>"


def _cell(cell: nbformat.NotebookNode) -> str:
    if cell.cell_type != "code":
        return _markdown(cell.source)
    return _code(cell.source, "python") + "".join(f'<div class="output">{_output(each)}</div>' for each in cell.outputs)


def _output(output: nbformat.NotebookNode) -> str:
    data = output.get("data", {})
    if "text/html" in data:
        return data["text/html"]
    if "image/png" in data:
        return f'<img alt="The figure that this cell draws" src="data:image/png;base64,{data["image/png"]}">'
    return _code(data.get("text/plain") or output.get("text", ""), "text")
