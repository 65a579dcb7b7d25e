"""The settings that generated commands vary.

{first}, {second} and {last} stand for sites of the chosen cluster, and {target} and {when} for the place and the time
of the chosen fault.
"""

from typing import Final


def _flag(name: str, values: str) -> list[str]:
    return [f"--{name} {value}" for value in values.split()]


SITES: Final = {
    "--sites Virginia,Dublin,Tokyo": ("Virginia", "Dublin", "Tokyo"),
    "--sites Virginia,Ohio,Oregon": ("Virginia", "Ohio", "Oregon"),
    "--sites Frankfurt,London,Paris": ("Frankfurt", "London", "Paris"),
    "--sites us-east-1:3": ("us-east-1a", "us-east-1b", "us-east-1c"),
    "--sites Ohio,Oregon,Frankfurt,London": ("Ohio", "Oregon", "London"),
    "--sites Virginia:2,Ohio:2,Oregon": ("us-east-1a", "us-east-2a", "Oregon"),
    "--sites Virginia,Oregon,Dublin,Tokyo,Ohio": ("Virginia", "Oregon", "Ohio"),
    "--sites Virginia,Oregon,Dublin,Frankfurt,Tokyo,Mumbai,Sydney": ("Virginia", "Oregon", "Sydney"),
    "--sites us-east1,europe-west1,asia-east1 --topology gcp-2019": ("us-east1", "europe-west1", "asia-east1"),
}
"""Each cluster with its first, second and last site."""
_VARY: Final = {
    "clients": "1,3",
    "rate": "20,60",
    "conflict": "0,50",
    "read_percent": "0,50",
    "size": "16,64KB",
    "batch_size": "1,50",
    "leader": "{first},{last}",
    "route": "nearest,any",
    "election_timeout": "'500,1000;1000,2000'",
    "workload": "ycsb-a,ycsb-c",
    "profile.fsync_ms": "0,10",
    "retries": "0,unlimited",
    "state_size": "0,50MB",
    "keys_per_command": "1,4",
}

