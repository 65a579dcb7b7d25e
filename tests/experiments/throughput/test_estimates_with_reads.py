"""Every protocol answers reads and writes in the probes of its estimates, in each read mode that it has."""

from contextlib import suppress

import pytest
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, is_hosted, make_options, protocol_names
from consensus_bench.experiments.throughput.plan import BATCH_WAIT_MS, as_variant
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.measure.execution import run_and_check
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World


def read_modes():
    for name in (name for name in protocol_names() if not is_hosted(name) and name != "basic-paxos"):  # it has no log
        yield pytest.param(name, {}, id=name)
        for mode in ("index", "lease", "quorum", "local"):
            with suppress(ConfigError):
                make_options(find_protocol(name), {"reads": mode}, 3)
                yield pytest.param(name, {"reads": mode}, id=f"{name}-{mode}")


def probes(search):
    yield search.settings(1000, search.slowdown(100))
    if search.batch_size > 1 and as_variant(search, "batched", batch_ms=BATCH_WAIT_MS):
        yield search.with_full_batches(1000)


@pytest.mark.parametrize(("name", "options"), [*read_modes()])
def test_the_probes_of_every_variant_are_served(name, options):
    given = {"protocols": [name], "options": {name: options}, "sites": ["us-east-1:3"], "workload": {"reads": 0.5}}
    searches = scorecard_searches(prepare(make_scenario(given)))
    assert searches
    for probe in (probe for search in searches for probe in probes(search)):
        light = replace(probe, workload=replace(probe.workload, rate=30), warmup_s=0, duration_s=0.3, drain_s=5)
        result = run_and_check(World(light))
        operations = result.operations
        assert result.numbers, result.checks
        assert len(operations) and operations.is_answered.all()
