"""Writes run folders in which every statistic, protocol, site and seed has another value, known without a simulation.

A latency is the sum of a term for each of these, so that a wrong choice of any of them gives a wrong number.
"""

import json
from itertools import product

import pandas as pd
import run_folder

import consensus_bench
from consensus_bench.folder import latency_tables as tables
from consensus_bench.folder.comparison import Split

US, EU = run_folder.SITES
SHARES = {US: 3.0, EU: 1.0}
MS = 1_000_000
PROTOCOL = {"raft": 200, "epaxos": 100}
SITE = {US: 0, EU: 40, "ALL": 4}
"""The term "ALL" is that over operations. Weighted by the shares, a mean has 10, and a percentile ``BY_SHARE``."""
BY_SHARE = 16
STATISTIC = {"p50": 0, "mean": 3, "p90": 20, "p95": 25, "p99": 50, "p999": 70, "max": 90}
METRIC = {"execute": 0, "commit": -7}
SEED = {1: -1, 2: 1, "ALL": 0}
KIND = {"": 0, "read_": -60, "write_": 30}
TRIALS = range(1, 61)
"""The 30th is the median, and the 57th the p95."""
OUTAGE = {"raft": 2000, "epaxos": 500}
ELECTION = {"detect_ms": 900, "election_start_ms": 1000, "last_leader_ms": 1500, "elect_ms": 1800, "election_rounds": 1}
MILESTONES = {"raft": ELECTION, "epaxos": {}}
VARIANTS = {"unbatched": (1, 1), "thrifty": (1.5, 1), "batched": (4, 100), "tuned": (5, 100)}
"""The factor of the throughput, and the batch size."""
MAXIMUM = {"raft": 10_000, "epaxos": 16_000}
OPTIONS = {"batch_size": 1, "thrifty": False, "reads": "log", "election_timeout_ms": [1000.0, 2000.0]}


def latencies(ms, count, site="ALL"):
    """The latency columns of a row whose median is ``ms``."""
    cells = {f"{kind}count": count for kind in KIND}
    for kind, name in product(KIND, STATISTIC):
        cells[f"{kind}{name}_ms"] = ms + KIND[kind] + STATISTIC[name]
        if site == "ALL":
            cells[f"{kind}sites_{name}_ms"] = cells[f"{kind}{name}_ms"] + BY_SHARE - SITE["ALL"]
    return cells


def summary(protocol):
    for seed, site, metric in product(SEED, SITE, METRIC):
        ms = PROTOCOL[protocol] + SEED[seed] + SITE[site] + METRIC[metric]
        cells = latencies(ms, 5000, site)
        if site == "ALL":  # the mean follows from those of the sites
            cells |= {f"{kind}sites_mean_ms": cells[f"{kind}mean_ms"] + 10 - SITE["ALL"] for kind in KIND}
        yield cells | {
            "seed": seed, "site": site, "metric": metric, "throughput_ops": 500 - ms, "stuck_share": 0,
            "in_time_share": 1, "silence_ms": ms, "unanswered": 0, "given_up": 0,
        }  # fmt: skip


def operations(protocol):
    """Reads of other keys at 2.05 s, slower writes to the hot key at 4.05 s, and a write during the warm-up."""
    groups = [(US, 12, 2050, 0), (US, 12, 4050, 30), (EU, 4, 2050, 0), (EU, 4, 4050, 30), (US, 1, 450, 500)]
    for seed, (site, count, due_ms, extra_ms) in product((1, 2), groups):
        answered = (due_ms + PROTOCOL[protocol] + SITE[site] + extra_ms) * MS
        path = ("slow" if extra_ms else "fast") if protocol == "epaxos" else ""
        for client in range(count):
            yield {
                "seed": seed, "site": site, "client": client, "key": int(extra_ms != 30), "path": path, "attempts": 1,
                "kind": "put" if extra_ms else "get", "due_ns": due_ms * MS, "sent_ns": due_ms * MS,
                "committed_ns": answered - 9 * MS, "executed_ns": answered - 2 * MS, "answered_ns": answered,
                "measured": due_ms > 1000,
            }  # fmt: skip


def timeline(protocol):
    for seed, site, second in product((1, 2), SHARES, range(11)):
        completed = PROTOCOL[protocol] + SITE[site] + SEED[seed] + second
        yield {"seed": seed, "site": site, "second": second, "completed_ops": completed}


def bounds(protocol):
    for site, metric in product(SHARES, METRIC):
        ms = PROTOCOL[protocol] + SITE[site] - 12
        yield {"site": site, "metric": metric, "bound_ms": ms, "floor_ms": 70 + SITE[site]}


