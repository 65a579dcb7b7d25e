"""etcd's reads wait for two fsyncs of its database, so the preset passes no lower limit on their tail."""

import pytest
from small import small

import consensus_bench
from consensus_bench.experiments.comparison.limits import check_measured
from consensus_bench.folder.etcd_database import DATABASE_DOUBT, warn_of_database, with_database
from consensus_bench.measure.limits import LimitVerdict
from consensus_bench.scenario.resolve import prepare

SITES = ["Virginia", "Ohio", "Montreal"]
READS = {"protocols": ["raft-etcd"], "read_percent": 90, "read_by": "local", "rate": 300, "jobs": 1}
SHORT = {"sites": SITES, "runs": 1, "duration": 2.5, "warmup": 0.5}


@pytest.mark.parametrize(
    ("measure", "limit", "measured", "expected"),
    [
        *((name, 49, "passed", "inconclusive") for name in ("read_p99_ms", "read_p90_ms", "read_max_ms", "p999_ms")),
        ("read_execute_p99_ms", 49, "passed", "inconclusive"),
        ("read_p99_ms", 50, "passed", "passed"),
        ("read_p99_ms", 0.001, "exceeded", "exceeded"),
        *((name, 49, "passed", "passed") for name in ("read_p50_ms", "write_p99_ms", "failover_other_sites_p95_ms")),
    ],
)
def test_only_a_passed_tail_of_reads_below_the_pause_is_withheld(measure, limit, measured, expected):
    verdict = LimitVerdict("etcd", measure, "ms", "maximum", limit, measured, 0.014)
    assert with_database(verdict, {"etcd": 50}).verdict == expected
    assert with_database(verdict, {"other": 50}) == verdict


@pytest.mark.parametrize(
    ("changes", "pauses_ms"),
    [
        ({}, {"raft-etcd": 50}),
        ({"protocols": ["mine=raft-etcd"]}, {"mine": 50}),
        ({"workload": {"reads": 1.0}}, {}),
        ({"workload": {"reads": 0.0}}, {}),
        ({"profile": {"fsync_ms": 25, "sites": {"eu-west-1": {"fsync_ms": 40}}}}, {"raft-etcd": 80}),
        (
            {"profile": {"fsync_ms": 25, "sites": {"eu-west-1": {"fsync_ms": 40}}}, "client_sites": ["Ohio"]},
            {"raft-etcd": 50},
        ),
    ],
)
def test_the_pause_is_two_fsyncs_where_clients_read_while_others_write(changes, pauses_ms):
    scenario = {"protocols": ["raft-etcd", "raft"], "profile": {"fsync_ms": 25}, "workload": {"reads": 0.5}}
    assert check_measured([], prepare(small(**scenario | changes))).etcd_pauses_ms == pauses_ms


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "study"])
def test_every_command_withholds_the_same_limit(command, tmp_path):
    given = READS | {"limits": ["read_p99_ms=49", "read_p99_ms=51"], "out": tmp_path}
    if command == "compare":
        result = consensus_bench.compare(**given, **SHORT, profile={"fsync_ms": 25}, no_sweeps=True)
    else:
        result = consensus_bench.study(**given, **SHORT, vary={"profile.fsync_ms": [1, 25]})
    assert [each.verdict for each in result.limits] == ["inconclusive", "passed"]
    assert DATABASE_DOUBT.fact in [note.fact for note in result.notes]
    assert result.exit_status == 3


@pytest.mark.parametrize(
    ("changes", "warns"),
    [
        ({}, False),
        ({"profile": {"fsync_ms": 25}}, True),
        ({"profile": {"sites": {"eu-west-1": {"fsync_ms": 25}}}}, True),
        ({"profile": {"fsync_percentiles_ms": {"p50": 0.2, "p99": 0.5, "max": 50}}}, True),
        ({"faults": ["stalling-disk:leader@0.6+0.1"]}, True),
        ({"faults": ["slow-fsync:leader@0.6+0.1"], "protocols": ["mine=raft-etcd"]}, True),
        ({"faults": ["crash:leader@0.6"]}, False),
        ({"profile": {"fsync_ms": 25}, "protocols": ["raft"]}, False),
        ({"profile": {"fsync_ms": 25}, "options": {}}, False),
        ({"profile": {"fsync_ms": 25}, "workload": {"reads": 1.0, "rate": 50}}, False),
    ],
)
def test_local_reads_from_a_slow_or_stalled_disk_get_a_warning(changes, warns):
    scenario = {"protocols": ["raft-etcd"], "options": {"*": {"reads": "local"}}, "workload": {"reads": 0.5}}
    assert warn_of_database(prepare(small(**scenario | changes))) == warns * [DATABASE_DOUBT]
