"""A simulation with slow or cut-off replicas, and what its clients saw."""

import numpy as np

from consensus_bench.measure.execution import run_and_check
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.recorder import Recorder
from consensus_bench.simulation.world import World

A, B, C, D, E = FIVE = ("us-east-1", "us-east-2", "us-west-2", "ca-central-1", "eu-west-1")
THREE = FIVE[:3]
LEADER_BASED = ("raft", "multi-paxos")
ALL = (*LEADER_BASED, "epaxos")


class Run:
    """One simulation, in which A is the first leader unless the settings name another."""

    def __init__(self, protocol, *faults, sites=THREE, options=None, record=False, **settings):
        settings = {"leader": A, "duration": 8, "rate": 20, "conflict": 25, "client_timeout": 30_000} | settings
        if "clients" in settings:
            del settings["rate"]
        scenario = {"version": 4, "protocols": [protocol], "sites": list(sites), "faults": list(faults), "seed": 1}
        scenario["no_sweeps"] = True
        [run] = plan(prepare(make_scenario(scenario | settings | {"options": {protocol: options or {}}})))
        self.sites, self.world = sites, World(run.settings)
        self.recorder = Recorder(self.world) if record else None
        result = run_and_check(self.world)
        self.table = result.operations
        assert [check.property for check in result.checks if check.verdict == "violated"] == []

    @property
    def leaders(self):
        return [self.sites[replica] for _, replica in self.world.elections]

    @property
    def aside(self):
        replicas = [machine.replica for machine in self.world.machines]
        return [site for site, replica in zip(self.sites, replicas, strict=True) if replica.isolation.stands_aside]

    def worst_ms(self, *sites, since=6.8):
        """The longest latency of the operations that ``sites`` start after ``since`` seconds."""
        due, answered = self.table.due_ns, self.table.answered_ns
        chosen = np.isin(self.table.site, [self.sites.index(site) for site in sites]) & (due > since * 1e9)
        assert (answered[chosen] >= 0).all()
        return (answered - due)[chosen].max() / 1e6
