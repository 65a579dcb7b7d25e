"""Attacks that run in the simulator under load: disk faults, clock drift, partitions and membership changes.

Each attack removes one assumption to show what breaks. Faults are written as ``KIND:TARGET@START+DURATION``, in seconds
(docs/reference/faults.md).
"""

from pathlib import Path
from typing import Any, Final

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, Attack
from consensus_bench.checking.attacks.simulated import SITES, Simulated

ALL_CRASH: Final = "crash:all@5+1"
LYING_FSYNC: Final = "lying-fsync:all@1+8"
FIVE_SITES: Final = (*SITES, "ap-northeast-1", "ap-southeast-1")
ONE_FOLLOWER: Final = (
    "crash:ap-southeast-1@2",
    "partition:ap-northeast-1|us-east-1@2",
    "partition:ap-northeast-1|eu-west-1@2",
)
"""The leader, ap-northeast-1, can reach only one of its four followers, us-west-2. us-east-1 and eu-west-1 can also
reach us-west-2, and ap-southeast-1 has crashed."""
NOT_TRANSITIVE: Final = (
    "partition:ap-northeast-1|us-east-1@2",
    "partition:ap-northeast-1|eu-west-1@2",
    "partition:ap-northeast-1|ap-southeast-1@2",
    "partition:ap-southeast-1|us-east-1@2",
    "partition:ap-southeast-1|us-west-2@2",
)
"""ap-southeast-1 can reach only the leader (eu-west-1). ap-northeast-1 can reach only one follower (us-west-2)."""
FOUR_SITES: Final = ("us-east-1", "us-east-2", "ca-central-1", "us-west-2")
TWO_CHANGES: Final = (
    "partition:us-east-1|replicas@2+3",
    "change-members:us-east-1@2.2,members=us-east-1+us-east-2+ca-central-1",
    "crash:ca-central-1@2.1+1.2",
    "crash:us-west-2@2.1+1.2",
    "partition:us-east-1,ca-central-1|us-east-2,us-west-2@2.5,when=leader elected",
    "change-members:us-east-2@2.4,members=us-east-1+us-east-2+us-west-2",
    "change-members:us-east-2@8,members=us-east-1+us-east-2+us-west-2",
)
"""Two concurrent membership changes with disjoint majorities.

The partitioned leader, us-east-1, removes us-west-2. The other three elect us-east-2, which times out first because its
peers have just restarted. The cluster then splits in half, and us-east-2 removes ca-central-1. It refuses that
the first time, as a follower. But only the latest change is repeated at a new leader, so the first one no longer is.
"""
NO_PRE_VOTE: Final = {"pre_vote": False, "check_quorum": False}
RULES: Final = Path(__file__).parent / "rules"
DROPPED: Final = "lying-fsync:all@5+0.4"
POWER_LOST: Final = "crash:all@5.2+1"
TORN: Final = "torn-crash:all@5+1"
CORRUPT_LOG: Final = (
    "partition:eu-west-1|replicas@1+2.2",
    "crash:us-east-1@3+4",
    "corrupt-record:us-west-2@2.9,records=100000",
    "crash:us-west-2@3+0.3",
)
"""us-east-1 and us-west-2 commit entries while eu-west-1 is partitioned. us-west-2 then restarts with a corrupt log,
and eu-west-1 rejoins while us-east-1 is down."""
FIVE_NEAR: Final = ("us-east-1", "us-east-2", "ca-central-1", "us-west-2", "us-west-1")
READERS: Final[dict[str, Any]] = {
    "workload": {"reads": 0.6, "swaps": 0.2, "conflict": 100.0, "clients": 3},
    "sites": FIVE_NEAR, "leader": FIVE_NEAR[0], "seeds": (1, 2, 3, 4),
}  # fmt: skip
"""Clients that read and write a single key, at sites close enough together to observe a stale read."""
SLOW_CLOCK: Final = "clock-drift:us-east-1@0.5+8,ppm=-500000"
LEADER_DIES: Final = "crash:us-east-1@2"
DEPOSED: Final = "partition:us-east-1|replicas@3+4"
PAPER: Final = 'Ongaro, Ousterhout, "In Search of an Understandable Consensus Algorithm" (USENIX ATC 2014)'
THESIS: Final = 'Ongaro, "Consensus: Bridging Theory and Practice" (2014)'
HOWARD: Final = (
    'Howard, Abraham, "Raft does not Guarantee Liveness in the face of Network Faults" (Decentralized Thoughts, '
    "2020-12-12)"
)


def _lying_fsync(protocol: str) -> Attack:
    return Attack(
        name=f"lying-fsync-{protocol}",
        protocol=protocol,
        assumption="data is durable once fsync returns",
        guarantee="acknowledged writes survive a power loss",
        change=f"fsync returns without writing ({LYING_FSYNC}), and then all replicas crash ({ALL_CRASH})",
        source='Rebello et al., "Can Applications Recover from fsync Failures?" (USENIX ATC 2020)',
        runner=Simulated(protocol=protocol, faults=(LYING_FSYNC, ALL_CRASH), control_faults=(ALL_CRASH,)),
        incident="etcd issue 6368 (2016): the directory of a renamed log file was not synced, so a crash could lose "
        "the file and its acknowledged entries",
    )


