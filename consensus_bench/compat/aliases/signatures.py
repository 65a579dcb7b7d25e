"""Functions and methods whose parameters have changed, sorted by module."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

ADAPTERS: Final[dict[str, dict[str, Callable[..., Any]]]] = {
    "checking.random_runs.random_run": {"RandomRun.twin": lambda self, observer: self.copy_with(observer=observer)},
}
"""For each current module, the former functions and methods whose replacements have a different signature. Each name
maps to a wrapper with the old signature."""

_CONTEXT: Final = {
    "commit": {"place": "position"},
    "take_snapshot": {"place": "position"},
    "note": {"command": "about"},
}

KEYWORDS: Final = {
    "checking.attacks.deposed": {"abstract_state": {"table": "network"}},
    "checking.attacks.duel": {"abstract_state": {"table": "network"}},
    "checking.attacks.scheduled": {
        "finding": {"table": "network", "judged": "extra_violation"},
        "unless_violated": {"table": "network"},
    },
    "checking.explorer.counterexample": {"execute": {"in_words": "record_trace"}},
    "checking.explorer.environments": {
        "Environments.after": {"happening": "change", "world": "environment"},
        "Environments.intern": {"happening": "change"},
        "Environments.unbounded": {"happening": "change", "world": "environment"},
    },
    "checking.explorer.handlers": {
        "Handlers.__init__": {"past_matters": "tracks_history"},
        "Handlers.restart": {"core": "local"},
        "LocalState.__init__": {"life": "incarnation", "lives": "restarts"},
    },
    "checking.explorer.incarnations": {
        "extended": {"what": "subject", "more": "value"},
        "Snapshots.take": {"life": "incarnation", "place": "position"},
        "installed": {"life": "incarnation"},
        "results_of": {"life": "incarnation"},
    },
    "checking.explorer.nodes": {"Nodes.__init__": {"worlds": "environments"}},
    "checking.explorer.search": {"Search.__init__": {"opening": "prefix"}},
    "checking.harness.execution": {
        "Execution.__init__": {"judged": "check_invariants"},
        "linearizability_violation": {"answers": "responses"},
    },
    "checking.harness.manual": {"ManualNetwork.find_cycle": {"shape": "abstract_state"}},
    "checking.harness.shrinking": {"ExecutionConfig.execute": {"in_words": "record_trace"}},
    "checking.random_runs.clients": {"Clients.record_response": {"placed": "via_log"}},
    "checking.random_runs.faults": {
        "RoundFaults": {"rounds": "episodes", "again": "twice", "groups": "", "more": "", "steady": "", "lost": ""}
    },
    "contract.context": {f"Context.{method}": renamed for method, renamed in _CONTEXT.items()},
    "experiments.config.flag_values": {
        "make_folder": {"flag": "name"},
        "percent": {"flag": "name"},
        "range_ms": {"text": "value"},
        "settings_of": {"settings": "options"},
    },
    "experiments.config.resolve": {"check_admin_commands": {"contestants": "entries"}},
    "experiments.config.run_list": {"run_settings": {"contestant": "entry"}},
    "experiments.metrics.latency": {"survival_curve": {"waited_ns": "elapsed_ns", "answered": "completed"}},
    "report.common.drawing.maps": {"world_map": {"waits": "latency_ms"}},
    "report.failover.charts": {"draw_outage": {"study": "run"}, "draw_timeline": {"study": "run"}},
    "report.failover.sections": {"counts": {"study": "run"}, "summary_text": {"study": "run"}},
    "report.failover.tables": {"rows_of": {"study": "run"}},
    "report.study.query": {"curves": {"question": "spec"}},
    "simulation.hot_path": {f"SimulatorContext.{method}": _CONTEXT[method] for method in ("take_snapshot", "note")},
    "topology.readers.headers": {"statistic": {"header": "title"}},
    "topology.matrix": {"Topology.select": {"sites": "replicas"}},
}
"""Renamed keyword arguments, as {current module: {callable: {former name: current name}}}. If the current name is "",
the argument is ignored with a warning."""
