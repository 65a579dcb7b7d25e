"""Sample values of every command-line option, for ``test_option_pairs.py``.

A sample is a string, a tuple (the option is repeated), True (a flag) or None (the option is omitted). Flags and choices
need no entry: their values come from click. Options that bound the length of a run are never omitted. ``{name}`` is the
path of one of ``FILES`` or ``RUNS``, or of a counterexample (``{trace}``).
"""

import json
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path

Sample = str | tuple[str, ...] | bool | None


@dataclass(frozen=True)
class Mode:
    """One way to use a command."""

    command: str
    samples: dict[str, list[Sample]] = field(default_factory=dict)
    """Overrides ``SHARED``."""
    rejects: str = ""
    """Options that this mode rejects. Each is tried once by itself, because it would invalidate any combination."""
    conflicts: tuple[str, ...] = ()
    """Mutually exclusive pairs of options, each written as ``--option`` or ``--option=value``. Each is tried once."""


THREE = "us-east-1,us-west-2,eu-west-1"
ZONES = "Virginia,Oregon:2,Dublin"
TINY = f"--sites {THREE} --runs 2 --duration 1 --warmup 0.2 --jobs 1 --quiet"
LINKS = list(zip(combinations([*THREE.split(","), "eu-central-1"], 2), (64, 68, 92, 120, 142, 24), strict=True))
FILES = {
    "table": "from,to,rtt_ms\n" + "".join(f"{a},{b},{rtt}\n" for (a, b), rtt in LINKS),
    "sheets": json.dumps({"links": [{"from": a, "to": b, "rtt_ms": rtt} for (a, b), rtt in LINKS]}),
    "prices": "source,destination,usd_per_gb\nus-east-1,*,0.02\nus-west-2,*,0.02\neu-west-1,*,0.03\n",
    "scenario": 'name = "saved"\n[workload]\nthink_ms = 5\n',
    "experiment": (Path(__file__).parents[2] / "docs/examples/experiment.toml").read_text(encoding="utf-8"),
    "slow": "receive_us = 15000\n",
    "history": "".join(
        f"2025-01-01 00:00:0{second} 0 {event}\n"
        for second, event in enumerate((":invoke :write 1", ":fail :write 1 :timeout", ":invoke :read", ":ok :read 1"))
    ),
}
SUFFIXES = {
    "experiment": ".toml",
    "slow": ".toml",
    "table": ".csv",
    "sheets": ".json",
    "prices": ".csv",
    "scenario": ".toml",
    "history": ".txt",
}
RUNS = {
    "compared": f"compare {TINY} --no-sweeps --clients 1 --protocols raft",
    "slower": f"compare {TINY} --no-sweeps --clients 1 --protocols raft,epaxos --local-rtt 9",
    "failed_over": f"failover {TINY} --clients 1 --protocols raft --at 0.5 --duration 4",
    "studied": f"study {TINY} --protocols raft,epaxos --vary clients=1,2 --vary conflict=0,50",
}