def _retried_fsync(protocol: str) -> Attack:
    return Attack(
        name=f"fsync-retried-{protocol}",
        protocol=protocol,
        assumption="a replica stops when fsync fails",
        guarantee="acknowledged writes survive a power loss",
        change=f"a retried fsync succeeds although its pages were dropped ({DROPPED}), and then all replicas crash "
        f"({POWER_LOST}); in the control, replicas stop at the error (failing-fsync)",
        source='Rebello et al., "Can Applications Recover from fsync Failures?" (USENIX ATC 2020)',
        runner=Simulated(
            protocol=protocol, faults=(DROPPED, POWER_LOST), control_faults=("failing-fsync:all@5+0.4", POWER_LOST)
        ),
        incident='PostgreSQL, 2018 ("fsyncgate"): failed fsync calls were retried; since 11.2, the server stops',
    )


def _corrupt_record(protocol: str) -> Attack:
    return Attack(
        name=f"corrupt-taken-for-never-written-{protocol}",
        protocol=protocol,
        assumption="a corrupt record is distinguished from one that was never written",
        guarantee="acknowledged writes are never lost",
        change="after a restart, "
        + (
            "an instance whose record has a bad checksum is treated as unknown"
            if protocol == "epaxos"
            else "the log is truncated at the first record with a bad checksum"
        ),
        source='Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018)',
        runner=Simulated(
            protocol=protocol,
            unsafe=f"{RULES / protocol.replace('-', '_')}.py:UnsafeNeverWritten",
            faults=CORRUPT_LOG,
            workload={"clients": 4},
            duration_s=14.0,
        ),
        incident="Ganesan et al. (FAST 2017): one bad block loses or corrupts data in replicated systems, ZooKeeper, "
        "Kafka and LogCabin among them",
    )


def _torn_write(protocol: str) -> Attack:
    return Attack(
        name=f"torn-log-{protocol}",
        protocol=protocol,
        assumption="records are written atomically",
        guarantee="none, because a torn record was never acknowledged and can be truncated",
        change=f"a crash during fsync ({TORN}) persists some records, tears one and loses the rest",
        expected=HOLDS,
        source='Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018)',
        runner=Simulated(protocol=protocol, faults=(TORN,), control_faults=(ALL_CRASH,)),
    )


def _stale_reads(protocol: str, reads: str, assumption: str, source: str, incident: str = "") -> Attack:
    options = {"reads": reads}
    return Attack(
        name=f"stale-reads-{protocol}" if protocol != "raft" else "raft-stale-reads",
        protocol=protocol,
        assumption=f"a leader that serves reads locally {assumption}",
        guarantee="reads are linearizable",
        change=f"the leader skips this check and is partitioned from the other replicas ({DEPOSED})",
        runner=Simulated(
            protocol=protocol, unsafe=f"{RULES / protocol.replace('-', '_')}.py:UnsafeUnaskedReads",
            faults=(DEPOSED,), options=options, control_options=options,
            **READERS,
        ),
        source=source,
        incident=incident,
    )  # fmt: skip


def _clock_drift(protocol: str, source: str) -> Attack:
    options = {"reads": "lease", "election_timeout_ms": [1000.0, 1200.0]}
    return Attack(
        name=f"lease-clock-drift-{protocol}",
        protocol=protocol,
        assumption="the rates of two clocks differ by at most clock_drift_bound, and no clock steps forward or back",
        guarantee="lease reads are linearizable",
        change=f"the leader's clock runs at half speed ({SLOW_CLOCK}), so its lease outlasts the followers' promises "
        f"during a partition ({DEPOSED})",
        source=source,
        runner=Simulated(
            protocol=protocol,
            faults=(SLOW_CLOCK, DEPOSED),
            control_faults=(DEPOSED,),
            options=options,
            control_options=options,
            **READERS,
        ),
        incident="TiKV, 2016: lease reads relied on CheckQuorum alone until a monotonic clock and a bound were added "
        "(tikv pull requests 964, 1127, 1301)",
    )


def _partitioned_leader(protocol: str) -> Attack:
    return Attack(
        name=f"old-leader-partitioned-{protocol}",
        protocol=protocol,
        assumption="the old leader has stopped before a new one is elected",
        guarantee="none, because a majority rejects the old leader's proposals",
        change="the leader is partitioned (partition:leader|*@3+6) and keeps receiving requests from local clients",
        expected=HOLDS,
        source='Lamport, "Paxos Made Simple" (2001), section 3; Ongaro, Ousterhout (USENIX ATC 2014), section 5.4.3',
        runner=Simulated(protocol=protocol, faults=("partition:leader|*@3+6",), control_faults=()),
    )


