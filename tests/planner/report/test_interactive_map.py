"""Runs the interactive map in a browser, and compares its latencies with those computed in Python."""

import re
from html import unescape
from itertools import combinations
from pathlib import Path

import pytest
from browser import BROWSER, browse
from msgspec.structs import replace

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.latency.prices import load_prices
from consensus_bench.planner.report.interactive_map import Commands, write_planner
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import Demand, Deployment, Placement, Search
from consensus_bench.planner.timeouts import timeouts_for
from consensus_bench.report.document.origin import Origin
from consensus_bench.topology import summarise

CLICK = "document.querySelector('[data-site=\"{}\"]').dispatchEvent(new MouseEvent('click', {{bubbles: true}}));"
USERS = {"eu-central-1": 1.0, "us-east-1": 1.0, "ap-south-1": 1.0}

pytestmark = pytest.mark.skipif(BROWSER is None, reason="Chromium is not installed")


def write_page(topology, demand, choices, page, today=None, system=""):
    """Write the page of a plan whose ranking is ``choices``."""
    led = next((each for each in choices if each.leader), None)
    plan = Plan(
        topology=topology, found=Search(choices, choices, len(choices)), rows=choices, today=today, system=system,
        led=led, timeouts=led and timeouts_for(topology, led.voters), prices=load_prices(topology),
    )  # fmt: skip
    write_planner(plan, demand, page, Origin(), Commands())


def shown(page: Path, clicks: str, fragment: str = "") -> dict[str, str]:
    """Each site's latency, as the browser shows it after ``clicks`` (JavaScript)."""
    text = page.read_text(encoding="utf-8").replace("</body>", f"<script>{clicks}</script></body>")
    page.write_text(text, encoding="utf-8")
    dom = browse(page.as_uri() + fragment)
    return dict(re.findall(r'<tr data-site="([^"]+)">.*?<td class="n latency">([^<]+)</td>', dom))


def expected(replicas: list[str], leader: str) -> dict[str, str]:
    """The latencies that ``consensus-bench topology`` prints for this deployment."""
    topology = load_topology("aws-2025").select(replicas, [*USERS])
    rows = summarise(topology, replicas, [*USERS], "nearest").latencies
    return {site: f"{ms:.1f}" for row in rows if row.leader == leader for site, ms in row.per_site_ms.items()}


@pytest.mark.slow
def test_the_page_fits_a_phone_and_supports_dark_mode(tmp_path: Path) -> None:
    """Uses an iframe because Chromium's window cannot be narrower than 500 pixels."""
    placement = Placement(load_topology("aws-2025"), Demand(users=USERS))
    choices = [placement.evaluate(("epaxos",), ["us-east-1", "us-east-2", "eu-west-1", "eu-west-2", "sa-east-1"], None)]
    write_page(placement.topology, placement.demand, choices, tmp_path / "plan.html")
    (frame := tmp_path / "frame.html").write_text(
        """<iframe src="plan.html" width="390" height="844" style="border: 0" onload="
        const page = this.contentDocument.documentElement, style = getComputedStyle(page.querySelector('body'));
        document.body.append(`width=${page.scrollWidth} ink=${style.color} paper=${style.backgroundColor}`)">
        </iframe>"""
    )
    dark = ("--allow-file-access-from-files", "--blink-settings=preferredColorScheme=0")
    match = re.search(r"width=(\d+) ink=rgb\((\d+).* paper=rgb\((\d+)", browse(frame.as_uri(), *dark))
    assert match is not None
    width, ink, paper = map(int, match.groups())
    assert width <= 390, "nothing is wider than the screen"
    assert ink > 200 > 50 > paper


@pytest.mark.slow
def test_labels_do_not_overlap(tmp_path: Path) -> None:
    """Uses European regions, which are close together on the map."""
    topology = load_topology("aws-2025")
    replicas = ["eu-central-1", "eu-central-2", "eu-west-2", "eu-west-3", "us-east-1"]
    placement = Placement(topology, Demand(users=USERS))
    write_page(topology, placement.demand, [placement.evaluate(("epaxos",), replicas, None)], tmp_path / "p.html")
    script = """<script>
        const names = [...document.querySelectorAll('#map text')].filter((each) => each.textContent);
        const boxes = names.map((each) => each.getBoundingClientRect());
        const margin = 3;  // a text's bounding box is taller than its letters
        const covered = names.filter((_, i) => boxes.some((b, k) => k < i && b.left < boxes[i].right
            && boxes[i].left < b.right && b.top + margin < boxes[i].bottom && boxes[i].top + margin < b.bottom));
        const named = names.filter((each) => !each.closest('.unused'));
        document.body.append(`${named.length} names, covered: [${covered.map((each) => each.textContent)}]`);
        </script></body>"""
    page = tmp_path / "p.html"
    page.write_text(page.read_text(encoding="utf-8").replace("</body>", script), encoding="utf-8")
    assert "6 names, covered: []" in browse(page.as_uri(), "--window-size=1280,900")


