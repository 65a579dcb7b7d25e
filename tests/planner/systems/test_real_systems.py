"""CockroachDB's system ranges, and the default timeouts of the products that use hashicorp/raft."""

import io
import re
from pathlib import Path

import pytest
from rich.console import Console

from consensus_bench.planner.report.answer import print_settings
from consensus_bench.planner.systems.roles import Layout
from consensus_bench.planner.systems.settings import system_settings
from consensus_bench.planner.timeouts import DEFAULTS
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario

ALL_ZONES = ["RANGE default", "RANGE meta", "RANGE liveness", "RANGE system", "DATABASE system"]


def printed(voters, learners, details):
    layout = Layout(list("abcdefg")[:voters], [], list("xy")[:learners], ["a"], None)
    print_settings(system_settings(DEFAULTS, 10, layout)[2], Console(file=(out := io.StringIO())), details)
    return out.getvalue()


@pytest.mark.parametrize(("voters", "learners", "zones"), [(7, 0, 5), (3, 2, 5), (5, 0, 1), (3, 0, 1)])
def test_the_system_zones_get_the_plans_voters(voters, learners, zones):
    statements = re.findall(r"ALTER (.*) CONFIGURE ZONE USING([^;]*);", printed(voters, learners, details=True))
    assert [zone for zone, _ in statements] == ALL_ZONES[:zones]
    [settings] = {settings for _, settings in statements}
    assert f"num_replicas = {voters + learners}, num_voters = {voters}," in settings


def test_the_short_output_points_to_the_statements():
    assert "--details" in printed(3, 0, details=False)


@pytest.mark.parametrize(("product", "seconds"), [("Consul", 5), ("Vault", 5), ("Nomad", 1)])
def test_the_manuals_flags_give_each_products_default_timeout(product, seconds):
    manual = (Path(__file__).parents[3] / "docs/guide/options.md").read_text(encoding="utf-8")
    [(stated, flags)] = re.findall(rf"^\| {product} \|.*\| (\d+) s \| (.*?) \|", manual, re.M)
    given = {name.replace("-", "_"): value for name, value in re.findall(r"--([\w-]+) ([\d,]+)", flags)}
    setup = prepare(Scenario.of(Scenario.stored({"protocols": "raft-hashicorp", **given})))
    options = setup.entries[0].all_options(5)
    assert int(stated) == seconds
    assert (options.election_timeout_ms, options.heartbeat_ms) == ((1000 * seconds, 2000 * seconds), 100 * seconds)
