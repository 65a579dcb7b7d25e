"""A disk report is checked for what it measured, in every format, and is read behind any line prefix."""

import json

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.scenario.measured_disks import read_measurement

ETCD = "etcd_disk_wal_fsync_duration_seconds"
USUAL = {"writes": 5000, "syncs": 4999, "jobs": 1, "engine": "sync", "depth": 1, "block": 4096, "ms": 8000, "error": 0}
PG = """5 seconds per test

Compare file sync methods using one 8kB write:
        open_datasync                      2000.000 ops/sec     500 usecs/op
        fdatasync                           800.000 ops/sec    1250 usecs/op
        fsync_writethrough                              n/a

Compare file sync methods using two 8kB writes:
        fdatasync                           100.000 ops/sec   10000 usecs/op
"""


def fio_text(counts="0,{syncs} short=0", **changes):
    return (
        "log: (g=0): rw=write, bs=(R) 512B-512B, (W) {block}B-{block}B, (T) 512B-512B, "
        "ioengine={engine}, iodepth={depth}\nfio-3.33\n\n"
        "log: (groupid=0, jobs={jobs}): err={error:2}: pid=9\n"
        "  write: IOPS=625, BW=1KiB/s (1kB/s)(1MiB/{ms}msec); 0 zone resets\n"
        "  fsync/fdatasync/sync_file_range:\n"
        "    sync (usec): min=500, max=9000, avg=1500.00, stdev=750.00\n"
        "    sync percentiles (usec):\n     | 50.00th=[ 1400],\n     | 99.00th=[ 3000]\n"
        f"     issued rwts: total=0,{{writes}},{counts},0,0,0 dropped=0,0,0,0\n"
    ).format(**USUAL | changes)


def fio_fdatasync(**changes):
    return fio_text("0,0 short={syncs}", **changes)


def fio_json(**changes):
    job = USUAL | changes
    times = {"min": 5e5, "max": 9e6, "mean": 1.5e6, "stddev": 7.5e5, "percentile": {"50": 1.4e6, "99": 3e6}}
    report = {
        "error": job["error"],
        "job_runtime": job["jobs"] * job["ms"],
        "job options": {"ioengine": job["engine"], "iodepth": str(job["depth"])},
        "write": {
            "iops": 625,
            "total_ios": job["writes"],
            "io_bytes": job["writes"] * job["block"],
            "runtime": job["ms"],
        },
        "sync": {"lat_ns": times | {"N": job["syncs"]}},
    }
    return json.dumps({"fio version": "fio-3.33", "jobs": [report]}, indent=2)


def scrape(fast, slow, time="", name=ETCD, labels=""):
    """The histogram of ``fast`` fsyncs of 1.5 ms and ``slow`` ones of 24 ms."""
    buckets = {0.001: 0, 0.002: fast, 0.016: fast, 0.032: fast + slow, "+Inf": fast + slow}
    lines = [f'{name}_bucket{{{labels}le="{bound}"}} {count}' for bound, count in buckets.items()]
    return "".join(f"{line} {time}\n" for line in [*lines, f"{name}_sum{{{labels}}} {0.0015 * fast + 0.024 * slow}"])


def disk(text):
    [found] = read_measurement(text).disks.values()
    return found


FIO = pytest.mark.parametrize("report", [fio_text, fio_fdatasync, fio_json])


@FIO
@pytest.mark.parametrize("job", [{}, {"depth": 8}, {"block": 65_536}, {"ms": 200}])
def test_a_job_like_a_log_has_no_warning(report, job):
    found = disk(report(**job))
    assert (found.mean_ms, found.warnings) == (pytest.approx(1.5, 0.05), ())


@FIO
@pytest.mark.parametrize(
    ("job", "cause"),
    [
        ({"writes": 5120, "syncs": 160}, "32 writes per sync"),
        ({"syncs": 1}, "5,000 writes per sync"),
        ({"syncs": 2000, "jobs": 32, "engine": "posixaio", "depth": 8}, "2.5 writes per sync.*256 concurrent"),
        ({"error": 28}, "err=28"),
    ],
)
def test_another_job_is_refused_with_a_command_that_works(report, job, cause):
    with pytest.raises(ConfigError, match=f"{cause}.*--fdatasync=1"):
        read_measurement(report(**job))


def test_uncounted_syncs_are_bounded_by_the_time_that_they_take():
    assert disk(fio_text(syncs=0)).warnings == ()
    with pytest.raises(ConfigError, match="30 writes per sync"):
        read_measurement(fio_text(syncs=0).replace("IOPS=625", "IOPS=20.0k"))


