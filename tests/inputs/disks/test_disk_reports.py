"""Reading a measured disk: fio's reports, Prometheus histograms and percentiles."""

import json
import logging
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.cli.options import changes_from_flags
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.notices import warn_once
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.measured_disks import parse_percentiles, read_measurement
from consensus_bench.scenario.profile_tables import profile_flags
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml

ETCD = "etcd_disk_wal_fsync_duration_seconds"
BOUNDS_MS = (1, 2, 4, 8, 16, 32)
FAST, SLOW = (600, 950, 1000, 1000, 1000, 1000), (0, 0, 0, 0, 400, 1000)
ZONES = ["us-east-1a", "us-east-1b", "us-east-1c"]


@pytest.fixture(autouse=True)
def _fresh(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    caplog.set_level(logging.INFO, "consensus_bench.tables")
    warn_once.cache_clear()


def scenario(text, *settings, file="disk.txt", sites=ZONES):
    Path("disk.txt").write_text(text, encoding="utf-8")
    return make_scenario(merged({"profile": file, "sites": sites}, changes_from_flags({"settings": settings})))


def means(*args, **keywords):
    setup = prepare(scenario(*args, **keywords))
    return [setup.profile.at(site).fsync_ms for site in setup.sites]


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


def histogram(counts, mean_ms=None, labels="", name=ETCD, per_ms=1e-3, after=""):
    bounds = [f"{ms * per_ms:g}" for ms in BOUNDS_MS] + ["+Inf"]
    lines = [
        f'{name}_bucket{{{labels}le="{bound}"}} {count}'
        for bound, count in zip(bounds, [*counts, counts[-1]], strict=True)
    ]
    if mean_ms:
        lines += [f"{name}_sum{{{labels}}} {mean_ms * per_ms * counts[-1]}", f"{name}_count{{{labels}}} {counts[-1]}"]
    return "".join(f"{line}{after}\n" for line in lines)


def cluster(*labels):
    """Fast disks of 1 ms, and a last one of 18 ms."""
    return "".join(histogram(FAST, 1, each) for each in labels[:-1]) + histogram(SLOW, 18, labels[-1])


def query(counts, name=f"{ETCD}_bucket", steps=(1,)):
    named = {"__name__": name} if name else {}
    result = [
        {"metric": {**named, "le": le}, "values": [[60 * step, str(count * step)] for step in steps]}
        for le, count in zip([*(str(ms / 1000) for ms in BOUNDS_MS), "+Inf"], [*counts, counts[-1]], strict=True)
    ]
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}})


def fio_text(write_us, sync_us, iops, syncs=999):
    def times(name, us):
        return f"    {name} (usec): min={us / 2:.0f}, max={3 * us:.0f}, avg={us:.2f}, stdev={us / 3:.2f}\n"

    def percentiles(name, us):
        return f"    {name} percentiles (nsec):\n     | 50.00th=[{900 * us:.0f}], 99.00th=[{2000 * us:.0f}]\n"

    return (
        "log: (groupid=0, jobs=1): err= 0: pid=9\n"
        f"  write: IOPS={iops}, BW=1KiB/s (1kB/s)(1MiB/9000msec); 0 zone resets\n"
        f"{times('clat', write_us)}{times(' lat', write_us)}{percentiles('clat', write_us)}"
        f"  fsync/fdatasync/sync_file_range:\n{times('sync', sync_us)}{percentiles('sync', sync_us)}"
        f"     issued rwts: total=0,1000,0,{syncs} short=0,0,0,0 dropped=0,0,0,0\n"
    )


def fio_json(write_us, sync_us, iops, syncs=999):
    def times(us):
        percentile = {"50.000000": 900 * us, "99.000000": 2000 * us}
        return {"min": 500 * us, "max": 3000 * us, "mean": 1000 * us, "stddev": 333 * us, "percentile": percentile}

    write = {
        "iops": iops,
        "total_ios": 1000,
        "clat_ns": times(write_us),
        "lat_ns": times(write_us) | {"percentile": {}},
    }
    job = {"write": write, "sync": {"lat_ns": times(sync_us) | {"N": syncs}}}
    return "note: a warning comes first\n" + json.dumps({"fio version": "fio-3.33", "jobs": [job]})


