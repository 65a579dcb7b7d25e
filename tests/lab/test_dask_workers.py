"""A study notes the threads of Dask's workers that it cannot use."""

from contextlib import closing

import pytest

from consensus_bench.lab.cluster import Cluster


@pytest.mark.slow
@pytest.mark.parametrize(("threads", "notes"), [(1, 0), (3, 1)])
def test_idle_threads_are_noted_once(threads, notes):
    distributed = pytest.importorskip("distributed", reason="Dask is not installed: pip install distributed")
    settings = {"threads_per_worker": threads, "processes": False, "dashboard_address": None, "host": "127.0.0.1"}
    messages = []
    with (
        distributed.LocalCluster(n_workers=2, protocol="tcp://", **settings) as local,
        closing(Cluster(local.scheduler_address, messages.append)) as cluster,
    ):
        assert [cluster.processes(10), cluster.processes(10)] == [2, 2]
    assert ["2 of the workers' 6" in each for each in messages] == [True] * notes