@FIO
@pytest.mark.parametrize(
    ("job", "cause"),
    [
        ({"jobs": 2}, "2 concurrent"),
        ({"engine": "libaio", "depth": 8}, "8 concurrent"),
        ({"block": 4 << 20}, "4,096 KiB"),
        ({"writes": 12, "syncs": 11}, "11 fsyncs"),
        ({"writes": 200, "syncs": 199, "ms": 300}, "0.3 s"),
        ({"syncs": 10_000}, "50 %"),
    ],
)
def test_a_doubtful_job_gets_one_warning(report, job, cause):
    [warning] = disk(report(**job)).warnings
    assert cause in warning


@pytest.mark.parametrize("text", [scrape(50, 0), PG.replace("800.000", "10.000")], ids=["histogram", "postgres"])
def test_other_formats_need_as_many_samples(text):
    [warning] = disk(text).warnings
    assert warning.startswith("50 fsyncs")


def test_pg_test_fsync_gives_the_mean_of_one_durable_write():
    assert (disk(PG).mean_ms, disk(PG).warnings) == (1.25, ())
    assert disk(PG.replace("n/a", "50,000 ops/sec")).mean_ms == 20
    for damaged in (PG * 2, PG[:70], PG.replace("n/a", "pg_test_fsync: error: fsync failed")):
        with pytest.raises(ConfigError):
            read_measurement(damaged)


def test_an_error_after_the_table_for_one_write_does_not_matter():
    assert disk(PG + "        fsync      pg_test_fsync: error: write failed: Invalid argument") == disk(PG)


def translated(duration, one, two, unit, unavailable):
    replacements = {
        "5 seconds per test": duration,
        "Compare file sync methods using one 8kB write": one,
        "Compare file sync methods using two 8kB writes": two,
        "ops/sec": unit,
        "n/a": unavailable,
    }
    text = PG
    for english, other in replacements.items():
        text = text.replace(english, other)
    return text


@pytest.mark.parametrize(
    "words",
    [
        ("5 Sekunden pro Test", "Methoden bei einem Vorgang aus 8kB", "Methoden bei zwei aus je 8kB", "Op./s", "entf."),
        ("5 secondes par test", "En utilisant une écriture de 8 Ko ", "En utilisant deux de 8 Ko ", "ops/sec", "n/a"),
        ("на тест 5 сек.", "При однократной записи 8 КБ", "При двухкратной записи 8 КБ", "оп/с", "н/д"),
        ("テスト１件あたり 5秒", "１個の 8kB write", "２個の 8kB write", "操作/秒", "利用不可"),
    ],
    ids=["de", "fr", "ru", "ja"],
)
def test_translated_output_gives_the_same_disk(words):
    text = translated(*words)
    assert read_measurement(text) == read_measurement(PG)
    assert read_measurement(text.replace("\n", "\n> ")) == read_measurement(PG)
    with pytest.raises(ConfigError, match="LC_ALL=C"):
        read_measurement(text[text.index(words[2]) :])  # only the table for two writes


def test_an_unknown_language_gets_advice():
    with pytest.raises(ConfigError, match="LC_ALL=C"):
        read_measurement(translated("5 s", "Yksi 8kB", "Kaksi 8kB", "op/s", "-"))


@pytest.mark.parametrize("rate", ["\n800.000", "**800.000**", "| 800,000"])
def test_a_wrapped_or_marked_rate_is_read(rate):
    assert disk(PG.replace("800.000", rate)).mean_ms == 1.25


@pytest.mark.parametrize("end", ["fdatasync", "800.000", "n/a"])
def test_another_method_does_not_stand_in_for_a_missing_rate(end):
    with pytest.raises(ConfigError, match="has no rate for f"):
        read_measurement(PG[: PG.index(end)] + "^C")


def test_another_method_stands_in_for_an_unavailable_one():
    assert disk(PG.replace("800.000 ops/sec    1250 usecs/op", "n/a")).mean_ms == 0.5


def test_syncs_that_make_nothing_durable_are_refused():
    ranges = json.loads(fio_json())
    ranges["jobs"][0]["write"]["short_ios"] = 4999
    for text in (fio_text("0,0 short=0,{syncs}"), json.dumps(ranges), fio_text(engine="null"), fio_json(engine="null")):
        with pytest.raises(ConfigError, match="nothing durable"):
            read_measurement(text)


def test_a_unified_report_counts_its_writes_as_reads():
    def unified(**job):
        return fio_fdatasync(**job).replace("write:", "mixed:").replace("total=0,5000", "total=5000,0")

    assert read_measurement(unified()) == read_measurement(fio_fdatasync())
    with pytest.raises(ConfigError, match="50 writes per sync"):
        read_measurement(unified(syncs=100))
    fast = unified().replace("(usec)", "(nsec)").replace("IOPS=625", "IOPS=500k")
    assert "sync_file_range" in disk(fast).warnings[0]


