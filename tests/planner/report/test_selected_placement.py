"""The plan's page describes the selected placement, and no other. Chromium gets real clicks and keys."""

import os
import re
import shlex

import pytest
from blank_figures import skip_rendering
from browser import BROWSER
from click.testing import CliRunner

import consensus_bench
from consensus_bench.cli import group
from tools.live_browser import opened_tab

USERS = {"Virginia": 5, "Frankfurt": 3, "Tokyo": 1}
CANDIDATES = ["Virginia", "Ohio", "Montreal", "Calgary", "Tokyo"]
FIVE = "#ranking [data-choice]:nth-child(3) button"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(BROWSER is None or os.name != "posix", reason="Chromium is not installed"),
]
both_widths = pytest.mark.parametrize("width", [1280, 390])


def planned(out, **settings):
    with pytest.MonkeyPatch.context() as patch:
        skip_rendering(patch)
        given = {"system": "etcd", "route": "nearest", "candidates": CANDIDATES, "no_proof": True, "jobs": 1} | settings
        return consensus_bench.plan(USERS, out=out, **given)


def address(result):
    return (result.folder / "plan.html").as_uri()


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    return address(planned(tmp_path_factory.mktemp("plan")))


@pytest.fixture(scope="module")
def tab(tmp_path_factory):
    with opened_tab(tmp_path_factory.mktemp("profile")) as tab:
        yield tab
        assert tab.errors == []


def timeouts(text):
    return {tuple(map(int, each)) for each in re.findall(r"heartbeat-interval=(\d+) --election-timeout=(\d+)", text)}


def shown_timeouts(tab):
    """Also those in collapsed sections."""
    return timeouts(tab.value("document.querySelector('main').textContent"))


def selection(tab, key):
    return re.search(rf"[#&]{key}=([^&]*)", tab.value("location.hash"))[1]


def click_sites(tab, *sites):
    for site in sites:
        tab.click(f'#map [data-site="{site}"] .touch')


def open_with_world(tab, page, width):
    tab.open(page, width)
    tab.click("#edited summary")
    tab.click("#view [value=world]")