def load(protocol):
    for share, queue_ms in ((0.3, 0), (0.85, 100)):
        ops = share * MAXIMUM[protocol]
        yield latencies(PROTOCOL[protocol] + SITE["ALL"] + queue_ms, 2000) | {
            "seed": 1, "offered_ops": ops, "throughput_ops": ops - 100, "busiest_site": US, "busiest_resource": "cpu",
            "utilisation": share, "stuck_share": 0, "saturated": 0,
        }  # fmt: skip


def conflict(protocol):
    for percent, metric in product((0, 2, 25, 50), METRIC):
        ms = PROTOCOL[protocol] + SITE["ALL"] + METRIC[metric] + percent
        fast = 1 - percent / 200 if protocol == "epaxos" else None
        yield latencies(ms, 2000) | {"seed": 1, "conflict_percent": percent, "metric": metric, "fast_share": fast}


def workloads(protocol):
    """With a hot key, EPaxos is the slower one."""
    extras_ms = {"hot_key": 200 * (protocol == "epaxos"), "best_sites": -50}
    for (workload, extra_ms), seed in product(extras_ms.items(), SEED):
        ms = PROTOCOL[protocol] + extra_ms + SEED[seed]
        yield {
            "workload": workload, "seed": seed, "conflict_percent": 25 if workload == "hot_key" else 2, "count": 5000,
            "sites_mean_ms": ms + 21, "sites_p90_ms": ms + 41, "sites_p99_ms": ms + 81, "read_percent": 0,
            "reads": None, "leader": US if protocol == "raft" else None, "site_1": US, "site_2": EU,
        }  # fmt: skip


def causes(protocol):
    """Other waits take 20 ms. Raft's trip to its leader takes 110 ms, and EPaxos has the conflicts."""
    is_raft = protocol == "raft"
    hot_ms = 0 if is_raft else 200
    rows = [("given", "mean", 13, 4), ("given", "p99", 66, 30), ("hot_key", "mean", 21 + hot_ms, 210)]
    for workload, statistic, extra_ms, conflicts_ms in [*rows, ("hot_key", "p99", 81 + hot_ms, 250)]:
        total_ms = PROTOCOL[protocol] + extra_ms
        conflicts_ms *= not is_raft
        parts = (total_ms - 20 - conflicts_ms, 110 * is_raft, conflicts_ms, 20, 0)
        yield Split(protocol, workload, "all", statistic, total_ms, *parts, 0.25, 75, 300, "cpu", 0.1)._asdict()


def costs(protocol):
    for seed in (1, 2):
        messages = PROTOCOL[protocol] / 20 + SEED[seed]
        yield {
            "seed": seed, "commits": 5000, "messages_per_commit": messages, "bytes_per_commit": 100 * messages,
            "fsyncs_per_commit": messages / 4, "leader_messages_per_commit": messages - 2,
        }  # fmt: skip


def resources(protocol):
    for seed, (replica, site) in product((1, 2), enumerate(SHARES)):
        cpu = (PROTOCOL[protocol] + SITE[site] + SEED[seed]) / 1000
        yield {"seed": seed, "replica": replica, "site": site, "cpu": cpu, "network_card": cpu / 4, "disk": cpu / 2}


def capacity(protocol):
    for seed, (variant, (factor, batch_size)) in product((1, 2), VARIANTS.items()):
        ops = MAXIMUM[protocol] * factor + 100 * SEED[seed]
        busiest_us = 800_000 / MAXIMUM[protocol] / factor
        yield {
            "seed": seed, "variant": variant, "max_throughput_ops": ops, "saturation_ops": ops, "low_ops": ops - 400,
            "high_ops": ops + 700, "bottleneck": f"CPU at {US}", "bottleneck_resource": "CPU", "bottleneck_site": US,
            "cpu_us_per_op": 3 * busiest_us, "busiest_cpu_us_per_op": busiest_us, "bottleneck_us_per_op": busiest_us,
            "message_us_per_op": 0.9 * busiest_us, "messages_per_op": busiest_us / 8, "slowdown": 5, "probes": 3,
            "as_configured": int(variant == "unbatched"), "batch_size": batch_size, "batch_ms": 0, "route": "nearest",
            "thrifty": int(variant in ("thrifty", "tuned")), "window": 1000, "at_leader": int(protocol == "raft"),
            "all_up_to_date": 1,
        }  # fmt: skip


def crash_trials(protocol):
    for seed, (name, extra_ms) in product(TRIALS, {"other_sites": 0, "crashed_site": 1000, "contended": 2000}.items()):
        ms = OUTAGE[protocol] + extra_ms + 10 * seed
        times = MILESTONES[protocol] | {"downtime_ms": ms, "longest_wait_ms": ms + 400}
        yield {"seed": seed, "metric": f"failover_{name}_ms"} | times


def scorecard_samples(protocol):
    return (row | {"value": row["downtime_ms"]} for row in crash_trials(protocol))


