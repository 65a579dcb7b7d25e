"""The first screen of a comparison: its setup, its size, and its one caveat on real EPaxos code."""

import re
from io import StringIO
from pathlib import Path

import pytest
import run_folder
from rich.console import Console

from consensus_bench.experiments.comparison.run import FILES
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.setup.conditions import machine_lines, run_lines
from consensus_bench.report.compare.page.opening import opening
from consensus_bench.report.compare.page.over_time import TIMELINES
from consensus_bench.report.compare.page.sections import sections
from consensus_bench.report.compare.summary import comparison_topics, setup_lines
from consensus_bench.report.compare.terminal import print_details, print_summary
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.document.blocks import figure_names, texts_in
from consensus_bench.report.topics.real_code import EPAXOS_CAVEATS, FAILOVER_CAVEAT, joint_caveat

REFERENCE = Path(__file__).parents[3] / "results/reference"


def setup_text(data):
    manifest = Manifest.of(data)
    return " ".join([*run_lines(manifest), *machine_lines(manifest), ""])


def test_the_setup_names_what_was_overridden() -> None:
    data = run_folder.manifest(("raft", "epaxos"), 1)
    assert "=" not in setup_text(data)
    data["profile"] = {"name": "m5-large", "receive_us": 6.5, "send_us": 6.5, "fsync_ms": 15.0}
    data["options"] = {"raft": {"thrifty": True, "reads": "lease"}, "epaxos": {"thrifty": True, "reads": "log"}}
    given = {"raft": {"thrifty": True, "reads": "lease"}, "epaxos": {"thrifty": True}}
    data["scenario"] = data["scenario"] | {"profile": {"fsync_ms": 15.0}, "options": given, "jitter": "none"}
    words = setup_text(data).replace(",", "").replace(";", "").replace(". ", " ").split()
    assert [word for word in words if "=" in word] == ["thrifty=true", "raft.reads=lease", "jitter=none", "fsync_ms=15"]


def test_the_setup_gives_uneven_shares_of_the_clients() -> None:
    data = run_folder.manifest(("raft", "epaxos"), 1)
    uneven = data | {"shares": {data["client_sites"][0]: 3.0}}
    assert [re.findall(r"=(\d+)", setup_text(each)) for each in (data, uneven)] == [[], ["3", "1"]]


@pytest.mark.slow
def test_the_default_output_fits_a_terminal() -> None:
    print_summary(REFERENCE, Console(file=(out := StringIO()), width=80))
    lines = out.getvalue().splitlines()
    assert len(lines) + len(["Report", "Next"]) <= 38 and max(map(len, lines)) <= 80
    assert sum("no leader" in line for line in lines) == 1
    reasons = ("due to the trip to the leader", "delay each other", "needs no election")
    assert [reason for reason in reasons if reason not in " ".join(out.getvalue().split())] == []
    assert re.findall(r"(\d) site in (\d) .* timeout of (\d) s", out.getvalue()) == [("1", "5", "3")]
    assert "your workload" not in out.getvalue()
    before_the_answer = out.getvalue().partition("LATENCY")[0]
    assert [name for name in ("m5-large", "aws-2025-net", "loop") if name in before_the_answer] == []


@pytest.mark.slow
@pytest.mark.xslow
def test_the_details_have_every_row_that_the_first_screen_omits() -> None:
    def printed(print_part) -> str:
        print_part(REFERENCE, Console(file=(out := StringIO()), width=80))
        return out.getvalue()

    screen, details = printed(print_summary), printed(print_details)
    topics = comparison_topics(load(REFERENCE))
    minor = [each for topic in topics for row in topic.rows for each in (row, *row.details) if each.is_minor]
    starts = [re.compile(rf"^ *{re.escape(each.label)}  ", re.MULTILINE) for each in minor]
    assert {(bool(each.search(screen)), bool(each.search(details))) for each in starts} == {(False, True)}


@pytest.mark.slow
@pytest.mark.xslow
def test_every_figure_of_the_report_is_protected_from_overwriting() -> None:
    names = figure_names(sections(load(REFERENCE)))
    assert {f"figures/{name}.png" for name in (*names, *TIMELINES, "longest_wait")} <= set(FILES)


def test_the_first_lines_give_the_load_the_value_size_and_the_election_timeout() -> None:
    first, second, _ = setup_lines(load(REFERENCE))
    assert (first.split(":")[0], re.findall(r"\d+", first + second)) == ("Simulated", ["400", "16", "2", "1", "2"])


@pytest.mark.parametrize(
    ("changes", "is_best_case"),
    [({}, True), ({"waits_for": "rows"}, False), ({"execution_order": "published"}, False)],
)
def test_the_setup_says_when_epaxos_is_the_best_case(tmp_path, changes, is_best_case) -> None:
    options = {"raft": {}, "epaxos": {"execution_order": "pairwise", **changes}}
    texts = texts_in(opening(load(run_folder.write(tmp_path, options=options))).blocks)
    assert sum("best case" in text for text in texts) == 2 * is_best_case  # in the setup and in the method


def test_the_joint_caveat_has_only_the_parts_that_apply():
    assert joint_caveat(["Disk."]) == ""
    text = joint_caveat(["Disk.", FAILOVER_CAVEAT])
    assert [part in text for part in ("best case", *EPAXOS_CAVEATS.values())] == [False, False, False, True]


@pytest.mark.slow
def test_the_screen_and_the_page_have_one_caveat_on_all_three_metrics():
    print_summary(REFERENCE, Console(file=(out := StringIO()), width=80))
    page = repr(opening(load(REFERENCE)))
    for text in (" ".join(out.getvalue().split()), page):
        assert [text.count(part) for part in ("Real code", *EPAXOS_CAVEATS.values())] == [1] * 4
    assert "not validated" in page
