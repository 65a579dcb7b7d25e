"""The site's pages, navigation and link check. `make site` runs them with MkDocs, which these tests do not need."""

import re
from pathlib import Path

import nbformat
import pytest
from lxml.html import fragment_fromstring, tostring
from visitor_searches import SEARCHES

from consensus_bench.report.compare.reader import read_comparison
from consensus_bench.report.document.blocks import Table
from tools.website.keywords import KEYWORDS, WEIGHTS
from tools.website.links import problems
from tools.website.navigation import sections
from tools.website.pages import address, collect, keep_percent_signs, render
from tools.website.scorecard import replace_scorecard, scorecard_html, table_html

ROOT = Path(__file__).parents[2]


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding="utf-8")


def links(content):
    return [link for _, _, link, _ in content.iterlinks()]


def test_the_navigation_has_every_page_of_the_manual_once():
    listed = [path for pages in sections(ROOT).values() for path in pages.values()]
    pages = [page for page in ROOT.glob("docs/**/*.md") if len(page.read_text(encoding="utf-8").splitlines()) > 3]
    assert {page.relative_to(ROOT).as_posix() for page in pages} <= set(listed)
    assert len(listed) == len(set(listed))


def test_the_navigation_shows_each_page_in_its_book():
    _start, *books, _project = sections(ROOT).items()
    found = {
        (section.partition(":")[0], path.split("/")[1])
        for section, pages in books
        for path in pages.values()
        if path.startswith("docs/")
    }
    assert found == {("Guide", "guide"), ("Reference", "reference"), ("Internals", "internals")}


def test_the_navigation_opens_with_the_installation_the_tasks_and_the_worked_questions():
    start, tasks, questions, *_ = sections(ROOT).values()
    assert "docs/guide/installation.md" in start.values()
    assert next(iter(tasks.values())) == "docs/guide/tutorial.md"
    pages = (
        "kubernetes-etcd",
        "etcd-capacity",
        "replacing-a-replica",
        "two-data-centres",
        "raft-or-multi-paxos",
        "leaderless",
    )
    assert list(questions.values()) == [f"docs/guide/{page}.md" for page in pages]


@pytest.mark.parametrize(("query", "name"), SEARCHES.items())
def test_only_the_right_page_has_a_keyword_for_each_word_of_a_search(query, name):
    """tests/manual/test_built_site.py tries the same searches in a browser."""
    words = re.findall(r"\w+", query.lower())
    matching = [
        path
        for path, keywords in KEYWORDS.items()
        if all(re.search(rf"\b{word}", " ".join(keywords).lower()) for word in words)
    ]
    assert matching == [f"docs/guide/{name}.md"]


def test_the_search_is_steered_only_for_pages_that_exist():
    assert [path for path in KEYWORDS | WEIGHTS if not (ROOT / path).is_file()] == []


def test_the_scorecard_has_headings_continued_rows_and_bold_best_values():
    rows = [["Latency", "", ""], ["  <b> writes", "9 / 30 ms", "12 / 20 ms"], ["Throughput", "5k/s", "7k/s"]]
    table = Table("", ["", "A<", "B"], rows, best=frozenset({(1, 1, 0), (1, 2, 1)}), pairs=True)
    shown = fragment_fromstring(table_html(table))
    assert [[cell.text_content() for cell in row] for row in shown.iter("tr")] == [
        ["", "A<", "B"],
        ["Latency"],
        ["<b> writes", "9 / 30 ms", "12 / 20 ms"],
        ["Throughput", "5k/s", "7k/s"],
    ]
    assert shown.xpath(".//strong/text()") == ["9", "20 ms"]
    assert shown.xpath(".//th[@class='continued']/text()") == ["<b> writes"]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_scorecard_has_the_values_and_conclusions_of_the_reference():
    run = read_comparison(ROOT / "results/reference")
    shown = fragment_fromstring(scorecard_html(run))
    cells = shown.xpath(".//tr[contains(th, 'followers batch too')]/td")[:-1]
    assert [cell.text_content() for cell in cells] == [
        f"{ops / 1000:g}k" for ops in run.scores["max_throughput_forwarded_ops"]
    ]
    verdicts = [text.partition(". ")[2] for text in shown.xpath("p/strong/text()")]
    texts = [each["text"] for each in (run.winners[0], *run.winners[-2:])]
    assert [text.startswith(verdict) for verdict, text in zip(verdicts, texts, strict=True)] == [True] * 3


def test_the_table_replaces_only_the_block_of_the_scorecard(tmp_path):
    blocks = (f"<!-- begin {name} -->\n\n```\n{name}\n```\n\n<!-- end {name} -->" for name in ("scorecard", "other"))
    write(tmp_path, {"page.md": "\n\n".join(["before", *blocks, "after"])})
    content = render(tmp_path / "page.md")
    replace_scorecard(content, "<div>table</div>")
    assert content.text_content().split() == ["before", "table", "other", "after"]


