"""Builds a report's Configuration section, which lists the settings of the run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.report.common.caveats import hosted_libraries
from consensus_bench.report.common.formatting import Places, display_name, plural
from consensus_bench.report.common.page import Section, Table
from consensus_bench.report.common.roles import leader_notes
from consensus_bench.report.common.variants import variants
from consensus_bench.report.load import Run
from consensus_bench.topology.matrix import split_zone

KEYS: Final = {
    "conflict": "one hot key for {conflict:g} % of operations, otherwise one key per client",
    "uniform": "uniform over {records:,} keys",
    "zipf": "Zipfian, constant 0.99, over {records:,} keys",
    "scrambled": "YCSB's scrambled Zipfian, constant 0.99, over {records:,} keys",
    "latest": "skewed towards recent inserts (YCSB's latest), starting with {records:,} keys",
    "hotspot": "{conflict:g} % of operations go to {hot_keys} hot keys, which change every "
    "{hot_move_every:,} operations per client",
    "trace": "from the trace",
    "trace-mix": "from the trace",
}


def settings(run: Run) -> Section:
    """Build the Configuration section from the run's manifest."""
    manifest = run.manifest
    t, code = manifest["topology"], manifest["code"]
    rows = [
        ["command", manifest["command"]],
        ["workload", _workload(manifest["workload"], manifest.get("kind") == "throughput")],
        *([["trace", _key_values(manifest["trace"])]] if "trace" in manifest else []),
        *(["process", spec] for spec in manifest["scenario"].get("processes", ())),
        ["time", _time(manifest["scenario"])],
        ["seeds", ", ".join(map(str, manifest["seeds"]))],
        ["topology", f"{t['name']}: {t['statistic']}; {t['date']}; {t['source']}; licence {t['licence']}"],
        ["replicas at", _sites(manifest, "sites") + _between_zones(t["rtt_ms"])],
        ["clients at", _sites(manifest, "client_sites")],
        ["route", manifest["scenario"].get("route", "direct")],
        ["jitter", manifest["jitter"]],
        ["machines", _machines(manifest["profile"])],
        ["sweeps", _sweeps(manifest["scenario"])],
        *[
            [f"options of {display_name(name)}", _key_values(options)]
            for name, options in manifest.get("options", {}).items()
        ],
        ["code", f"version {code['version']}, sha256 {code['sha256'][:16]}"],
        ["versions", _key_values(manifest["versions"])],
    ]
    if manifest.get("kind") == "throughput":  # the search for the maximum chooses its own loads and durations
        rows = [row for row in rows if row[0] not in ("time", "sweeps")]
    notes = leader_notes(manifest)
    notes.append(
        "manifest.json holds the full configuration. The command 'consensus-bench list' describes each option."
    )
    tables = [variants(manifest), Table("", ["setting", "value"], rows, texts=2, collapsed="All settings")]
    figures = [("world", "Sites and round-trip times.")]
    return Section("settings", "Configuration", preamble(manifest), tables, figures, notes=notes)


def preamble(manifest: Mapping[str, Any]) -> list[str]:
    """The paragraphs that open a Configuration section."""
    return [*hosted_libraries(manifest), *workload_reading(manifest)]


def workload_reading(manifest: Mapping[str, Any]) -> list[str]:
    """Paragraphs that say how the workload file was read. Presets and folders of earlier releases have none."""
    return [f"{line}." for line in manifest.get("workload_reading", ())]


def _sites(manifest: Mapping[str, Any], key: str) -> str:
    return Places(manifest).with_cities(", ".join(manifest[key]), capitalize=False)


def _between_zones(rtt_ms: dict[str, Any]) -> str:
    """Describe the RTT between zones of the same region, or return "" if no region has several zones."""
    regions = [split_zone(site)[0] for site in rtt_ms["sites"]]
    rtts = {
        rtt_ms["matrix"][a][b]
        for a, here in enumerate(regions)
        for b, there in enumerate(regions)
        if a != b and here == there and rtt_ms["matrix"][a][b] is not None
    }
    return f"; {' to '.join(f'{ms:g}' for ms in sorted({min(rtts), max(rtts)}))} ms between zones" if rtts else ""


def _workload(w: dict[str, Any], is_throughput_search: bool) -> str:
    if is_throughput_search:
        load = "open loop (Poisson)"
    elif w["keys"] == "trace":
        load = f"open loop at the trace's arrival times, {w['rate']:,g} operations/s on average"
    elif w["rate"]:
        load = f"open loop, {w['rate']:,g} operations/s in total (Poisson)"
    else:
        think = f"think time {w['think_ms']:g} ms" if w["think_ms"] else "no think time"
        load = f"closed loop, {plural(w['clients'], 'client')} per site, {think}"
    writes = 1 - w["reads"] - w["swaps"]
    kinds = (("reads", w["reads"]), ("atomic read-modify-writes (swaps)", w["swaps"]), ("writes", writes))
    mix = ", ".join(f"{share:.3g} % {kind}" for kind, part in kinds if (share := round(100 * part, 6)))
    inserts = " (inserts)" if w["inserts"] else ""
    return f"{w['name']}: {load}; keys: {KEYS[w['keys']].format(**w)}; {mix}{inserts}; {w['size']:,} bytes per value"


def _time(scenario: dict[str, Any]) -> str:
    local = scenario["local_rtt_ms"]
    return (
        f"{scenario['duration']:g} s per run, including {scenario['warmup']:g} s of warm-up; "
        f"client timeout {scenario['client_timeout_ms']:g} ms; RTT within a site {local:g} ms"
    )


def _machines(profile: dict[str, Any]) -> str:
    costs = {key: f"{value:g}" for key, value in profile.items() if value and isinstance(value, int | float)}
    return f"{profile['name']}: {_key_values(costs) or 'no overhead'}. Source: {profile['source']}"


def _sweeps(scenario: dict[str, Any]) -> str:
    parts = []
    for what, levels, duration in (("load", "load_rates", "load"), ("conflicts", "conflict_levels", "conflict")):
        chosen = scenario[levels]
        shown = chosen if isinstance(chosen, str) else ", ".join(f"{level:,g}" for level in chosen)
        length = f"{'nominally ' * (chosen == 'auto')}{scenario[f'{duration}_duration']:g} s each"
        parts.append(f"{what}: {shown}, {length}" if chosen else f"{what}: none")
    seeds = scenario["sweep_seeds"]
    parts.append(f"warm-up {scenario['sweep_warmup']:g} s, {seeds} seed{'s' if seeds > 1 else ''}")
    return "; ".join(parts)


def _key_values(values: dict[str, Any]) -> str:
    return ", ".join(f"{name} {value}" for name, value in values.items())
