"""The maps of ``consensus-bench plan``, static and interactive.

On the interactive page, moving replicas, the leader or clients updates the latencies. The page is one HTML file that
works offline: it embeds the latency matrix, the coastlines and D3.
"""

from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import numpy as np

from consensus_bench.contract.phases import phase
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.latency.loading import NOT_STATED, named_region
from consensus_bench.planner.report.answer import downtime_sentence, ranked_rows, ranking_with_cities
from consensus_bench.planner.report.names import city, system_name
from consensus_bench.planner.report.notes import search_warnings
from consensus_bench.planner.report.views import advised_view, alternative_view
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import Demand, Deployment, region_of
from consensus_bench.report.common.drawing.maps import coast_rings, world_map
from consensus_bench.report.common.drawing.style import literal_text, save
from consensus_bench.report.document.html import load_template
from consensus_bench.report.document.origin import Origin
from consensus_bench.scenario.scenario import MIN_REPLICAS
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import MAX_ZONES
from consensus_bench.topology.matrix import NEVER_NS

if TYPE_CHECKING:
    from matplotlib.figure import Figure

LIBRARIES: Final = ("d3-array", "d3-geo", "d3-selection")
FRAME: Final = {"type": "MultiPoint", "coordinates": [[-128, -45], [178, 68]]}
"""The corners of the map, as longitude and latitude."""
PLANE: Final = (500, 260)
"""Width and maximum height of the diagram that replaces the map when no site has coordinates."""
PLANE_MARGIN: Final = 45
PLANE_GAP: Final = 30
"""Markers whose centres are closer than this are pushed apart."""


class Commands(NamedTuple):
    """The user's command without its users and its placement, for a deployment with a leader and for EPaxos.

    Both are empty if no command line can repeat the call.
    """

    led: str = ""
    epaxos: str = ""


@phase("writing the interactive map")
def write_planner(plan: Plan, demand: Demand, path: Path, origin: Origin, commands: Commands) -> None:
    """Write the interactive page to ``path``. It opens with the advised deployment."""
    from markupsafe import Markup

    topology = plan.topology
    listed = [*plan.deployable_first, *plan.beside]
    vendor = files("consensus_bench.report") / "vendor"
    libraries = "\n".join((vendor / f"{name}.min.js").read_text(encoding="utf-8") for name in LIBRARIES)
    page = load_template("plan.html.j2", "consensus_bench.planner.report").render(
        title="Replica placement",
        source=", ".join(text for text in (topology.name, topology.date) if text != NOT_STATED),
        system=system_name(plan),
        origin=origin,
        warnings=[
            *(f"Warning: {each}." for each in (*topology.warnings, *plan.setting_warnings)),
            *search_warnings(plan),
        ],
        views=[advised_view(plan), *(alternative_view(plan, each) for each in listed[1:])],
        ranking=ranking_with_cities(plan),
        downtime_sentence=downtime_sentence,
        demand=demand,
        is_map=any(topology.locations),
        has_command=bool(commands.led),
        libraries=Markup(libraries),
        data={
            **_data(topology, demand),
            "choices": [{**_choice(topology, each), "is_today": each is plan.today} for each in listed],
            "ranked": [listed.index(each) for each in ranked_rows(plan)],
            "commands": commands._asdict(),
            "bounds": {"least_voters": MIN_REPLICAS, "most_at_a_site": MAX_ZONES},
            "quote": quoted(" ")[0],
        },
    )
    path.write_text(page, encoding="utf-8")


@literal_text({})
@phase("drawing the map")
def draw_plan(topology: Topology, demand: Demand, deployment: Deployment, folder: Path) -> Path | None:
    """Draw the replicas and each client site's latency to ``map.png`` and ``map.svg``.

    Returns the path of the PNG file, or None if no site has coordinates.
    """
    if (figure := plan_figure(topology, demand, deployment)) is None:
        return None
    save(figure, folder, "map")
    return folder / "map.png"


@literal_text({})
def plan_figure(topology: Topology, demand: Demand, deployment: Deployment) -> Figure | None:
    """Return the map of a deployment, or None if no site has coordinates."""
    from matplotlib.figure import Figure

    chosen = topology.select(deployment.replicas, list(demand.users))
    if all(place is None for place in chosen.locations):
        return None
    figure = Figure(figsize=(10, 4.15), dpi=100)
    draw_map(figure.add_axes((0.005, 0.01, 0.99, 0.98)), topology, demand, deployment)
    return figure


