"""Scenarios of earlier versions keep their whole log."""

import pytest

from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

KEPT = {
    "raft": 5000, "multi-paxos": 5000, "epaxos": 5000, "epaxos-imdea": 5000, "raft-etcd": 5000, "raft+groups": 5000,
    "raft-hashicorp": 10_240,
}  # fmt: skip


@pytest.mark.parametrize("version", [16, 17])
def test_only_a_current_scenario_limits_the_log(version):
    setup = prepare(make_scenario({"version": version, "protocols": [*KEPT]}))
    options = {entry.label: entry.all_options(len(setup.sites)) for entry in setup.entries}
    assert {name: each.trailing_entries for name, each in options.items()} == {
        name: count * (version == 17) for name, count in KEPT.items()
    }
    assert options["raft-hashicorp"].snapshot_interval_ms == 30_000 * (version == 17)
