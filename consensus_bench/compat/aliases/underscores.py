"""Modules and names that had a leading underscore up to 0.6.0, although other modules used them."""

from __future__ import annotations

from typing import Final

_MODULES: Final = {
    "checking.harness": ["replies"],
    "checking.random_runs": ["client_links", "crash_at_response"],
    "checking.report": ["reasons"],
    "cli": ["bar"],
    "contract": ["quorums", "replies", "text"],
    "experiments.comparison": ["best_sites", "workloads"],
    "experiments.config": [
        "client_forms",
        "contradictions",
        "fault_support",
        "saved_inputs",
        "site_timeouts",
        "trial_length",
    ],
    "experiments.metrics": ["treatment"],
    "experiments.placement": ["conditions", "etcd_timeout"],
    "experiments.runs": ["hashed_code", "settling"],
    "inputs.disks": ["conditions", "postgres", "prefixes", "stalls"],
    "live.etcd": ["disk", "filter_syncs"],
    "protocols.raft": ["pre_vote"],
    "report": ["latencies", "memo"],
    "report.common": ["verdicts"],
    "report.compare": ["verdicts", "workloads"],
    "report.placement": ["system"],
    "simulation": ["counting_clients"],
    "simulation.faults": ["causes"],
    "tabular": ["writing"],
    "topology": ["readers"],
    "verification": ["acknowledged"],
}
"""The modules of each package that only lost their underscore."""

_NAMES: Final = {
    "api.plan_inputs": ["scraped_rate", "with_system"],
    "checking.harness.execution": ["attempted"],
    "checking.random_runs.storylines": ["MAX_ROUNDS", "POWER_FAILURE"],
    "checking.soak.healthy_sites": ["SLOW_REPLICAS"],
    "cli.running": ["without_bar"],
    "contract.context": ["require_get"],
    "contract.registry": ["parsed", "refuse_counting", "with_labels"],
    "experiments.comparison.limits": ["majority_rtt_ms"],
    "experiments.comparison.scorecard": ["has_unanswered", "leader_changes"],
    "experiments.config.conditions": ["BEST_SITES", "ONE_CONTACT", "has_other_workloads", "may_move_replicas"],
    "experiments.config.profile_tables": ["with_measurement"],
    "experiments.config.shared_settings": ["MIN_DISTANCE"],
    "experiments.metrics.outage": ["worst_interval_ns"],
    "experiments.metrics.weighted": ["weighted_over_runs"],
    "experiments.placement.results": ["DEFAULT_RATE"],
    "experiments.placement.simulate": ["crashing", "results_of"],
    "experiments.placement.steady_state": ["TAIL_SECONDS", "tail_latency"],
    "experiments.placement.system_downtime": ["worst_region_loss"],
    "experiments.placement.system_settings": ["ETCD_DEFAULT_MS", "SYSTEMS"],
    "experiments.placement.traffic": ["monthly_traffic"],
    "experiments.runs.bounds": ["smallest_quorum"],
    "experiments.runs.limits": ["warn_of_short_tails"],
    "experiments.runs.measure": ["collector_paused"],
    "experiments.study.store": ["missing_shard"],
    "experiments.upgrades.folders": ["manifest_beside"],
    "experiments.upgrades.releases": ["IN_VERSIONS_4_AND_5"],
    "experiments.upgrades.scenarios": ["setting_tables", "with_former_duration"],
    "hosted.wire": ["Reply"],
    "inputs.disks.samples": ["read_gauges"],
    "protocols.common.ticks": ["tick_ns"],
    "report.common.outcomes.impact": ["overview_rows"],
    "report.common.setup.roles": ["counting_notes"],
    "report.compare.text.conclusions": ["throughput_verdict"],
    "report.compare.page.latency": ["conflict_levels"],
    "report.compare.text.rows": ["scorecard_column"],
    "report.compare.text.scorecard": ["verdict_notes"],
    "report.compare.terminal": ["next_after_details"],
    "report.compare.write": ["write_report_of"],
    "report.failover.charts": ["cdf", "downtimes", "throughput"],
    "report.failover.conclusions": ["verdict_notes"],
    "report.load": ["own_floors"],
    "report.placement.answer": ["print_advice", "print_ranking"],
    "report.placement.interactive_map": ["draw_map"],
    "report.placement.names": ["system_name"],
    "report.readers": ["verdict_notes"],
    "report.study.charts": ["draw_along"],
    "report.study.sections": ["results_with_scores"],
    "simulation.clients": ["Request", "new_client"],
    "simulation.events": ["Reply"],
    "simulation.network": ["client_delays"],
    "simulation.world_state": ["PATHS"],
    "topology.deployment": ["distinct_sites"],
    "topology.geography": ["check_locations", "far_enough", "too_close"],
}
"""The names of each module that only lost their underscore."""

_RENAMED: Final = {
    "api.plan_inputs": {"_profile": "checked_profile"},
    "api.planning": {"_plan": "run_plan"},
    "experiments.metrics.availability": {"_end_ns": "ending_ns"},
    "report.common.pages.page": {"_grid": "table_grid"},
    "report.compare.text.rows": {"_causes": "outage_causes"},
    "report.compare.terminal": {"_preview": "scorecard_preview"},
    "report.placement.answer": {"_advice": "advice_line"},
    "topology.closed_forms": {"_counting_floor_ms": "counting_client_floor_ms"},
}
"""The names that would have clashed with another one without their underscore."""


def underscored_modules() -> dict[str, str]:
    """Return the entries for ``MODULES``."""
    return {f"{package}._{name}": f"{package}.{name}" for package, names in _MODULES.items() for name in names}


def with_underscored_names(names: dict[str, dict[str, str]]) -> dict[str, dict[str, str]]:
    """Return the table ``names`` with the entries of this module added."""
    merged = dict(names)
    for module, plain_names in _NAMES.items():
        merged[module] = merged.get(module, {}) | {f"_{name}": name for name in plain_names}
    for module, renamed in _RENAMED.items():
        merged[module] = merged.get(module, {}) | renamed
    return merged