@pytest.mark.slow
@pytest.mark.xslow
def test_sites_without_coordinates_are_clickable(tmp_path: Path) -> None:
    (table := tmp_path / "offices.csv").write_text(",north,south,west,east\nnorth,,8,7,9\nsouth,,,10,6\nwest,,,,11\n")
    placement = Placement(load_topology(str(table)), Demand(users={"north": 1.0, "east": 1.0}))
    write_page(
        placement.topology,
        placement.demand,
        placement.search(["north", "south", "west"], (3,)).best,
        page := tmp_path / "p.html",
    )
    select_raft = "document.querySelector('#protocol input').click();"
    best = placement.search([], protocols=["raft"], only=["north", "south", "west"]).best[0]
    assert shown(page, select_raft) == {site: f"{ms:.1f}" for site, ms in best.per_site_ms.items()}
    assert best.leader == "north"
    moved = placement.evaluate(("raft",), ["north", "south", "east"], 0)
    latencies = {site: f"{ms:.1f}" for site, ms in moved.per_site_ms.items()}
    assert shown(page, CLICK.format("west") + CLICK.format("east")) == latencies, "the leader stays"


@pytest.mark.slow
@pytest.mark.xslow
def test_a_click_moves_a_replica_and_updates_latency(tmp_path: Path) -> None:
    topology, demand = load_topology("aws-2025"), Demand(users=USERS)
    page = tmp_path / "plan.html"
    deployment = Placement(topology, demand).evaluate(("raft",), ["us-east-1", "us-east-2", "sa-east-1"], 0)
    write_page(topology, demand, [deployment], page)
    assert shown(page, "") == expected(["us-east-1", "us-east-2", "sa-east-1"], "us-east-1")
    moved = shown(page, CLICK.format("us-east-2") + CLICK.format("eu-west-1"))
    assert moved == expected(["us-east-1", "sa-east-1", "eu-west-1"], "us-east-1")
    zoned = Placement(topology, demand).evaluate(("raft",), ["us-east-1", "us-east-1", "eu-west-1"], 0)
    write_page(topology, demand, [zoned], page)
    latencies = {site: f"{ms:.1f}" for site, ms in zoned.per_site_ms.items()}
    assert shown(page, "") == latencies, "the nearest majority is in another zone of the region"
    link = "#replicas=eu-west-1,eu-west-2,eu-west-3&leader=eu-west-2&users=eu-central-1:1,us-east-1:2,ap-south-1:1"
    write_page(topology, demand, [deployment], page)
    assert shown(page, "", link) == expected(["eu-west-1", "eu-west-2", "eu-west-3"], "eu-west-2")


