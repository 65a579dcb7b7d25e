"""The experiment of ``plan`` (docs/guide/planning.md), and its folder."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from consensus_bench.files.output import RESULTS_CSV, check_output, images
from consensus_bench.folder.tables import Results, Tables
from consensus_bench.folder.used_inputs import UsedInputs
from consensus_bench.lab.claim import check_folder_matches
from consensus_bench.lab.hashed_code import PLANNER, hash_running
from consensus_bench.lab.lab import Lab, Progress
from consensus_bench.lab.output_folder import OutputFolder, conduct
from consensus_bench.lab.provenance import code_state_of, sources_hash
from consensus_bench.lab.workers import Processes
from consensus_bench.planner.proof import proven
from consensus_bench.planner.ranking import Ranking
from consensus_bench.planner.request import PlanRequest
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import Deployment
from consensus_bench.planner.simulations.scenarios import Unfinished
from consensus_bench.planner.simulations.steady_state import saved_scenario
from consensus_bench.planner.systems.settings import SYSTEMS
from consensus_bench.scenario.scenario_file import scenario_toml

RAFT_PLAN: Final = "plan-raft.toml"
"""The scenario file of the best Raft deployment. It is written even if Raft is not among the compared protocols."""
SYSTEM_PLANS: Final = {system: f"plan-{system}.toml" for system in SYSTEMS}
_FILES: Final = ("plan.toml", RAFT_PLAN, *SYSTEM_PLANS.values(), "plan.json", "plan.html", RESULTS_CSV, *images("map"))


class _PlanFolder(OutputFolder):
    def is_complete(self) -> bool:
        """The files do not hold a whole ``Plan``, so repeating a finished one computes it again."""
        return False


def check_out(request: PlanRequest) -> None:
    """Raise ``ConfigError`` if ``--out`` holds anything but this plan."""
    if out := request.given.out:
        check_folder_matches(Path(out), request.identity)
        check_output(Path(out), *_FILES)


def conduct_plan(
    request: PlanRequest, ranking: Ranking, command: str, write_pages: Callable[[Plan, Path], None], progress: Progress
) -> tuple[Path, Plan]:
    """Run or resume the simulations, and write the folder. ``write_pages`` adds the files that show the plan."""
    topology = request.topology
    inputs = (sources_hash(request.searched), topology.sites, topology.columns, topology.values)
    code = code_state_of(hash_running(PLANNER, repr(inputs)))
    files = {
        "topology": topology.path,
        "table": topology.table,
        "sites": topology.sites,
        "prices": request.given.prices,
    }
    record_inputs = partial(UsedInputs.of(files).write, files)
    folder = _PlanFolder("plan", request.identity, code, request.given.out, _FILES, record_inputs=record_inputs)
    plan = ranking.plan

    def experiment(lab: Lab) -> Results | None:
        nonlocal plan
        try:
            plan = proven(lab, request, ranking)
        except Unfinished:
            return None

        write_pages(plan, folder.stage)
        manifest = {"kind": "plan", "command": command}
        return Results(_scenarios(request, plan, ranking.requested.best[0], ranking.raft), manifest, lab.finished)

    return conduct(experiment, folder, Processes(request.given.jobs), progress).path, plan


def _scenario_text(resolved: dict[str, Any]) -> str:
    """The lengths suit only the plan's own load, so they are not among the given settings."""
    return scenario_toml({key: value for key, value in resolved.items() if key not in ("warmup", "duration")}, resolved)


def _scenarios(request: PlanRequest, ranked: Plan, best: Deployment, raft: Deployment) -> Tables:
    """Return the text of each scenario file, by its name."""
    saved = {"plan.toml": (request.requested_demand, best), RAFT_PLAN: (request.raft_demand, raft)}
    if system := request.given.system:
        saved[SYSTEM_PLANS[system]] = (request.demand, ranked.found.best[0])
    return {
        name: _scenario_text({"name": "plan", **saved_scenario(ranked, demand, deployment, request.limits)})
        for name, (demand, deployment) in saved.items()
    }
