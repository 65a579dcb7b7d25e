"""Every result names the version that measured it, and only a whole run raises that version."""

import re

import pytest
from PIL import Image

from tools.results import speed, versions
from tools.results.pages import RESULTS, ROOT

MAKEFILE = (RESULTS / "Makefile").read_text(encoding="utf-8")
RECORD = {"live": {"all": "0.7.0"}, "hashicorp": {"all": "0.8.0"}, "reproduce": {"all": "0.8.0"}}
RECORD |= {name: {"all": "0.8.0"} for name in ("etcd-load", "sensitivity", "calibration")}


def listed(variable):
    return set(re.search(rf"{variable} := ((?:.*\\\n)*.*)", MAKEFILE)[1].replace("\\", "").split())


def test_every_result_is_recorded_by_its_target():
    recording = re.findall(r"^([a-z-]+):.*\n(?:\t.*\n)*\t\$\(RECORD\)\n", MAKEFILE, re.MULTILINE)
    assert listed("EACH_RELEASE") | listed("DATED") == set(recording) == set(versions.read())


def test_the_index_says_which_change_outdates_each_dated_result():
    table = (RESULTS / "README.md").read_text(encoding="utf-8").partition("| Outdates |")[2]
    outdated = "".join(row.split("|")[2] for row in table.splitlines() if row.startswith("|"))
    assert set(re.findall(r"`(.*?)`", outdated)) == listed("DATED")


def test_every_dated_result_is_named_somewhere_and_every_page_has_a_result():
    assert listed("DATED") <= {*versions.PAGES, *(name for names in versions.BLOCKS.values() for name in names)}
    pages = {path.relative_to(RESULTS).as_posix() for path in RESULTS.glob("*/**/*.md")}
    committed = {page for page in pages if not page.startswith("runs/") and "/runs/" not in page}
    assert committed == {page for pages in versions.PAGES.values() for page in pages}


@pytest.mark.parametrize("path", versions.stamped_paths())
def test_a_page_names_the_recorded_version(path):
    text = (ROOT / path).read_text(encoding="utf-8")
    assert "Measured with version" in text
    assert versions.stamped(path, text, versions.read()) == text


@pytest.mark.parametrize(
    ("before", "arguments", "after", "is_outdated"),
    [
        ({"all": "0.7.0"}, "", {"all": "0.9.0"}, False),
        ({"all": "0.7.0", "gray": "0.8.0"}, "", {"all": "0.9.0"}, False),
        ({"all": "0.7.0"}, "gray", {"all": "0.7.0", "gray": "0.9.0"}, True),
        ({"all": "0.7.0"}, "--render", {"all": "0.7.0"}, True),
        ({"all": "0.7.0"}, "render", {"all": "0.7.0"}, True),
        ({"all": "0.9.0"}, "gray", {"all": "0.9.0"}, False),
    ],
)
def test_only_a_whole_run_raises_the_version(before, arguments, after, is_outdated):
    record = versions.after_generating({"mine": before, "other": {"all": "0.9.0"}}, "mine", arguments, "0.9.0")
    assert record == {"mine": after, "other": {"all": "0.9.0"}}
    assert versions.outdated(record, "0.9.0") == (["mine"] if is_outdated else [])


def test_a_new_version_replaces_the_one_below_the_title():
    page = "# Title\n\nMeasured with version 0.1.0.\n\nText\n\n# Other\n"
    record = {"speed": {"all": "0.7.0", "history": "0.8.0"}}
    expected = "# Title\n\nMeasured with versions 0.7.0 and 0.8.0.\n\nText\n\n# Other\n"
    assert versions.stamped("results/speed/speed.md", page, record) == expected


@pytest.mark.parametrize(
    ("measured", "mentions"),
    [({"all": "0.9.0"}, 1), ({"all": "0.10.0", "raft": "0.11.0"}, 1), ({"all": "0.11.0"}, 0), ({"all": "1.0.0"}, 0)],
)
def test_a_page_names_the_former_matrix_until_all_of_it_is_measured_again(measured, mentions):
    path = "results/capacity/capacity.md"
    earlier = versions.stamped(path, "# Title\n", {"capacity": {"all": "0.8.0"}})
    assert versions.stamped(path, earlier, {"capacity": measured}).count("`aws-2025`") == mentions


def test_a_table_from_several_results_names_the_version_of_each():
    blocks = ("live", "etcd-load", "sensitivity", "calibration", "accuracy")
    page = "".join(f"<!-- end {block} -->\n\n" for block in blocks) + "Text\n"
    text = versions.stamped("docs/validation.md", page, RECORD)
    sentence = "Measured with version 0.8.0 (`reproduce`, `etcd-load`, `hashicorp`) and 0.7.0 (`live`)."
    assert text.endswith(f"<!-- end accuracy -->\n\n{sentence}\n\nText\n")


def test_a_page_of_pooled_results_does_not_claim_the_version_of_its_folder():
    text = versions.stamped("results/reproduce/pooled.md", "# Title\n\n<!-- end accuracy -->\n", RECORD)
    assert re.findall(r"\d+\.\d+\.\d+", text) == ["0.8.0", "0.7.0"]


def test_the_readme_names_the_oldest_and_the_newest_version():
    earlier = versions.stamped("README.md", "<!-- end accuracy -->\n", RECORD)
    text = versions.stamped("README.md", earlier, RECORD | {"reproduce": {"all": "0.10.0"}})
    assert re.findall(r"\d+\.\d+\.\d+", text) == ["0.7.0", "0.10.0"]


def test_compression_would_rewrite_no_committed_figure():
    def mode(path):
        with Image.open(path) as image:
            return image.mode

    figures = [path for path in RESULTS.glob("*/figures/*.png") if "runs" not in path.relative_to(RESULTS).parts]
    assert {mode(path) for path in figures} == {"P"}


def test_the_protocols_take_turns_when_their_speed_is_measured(monkeypatch):
    order = []
    monkeypatch.setattr(speed, "world_of", lambda case, commits: order.append(case.protocol))
    monkeypatch.setattr(speed, "_cost", lambda world, clients: 100 - len(order))
    assert speed.measure(1000, 5) == {"multi-paxos": 93, "raft": 92, "epaxos": 91}
    assert order == [*speed.PROTOCOLS] * 3