_READS: Final = [
    *_flag("read-percent", "30 95 100"),
    *(f"--read-percent 50 --read-by {mode}" for mode in ("lease", "quorum", "best")),
    *(f"--read-percent 90 --read-by {mode}" for mode in ("index", "local", "best")),
    *(f"--read-percent 100 --read-by {mode}" for mode in ("lease", "local")),
]
_ROUTES: Final = _flag("route", "leader direct any")
_CLUSTER: Final = {
    "sites": [*SITES],
    "protocols": [
        *_flag("protocols", "raft epaxos raft,epaxos multi-paxos,epaxos multi-paxos,raft multi-paxos,raft,epaxos"),
        *_flag("protocols", "raft-etcd,raft-hashicorp raft-etcd,epaxos epaxos,epaxos-imdea raft,mencius epaxos,atlas"),
        "--protocols raft,raft+groups --groups 4",
        "--protocols raft+groups,epaxos --groups 3 --leaders home --locality 80",
    ],
    "clients at": _flag("client-sites", "{first} {last} {first}=5,{second} Montreal,Seoul"),
    "roles": [
        "--witnesses {last}",
        *_flag("learners", "{last} {second},{last}"),
        "--preferred-leaders {second},{first}",
        *_flag("leader", "{last} none"),
    ],
    "route": [*_ROUTES, "--route any --drop-after 2s"],
    "reads": _READS,
    "workload": [
        *_flag("conflict", "0 25 100"),
        *_flag("workload", "uniform zipf hotspot ycsb-a ycsb-b ycsb-c ycsb-d ycsb-f"),
        "--workload zipf --zipf-constant 0.7",
    ],
    "keys": [
        *_flag("keys-per-command", "2 8"),
        *(f"--keys-per-command 4 --written-keys {count}" for count in (1, 2)),
    ],
    "size": _flag("size", "1KB 64KB 1MB"),
    "state": _flag("state-size", "20MB 200MB 600MB"),
    "snapshots": _flag("set", "snapshot_every=20 snapshot_every=200 trailing_entries=20"),
    "options": [
        *_flag("set", "batch_size=100 thrifty=true"),
        "--set batch_size=20 --set batch_ms=5",
        "--saturated-presets raft-etcd",
    ],
    "profile": [
        *_flag("profile", "zero t2-small sosp13-large"),
        *_flag("set", "profile.fsync_ms=10 profile.bandwidth_mbps=100"),
    ],
    "network": [*_flag("jitter", "none lognormal:0.2 empirical"), "--local-rtt 1", "--zone-rtt 3"],
    "elections": [
        "--election-timeout 500,1000 --heartbeat 50",
        "--election-timeout 150,300 --heartbeat 50",
        "--election-timeout 3s --heartbeat 300",
    ],
    "timeout": _flag("client-timeout", "500 1000 5s"),
    "retries": _flag("retries", "0 2"),
    "backoff": _flag("backoff", "100 1s"),
    "warmup": ["--warmup 0.8"],
}
_LOAD: Final = {
    "load": [*_flag("rate", "10 100"), *(f"--clients {count} --set workload.think_ms=80" for count in (1, 3))],
    "runs": _flag("runs", "2 4"),
}
_ANY_FAULT: Final = {
    "fault": _flag(
        "fault",
        """crash:{target}{when} crash:{target}{when},disk=lose crash:{target}{when},connections=close
        crash:{target}{when},clients=true torn-crash:{target}{when} pause:{target}{when} stalling-disk:{target}{when}
        failing-fsync:{target}{when} 'partition:{target}|*{when}' 'partition:{target}|replicas{when}'
        'partition:replicas>{target}{when}' 'partition:{target}>replicas{when}' flapping:{target}{when}
        slow-link:{target}{when},delay=200ms lossy-link:{target}{when},rate=0.05 dropping-link:{target}{when}
        duplicating-link:{target}{when} reordering-link:{target}{when} slow-cpu:{target}{when},factor=20
        slow-fsync:{target}{when},factor=50 clock-drift:{target}{when} hand-over:leader""",
    ),
    "target": ["leader", "follower", "minority", "{first}", "{last}"],
}
_LATENCY: Final = {
    "end": ["", "+1", "+3", "+8"],
    "second fault": [
        *_flag("fault", "lossy-link:all@0,rate=0.01 slow-link:{last}@0,delay=30ms pause:leader@6+2 crash:{last}@12"),
        "--nemesis safe",
    ],
    "samples": ["--least-samples 20", "--precision 20 --most-runs 4"],
}
_SWEEPS: Final = {
    "sweeps": [
        "--load-rates 50,200 --load-duration 1.5",
        "--conflict-levels 0,50 --conflict-duration 3",
        "--sweep-runs 2 --sweep-warmup 0.4",
        "--min-distance 1000",
    ]
}
_FAILOVER: Final = {
    "end": ["", *_flag("restart-after", "1 3 8")],
    "second fault": [
        *_flag("background", "lossy-link:all,rate=0.01 slow-link:{last},delay=30ms crash:{last}@1+1 pause:leader@6+2"),
        "--fault pause-leader",
    ],
    "trials": ["--settle 4", "--duration 18", "--reroute {first}={last}", "--limit downtime_ms=60000"],
}
_SEARCH: Final = {
    "search": [
        *_flag("slo", "p99_ms=300 p99_ms=50"),
        *_flag("fault", "lossy-link:all@0,rate=0.01 crash:{last}@0"),
        "--load-rates 50,200",
    ]
}
_STUDY: Final = {"vary": [f"--vary {key}={values}" for key, values in _VARY.items()], "sample": ["--sample 1"]}
_PLAN: Final = {
    "users": _flag(
        "users", "Virginia Virginia,Oregon Virginia=5,Frankfurt=3,Tokyo Frankfurt,London Sydney,Mumbai,Dublin,Ohio"
    ),
    "system": _flag("system", "etcd consul vault cockroachdb") + _flag("protocols", "raft epaxos raft,mencius,atlas"),
    "replicas": _flag("replicas", "3 5 7"),
    "goal": [
        *_flag("objective", "p99 worst"),
        *_flag("survive", "region leader"),
        "--outage 3",
        "--limit write_p99_ms=400",
    ],
    "where": [
        *_flag("per-region", "2 3"),
        "--per-region 3 --zone-rtt 3",
        "--min-distance 1000",
        "--leader Virginia",
        "--avoid Ohio",
        "--sites Virginia,Ohio,Dublin",
    ],
    "roles": _flag("witnesses", "best Montreal") + _flag("learners", "best Sydney"),
    "today": _flag("today", "Virginia,Oregon,Dublin us-east-1:3"),
    "reads": [*_READS, "--read-percent 90 --read-by index --follower-reads"],
    "load": [*_flag("rate", "10 300"), *_flag("size", "64KB 1MB"), "--conflict 25", "--client-timeout 1000"],
    "machine": ["--profile t2-small", "--no-proof", "--topology aws-2020"],
    "route": _ROUTES,
}
_ELECTIONS: Final = {
    "protocol": _flag("protocol", "multi-paxos raft"),
    "cluster": [*_flag("replicas", "3 4 7"), "--down 2", *_flag("one-way", "constant:0.5 uniform:50,100"), *SITES],
    "timeouts": _flag("election-timeout", "150,300 1000,2000 150,155"),
    "logs": ["--logs staggered", "--since crash"],
    "disk": ["--vote-write 5,10 --candidate-write 5,10", "--timer-resolution 100"],
    "options": _flag("set", "pre_vote=true pre_vote=false"),
}
FACTORS: Final = {
    "latency": _CLUSTER | _LOAD | _ANY_FAULT | _LATENCY,
    "sweeps": _CLUSTER | _SWEEPS,
    "failover": _CLUSTER | _LOAD | _ANY_FAULT | _FAILOVER,
    "throughput": _CLUSTER | _SEARCH,
    "latency study": _CLUSTER | _LOAD | _ANY_FAULT | {"end": _LATENCY["end"]} | _STUDY,
    "failover study": _CLUSTER | _LOAD | _ANY_FAULT | _FAILOVER | _STUDY,
    "throughput study": _CLUSTER | _STUDY,
    "plan": _PLAN,
    "elections": _ELECTIONS,
}
"""The values of each factor, by the kind of command. "latency" and "sweeps" are `compare` without and with sweeps."""

