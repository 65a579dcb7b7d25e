"""What to do instead of each flag, key or name that has been removed. Nothing else remains of them."""

from typing import Final

_ONE_METHOD: Final = "omit it, or install release 0.17.0 to measure by an earlier method"
_ONE_READER: Final = "omit it; if the table is then misread, see the --table-* flags of `consensus-bench topology`"
_DOWNTIMES: Final = "use failover_surviving_sites_ms or failover_crashed_site_ms"
_UNEVEN: Final = "use m5-large with --set profile.receive_us=12.5 --set profile.send_us=0.5"

_INSTEAD: Final = {
    "--method": _ONE_METHOD,
    "method": _ONE_METHOD,
    "--reads": "use --read-percent, with 50 for 0.5",
    "--table-rules": _ONE_READER,
    "table_rules": _ONE_READER,
    "table.rules": _ONE_READER,
    "chosen": "omit it; a saved scenario has the given settings, and then the table resolved",
    "former_lengths": "set duration instead",
    "short_light_runs": "set duration instead",
    "workload.response_version": "set workload.preloaded=false and workload.swaps=0.5 instead",
    "workload.trace_version": "set workload.time_resolution=0 and workload.count_column=none instead",
    "workload.ycsb_version": "omit it, and delete the properties that should have no effect from the YCSB file",
    "m5-large@2": _UNEVEN,
    "m5-large@1": f"{_UNEVEN} --set profile.execute_us=0 --set profile.tcp_window_kb=0",
    "sosp13-large@1": "use sosp13-large with --set profile.execute_us=7.3 --set profile.batch_us=0",
    "failover_ms": _DOWNTIMES,
    "failover_worst_site_ms": _DOWNTIMES,
}


def removal(name: object) -> str:
    """Return the line on the flag, key or ``name`` if it has been removed, and else ""."""
    instead = _INSTEAD.get(str(name))
    return f"{name} has been removed: {instead}" if instead else ""
