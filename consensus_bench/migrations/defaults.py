"""The defaults that earlier formats had, for scenarios, manifests and traces alike.

A changed default needs a row here, and so does a new option that is on by default. The default load has none: a file
that states no load gets today's.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus_bench.migrations.nested import Data, dotted, needs_topology, setting_tables, varied, workload_of

FIRST_RELEASE: Final = 0
SECOND_RELEASE: Final = 1
"""The files of these two state no format. All later numbers are those of the scenarios' key ``version``."""

OF_CLASS: Final = "preset:"
"""In a scenario's ``defaults``, this marks the table of a shipped protocol and its subclasses. No label has a colon."""
_EXACT_TIMES: Final = {"time_resolution": "0", "count_column": "none", "max_gap": "10000days"}
"""Each row of a request log is one operation, at exactly its time."""

_WRITE_ONLY: Final = ("conflict", "uniform", "zipf", "hotspot")
_REQUEST_LOG: Final = re.compile(r"\.(csv|tsv|parquet|pq|jsonl?|ndjson|log|gz|zst|bz2|xz|zip)$", re.IGNORECASE)
_TRACE_KEYS: Final = ("trace", "trace-mix")
_DEFAULT_RECORDS: Final = 100_000

_FORMER_OPTIONS: Final[tuple[tuple[int, str, dict[str, Any]], ...]] = (
    # The format that changed the defaults, the protocol, and the values that all lower formats imply.
    (1, "multi-paxos", {"pre_vote": False, "check_quorum": False}),
    (1, "epaxos", {"execution_order": "published", "last_votes": False}),
    (2, "multi-paxos", {"fast_retransmit": False, "window": 10_000}),
    (2, "raft", {"window": 10_000}),
    (4, "raft-etcd", {"follower_reads": False, "one_read_batch": False}),
    (4, "raft-etcd", {"broadcast_commit": False, "whole_ticks": False}),
    (6, "raft-etcd", {"timeout_per_term": False, "sync_blocks_leader": False, "sync_blocks_follower": False}),
    (8, "raft-etcd", {"election_on_removal": False, "transfer_drops_writes": False}),
    (8, "raft-hashicorp", {"election_on_removal": False}),
    (8, "multi-paxos", {"lease_ms": 1000.0}),
    (10, "raft", {"respond_on_quorum": False}),
    (10, "multi-paxos", {"respond_on_quorum": False}),
    (10, "epaxos", {"respond_on_quorum": False}),
    (10, "raft-etcd", {"forward_after_sync": False}),
    (11, "raft-etcd", {"sync_in_loop": False}),
    (15, "raft-hashicorp", {"max_backoff_ms": 0.0}),
    (15, "atlas", {"f": 1}),
    *((17, name, {"trailing_entries": 0}) for name in ("raft", "raft-hashicorp", "multi-paxos", "epaxos")),
    (17, "raft-hashicorp", {"snapshot_interval_ms": 0.0}),
)


def former_options(version: int) -> dict[str, dict[str, Any]]:
    """Return the defaults of the format ``version`` that have changed since, by the name of a shipped protocol.

    They also hold for the protocols that derive from that one.
    """
    found: dict[str, dict[str, Any]] = {}
    for changed_in, protocol, values in _FORMER_OPTIONS:
        if version < changed_in:
            found[protocol] = values | found.get(protocol, {})
    return found


def _workloads(data: Mapping[str, Any]) -> list[str]:
    """The names or files of all workloads that a scenario runs."""
    values = varied(data)
    names = [name for key in ("workload", "workload.preset", "preset") for name in values.get(key, ())]
    return [*map(str, names or [(workload_of(data) or {}).get("preset", "conflict")])]


def _is_log(name: str, data: Mapping[str, Any]) -> bool:
    """Whether the workload ``name`` is a request log. A saved comparison says so, and elsewhere its suffix does."""
    return (workload_of(data) or {}).get("keys") in _TRACE_KEYS or bool(_REQUEST_LOG.search(name))


def _has_clients(data: Mapping[str, Any]) -> bool:
    return data.get("kind") != "elections"


def _replays_logs(data: Mapping[str, Any]) -> bool:
    return all(_is_log(name, data) for name in _workloads(data))


def _lacks_ycsb(data: Mapping[str, Any]) -> bool:
    return _has_clients(data) and all(name in _WRITE_ONLY or _is_log(name, data) for name in _workloads(data))


def _has_shares(data: Mapping[str, Any]) -> bool:
    """A request log implies shares."""
    sites = [table.get(key) for table in setting_tables(data) for key in ("client_sites", "client-sites", "users")]
    return _has_clients(data) and ("=" in str(sites) or any(_is_log(name, data) for name in _workloads(data)))


def _is_failover_study(data: Mapping[str, Any]) -> bool:
    return data.get("kind") == "failover" and bool(varied(data))


