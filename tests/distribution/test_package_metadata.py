"""The package's description works outside the repository, and borrowed data carries its notice."""

import re
import tomllib
from pathlib import Path

import pytest
from markdown_it import MarkdownIt

from tools.hatch_build import DescriptionHook, description

ROOT = Path(__file__).parents[2]
REPOSITORY = "https://example.org/owner/name"
README = "![A map](results/map.png)See the [guide](docs/a.md#b), [below](#c) and a [paper](https://example.org/p)."


def metadata(monkeypatch, repository):
    monkeypatch.setenv("CONSENSUS_BENCH_REPOSITORY", repository)
    fields = {}
    DescriptionHook(str(ROOT), {}).update(fields)
    return fields


def test_links_lead_to_the_revision_that_was_built():
    assert description(README, REPOSITORY, "abc") == (
        f"![A map]({REPOSITORY}/raw/abc/results/map.png)See the [guide]({REPOSITORY}/blob/abc/docs/a.md#b), "
        "[below](#c) and a [paper](https://example.org/p)."
    )


def test_links_are_left_out_without_an_address():
    assert description(README, "", "") == "See the guide, [below](#c) and a [paper](https://example.org/p)."


@pytest.mark.parametrize("repository", ["", REPOSITORY, f"{REPOSITORY}/", f"{REPOSITORY}.git"])
def test_the_description_has_no_relative_link(monkeypatch, repository):
    fields = metadata(monkeypatch, repository)
    page = MarkdownIt().enable("table").render(fields["readme"]["text"])
    assert re.findall(r'(?:href|src|srcset)="(?!https://|#)[^"]*', page) == []
    assert (f'href="{REPOSITORY}/blob/' in page) == bool(repository)
    assert fields["urls"].get("Source") == (REPOSITORY if repository else None)


@pytest.mark.parametrize("repository", ["owner/name", "git@example.org:owner/name", "https://user:key@example.org/a"])
def test_an_address_that_readers_cannot_open_is_refused(monkeypatch, repository):
    with pytest.raises(ValueError, match="CONSENSUS_BENCH_REPOSITORY"):
        metadata(monkeypatch, repository)


@pytest.mark.parametrize("file", sorted(ROOT.glob("topologies/*.toml")), ids=lambda file: file.stem)
def test_licensed_data_carries_its_notice(file):
    fields = tomllib.loads(file.read_text(encoding="utf-8"))
    if fields["licence"] == "CC-BY-4.0":
        assert all(part in fields["notice"] for part in (" by ", "creativecommons.org/licenses/by/4.0", "Changes:"))
    elif fields["licence"] != "published measurements, cited":
        assert re.search(r"^Copyright .*\d{4} \w+", fields["notice"], re.MULTILINE)
        assert "this permission notice" in fields["notice"]
