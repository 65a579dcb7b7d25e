"""The Python API (docs/reference/api.md). The package ``consensus_bench`` exports the same names.

Each name is imported on first use, so that importing the package stays fast.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = [
    "BreakResult", "Comparison", "ConfigError", "DiffResult", "ElectionsResult", "ExploreResult",
    "FailoverResult", "HistoryResult", "LivenessResult", "MovesResult", "PlanResult", "Plot", "ReplayResult",
    "RunOutcome", "RunPlots", "Scenario", "Simulation", "SoakResult", "StudyResult", "ThroughputResult", "ViewResult",
    "break_",
    "check_history", "compare", "diff", "elections", "explore", "failover", "liveness", "load", "load_topology", "plan",
    "play_moves", "plot", "replay", "run_live", "soak", "study", "throughput", "view", "write_report",
]  # fmt: skip

_MODULES = {
    "api.benchmarks": ("compare", "failover", "throughput"),
    "api.broken_variants": ("BreakResult", "break_"),
    "api.fault_injection": ("SoakResult", "soak"),
    "api.histories": ("HistoryResult", "check_history"),
    "api.leader_election": ("elections",),
    "api.live_runs": ("run_live",),
    "api.livelocks": ("LivenessResult", "liveness"),
    "api.loading": ("load", "write_report"),
    "api.model_checking": ("ExploreResult", "explore"),
    "api.moves": ("MovesResult", "play_moves"),
    "api.planning": ("PlanResult", "plan"),
    "api.regressions": ("DiffResult", "diff"),
    "api.results": ("Comparison", "ElectionsResult", "FailoverResult", "StudyResult", "ThroughputResult"),
    "api.studies": ("Plot", "plot", "study"),
    "api.traces": ("ReplayResult", "replay"),
    "api.viewing": ("ViewResult", "view"),
    "contract": ("ConfigError",),
    "lab.manifest": ("RunOutcome",),
    "scenario.scenario": ("Scenario",),
    "report.paper": ("RunPlots",),
    "simulation.processes": ("Simulation",),
    "inputs.latency.loading": ("load_topology",),
}

if TYPE_CHECKING:
    from consensus_bench.api.benchmarks import compare, failover, throughput
    from consensus_bench.api.broken_variants import BreakResult, break_
    from consensus_bench.api.fault_injection import SoakResult, soak
    from consensus_bench.api.histories import HistoryResult, check_history
    from consensus_bench.api.leader_election import elections
    from consensus_bench.api.live_runs import run_live
    from consensus_bench.api.livelocks import LivenessResult, liveness
    from consensus_bench.api.loading import load, write_report
    from consensus_bench.api.model_checking import ExploreResult, explore
    from consensus_bench.api.moves import MovesResult, play_moves
    from consensus_bench.api.planning import PlanResult, plan
    from consensus_bench.api.regressions import DiffResult, diff
    from consensus_bench.api.results import Comparison, ElectionsResult, FailoverResult, StudyResult, ThroughputResult
    from consensus_bench.api.studies import Plot, plot, study
    from consensus_bench.api.traces import ReplayResult, replay
    from consensus_bench.api.viewing import ViewResult, view
    from consensus_bench.contract import ConfigError
    from consensus_bench.inputs.latency.loading import load_topology
    from consensus_bench.lab.manifest import RunOutcome
    from consensus_bench.report.paper import RunPlots
    from consensus_bench.scenario.scenario import Scenario
    from consensus_bench.simulation.processes import Simulation
else:

    def __getattr__(name: str) -> object:
        for module, names in _MODULES.items():
            if name in names:
                return getattr(import_module(f"consensus_bench.{module}"), name)
        raise AttributeError(f"module '{__name__}' has no attribute '{name}'")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