_SLOW: Final = "--set profile.receive_us=1000 --set profile.execute_us=2000"
"""On such machines, a throughput search needs few operations."""
_REGIONS: Final = "Virginia,Ohio,Oregon,Dublin,Frankfurt,London,Tokyo,Mumbai,Singapore"
CHEAP: Final = {
    "latency": "compare --rate 30 --runs 1 --duration 4 --no-sweeps",
    "sweeps": f"compare --rate 30 --runs 1 --duration 4 {_SLOW}",
    "failover": "failover --rate 30 --runs 1 --at 3",
    "throughput": f"throughput --runs 1 {_SLOW}",
    "latency study": "study --rate 30 --runs 1 --duration 4",
    "failover study": "study --kind failover --rate 30 --runs 1 --at 3",
    "throughput study": f"study --kind throughput --runs 1 {_SLOW}",
    "plan": f"plan --rate 20 --candidates {_REGIONS}",
    "elections": "elections --runs 100",
}
"""The command of each kind, with the flags that keep it short unless a factor sets them."""
RIVALS: Final = {
    r"--clients |vary clients|vary rate": "--rate",
    r"--rate ": "--clients",
    r"@[1-9]|--nemesis|--leader none": "--duration",
    r"\.reads=": "--read-by",
    r"--precision": "--runs",
    r"--sites Virginia,Ohio,Dublin": "--candidates",
}
"""Words that take the place of a flag."""

_STOPS: Final = r"crash|pause|partition"
NEEDS: Final = {
    r"vary state_size|--state-size": {"fault": "disk=lose"},
    r"snapshot_every|trailing_entries": {"fault": _STOPS, "end": r"\d"},
    r"vary retries|--retries": {"fault": _STOPS, "timeout": "00"},
    r"--backoff|--reroute|--drop-after": {"fault": _STOPS},
    r"vary keys|--keys-per-command": {"workload": "conflict [12]|zipf|hotspot"},
    r"--written-keys|vary conflict": {"protocols": "epaxos"},
    r"disk=lose": {"end": r"\d"},
    r"--learners {second},": {"sites": "Tokyo,", "target": "minority|follower"},
    r"--learners {last}": {"sites": "London$|Tokyo,|:2"},
    r"--zone-rtt": {"sites": ":"},
    r"--saturated-presets": {"protocols": "raft-etcd"},
    r"--read-by quorum": {"protocols": "s epaxos"},
    r"hand-over|--preferred-leaders|--witnesses|--read-by (lease|index)": {"protocols": "raft(?!\\+)(?!.*groups)"},
}
"""What makes a setting matter. If a command matches a key, these factors get values that match these patterns."""
IMPLAUSIBLE: Final = (
    ("ycsb", "--read-percent|vary read_percent"),
    ("gcp", "empirical|Montreal"),
    ("1MB", "--rate [13]00"),
    ("--witnesses", "--client-sites {last}|{first}={last}"),
    ("groups", "--witnesses|--learners|--preferred-leaders|keys.per.command"),
    ("--read-by (lease|index)", "epaxos|atlas|mencius"),
    ("--read-by quorum", "raft|multi-paxos|mencius"),
    ("throughput study", "vary clients|vary rate"),
    ("vary conflict", "--workload"),
    ("vary workload", "--conflict"),
    ("vary rate", "--clients"),
    ("vary clients", "--rate"),
    ("150,300", "Tokyo|Sydney|asia"),
    *((f"vary {key}", f"--{key.replace('_', '-')} |--set {key}") for key in _VARY),
)
"""Pairs of patterns that no user would combine."""

WITHOUT_FACTOR: Final = {
    "they change only the output, or how the work is shared out": (
        "--name --out --json --quiet --details --no-report --jobs --shard --dask"
    ),
    "they read a user's file": (
        "--process --prices --table-unit --table-latency --table-column --table-source --table-destination "
        "--table-zero --table-decimal --table-delimiter --table-sheet --table-where"
    ),
    "an alarm is repeated with other seeds": "--seed",
    "elections have no feature with which a study could cross them": "--elections-per-seed",
    "a protocol may rightly violate safety, or lose data, under them": (
        "lying-fsync corrupt-record misdirected-write clock-skew"
    ),
    "it is a sequence of partitions": "swizzle",
    "it needs a cluster with spare sites, which `soak` draws": "change-members",
}
"""The flags and the kinds of faults that are never drawn, by the reason."""