def draw_map(axes: Any, topology: Topology, demand: Demand, deployment: Deployment) -> None:
    chosen = topology.select(deployment.replicas, list(demand.users))
    sites = deployment.replicas, list(demand.users), deployment.leader
    witnesses = () if demand.has_tie_breakers else deployment.witnesses  # a tie-breaker is an ordinary replica
    world_map(
        axes, chosen, *sites, deployment.per_site_ms, witnesses=witnesses, learners=deployment.learners, zoomed=True
    )


def _data(topology: Topology, demand: Demand) -> dict[str, Any]:
    """The input of ``plan.js``."""
    places = zip(topology.sites, topology.locations, strict=True)
    return {
        "sites": [
            {
                "code": site,
                "place": city(topology, site),
                "region": city(topology, named_region(site)),
                "longitude": place and place.longitude,
                "latitude": place and place.latitude,
            }
            for site, place in places
        ],
        "delay_ms": [[None if ns == NEVER_NS else round(ns / 1e6, 4) for ns in row] for row in topology.delays_ns()],
        "zone_ms": topology.zone_rtt_ms,
        "coasts": [ring.round(1).tolist() for ring in coast_rings()],
        "plane": None if any(topology.locations) else _plane(topology),
        "frame": FRAME,
        "demand": {
            "conflict": demand.conflict,
            "reads": demand.reads,
            "read_by": demand.read_by,
            "leaderless_read_by": demand.read_mode(has_leader=False),
            "route": demand.route,
            "follower_reads": demand.follower_reads,
            "has_tie_breakers": demand.has_tie_breakers,
            "witnesses_serve": demand.witnesses_serve,
            "learners_forward": demand.learners_forward,
        },
        "users": {topology.index(site): weight for site, weight in demand.users.items()},
    }


def _plane(topology: Topology) -> dict[str, list[Any]]:
    """Lay out sites without coordinates so that distance reflects RTT (classical multidimensional scaling)."""
    from scipy.sparse.csgraph import shortest_path

    distance = shortest_path(np.nan_to_num(np.array(topology.rtt_ms)), directed=False)
    squares = np.where(np.isfinite(distance), distance, 0) ** 2
    centred = squares - squares.mean(axis=0) - squares.mean(axis=1)[:, None] + squares.mean()
    values, vectors = np.linalg.eigh(-centred / 2)
    axes = np.pad(vectors * np.sqrt(np.maximum(values, 0)), [(0, 0), (1, 0)])  # a single site has only one
    points = axes[:, [-1, -2]]
    points *= np.where(points[0] > 0, -1, 1)  # eigenvectors have arbitrary signs: put the first site top left
    points -= points.min(axis=0)
    extent = np.maximum(points.max(axis=0), 1e-3)
    scale = ((np.array(PLANE) - 2 * PLANE_MARGIN) / extent).min()
    size = [PLANE[0], round(scale * extent[1]) + 2 * PLANE_MARGIN]
    points = scale * points + PLANE_MARGIN + 0.1 * np.arange(len(points))[:, None]
    for _ in range(50):  # push overlapping markers apart
        offsets = points[:, None] - points
        length = np.hypot(offsets[..., 0], offsets[..., 1]) + 1e9 * np.eye(len(points))
        points += (offsets * (np.maximum(PLANE_GAP - length, 0) / length / 2)[..., None]).sum(axis=1)
    return {"size": size, "positions": points.round(1).tolist()}


def _choice(topology: Topology, deployment: Deployment) -> dict[str, Any]:
    """Encode a deployment for ``plan.js``. A region is listed once for each of its replicas."""
    replicas, witnesses, learners = (
        [topology.index(region_of(topology, site)) for site in sites]
        for sites in (deployment.replicas, deployment.witnesses, deployment.learners)
    )
    return {
        "replicas": replicas,
        "roles": dict.fromkeys(witnesses, "witness") | dict.fromkeys(learners, "learner"),
        "leader": None if deployment.leader is None else replicas[deployment.replicas.index(deployment.leader)],
        "protocol": "epaxos" if deployment.leader is None else "led",
    }
