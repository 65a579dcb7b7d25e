"""The site in a browser. After `make site`, run these with ``SITE=build/site`` in the environment."""

import os
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from visitor_searches import SEARCHES

from tools.live_browser import BROWSER, opened_tab
from tools.website.navigation import ENTRANCES

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("SITE" not in os.environ or not BROWSER, reason="needs Chromium, and the site's folder in SITE"),
]
FIRST_RESULT = 'document.querySelector(".md-search-result__link")'
SCORECARD = """(() => {
  const texts = (selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent);
  const nodes = [...document.querySelectorAll(".scorecard :is(th, td, li, p)")];
  const isCut = (node) => node.getBoundingClientRect().right > innerWidth || node.scrollWidth > node.clientWidth + 1;
  return { columns: texts(".scores thead th:not(:first-child)"), conclusions: texts(".scorecard p > strong").length,
           cut: nodes.filter(isCut).map((node) => node.textContent) };
})()"""


@pytest.fixture(scope="module")
def site():
    handler = partial(SimpleHTTPRequestHandler, directory=os.environ["SITE"])
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="module")
def tab(tmp_path_factory):
    with opened_tab(tmp_path_factory.mktemp("profile")) as opened:
        yield opened


def first_result(tab, query):
    """Type ``query`` in place of the previous one, and return the address of the first result."""
    tab.value('document.querySelector(".md-search__input").focus(); document.execCommand("selectAll")')
    tab.value(f'{FIRST_RESULT}?.classList.add("previous")')
    tab.call("Input.insertText", text=query)
    tab.call("Input.dispatchKeyEvent", type="keyUp", key="Shift")
    tab.until(f'{FIRST_RESULT}?.matches(":not(.previous)")')
    return tab.value(f"{FIRST_RESULT}.pathname")


def test_the_search_finds_the_page_for_a_task_first(site, tab):
    tab.load(f"{site}/index.html")
    found = {query: first_result(tab, query) for query in SEARCHES}
    assert found == {query: f"/docs/guide/{name}.html" for query, name in SEARCHES.items()}


def test_the_landing_page_has_a_button_for_each_interactive_page(site, tab):
    tab.load(f"{site}/index.html")
    links = tab.value('[...document.querySelectorAll(".entrances a")].map((link) => link.getAttribute("href"))')
    assert links == list(ENTRANCES.values())


def test_the_whole_scorecard_is_visible_on_a_phone(site, tab):
    tab.load(f"{site}/docs/guide/tutorial.html", width=390)
    found = tab.value(SCORECARD)
    assert found["columns"] == 3 * ["Multi-Paxos", "Raft", "EPaxos", "Best"]
    assert found["conclusions"] == 3
    assert found["cut"] == []