@pytest.mark.parametrize("report", [fio_text, fio_json])
@pytest.mark.parametrize(
    ("write_us", "sync_us", "iops", "ms"), [(6000, 0.3, 166, 6), (20, 6000, 166, 6), (2000, 3000, 199, 5)]
)
def test_a_durable_write_takes_fios_write_and_sync_times(caplog, report, write_us, sync_us, iops, ms):
    assert means(report(write_us, sync_us, iops)) == pytest.approx([ms] * 3, rel=0.05)
    assert any(message.startswith("read disk.txt: ") and "p99" in message for message in caplog.messages)
    assert warnings(caplog) == []


@pytest.mark.parametrize("report", [fio_text, fio_json])
@pytest.mark.parametrize(
    "job", [(15, 0.3, 166), (6000, 0.3, 2600), (6000, 0.3, 166, 31)], ids=["wait missing", "queue", "rare syncs"]
)
def test_fio_times_that_are_not_those_of_a_durable_write_are_refused(report, job):
    with pytest.raises(ConfigError, match="--ioengine=sync --fdatasync=1"):
        scenario(report(*job))


@pytest.mark.parametrize("mean_ms", [0.03, 0.15, 0.5, 0.95])
def test_the_sum_gives_the_times_within_the_first_bucket(caplog, mean_ms):
    assert means(histogram((9990, 9998, 10_000, 10_000, 10_000, 10_000), mean_ms))[0] == pytest.approx(mean_ms, 0.05)
    assert warnings(caplog) == []


@pytest.mark.slow
@settings(max_examples=40, deadline=None, derandomize=True)
@given(st.lists(st.integers(0, 500), min_size=6, max_size=6).filter(any), st.floats(0.1, 0.9))
def test_any_mean_within_the_buckets_is_reached(buckets, position):
    times = [low + position * (high - low) for low, high in zip((0, *BOUNDS_MS), BOUNDS_MS, strict=False)]
    mean = sum(count * ms for count, ms in zip(buckets, times, strict=True)) / sum(buckets)
    [disk] = read_measurement(histogram([sum(buckets[: n + 1]) for n in range(6)], mean)).disks.values()
    assert disk.mean_ms == pytest.approx(mean, rel=0.051)


@pytest.mark.parametrize(
    "text",
    [
        "$ curl -s localhost:2379/metrics | grep fsync\n" + histogram(SLOW).replace("etcd_", "\t  etcd_"),
        histogram(SLOW, name="storage_wal_fsync_latency", per_ms=1e6, labels='store="1",'),
        histogram(SLOW, name="raft_engine_sync_log_duration_seconds"),
        histogram(SLOW, name="journal_fsync_time_ms", per_ms=1),
        histogram(SLOW, after=' # {trace_id="a1"} 0.02 1700000000'),
        histogram(SLOW, after=" 1700000060000") + histogram(FAST, after=" 1700000000000"),
        histogram(SLOW).replace("} ", "} => ").replace("\n", " @[1700000000.5]\n"),
        histogram([count / 300 for count in SLOW]).replace(f"{ETCD}_bucket", ""),
        histogram(SLOW, labels='pod="a",') + histogram(SLOW, labels='pod="b",'),
        histogram(SLOW) + histogram(FAST, name="etcd_snap_fsync_duration_seconds"),
        histogram(SLOW).replace("fsync", "\x1b[01;31m\x1b[Kfsync\x1b[m\x1b[K").replace(" ", "\u00a0"),
        query(SLOW),
        f"```json\n{query(SLOW)}\n```",
        query(SLOW, steps=(1, 2)),
        query([count / 300 for count in SLOW], name="", steps=(1, 2)),
    ],
    ids=lambda text: "",
)
def test_every_export_of_a_histogram_gives_the_same_disk(caplog, text):
    assert prepare(scenario(text)).profile.fsync_percentiles_ms == ((0, 8), (40, 16), (100, 32))
    assert warnings(caplog) == []


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (histogram(SLOW, name="etcd_disk_backend_commit_duration_seconds"), ETCD),
        (histogram(SLOW, name="fsynctime"), "unit"),
        ('zk_fsynctime{quantile="0.5"} 3\n', "fsync_percentiles_ms"),
        (histogram(SLOW).replace("} 400", "} many"), "line 5"),
        (histogram([0] * 6), "no fsync"),
        (query(SLOW)[:-20], "query API"),
    ],
    ids=lambda text: "",
)
def test_unusable_metrics_are_refused_with_their_cause(text, cause):
    with pytest.raises(ConfigError, match=cause):
        scenario(text)


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ([f'instance="192.0.2.{n}:2379",job="etcd",' for n in (8, 9, 10)], [1, 1, 18]),
        ([f'pod="etcd-{n}",' for n in (2, 1, 0)], [18, 1, 1]),
        ([f'pod="etcd-{n}",zone="us-east-1{zone}",' for n, zone in enumerate("cab")], [1, 18, 1]),
        (["", "", ""], [1, 1, 18]),
    ],
)
def test_each_member_keeps_its_disk(labels, expected):
    assert means(cluster(*labels)) == pytest.approx(expected, rel=0.05)
    original = scenario(cluster(*labels))
    Path("saved.toml").write_text(scenario_toml(original.identity()))
    assert load_scenario(Path("saved.toml")).profile == original.profile
    flags = changes_from_flags({"settings": profile_flags(original.profile)[1::2]})
    assert make_scenario(merged({}, flags)).profile == original.profile