ATTACKS: Final = (
    *map(_lying_fsync, ("multi-paxos", "raft", "epaxos")),
    *map(_partitioned_leader, ("multi-paxos", "raft")),
    *map(_retried_fsync, ("multi-paxos", "raft", "epaxos")),
    *map(_corrupt_record, ("multi-paxos", "raft", "epaxos")),
    *map(_torn_write, ("multi-paxos", "raft", "epaxos")),
    _clock_drift("raft", 'Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.4.1'),
    _clock_drift("multi-paxos", 'Chandra et al., "Paxos Made Live" (PODC 2007), section 5.2'),
    _stale_reads(
        "raft", "index", "first confirms its leadership with a majority", f"{THESIS}, section 6.4",
        'etcd 0.4.1 and Consul, 2014: local reads at the leader were stale (Kingsbury, "Jepsen: etcd and Consul")',
    ),
    _stale_reads("multi-paxos", "lease", "holds a lease", 'Chandra et al., "Paxos Made Live" (PODC 2007), section 5.2'),
    Attack(
        name="raft-single-server-change",
        protocol="raft",
        assumption="a leader commits an entry of its own term before it changes the membership",
        guarantee="the majorities of concurrent single-server changes intersect",
        change="Membership.rejection_reason skips this check in SingleServerChange, a variant without joint consensus",
        source=f"{THESIS}, section 4.1, and its correction: Ongaro, \"bug in single-server membership changes\" "
        "(raft-dev, 2015-07-10)",
        incident="atomix/copycat issue 23 (2015), axon-server-se pull request 120: a leader could change the "
        "membership before committing an entry of its own term",
        runner=Simulated(
            protocol=f"{RULES}/raft.py:SingleServerChange", unsafe=f"{RULES}/raft.py:UnsafeSingleServerChange",
            faults=TWO_CHANGES, options=NO_PRE_VOTE, control_options=NO_PRE_VOTE,
            sites=FOUR_SITES, leader=FOUR_SITES[0], duration_s=14.0,
        ),
    ),
    Attack(
        name="epaxos-endless-chain",
        protocol="epaxos",
        assumption="if two commands depend on each other, the one ordered first does not wait for the other",
        guarantee="a committed command is eventually executed",
        change='execution_order = "published" under continuous load on one key, so that each command depends on an '
        "uncommitted one",
        expected=LIVENESS,
        source='Moraru et al. (SOSP 2013), section 4.9; Tollman et al., "EPaxos Revisited" (NSDI 2021)',
        incident="the authors' implementation: efficient/epaxos issues 14 and 19 (livelock; 2020)",
        runner=Simulated(
            protocol="epaxos", faults=(), sites=FIVE_SITES, leader=FIVE_SITES[0],
            options={"execution_order": "published"}, workload={"rate": 400.0, "conflict": 100.0},
        ),
    ),
    Attack(
        name="raft-non-transitive-partition",
        protocol="raft",
        assumption="network connectivity is transitive",
        guarantee="none in these runs, where leaders change more often but requests still complete",
        change="PreVote and CheckQuorum are disabled; of five servers, one can reach only the leader and another only "
        "one follower",
        expected=HOLDS,
        source=f'{HOWARD}; Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 9.6',
        runner=Simulated(
            protocol="raft", faults=NOT_TRANSITIVE,
            options={"pre_vote": False, "check_quorum": False}, sites=FIVE_SITES, leader="eu-west-1", duration_s=15.0,
        ),
    ),
    Attack(
        name="raft-equal-timeouts",
        protocol="raft",
        assumption="election timeouts are randomized",
        guarantee="split votes are eventually resolved",
        change="the leader crashes, and both followers have a timeout of exactly 1 s; the control uses 1 to 2 s",
        expected=LIVENESS,
        source=f'{PAPER}, section 5.2; {THESIS}, section 3.4',
        runner=Simulated(
            protocol="raft", faults=(LEADER_DIES,), leader="us-east-1",
            options={"election_timeout_ms": [1000.0, 1000.0]},
            control_options={"election_timeout_ms": [1000.0, 2000.0]}, duration_s=15.0,
        ),
    ),
    Attack(
        name="raft-prevote-without-checkquorum",
        protocol="raft",
        assumption="a leader steps down when it loses contact with a majority",
        guarantee="a connected majority elects a leader",
        change="check_quorum = false with PreVote enabled, while the leader can reach only one of four followers",
        expected=LIVENESS,
        source=HOWARD,
        runner=Simulated(
            protocol="raft", faults=ONE_FOLLOWER, options={"check_quorum": False},
            sites=FIVE_SITES, leader="ap-northeast-1", duration_s=15.0,
        ),
        incident="CockroachDB had PreVote without CheckQuorum until 2023 (pull request 104042): under partial "
        "partitions a range could become permanently unavailable",
    ),
)  # fmt: skip
