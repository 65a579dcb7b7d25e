"""``raft-hashicorp`` against the committed measurements of hashicorp/raft. These tests need no Go."""

import pytest

from tools.results.hashicorp import CASES, errors, read, simulated, tables
from tools.results.pages import RESULTS

BY_NAME = {case.name: case for case in CASES}


def tolerance(case):
    return 0.10 if case.fault else 0.25 if case.clients else 0.05


@pytest.mark.parametrize("case", [case for case in CASES if case.fault != "deaf-leader"], ids=lambda case: case.name)
def test_the_committed_simulation_is_within_the_targets(case):
    assert max(map(abs, errors([case]))) <= tolerance(case)


def test_the_page_shows_the_committed_results():
    page = (RESULTS / "hashicorp/hashicorp.md").read_text(encoding="utf-8")
    assert [name for name, text in tables().items() if text not in page] == []


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("name", ["far 1000 ms 10/s", "far 1000 ms 200 clients", "three 1000 ms crash-leader"])
def test_a_new_simulation_is_within_the_targets(name):
    case = BY_NAME[name]
    assert simulated(case) == pytest.approx(read("library")[name], rel=tolerance(case))