def test_a_percent_sign_stays_with_its_number_except_in_code():
    content = fragment_fromstring("<p>1 % <b>2 %</b> 3 % <code>4 % 2</code> 5 %</p>")
    keep_percent_signs(content)
    assert content.text_content() == "1_% 2_% 3_% 4 % 2 5_%".replace("_", "\N{NO-BREAK SPACE}")


def test_a_page_is_listed_in_the_section_that_has_a_row_for_it(tmp_path):
    index = """# Manual
Start with [the first](a.md).
## Tasks
| Task | Guide |
|---|---|
| Compare | [Part](b.md#part) |
| Plan | [A](a.md), [source](../a.py), [paper](https://example.org/a.md) |
## Design
| Page | Contents |
|---|---|
| [B](b.md), [C](c.md) | See [again](a.md) |
"""
    write(tmp_path, {"docs/README.md": index, "docs/a.md": "", "docs/b.md": "", "docs/c.md": "", "a.py": ""})
    found = sections(tmp_path)
    assert (found["Tasks"], found["Design"]) == ({"A": "docs/a.md"}, {"B": "docs/b.md", "C": "docs/c.md"})


def test_the_site_holds_what_the_manual_links_to(tmp_path):
    targets = (
        "../README.md#top ../src/a.py ../results ../results/traces/ ../results/reference/report.md https://e.org/a.md"
    )
    files = {
        "README.md": "# Top",
        "docs/guide.md": " ".join(f"[text]({target})" for target in targets.split()),
        "src/a.py": "less = 1 <b",
        "src/unlinked.py": "",
        "results/README.md": "![figure](a%20b.png)",
        "results/a b.png": "",
        "results/traces/one.json": "",
        "results/reference/report.md": "",
    }
    write(tmp_path, files)
    site = collect(tmp_path)
    assert links(site.pages["docs/guide.md"]) == [
        "../index.html#top",
        "../src/a.py.html",
        "../results/index.html",
        "../results/traces/index.html",
        "../results/reference/report.html",
        "https://e.org/a.md",
    ]
    assert {address(tmp_path, path) for path in site.pages} == {
        "index.html",
        "docs/guide.html",
        "src/a.py.html",
        "results/index.html",
        "results/traces/index.html",
    }
    assert site.copies == {"src/a.py", "results/a b.png", "results/traces/one.json"}
    assert links(site.pages["src/a.py"]) == ["a.py"]
    assert site.pages["src/a.py"].find("pre").text_content() == "less = 1 <b\n"


def test_markdown_is_rendered_as_on_github(tmp_path):
    text = "## The `--flag`, again\n## Twice\n## Twice\nSteps:\n1. Run\n\n       make\n\n| A |\n|---|\n| `a\\|b` |\n"
    write(tmp_path, {"page.md": text})
    content = render(tmp_path / "page.md")
    assert content.xpath("h2/@id") == ["the---flag-again", "twice", "twice-1"]
    assert content.xpath("ol/li/pre/code/text()") == ["make\n"]
    assert content.xpath(".//td/code/text()") == ["a|b"]


def test_a_notebook_shows_its_outputs(tmp_path):
    v4 = nbformat.v4
    outputs = [
        v4.new_output("stream", text="1 <b"),
        v4.new_output("display_data", {"text/html": "<table></table>", "text/plain": "fallback"}),
        v4.new_output("display_data", {"image/png": "AAAA", "text/plain": "fallback"}),
    ]
    cells = [v4.new_markdown_cell("# Title"), v4.new_code_cell("run()", outputs=outputs)]
    nbformat.write(v4.new_notebook(cells=cells), tmp_path / "a.ipynb")
    content = render(tmp_path / "a.ipynb")
    assert content.text_content().split() == ["Title", "run()", "1", "<b"]
    assert links(content) == ["data:image/png;base64,AAAA"]
    assert b"<table>" in tostring(content)


@pytest.mark.parametrize(
    ("html", "is_sound"),
    [
        ('<a href="../index.html#top">', True),
        ('<a href="#here" id="here">', True),
        ('<a href="../a%20b.csv">', True),
        ('<a href="https://example.org/paper">', True),
        ('<img src="data:,">', True),
        ('<a href="missing.html">', False),
        ('<a href="../index.html#missing">', False),
        ('<a href="#top">', False),
        ('<a href="/index.html">', False),
        ('<a href="../../outside.html">', False),
        ('<a href="../docs">', False),
        ('<img src="missing.png">', False),
        ('<script src="https://example.org/a.js"></script>', False),
        ('<link rel="stylesheet" href="//example.org/font.css">', False),
    ],
)
def test_a_dead_link_or_another_host_is_reported(tmp_path, html, is_sound):
    files = {"site/index.html": '<h1 id="top">', "site/a b.csv": "", "outside.html": "", "site/docs/a.html": html}
    write(tmp_path, files)
    assert [line.partition(":")[0] for line in problems(tmp_path / "site")] == ([] if is_sound else ["docs/a.html"])