@pytest.mark.parametrize(("sizes", "warnings"), [("1m,4k", 0), ("4k,1m", 1), ("1m,", 0), ("1m", 1), ("4k,4k,1m", 0)])
def test_only_the_size_of_writes_counts(sizes, warnings):
    assert len(disk(fio_json().replace('"ioengine"', f'"bs": "{sizes}", "ioengine"')).warnings) == warnings


@pytest.mark.parametrize(("start", "step"), [(1_700_000_000_000, 150_000), (1_700_000_000, 150)], ids=["ms", "s"])
@pytest.mark.parametrize(
    ("counts", "mean_ms", "syncs"),
    [
        ([(10**6, 0), (10**6, 400), (10**6, 1000)], 24, "1,000"),
        ([(10**6, 0), (10**6, 500), (500, 0)], 12.75, "1,000"),
    ],
    ids=["running", "restarted"],
)
def test_scrapes_with_times_give_their_increase(start, step, counts, mean_ms, syncs):
    text = "".join(scrape(*each, start + number * step) for number, each in enumerate(counts))
    assert disk(text).mean_ms == pytest.approx(mean_ms, 0.05)
    assert f"{syncs} syncs; over 300 s" in read_measurement(text).reading


def test_an_idle_member_keeps_its_counts_since_the_start():
    text = scrape(1000, 0, 1_700_000_000_000) + scrape(1000, 0, 1_700_000_060_000)
    assert read_measurement(text) == read_measurement(scrape(1000, 0))


def test_copies_that_only_grow_get_a_warning():
    growing = scrape(1000, 0) + scrape(1000, 500) + scrape(1000, 900)
    assert len(read_measurement(growing).warnings) == 1
    assert read_measurement(growing, "3").warnings == ()
    for members in (scrape(1000, 0) * 3, scrape(1000, 0) + scrape(900, 500)):
        assert read_measurement(members).warnings == ()


def test_the_histogram_of_the_log_is_used():
    other = scrape(0, 1000, name="tikv_raftstore_sync_log_duration_seconds")
    assert disk(other + scrape(1000, 0, name="raft_engine_sync_log_duration_seconds")) == disk(scrape(1000, 0))
    with pytest.raises(ConfigError, match=ETCD):
        read_measurement(scrape(1000, 0, name="etcd_snap_db_fsync_duration_seconds"))


@pytest.mark.parametrize("text", [fio_text(), fio_json(), PG, scrape(900, 100)], ids=["fio", "json", "pg", "metrics"])
@pytest.mark.parametrize(
    "prefix",
    ["fio-1  | ", "> ", ">> ", "2025-01-06T09:00:{}.5Z ", "Jan  6 09:00:{} db1 sh[71]: ", "[pod/a/b] ", "{:6}\t"],
)
def test_a_prefix_on_each_line_changes_nothing(text, prefix):
    lines = [(prefix.format(number) + line).rstrip() for number, line in enumerate(text.split("\n"))]
    assert read_measurement("\n".join(["Here it is:", *lines])) == read_measurement(text)


def test_each_member_may_have_its_own_prefix():
    members = {"elm.prom:": scrape(1000, 0), "oak.prom:": scrape(0, 1000)}
    text = "".join(prefix + line for prefix, own in members.items() for line in own.splitlines(keepends=True))
    assert [each.mean_ms for each in read_measurement(text).disks.values()] == pytest.approx([1.5, 24], 0.05)


def test_a_report_in_the_comments_of_a_profile_is_not_read():
    assert read_measurement("# " + fio_text().replace("\n", "\n# ") + "\nfsync_ms = 3\n") is None


def test_newer_fio_counts_sync_file_range_as_fsync():
    text = fio_text().replace("sync_file_range:", "sync_file_range/syncfs:")
    assert disk(text) == disk(fio_text())

    def warns_when_fast(report):
        fast = report.replace("(usec)", "(nsec)").replace("IOPS=625", "IOPS=500k")
        return any("sync_file_range" in each for each in disk(fast).warnings)

    assert warns_when_fast(text)
    assert not warns_when_fast(fio_text())


def test_a_json_report_of_sync_file_range_is_refused_by_its_options():
    ranges = fio_json().replace('"ioengine"', '"sync_file_range": "write:1", "ioengine"')
    with pytest.raises(ConfigError, match="nothing durable"):
        disk(ranges)
    with pytest.raises(ConfigError, match="nothing durable"):
        disk(ranges.replace('"ioengine"', '"fsync": "0", "ioengine"'))
    assert disk(ranges.replace('"ioengine"', '"fdatasync": "1", "ioengine"')) == disk(fio_json())
