"""The mean latency before a fault and after the recovery, as further columns of a failover study's rows."""

from __future__ import annotations

import math
from collections.abc import Mapping

from consensus_bench.folder.study import FAULT_LATENCIES
from consensus_bench.measure.impact import ALL
from consensus_bench.measure.metrics.weighted import mean_of_sites
from consensus_bench.measure.outcome import FaultImpact
from consensus_bench.measure.run import Run
from consensus_bench.simulation.faults.kinds import Crash


def latencies_by_site(trial: Run, cost: FaultImpact, shares: Mapping[str, float]) -> dict[str, list[float | None]]:
    """Return the cells of ``FAULT_LATENCIES``. ``ALL`` weights the sites whose clients survive by their ``shares``."""
    fields = FAULT_LATENCIES.values()
    found = {site: [getattr(cost.outages[site], field) for field in fields] for site in trial.sites}

    surviving = _surviving_sites(trial, cost)
    weights = [shares.get(site, 1.0) for site in surviving]
    by_column = zip(*(found[site] for site in surviving), strict=True)
    means = (mean_of_sites(column, weights, if_missing="no mean") for column in by_column)
    return found | {ALL: [None if math.isnan(mean) else mean for mean in means]}


def _surviving_sites(trial: Run, cost: FaultImpact) -> list[str]:
    """If all clients crash, they all count, because they may restart."""
    fault = trial.settings.faults[0]
    lost = {*cost.fault_sites} & {*trial.replicas} if isinstance(fault, Crash) and fault.clients else set()
    return [site for site in trial.sites if site not in lost] or [*trial.sites]