def run_command(tab, monkeypatch, folder):
    """Run the command that the page shows. Return its output, and the data of its advice."""
    monkeypatch.chdir(folder)
    skip_rendering(monkeypatch)
    _, *arguments = shlex.split(tab.text("#command pre"))
    result = CliRunner().invoke(group, [*arguments, "--jobs", "1"], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    [written] = folder.glob("results/runs/*-plan")
    return result.output, consensus_bench.load(written).manifest["advised"]


@both_widths
def test_each_row_has_the_settings_that_plan_prints_for_it(tab, page, width, tmp_path):
    five = planned(tmp_path, replicas=5).plan.own_settings
    tab.open(page, width)
    assert (shown_timeouts(tab), tab.text("#command")) == ({(100, 1000)}, "")
    tab.click(FIVE)
    assert shown_timeouts(tab) == {(five.heartbeat_ms, five.election_timeout_ms)} == {(150, 1500)}
    assert all("Calgary" in tab.text(part) for part in ("#answer .result", "#opening", "#ranking [aria-current]"))
    assert tab.value("document.documentElement.scrollWidth") <= width

    tab.open(tab.value("location.href"), width)
    assert shown_timeouts(tab) == {(150, 1500)}
    tab.click("#edited summary")
    tab.click("#choices button")
    assert (shown_timeouts(tab), "Calgary" in tab.text("#answer")) == ({(100, 1000)}, False)


@pytest.mark.xslow
def test_simulated_figures_stay_with_their_deployment(tab, tmp_path):
    result = planned(tmp_path, no_proof=False, rate=100)

    def p99_ms():
        return float(re.search(r"p99 ([\d.]+)", tab.text("#system"))[1])

    tab.open(address(result))
    assert (tab.has("#failures"), p99_ms(), "$" in tab.text("#system")) == (
        True,
        round(result.plan.p99_ms["write"]),
        True,
    )
    tab.click(FIVE)
    assert (tab.has("#failures"), tab.has("#system"), "--sites" in tab.text("#command")) == (False, False, True)
    click_sites(tab, "ap-northeast-1")
    assert tab.text("#figures") == ""


@both_widths
def test_an_edited_map_has_no_settings_but_the_command_that_computes_them(tab, page, width, tmp_path, monkeypatch):
    open_with_world(tab, page, width)
    click_sites(tab, "eu-central-1", "ap-northeast-1", "us-east-2", "ca-central-1")
    assert (shown_timeouts(tab), tab.has("#ranking [aria-current]")) == (set(), False)
    assert "Frankfurt" in tab.text("#answer") and "Ohio" not in tab.text("#answer")
    assert tab.value("document.documentElement.scrollWidth") <= width

    output, advised = run_command(tab, monkeypatch, tmp_path)
    assert timeouts(output) == {(230, 2300)}
    assert f"{advised['mean_ms']:.1f} ms" in tab.text("#summary")


@pytest.mark.parametrize(
    ("settings", "link"),
    [
        ({}, "replicas=eu-west-1,eu-west-2,eu-west-3&leader=eu-west-3"),
        ({}, "replicas=eu-west-1,eu-west-2,eu-west-3&protocol=epaxos"),
        ({"outage": 2, "leader": "Ohio"}, "replicas=us-east-1,sa-east-1,ap-south-1&leader=sa-east-1"),
        ({"system": "", "protocols": ["epaxos"]}, "replicas=eu-west-1,eu-west-2,eu-west-3&leader=eu-west-1"),
        (
            {"system": "", "read_percent": 50, "read_by": "local"},
            "replicas=eu-west-1,eu-west-2,eu-west-3,sa-east-1&witness=eu-west-3&learner=sa-east-1&leader=eu-west-1",
        ),
    ],
)
def test_the_command_plans_exactly_the_selection(tab, settings, link, tmp_path, monkeypatch):
    tab.open(f"{address(planned(tmp_path / 'first', **settings))}#{link}&users=sa-east-1:1.5,eu-north-1:4")
    _, advised = run_command(tab, monkeypatch, tmp_path)
    assert sorted(advised["replicas"]) == sorted(selection(tab, "replicas").split(","))
    assert (advised["leader"] or "") == selection(tab, "leader")
    assert f"{advised['mean_ms']:.1f} ms" in tab.text("#summary")


@both_widths
def test_a_click_adds_or_removes_one_replica_of_a_region(tab, width, tmp_path):
    tab.open(address(planned(tmp_path, candidates=["Ohio"], per_region=3)), width)
    counts = []
    for action in ("replica", "replica", "replica", "another", "another", "another"):
        tab.click(f"#act [value={action}]")
        click_sites(tab, "us-east-2")
        counts.append((len(selection(tab, "replicas").split(",")), "--sites" in tab.text("#command")))
    assert counts == [(2, False), (1, False), (1, False), (2, False), (3, False), (4, True)]  # three are the advice


@pytest.mark.parametrize(
    ("system", "read_by", "contacted"),
    [
        ("etcd", "index", {"eu-west-1", "eu-west-2"}),
        ("etcd", "local", {"eu-west-1", "eu-west-2", "us-east-2"}),
        ("consul", "index", {"eu-west-1", "eu-west-2", "eu-west-3"}),
    ],
)
def test_the_lines_lead_to_the_replicas_that_the_latency_counts(tab, tmp_path, system, read_by, contacted):
    result = planned(tmp_path, system=system, route="any", read_percent=50, read_by=read_by)
    replicas = "replicas=eu-west-1,eu-west-2,eu-west-3,us-east-2&witness=eu-west-3&learner=us-east-2"
    tab.open(f"{address(result)}#{replicas}&users=us-east-1:1")
    assert {*tab.value("d3.selectAll('.route').data().map(([, site]) => data.sites[site].code)")} == contacted


def test_a_phone_names_the_unused_regions_and_reaches_each(tab, page):
    tab.open(page, 390)
    names = tab.value("[...document.querySelectorAll('.unused text')].map((each) => each.textContent).filter(Boolean)")
    assert len(names) >= 2
    assert tab.value("document.querySelector('.origin').scrollWidth") <= 390

    tab.value("document.querySelector('#region').value = 'ap-southeast-2'")
    tab.click("#apply")
    assert "ap-southeast-2" in selection(tab, "replicas")
    click_sites(tab, "ap-southeast-2")
    assert len(selection(tab, "replicas").split(",")) == 3
    assert tab.value("document.documentElement.scrollWidth") <= 390


def test_a_region_beyond_the_view_is_pinned_on_its_side_and_comes_into_view_with_a_replica(tab, page):
    def left(site):
        return tab.value(f"document.querySelector('#map [data-site={site}] .touch').getBoundingClientRect().x")

    tab.open(page, 390)
    assert tab.has(".pinned[data-site=ca-west-1]")
    assert 0 < left("ca-west-1") < left("us-east-2") < left("us-east-1")
    click_sites(tab, "ca-west-1")
    assert ("ca-west-1" in selection(tab, "replicas"), tab.has(".pinned[data-site=ca-west-1]")) == (True, False)
    assert 0 < left("ca-west-1") < left("us-east-2") - 100


@both_widths
def test_shares_can_be_typed(tab, page, width):
    field = '#users [data-site="ap-northeast-1"] input'

    def retype(text):
        tab.click(field)
        tab.value("document.activeElement.select()")
        tab.press("Backspace")
        tab.type(text)
        return tab.value(f"document.querySelector('{field}').value")

    open_with_world(tab, page, width)
    cells = tab.value("[...document.querySelectorAll('#users .latency')].map((cell) => cell.textContent)")
    tokyo, frankfurt, virginia = map(float, cells)
    assert retype("1.5") == "1.5"
    mean_ms = float(re.search(r"([\d.]+) ms", tab.text("#summary"))[1])
    assert mean_ms == pytest.approx((5 * virginia + 3 * frankfurt + 1.5 * tokyo) / 9.5, abs=0.1)
    assert (tab.text("#bad-share"), shown_timeouts(tab)) == ("", set())
    assert "ap-northeast-1=1.5" in tab.text("#command")

    for bad in ("0", "-3", ""):
        assert (retype(bad), "1.5" in tab.text("#bad-share")) == (bad, True)
    tab.press("Tab")
    assert (tab.value(f"document.querySelector('{field}').value"), tab.text("#bad-share")) == ("1.5", "")
    tab.click("#ranking button")
    assert (tab.value(f"document.querySelector('{field}').value"), shown_timeouts(tab)) == ("1", {(100, 1000)})


@both_widths
def test_a_click_on_each_dot_selects_its_own_region(tab, page, width):
    open_with_world(tab, page, width)
    tab.click("#act [value=down]")
    for site in ("eu-west-2", "eu-west-3", "eu-central-2", "ap-southeast-1", "ap-southeast-5", "ap-northeast-3"):
        click_sites(tab, site)
        assert selection(tab, "down") == site
        click_sites(tab, site)


def test_the_summary_counts_the_replicas_that_are_down(tab, page):
    open_with_world(tab, page, 1280)
    assert "down" not in tab.text("#summary")
    tab.click("#act [value=down]")
    click_sites(tab, "us-east-2")
    assert "1 down" in tab.text("#summary")


def test_the_chosen_leader_outlasts_a_look_at_epaxos(tab, page):
    open_with_world(tab, page, 1280)
    tab.click("#act [value=leader]")
    click_sites(tab, "us-east-2")
    tab.click("#protocol [value=epaxos]")
    assert "no leader" in tab.text("#summary")
    tab.click("#protocol [value=led]")
    assert "leader in Ohio" in tab.text("#summary")


@both_widths
def test_a_cluster_has_its_three_rows_and_its_clients_settings(tab, width, tmp_path):
    result = planned(tmp_path, system="consul", route=None, sites="Virginia,Frankfurt,Tokyo", leader="Tokyo")
    tab.open(address(result), width)
    means = tab.value("[...document.querySelectorAll('#ranking tbody tr:nth-child(even)')].map((row) => row.innerText)")
    assert [re.search(r"(\d+)\sms", row)[1] for row in means] == ["362", "260", "73"]
    assert "rpc_client_timeout" in tab.text("#opening")
    tab.click(FIVE)
    assert (selection(tab, "leader"), "260" in tab.text("#summary")) == ("us-east-1", True)
    assert tab.value("document.documentElement.scrollWidth") <= width


def markers(tab):
    spot = "[each.dataset.site, each.getAttribute('transform').match(/[-.\\de]+(?=[,)])/g).map(Number)]"
    return dict(tab.value(f"[...document.querySelectorAll('#map .site:not(.pinned)')].map((each) => {spot})"))


@both_widths
def test_crowded_markers_keep_their_directions_and_stay_when_one_is_removed(tab, page, width):
    crowd = "eu-central-1,eu-central-2,eu-west-3,eu-west-2,us-east-1"
    tab.open(f"{page}#replicas={crowd}&leader=eu-central-1&users=us-east-1:1,ap-northeast-1:1&protocol=led", width)
    before = markers(tab)
    frankfurt, zurich, milan = (before[site][1] for site in ("eu-central-1", "eu-central-2", "eu-south-1"))
    assert frankfurt < zurich < milan

    click_sites(tab, "eu-central-2")
    after = markers(tab)
    assert "eu-central-2" not in selection(tab, "replicas")
    assert all(after[site] == before[site] for site in crowd.split(","))
    click_sites(tab, "eu-central-2")
    assert {*selection(tab, "replicas").split(",")} == {*crowd.split(",")}