TABLE: dict[str, list[Sample]] = {
    "--table-unit": [None, "ms"],
    "--table-latency": [None, "rtt"],
    "--table-column": [None, "3"],
    "--table-source": [None, "1"],
    "--table-destination": [None, "2"],
    "--table-zero": [None, "missing"],
    "--table-decimal": [None, "point"],
    "--table-delimiter": [None, "comma"],
    "--table-sheet": [None],  # CSV has no sheets; the "topology" mode tests this flag with JSON
    "--table-where": [None],  # the sample table has each pair once
}
SHARED: dict[str, list[Sample]] = {
    **TABLE,
    "scenario": [None, "{scenario}"],
    "--name": [None, "pairs"],
    "--topology": ["{table}"],
    "--sites": [THREE, ZONES],
    "--client-sites": [None, "Frankfurt=3,Virginia"],
    "--witnesses": [None, "Virginia"],
    "--learners": [
        None,
        "none",
    ],  # a learner needs a fourth replica; tests/scenario/test_site_roles.py has one
    "--preferred-leaders": [None, "Oregon,Dublin"],
    "--leader": [None, "Dublin"],
    "--route": [None, "leader", "direct"],
    "--protocols": ["raft", "mine=multi-paxos,epaxos"],
    "--groups": [None],  # these two need a protocol with groups; see GROUPS
    "--leaders": [None],
    "--locality": [None, "80"],
    "--keys-per-command": [None, "3"],
    "--written-keys": [None, "1"],
    "--workload": [None, "ycsb-f"],
    "--clients": ["1", "2"],
    "--rate": [None, "20"],
    "--conflict": [None, "100"],
    "--zipf-constant": [None, "1.2"],
    "--saturated-presets": [None, "none"],
    "--least-samples": [None, "5"],
    "--read-percent": [None, "50"],
    "--read-by": [None, "lease"],
    "--election-timeout": [None, "800,1600"],
    "--heartbeat": [None, "50"],
    "--size": [None, "2000"],
    "--runs": ["1", "2"],
    "--seed": [None, "7"],
    "--precision": [None, "100%"],
    "--most-runs": [None, "3"],
    "--duration": ["1.2"],
    "--warmup": ["0", "0.2"],
    "--jitter": [None, "none"],
    "--profile": [None, "zero"],
    "--local-rtt": [None, "0"],
    "--state-size": [None, "0"],
    "--zone-rtt": [None, "3"],
    "--client-timeout": [None, "300"],
    "--retries": [None, "2"],
    "--backoff": [None, "50"],
    "--drop-after": [None, "900"],
    "--load-rates": ["off", "20,40"],
    "--load-duration": ["0.8"],
    "--conflict-levels": ["off", "0,100"],
    "--conflict-duration": ["0.8"],
    "--sweep-warmup": ["0", "0.2"],
    "--sweep-runs": [None, "1"],
    "--min-distance": [None, "100"],
    "--set": [None, "snapshot_every=5"],
    "--fault": [None, "crash:us-east-1@0.4+0.2"],
    "--nemesis": [None, "safe"],
    "--process": [None, "consensus_bench.examples:replication_lag"],
    "--limit": [None, "p99_ms=100"],
    "--jobs": ["1"],
    "--out": [None, "out"],
}
REPORTED = {
    *("--protocols", "--runs", "--rate", "--read-percent", "--read-by"),
    *("--load-rates", "--conflict-levels", "--fault", "--vary"),
}
"""The options that together shape the tables and figures of a benchmark's report. A report is built for each pair of
these, and for each value of the others. The terminal's summary is printed for every row."""
OF_OTHER_KINDS: dict[str, list[Sample]] = {
    flag: [None]
    for flag in (
        *(
            "--at",
            "--restart-after",
            "--settle",
            "--background",
            "--reroute",
            "--slo",
            "--replicas",
            "--down",
            "--one-way",
            "--logs",
        ),
        *(
            "--vote-write",
            "--candidate-write",
            "--elections-per-seed",
            "--timer-resolution",
            "--since",
            "--vary",
            "--sample",
            "--shard",
            "--dask",
            "--kind",
        ),
    )
}
"""Flags of `run` and `study` that need a kind of experiment. tests/api/test_setting_names.py tries each."""
SWEEPS = "--load-rates --load-duration --conflict-levels --conflict-duration --sweep-warmup --sweep-runs --min-distance"
STUDY: dict[str, list[Sample]] = {
    **OF_OTHER_KINDS,
    "--sample": [None, "1"],
    "--shard": [None, "1/2"],
    "--out": ["out"],
    "--dask": [None],  # needs a scheduler; covered in tests/experiments
}
EXPLORE: dict[str, list[Sample]] = {
    "protocol": ["raft", "multi-paxos", "epaxos"],
    "--replicas": [None, "5"],
    "--proposers": [None, "1"],
    "--commands": [None, "1"],
    "--keys-per-command": [None, "2"],
    "--written-keys": [None, "1"],
    "--reads": [None, "1"],
    "--ballots": [None, "1"],
    "--rounds": [None, "1"],
    "--crashes": ["1", "2"],
    "--damages": [None, "1"],
    "--order": [None, "hand-over:1"],
    "--timeouts": [None, "1"],
    "--timer": [None, "election"],
    "--first-leader": [None, "0"],
    "--lost": [None, "Forward"],
    "--depth": [None, "3"],
    "--states": ["100"],
    "--after": [None, "{trace}:2"],
    "--runs": ["2"],
    "--steps": ["20"],
    "--property": [None, "agreement"],
    "--trace": [None, "found.json"],
    "--replay": ["{trace}"],
}
NO_LEASE = "--protocols=mine=multi-paxos,epaxos --read-by"
LEADERLESS = ("protocol=epaxos --order", "protocol=epaxos --timer", "protocol=epaxos --lost")
ELECTIONS: dict[str, list[Sample]] = {
    "scenario": [None],
    "--protocol": [None, "multi-paxos"],
    "--replicas": [None, "4"],
    "--sites": [ZONES],
    "--down": [None, "0"],
    "--one-way": [None, "constant:5"],
    "--election-timeout": [None, "400,500"],
    "--logs": [None, "staggered"],
    "--vote-write": [None, "1,5"],
    "--candidate-write": [None, "1,5"],
    "--timer-resolution": [None, "1"],
    "--since": [None, "crash"],
    "--set": [None, "pre_vote=true"],
}
GROUPS: dict[str, list[Sample]] = {
    **{flag: [None] for flag in (*TABLE, "--witnesses", "--learners", "--preferred-leaders")},
    "--protocols": ["raft+groups", "multi-paxos+groups"],
    "--groups": ["4"],
    "--keys-per-command": [None],  # groups refuse several
    "--leaders": [None, "one-site", "home"],
    "--clients": ["1"],
    "--runs": ["1"],
    "--precision": [None],
}
PLAN_SAMPLES = {
    "--users": ["Frankfurt", "Virginia=3,Dublin"],
    "--topology": [None, "{table}"],
    "--replicas": ["3"],
    "--candidates": [f"{THREE},Frankfurt"],
    "--avoid": [None, "Oregon"],
    "--per-region": [None, "2"],
    "--min-distance": [None, "500"],
    "--route": [None, "leader"],
    "--leader": [None, "Dublin"],
    "--protocols": ["raft", "multi-paxos,epaxos"],
    "--outage": [None, "3"],
    "--read-by": [None, "lease", "quorum", "local"],
    "--witnesses": [None, "best"],
    "--learners": [None, "Sydney"],
    "--limit": [None, "p50_ms=900"],
    "--today": [None, "Virginia:2,Oregon"],
    "--prices": [None, "{prices}"],
}
PLAN_CONFLICTS = (
    *(f"--system={name} --read-by=quorum" for name in ("etcd", "consul", "cockroachdb")),
    "--protocols=raft --read-by=quorum",
    "--topology --learners",
    "--today --leader",  # the leader is not among those sites
    *(f"--follower-reads --read-by={mode}" for mode in ("None", "quorum", "local")),
)

