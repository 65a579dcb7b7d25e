"""A release promises to keep every name without an underscore, so a new name that one module uses must have one."""

import json
import lzma
import re
from pathlib import Path

import pytest
from definitions import definitions
from released import HERE, RELEASES

ROOT = HERE.parents[1]
SOURCES = ("consensus_bench", "protocols")
USERS = (*SOURCES, "benchmarks", "docs", "tests", "tools")
TEXT = (".py", ".md", ".j2", ".toml", ".ipynb")


def released_names():
    """The top-level names of all releases, whichever module had them, since a definition may have moved."""
    listings = (json.loads(lzma.decompress((HERE / f"{each}.definitions.xz").read_bytes())) for each in RELEASES)
    return {name for listing in listings for names in listing.values() for name in names}


def local_names(texts, released):
    """Return the new public top-level names in the sources among ``texts`` that no other file uses.

    Python code uses a name if it mentions both the name and its module. In any other file, the name is enough.
    """
    words = {path: set(re.findall(r"\w+", text)) for path, text in texts.items()}
    found = []
    for path in (path for path in texts if path.parts[0] in SOURCES and path.suffix == ".py"):
        module = path.parent.name if path.stem == "__init__" else path.stem
        unused = set(re.findall(r"^(?:(?:async )?def |class )?([a-zA-Z]\w*)", texts[path], re.MULTILINE)) - released
        for other, each in words.items():
            if not unused.isdisjoint(each) and other != path and (module in each or other.suffix != ".py"):
                unused -= each
        if unused:  # parsing is slow, so it only confirms
            found += [f"{path}: {name}" for name in definitions(texts[path]) if name in unused]
    return found


def test_only_new_local_names_are_reported():
    texts = {
        "protocols/a.py": "OLD = 1\nLOCAL = 2\n_HIDDEN = 3\ndef shared(): ...\nclass Documented: ...",
        "tests/b.py": "from protocols.a import shared",
        "tests/c.py": "LOCAL = 'unrelated'",
        "docs/d.md": "Documented",
    }
    assert local_names({Path(name): text for name, text in texts.items()}, {"OLD"}) == ["protocols/a.py: LOCAL"]


@pytest.mark.slow
def test_new_module_local_names_start_with_an_underscore():
    files = [*ROOT.glob("*.md"), ROOT / "pyproject.toml", *ROOT.glob("results/*.py")]
    files += [path for folder in USERS for path in (ROOT / folder).rglob("*") if path.suffix in TEXT]
    texts = {path.relative_to(ROOT): path.read_text(encoding="utf-8") for path in files}
    del texts[Path(__file__).relative_to(ROOT)]  # its mention of a name is not a use
    assert set(local_names(texts, released_names())) == set()
