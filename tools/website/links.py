"""Fails if the site has a dead link or loads from another host. Usage: ``python -m tools.website.links FOLDER``."""

import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

import lxml.html


def problems(site: Path) -> list[str]:
    """Return a line for each link that would fail on a host that serves only ``site``, below any path."""
    site = site.resolve()
    pages = {file: lxml.html.fromstring(file.read_bytes()) for file in sorted(site.rglob("*.html"))}
    anchors = {file: {"", *page.xpath("//@id")} for file, page in pages.items()}
    found = []
    for file, page in pages.items():
        for element, _attribute, link, _position in page.iterlinks():
            url = urlsplit(link)
            if url.scheme == "data" or (url.scheme and element.tag == "a"):
                continue
            target = (file.parent / unquote(url.path)).resolve() if url.path else file
            if url.netloc:
                problem = "comes from another host"
            elif not target.is_relative_to(site) or not target.is_file():
                problem = "is not in the site"
            elif target in anchors and unquote(url.fragment) not in anchors[target]:
                problem = "has no such anchor"
            else:
                continue
            found.append(f"{file.relative_to(site)}: {link} {problem}")
    return found


if __name__ == "__main__":
    if lines := problems(Path(sys.argv[1])):
        sys.exit("\n".join(f"error: {line}" for line in lines))