def test_members_can_be_selected_and_overridden():
    text = cluster('pod="a",', 'pod="b",', 'pod="c",')
    for refused in ({"sites": ["Virginia:5"]}, {"file": "disk.txt#d"}):
        with pytest.raises(ConfigError, match="a, b, c"):
            means(text, **refused)
    with pytest.raises(ConfigError, match=r"disk\.txt#a"):
        means(text, "profile.sites.us-east-1a=disk.txt")
    assert means(text, "profile.sites.us-east-1b=disk.txt#c", file="disk.txt#a") == pytest.approx([1, 18, 1], 0.05)
    assert means(text, "profile.sites.Virginia.fsync_ms=3") == means(text, "profile.fsync_ms=3") == [3, 3, 3]


@pytest.mark.parametrize("table", ["0=1 0.5=2 0.99=40 1=90", "min=1 .5=2 p99=40 max=90", "0=1 50%=2 99th=40 100=90"])
def test_quantiles_equal_percentiles(table):
    assert parse_percentiles(table) == ((0, 1), (50, 2), (99, 40), (100, 90))


@pytest.mark.parametrize(
    ("text", "doubt"),
    [
        ("fsync_percentiles_ms = { p99 = 12 }", "median fsync takes 12 ms"),
        ('fsync_percentiles_ms = { "p0.5" = 2, "p0.99" = 40 }', "median fsync takes 40 ms"),
        ("fsync_percentiles_ms = { p50 = 0.002, p99 = 0.04 }", "faster than a disk"),
        ("sites.Virginia.fsync_percentiles_ms = { p50 = 2000, p99 = 40000 }", "slower than"),
        (histogram(FAST), "_sum"),
        (histogram(SLOW, 2), "contradicts"),
        (histogram((0, 3, 9, 9, 9, 9)), "too few"),
        (histogram(SLOW).replace('Inf"} 1000', 'Inf"} 1200'), "last bound"),
        (fio_text(5, 300, 100), "does not account"),
    ],
    ids=lambda text: "",
)
def test_a_doubtful_disk_gets_a_warning(caplog, text, doubt):
    means(f"version = 3\n{text}" if "fsync_percentiles_ms" in text else text)
    [warning] = warnings(caplog)
    assert doubt in warning


def test_a_scenario_with_inline_tables_is_not_taken_for_metrics():
    assert means('version = 4\nfaults = [\n{kind="crash"},\n]\n[profile]\nfsync_ms = 7\n') == [7, 7, 7]
