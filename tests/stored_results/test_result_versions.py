"""Every result names the version that measured it, and only a whole run raises that version."""

import re

import pytest
from PIL import Image

from tools.results import speed, versions
from tools.results.pages import RESULTS, ROOT

MAKEFILE = (RESULTS / "Makefile").read_text(encoding="utf-8")


def named(text):
    return re.findall(r"\d+\.\d+\.\d+", text)


def listed(variable):
    return set(re.search(rf"{variable} := ((?:.*\\\n)*.*)", MAKEFILE)[1].replace("\\", "").split())


def test_every_result_is_recorded_by_its_target():
    recording = re.findall(r"^([a-z -]+):.*\n(?:\t.*\n)*\t\$\(RECORD\)\n", MAKEFILE, re.MULTILINE)
    assert listed("EACH_RELEASE") | listed("DATED") == set(" ".join(recording).split()) == set(versions.read())


def test_the_index_says_which_change_outdates_each_dated_result():
    table = (RESULTS / "README.md").read_text(encoding="utf-8").partition("| May outdate |")[2].partition("\n\n")[0]
    outdated = "".join(row.split("|")[2] for row in table.splitlines() if row.startswith("|"))
    assert set(re.findall(r"`(.*?)`", outdated)) == listed("DATED") | {"soak"}


def test_every_dated_result_is_named_somewhere_and_every_page_has_a_result():
    assert listed("DATED") <= {*versions.PAGES, *(name for _, names in versions.BLOCKS.values() for name in names)}
    pages = {path.relative_to(RESULTS).as_posix() for path in RESULTS.glob("*/**/*.md")}
    committed = {page for page in pages if not page.startswith("runs/") and "/runs/" not in page}
    assert committed == {path.removeprefix("results/") for path in versions.stamped_paths() if "results/" in path}


@pytest.mark.parametrize("path", versions.stamped_paths())
def test_a_page_names_the_recorded_version(path):
    text = (ROOT / path).read_text(encoding="utf-8")
    assert len(re.findall(r"(?m)^(?:The oldest data|Measured with).* version", text)) == 1
    assert versions.stamped(path, text, versions.read()) == text


@pytest.mark.parametrize(("arguments", "after"), [("", "0.9.0"), ("gray", "0.7.0"), ("--render", "0.7.0")])
def test_only_a_whole_run_raises_the_version(arguments, after):
    record = versions.after_generating({"mine": "0.7.0", "other": "0.9.0"}, "mine", arguments, "0.9.0")
    assert record == {"mine": after, "other": "0.9.0"}
    assert versions.outdated(record, "0.9.0") == (["mine"] if arguments else [])


def test_a_new_version_replaces_the_one_below_the_title():
    path = "results/speed/speed.md"
    earlier = versions.stamped(path, "# Title\n\nText\n\n# Other\n", {"speed": "0.7.0"})
    title, stamp, *rest = versions.stamped(path, earlier, {"speed": "0.8.0"}).split("\n\n")
    assert (title, named(stamp), rest) == ("# Title", ["0.8.0"], ["Text", "# Other\n"])


def test_a_page_of_several_results_names_the_oldest_version():
    record = {"reproduce": "0.13.0", "etcd-load": "0.10.0", "hashicorp": "0.9.0", "live": "1.0.0", "speed": "0.1.0"}
    text = versions.stamped("results/reproduce/pooled.md", "# Title\n\n<!-- end accuracy -->\n", record)
    assert named(text) == ["0.9.0"]


def test_soaking_one_protocol_changes_only_the_version_of_its_page():
    record = versions.after_generating(dict.fromkeys(versions.read(), "0.7.0"), "soak-raft", "", "0.9.0")
    assert named(versions.stamped("results/soak/raft/summary.md", "# Title\n", record)) == ["0.9.0"]
    assert named(versions.stamped("results/soak/epaxos/summary.md", "# Title\n", record)) == ["0.7.0"]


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