def crash(protocol):
    for seed, site in product((1, 2), SHARES):
        ms = PROTOCOL[protocol] + SITE[site] + SEED[seed]
        yield {"seed": seed, "site": site, "downtime_ms": 10 * ms, "before_ms": ms, "after_ms": ms + 50}


def crash_timeline(protocol):
    yield {"time_s": -1, "throughput_ops": PROTOCOL[protocol]}


def scorecard(protocol):
    ops = MAXIMUM[protocol]
    ms = OUTAGE[protocol]
    yield {
        "max_throughput_ops": ops, "max_throughput_configured_ops": ops, "max_throughput_batched_ops": 4 * ops,
        "max_throughput_best_ops": 5 * ops, "best_variant": "tuned", "bottleneck": f"CPU at {US}", "leader_changes": 0,
        "failover_other_sites_ms": ms + 300, "failover_other_sites_p95_ms": ms + 570, "failover_ms": ms + 100,
        "failover_crashed_site_ms": ms + 1300, "failover_contended_ms": ms + 2300, "failover_worst_site_ms": ms + 200,
    }  # fmt: skip


def throughput(protocol):
    yield next(capacity(protocol)) | {"max_throughput_ops": MAXIMUM[protocol], "saturation_ops": 2 * MAXIMUM[protocol]}


def failover(protocol):
    """The replica in the US crashes, and its clients wait a second longer."""
    for seed, site in product(TRIALS, SITE):
        ms = OUTAGE[protocol] + 10 * seed + 1000 * (site == US)
        yield MILESTONES[protocol] | {
            "seed": seed, "fault": "crash-leader", "site": site, "downtime_ms": ms, "unavailable_ms": ms + 5,
            "longest_wait_ms": ms + 400, "delayed_share": (PROTOCOL[protocol] + SITE[site]) / 1000, "failed": 0,
            "leader_changes": 1 + (seed > 45), "lost_replica": int(site == US), "end_state": "recovered",
        }  # fmt: skip


def outages(protocol):
    for seed, site in product(TRIALS, SITE):
        ms = PROTOCOL[protocol] + SITE[site]
        yield {"seed": seed, "fault": "crash-leader", "site": site, "before_ms": ms, "after_ms": ms + 50}


def faults(protocol):
    for seed in (1, 2):
        yield {"seed": seed, "fault": "crash-leader", "kind": "crash", "target": US, "start_ms": 3000, "end_ms": 3500}


MAIN = (summary, operations, timeline, bounds, costs, resources)
CRASHES = (crash_trials, scorecard_samples, crash, crash_timeline, scorecard)
SWEEPS = (load, conflict, workloads, causes, capacity, *CRASHES)


def table(rows):
    return pd.DataFrame([{"protocol": protocol} | row for protocol in PROTOCOL for row in rows(protocol)])


def write(folder, sources=MAIN + SWEEPS, edit=lambda _: None, **changes):
    """Write a table per source, after ``edit`` has seen them by name. ``changes`` are merged into the manifest."""
    frames = {rows.__name__: table(rows) for rows in sources}
    if "summary" in frames and not changes.get("workload", {}).get("reads"):
        frames["summary"] = frames["summary"].drop(columns=frames["summary"].filter(regex="^read_"))
    edit(frames)
    for name, frame in frames.items():
        if name in ("operations", "timeline") and changes.get("kind") != "failover":
            frame.to_parquet(folder / f"{name}.parquet")
        else:
            columns = getattr(tables, name.upper()) if name in ("summary", "load", "conflict") else frame.columns
            frame.reindex(columns=columns).to_csv(folder / f"{name}.csv", index=False)

    manifest = run_folder.manifest(tuple(PROTOCOL), 2) | {"shares": SHARES, "leaderless": ["epaxos"]}
    manifest |= {"runs": 4, "violations": []}
    manifest["options"] = {"raft": OPTIONS, "epaxos": OPTIONS | {"execution_order": "pairwise"}}
    manifest["scenario"] |= {"duration": 10.0, "warmup": 1.0, "method": 2}
    if crash in sources:
        manifest["crash"] = {"trials": 2, "probe_trials": 60, "clients": 2, "client_timeout_ms": 500.0}
    for key, value in changes.items():
        manifest[key] = manifest.get(key, {}) | value if isinstance(value, dict) else value
    (folder / "manifest.json").write_text(json.dumps(manifest))
    (folder / "checks.json").write_text(json.dumps(run_folder.checks(tuple(PROTOCOL))))
    return consensus_bench.load(folder)


def change(frame, where, **values):
    """Overwrite columns in the rows that match the query ``where``."""
    rows = frame.eval(where, engine="python")
    for name, value in values.items():
        frame[name] = frame.get(name, pd.Series(float("nan"), frame.index)).mask(rows, value)