MODES = {
    "plan": Mode("plan", PLAN_SAMPLES, rejects="--sites", conflicts=PLAN_CONFLICTS),
    "plan-sites": Mode(
        "plan",
        PLAN_SAMPLES | {"--sites": [ZONES], "--witnesses": [None, "Frankfurt"]},
        rejects="--replicas --candidates --avoid --per-region --min-distance",
        conflicts=PLAN_CONFLICTS,
    ),
    "compare": Mode(
        "compare",
        {"--leader": ["best", "none"]},
        rejects="--no-sweeps",
        conflicts=("--workload --conflict-levels=0,100", "--keys-per-command --conflict-levels=0,100", NO_LEASE),
    ),
    "compare-groups": Mode("compare", GROUPS | {"--no-sweeps": [True]}, rejects="--load-rates --conflict-levels"),
    "throughput": Mode(
        "throughput",
        {
            "--protocols": ["raft"],
            "--runs": ["1"],
            "--profile": ["{slow}"],
            "--load-rates": ["off", "2,4"],
            "--slo": [None, "p99_ms=9000"],
            "--limit": [None, "max_throughput_ops=100"],
            "--conflict-levels": ["0,100"],
        },
        rejects="--rate --nemesis --precision --most-runs --conflict-levels --no-sweeps --process",
    ),
    "run": Mode(
        "run",
        OF_OTHER_KINDS | {"scenario": ["{scenario}"], "--no-sweeps": [True], "--where": ["conflict=25"]},
        rejects="--load-rates --conflict-levels --strict --where",
        conflicts=(NO_LEASE,),
    ),
    "failover": Mode(
        "failover",
        {
            "--duration": ["3"],
            "--at": ["0.5"],
            "--restart-after": [None, "1"],
            "--election-timeout": [None, "300,600"],
            "--heartbeat": [None, "50"],
            "--settle": [None, "0.5"],
            "--background": [None, "lossy-link:all,rate=0.05"],
            "--reroute": [None, "us-east-1=eu-west-1"],
            "--fault": [None, ("pause-leader", "crash-site:eu-west-1")],
            "--limit": [None, "unavailable_ms=100"],
        },
        rejects=f"{SWEEPS} --no-sweeps --nemesis --precision --most-runs --process",
        conflicts=(NO_LEASE, "--witnesses --reroute"),  # the witness leaves its site without clients
    ),
    "study": Mode(
        "study",
        STUDY | {"--kind": [None], "--vary": ["retry_ms=400,800", "jitter=none,lognormal:0.2"]},
        rejects=f"{SWEEPS} --no-sweeps --most-runs",
        conflicts=("--shard --precision", NO_LEASE),
    ),
    "study-failover": Mode(
        "study",
        STUDY
        | {
            "--kind": ["failover"],
            "--duration": ["2"],
            "--fault": [None, "pause-leader"],
            "--vary": ["at=0.4,0.6", ("at=0.5", "fault=crash-leader;disk-stall-leader")],
            "--limit": [None, "unavailable_ms=100"],
        },
        rejects=f"{SWEEPS} --no-sweeps --nemesis --precision --most-runs --process",
        conflicts=(NO_LEASE,),
    ),
    "study-elections": Mode(
        "study",
        STUDY
        | {
            "--kind": ["elections"],
            "--protocols": ["raft", "raft,multi-paxos"],
            "--vary": [("trials=3", "election_timeout=300,600;400,800"), "trials=1,3"],
        },
        rejects=f"{SWEEPS} --no-sweeps --nemesis scenario --client-sites --leader --workload --clients --rate "
        "--conflict --read-percent --size --state-size --duration --warmup --jitter --profile --local-rtt "
        "--client-timeout --fault --precision --most-runs --process --route --read-by --witnesses --learners "
        "--preferred-leaders --zipf-constant --locality --keys-per-command --written-keys --least-samples "
        "--saturated-presets --retries --backoff --drop-after",
    ),
    "elections": Mode(
        "elections",
        ELECTIONS,
        rejects="--one-way",
    ),
    "elections-synthetic": Mode("elections", ELECTIONS, rejects=" ".join(["--topology --sites", *TABLE])),
    "report": Mode("report", {"folders": ["{compared}", "{failed_over}"]}),
    "report-several": Mode("report", {"folders": [("{compared}", "{slower}")], "--out": ["out"]}),
    "view": Mode(
        "view",
        {
            "source": ["{slower}"],
            "--site": [None, "Dublin"],
            "--percentile": [None, "99.9"],
            "--only": [None, "write"],
            "--fault": [None, "crash-leader"],
            "--operation": [None, "0:3"],
            "--between": [None, "0.5:0.7"],
            "--protocols": [None, "epaxos"],
            "--seed": [None, "2"],
        },
        conflicts=(
            "--operation --between",
            *(
                f"{one} {other}"
                for one in ("--operation", "--between")
                for other in ("--site", "--percentile", "--only")
            ),
        ),
        rejects="--fault",
    ),
    "view-failover": Mode(
        "view",
        {
            "source": ["{failed_over}"],
            "--fault": [None, "crash-leader"],
            "--between": [None, "0.2:0.5"],
            "--seed": [None, "2"],
            **{name: [None] for name in ("--site", "--percentile", "--only", "--operation", "--protocols")},
        },
    ),
    "plot": Mode(
        "plot",
        {
            "folder": ["{studied}"],
            "charts": [None],  # only other runs have them; see test_paper.py
            "--x": ["conflict"],
            "--y": [None, "throughput_ops"],
            "--by": [None, "clients"],
            "--where": [None, "clients=1"],
            "--site": [None, "us-east-1"],
            "--ratio-to": [None, "raft"],
            "--label": [None, "epaxos=50% & more"],
            "--width": [None, "5"],
            "--font-size": [None, "6"],
        },
        conflicts=("--by=None --where=None",),
    ),
    "diff": Mode(
        "diff", {"before": ["{compared}", "{slower}"], "after": ["{compared}", "{slower}"], "--threshold": [None, "0"]}
    ),
    "topology": Mode(
        "topology",
        {
            "name": [None, "{sheets}"],
            "--table-sheet": [None, "links"],
            "--client-sites": [None, "Frankfurt"],
            "--route": [None, "leader"],
            "--leader": [None, "Dublin"],
        },
        conflicts=("name=None --table-sheet", "name --table-delimiter", "--table-sheet --table-delimiter"),
    ),
    "soak": Mode(
        "soak",
        {
            "protocol": ["raft", "epaxos"],
            "--runs": ["1"],
            "--replicas": [None, "3"],
            "--keys-per-command": [None, "3"],
            "--shrink": [None, "0"],
        },
        rejects="--strict",
    ),
    "explore": Mode("explore", EXPLORE, "--runs --steps --seed --jobs --replay --strict --world --after", LEADERLESS),
    "explore-random": Mode("explore", EXPLORE, "--states --depth --replay --strict --world --after", LEADERLESS),
    "explore-after": Mode(
        "explore",
        EXPLORE | {"protocol": ["basic-paxos"], "--after": EXPLORE["--after"][1:]},
        rejects="--runs --steps --seed --jobs --replay --strict --world --order --timer --lost --set "
        "--replicas --commands --keys-per-command --written-keys --reads --first-leader --damages --large-state",
    ),
    "explore-replay": Mode(
        "explore",
        EXPLORE,
        " ".join(EXPLORE).replace("--replay", "--requests --own-messages --large-state --seed --jobs --set --json"),
    ),
    "liveness": Mode(
        "liveness",
        {
            "protocol": [None, "basic-paxos"],
            "--replicas": [None, "2"],
            "--proposers": [None, "1"],
            "--window": [None, "3"],
            "--rounds": [None, "1"],
            "--fairness": [None, ("none", "strong")],
            "--states": ["300"],
            "--set": [None, "retry_ms=400"],
        },
    ),
    "break": Mode("break", {"name": ["raft-figure-8"], "--moves": [None], "--play": [None]}, rejects="--list --all"),
    "check-history": Mode(
        "check-history",
        {
            "file": ["{history}"],
            "--initial": [None, "0", "first-seen"],
            "--budget": [None, "1"],
            "--indeterminate": [None, "timeout"],
        },
    ),
    "reproduce": Mode("reproduce", {"names": ["{experiment}"], "--all": [None]}),
    "live": Mode(
        "live",
        {
            "--etcd": [None],
            "--locality": [None],
            "--keys-per-command": [None],
            "--written-keys": [None],
            "--calibrate": [None],
            "--duration": ["3"],
            "--at": [None, "0.5"],
            "--restart-after": [None, "1"],
            "--election-timeout": [None, "300,600"],
            "--heartbeat": [None, "50"],
            "--fault": ["crash-leader", "pause-leader"],
            "--limit": [None, "unavailable_ms=100"],
        },
        rejects=f"{SWEEPS} --nemesis --precision --most-runs",
        conflicts=(NO_LEASE,),
    ),
    "list": Mode("list"),
    "completion": Mode("completion"),
}