@pytest.mark.slow
def test_sites_without_coordinates_are_laid_out_by_rtt(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text(",fra1,fra2,mad,office\nfra1,,0.5,32,40\nfra2,0.5,,32,41\nmad,32,32,,9\n")
    topology = load_topology(str(tmp_path / "mine.csv"))
    placement = Placement(topology, Demand(users={"fra1": 1.0, "office": 1.0}))
    found, today = (placement.evaluate(("raft",), ["fra1", "fra2", "mad"], leader) for leader in (0, 2))
    page = tmp_path / "plan.html"
    write_page(topology, placement.demand, [found], page, today)
    dom = browse(page.as_uri())
    assert "mad (leader), fra1, fra2: today" in dom
    assert "(mine)" in dom, "no date is known, and none is mentioned"
    places = re.findall(r'data-site="(\w+)" transform="translate\(([\d.]+),([\d.]+)\)"', dom)
    fra1, fra2, mad, office = (complex(float(x), float(y)) for _, x, y in places)
    assert 29 < abs(fra1 - fra2) < abs(mad - office) < abs(fra1 - mad) < abs(fra1 - office)


@pytest.mark.slow
def test_the_page_counts_conflicts_and_reads_as_the_search_does(tmp_path: Path) -> None:
    topology, demand = load_topology("aws-2025"), Demand(users=USERS, conflict=0.3, reads=0.4, read_by="quorum")
    found = Placement(topology, demand).evaluate(("epaxos",), ["us-east-1", "eu-west-1", "sa-east-1"], None)
    write_page(topology, demand, [found], tmp_path / "plan.html")
    assert shown(tmp_path / "plan.html", "") == {site: f"{ms:.1f}" for site, ms in found.per_site_ms.items()}


@pytest.mark.slow
def test_the_page_uses_the_slow_path_without_a_fast_quorum(tmp_path):
    topology, demand = load_topology("aws-2025"), Demand(users={"us-east-2": 1.0})
    replicas = ["us-east-1"] * 3 + ["us-east-2"] * 2 + ["us-west-2"] * 2
    found = Placement(topology, demand, survive="region").evaluate(("epaxos",), replicas, None)
    write_page(topology, demand, [found], tmp_path / "plan.html")
    fail_virginia = "document.querySelector('input[value=down]').click();" + CLICK.format("us-east-1")
    assert shown(tmp_path / "plan.html", fail_virginia) == {"us-east-2": f"{found.after_ms:.1f}"}


@pytest.mark.slow
def test_the_page_treats_a_systems_roles_as_the_search_does(tmp_path):
    demand = Demand(users=USERS, reads=0.5, read_by="local", witnesses_serve=True, learners_forward=False)
    topology = load_topology("aws-2025")
    replicas = ["us-east-1", "us-east-2", "eu-central-1", "ap-south-1"]
    found = Placement(topology, demand).evaluate(("raft-etcd",), replicas, 0, 1, 1)
    write_page(topology, demand, [found], tmp_path / "plan.html", system="etcd")
    assert shown(tmp_path / "plan.html", "") == {site: f"{ms:.1f}" for site, ms in found.per_site_ms.items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "roles", "changes"),
    [
        ("raft", (1, 1), {"read_by": "local"}),
        ("raft", (1, 1), {"read_by": "lease", "has_tie_breakers": True, "witnesses_serve": True}),
        ("epaxos", (0, 0), {"read_by": "quorum", "conflict": 0.2}),
    ],
)
def test_the_page_rotates_over_zones_and_roles_as_the_search_does(protocol, roles, changes, tmp_path):
    topology, demand = load_topology("aws-2025"), Demand(users=USERS, reads=0.4, route="any", **changes)
    replicas = ["us-east-1", "us-east-1", "eu-west-1", "eu-west-1", "eu-central-1", "ap-south-1"]
    found = Placement(topology, demand).evaluate((protocol,), replicas, 0 if protocol == "raft" else None, *roles)
    write_page(topology, demand, [found], tmp_path / "plan.html")
    assert shown(tmp_path / "plan.html", "") == {site: f"{ms:.1f}" for site, ms in found.per_site_ms.items()}


@pytest.mark.slow
def test_the_page_treats_roles_as_the_search_does(tmp_path):
    topology, demand = load_topology("aws-2025"), Demand(users=USERS, reads=0.9, read_by="index", route="direct")
    placement, page = Placement(topology, demand), tmp_path / "plan.html"
    replicas = ["us-east-1", "us-east-2", "eu-west-1", "eu-central-1", "ap-south-1"]
    write_page(topology, demand, [placement.evaluate(("raft",), replicas, 0, 0, 1)], page)
    to_witness = "document.querySelector('input[value=role]').click();" + CLICK.format("eu-central-1")
    changed = placement.evaluate(("raft",), replicas, 0, 1, 1)
    assert shown(page, to_witness) == {site: f"{ms:.1f}" for site, ms in changed.per_site_ms.items()}


@pytest.mark.slow
def test_a_phone_shows_a_separate_marker_for_every_replica(tmp_path):
    placement = Placement(load_topology("aws-2025"), Demand(users=USERS))
    replicas = ["us-east-1", "us-east-1", "us-east-2", "us-east-2", "us-west-2", "ap-southeast-2"]
    choice = placement.evaluate(("raft",), replicas, 0, 1, 1)
    write_page(placement.topology, placement.demand, [choice], tmp_path / "plan.html")
    (frame := tmp_path / "frame.html").write_text(
        """<iframe src="plan.html" width="390" height="844" style="border: 0" onload="
        for (const dot of this.contentDocument.querySelectorAll('.dot:not(.none)')) {
          const { x, y, width } = dot.getBoundingClientRect();
          document.body.append(`[${dot.classList[1]} ${Math.round(x + width / 2)} ${Math.round(y)}]`);
        }"></iframe>"""
    )
    markers = re.findall(r"\[(\w+) (-?\d+) (-?\d+)\]", browse(frame.as_uri(), "--allow-file-access-from-files"))
    assert sorted(role for role, _, _ in markers) == ["full", "full", "full", "leader", "learner", "witness"]
    points = [complex(int(x), int(y)) for _, x, y in markers]
    assert all(20 < point.real < 370 for point in points)
    assert all(abs(a - b) >= 12 for a, b in combinations(points, 2))