def _has_unsaved_duration(data: Mapping[str, Any]) -> bool:
    """A saved study did not state its duration. A request log sets its own."""
    return "defaults" in data and bool(varied(data)) and not any(_is_log(name, data) for name in _workloads(data))


def _is_saved_failover_study(data: Mapping[str, Any]) -> bool:
    return _has_unsaved_duration(data) and _is_failover_study(data)


def _is_saved_study_with_faults(data: Mapping[str, Any]) -> bool:
    has_faults = any("faults" in table for table in setting_tables(data))
    return _has_unsaved_duration(data) and data.get("kind", "study") == "study" and has_faults


def _leaves_seeds_to_elections(data: Mapping[str, Any]) -> bool:
    """A comparison with faults, and without a number of seeds."""
    is_comparison = data.get("kind", "compare") == "compare" and not varied(data)
    return is_comparison and bool(data.get("faults")) and data.keys().isdisjoint(("seed", "seeds"))


def _implies_state_size(data: Mapping[str, Any]) -> bool:
    """A YCSB workload, or a number of records. A saved comparison lists their default number in any case."""
    workload = workload_of(data) or {}
    is_listed = workload.keys() >= {"keys", "hot_move_every"} and workload.get("records") == _DEFAULT_RECORDS
    keys = {key.removeprefix("workload.") for table in setting_tables(data) for key, _ in dotted(table)}
    has_records = ("records" in keys and not is_listed) or not {"records", "workload.records"}.isdisjoint(varied(data))
    is_ycsb = any(name not in _WRITE_ONLY and not _is_log(name, data) for name in _workloads(data))
    return _has_clients(data) and (has_records or is_ycsb)


_FORMER_SETTINGS: Final[tuple[tuple[int, str, Any, Callable[[Mapping[str, Any]], bool]], ...]] = (
    # The format that changed the default, the key, its value in all lower formats, and the scenarios that it concerns.
    *((3, f"workload.{key}", value, _replays_logs) for key, value in _EXACT_TIMES.items()),
    (4, "route", "direct", _has_clients),
    (4, "workload.preloaded", False, _has_clients),
    (6, "duration", 20.0, _is_saved_failover_study),
    (6, "duration", 16.0, _is_saved_study_with_faults),
    (8, "at", 5.0, _is_failover_study),
    (8, "settle", 0.0, _is_failover_study),
    (10, "topology", "aws-2025", needs_topology),
    (10, "workload.preloaded", False, _lacks_ycsb),
    (13, "workload.equal_loads", True, _has_shares),
    (16, "most_seeds", 0, _leaves_seeds_to_elections),
    (16, "state_size", 0, _implies_state_size),
)


def with_former_defaults(data: Mapping[str, Any], version: int) -> Data:
    """Write out the former defaults of the settings and options that a scenario neither states nor varies."""
    found = dict(data)
    changing = varied(data).keys()
    for changed_in, key, value, concerns in _FORMER_SETTINGS:
        name = key.removeprefix("workload.")
        if version >= changed_in or not concerns(data) or not changing.isdisjoint((key, name)):
            continue
        if name == key:
            found.setdefault(key, value)
        elif (workload := workload_of(found)) is not None:
            found["workload"] = {name: value, **workload}
    if version < 10:
        found = _with_costly_swaps(found)

    by_class = {OF_CLASS + name: options for name, options in former_options(version).items()}
    if by_class and isinstance(recorded := data.get("defaults", {}), Mapping):
        found["defaults"] = by_class | dict(recorded)
    return found


def _with_costly_swaps(data: Mapping[str, Any]) -> Data:
    """State the swaps that the checker needs, so that they return their values: they are half of all writes."""
    workload = workload_of(data)
    changing = {key.removeprefix("workload.") for key in varied(data)}
    if workload is None or not _has_clients(data) or not changing.isdisjoint(("reads", "read_percent", "swaps")):
        return dict(data)
    reads = workload.get("reads", 0)
    if "swaps" in workload or not {*_workloads(data)} <= {*_WRITE_ONLY} or not isinstance(reads, int | float):
        return dict(data)
    return {**data, "workload": {**workload, "swaps": max(0.0, (1 - reads) / 2)}}


def with_former_responses(data: Mapping[str, Any]) -> Data:
    """Write out what ``workload.response_version`` stood for."""
    workload = workload_of(data) or {}
    return _with_costly_swaps({**data, "workload": {"preloaded": False, **workload}} if _lacks_ycsb(data) else data)


def with_exact_times(data: Mapping[str, Any]) -> Data:
    """Write out what ``workload.trace_version`` stood for."""
    timing = _EXACT_TIMES if _replays_logs(data) else {}
    return {**data, "workload": {"preloaded": False, **timing, **(workload_of(data) or {})}}
