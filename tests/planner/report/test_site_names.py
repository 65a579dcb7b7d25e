"""The names of a deployment's sites."""

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.planner.report.names import cities
from consensus_bench.planner.search import zones


def test_zones_are_counted_by_site_even_if_its_location_is_unknown(tmp_path):
    file = tmp_path / "pings.csv"
    file.write_text("source,destination,rtt_ms\nZurich,cellar,3\nZurich,room-b,6\ncellar,room-b,7\n")
    replicas = zones(["Zurich", "Zurich", "cellar", "cellar", "room-b"])
    assert cities(load_topology(file), replicas) == ["Zurich ×2", "cellar ×2", "room-b"]