@pytest.mark.slow
def test_markup_in_a_site_name_stays_text(tmp_path: Path) -> None:
    name = "<!--<script><u>'&<img>"
    (tmp_path / "mine.csv").write_text(f",{name},b,c\n{name},,40,60\nb,,,50\n")
    topology = load_topology(str(tmp_path / "mine.csv"))
    placement = Placement(topology, Demand(users={name: 1.0}))
    page = tmp_path / "plan.html"
    write_page(topology, placement.demand, [placement.evaluate(("raft",), [name, "b", "c"], 0)], page)
    probe = "document.title = `${document.querySelectorAll('u, img').length} ${summary.textContent}`"
    page.write_text(page.read_text("utf-8").replace("</body>", f"<script>{probe}</script></body>"), "utf-8")
    title = unescape(re.search("<title>(.*?)</title>", browse(page.as_uri()))[1])
    assert title.startswith("0 ") and name in title


def american_plan(page: Path) -> Deployment:
    """Write a page with neighbouring replicas, distant users and the settings of each system."""
    placement, replicas = (
        Placement(load_topology("aws-2025"), Demand(users=USERS)),
        ["us-east-1", "us-east-2", "ca-central-1"],
    )
    choice = replace(placement.evaluate(("raft",), replicas, 0), preferred_leaders=tuple(replicas[:2]))
    write_page(placement.topology, placement.demand, [choice], page)
    return choice


def test_the_settings_name_cities_in_prose_and_regions_in_code(tmp_path: Path) -> None:
    american_plan(page := tmp_path / "plan.html")
    text = unescape(re.sub("<[^>]+>", "", page.read_text("utf-8").partition('id="settings"')[2]))
    assert text.count("Northern Virginia (us-east-1), or else Ohio (us-east-2).") == 2
    assert "\n  lease_preferences = '[[+region=us-east-1], [+region=us-east-2]]';" in text


def test_the_deployments_are_listed_without_javascript(tmp_path: Path) -> None:
    choice = american_plan(page := tmp_path / "plan.html")
    static = re.search('id="ranking">(.*?)</section>', page.read_text("utf-8"), re.DOTALL)[1]
    assert "Northern Virginia (leader), Ohio, Montreal" in static
    assert re.findall(r"(\d+)\sms", static)[:2] == [f"{choice.mean_ms:.0f}", f"{choice.worst_ms:.0f}"]


@pytest.mark.slow
def test_a_phone_zooms_to_the_replicas_and_wraps_code_between_words(tmp_path: Path) -> None:
    american_plan(tmp_path / "plan.html")
    (frame := tmp_path / "frame.html").write_text(
        """<iframe src="plan.html" width="390" height="844" style="border: 0" onload="
        const all = (selector) => [...this.contentDocument.querySelectorAll(selector)];
        const xs = all('.dot:not(.none)').map((dot) => dot.getBoundingClientRect().x);
        const words = all('pre span'), broken = words.filter((word) => word.getClientRects().length > 1);
        const clipped = all('pre').filter((code) => code.scrollWidth > code.clientWidth);
        const counts = [Math.max(...xs) - Math.min(...xs), words.length, broken.length, clipped.length];
        document.body.append(`counts=${counts.map(Math.round)};`)"></iframe>"""
    )
    counts = re.search(r"counts=([\d,]+);", browse(frame.as_uri(), "--allow-file-access-from-files"))[1]
    spread, words, broken, clipped = map(int, counts.split(","))
    assert spread > 150 and words > 40 and (broken, clipped) == (0, 0)


@pytest.mark.slow
def test_a_click_cannot_add_a_replica_that_lacks_a_round_trip(tmp_path: Path) -> None:
    (table := tmp_path / "offices.csv").write_text(",north,south,west,east\nnorth,,8,7,9\nsouth,,,10,6\n")
    placement = Placement(load_topology(str(table)), Demand(users={"north": 1.0}))
    best = placement.evaluate(["raft"], ["north", "south", "west"], 0)
    write_page(placement.topology, placement.demand, [best], page := tmp_path / "p.html")
    assert shown(page, CLICK.format("east")) == {"north": "7.0"}, "a fourth replica would make it 8 ms"
