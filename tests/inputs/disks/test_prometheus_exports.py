"""Every form in which a monitoring system gives etcd's counters is read, and all of a file is."""

import json
import re
import shlex
from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.scenario import measured_disks
from consensus_bench.scenario.measured_disks import read_measurement
from consensus_bench.scenario.profile_tables import with_measurement

FSYNC = "etcd_disk_wal_fsync_duration_seconds_bucket"
WRITE = "etcd_disk_wal_write_duration_seconds_bucket"
CHANGES = "etcd_server_leader_changes_seen_total"
START = 1_750_000_000
HOUR = 3600


def histogram(pod, steps, name=FSYNC):
    """``steps`` maps hours to the counts of fast and of slow calls, or to None if the target is stale."""
    shares = {"0.002": (0, 0), "0.004": (1, 0), "1.024": (1, 0), "2.048": (1, 1), "+Inf": (1, 1)}
    return [
        (
            {"__name__": name, "pod": pod, "le": le},
            [(START + HOUR * at, n[0] * fast + n[1] * slow if n else "NaN") for at, n in steps.items()],
        )
        for le, (fast, slow) in shares.items()
    ]


def counter(pod, steps, name=CHANGES):
    return [({"__name__": name, "pod": pod}, [(START + HOUR * at, value) for at, value in steps.items()])]


def api(series, **layout):
    result = [{"metric": labels, "values": [[at, str(n)] for at, n in steps]} for labels, steps in series]
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}}, **layout)


def export(series):
    lines = [
        {"metric": labels, "values": [None if n == "NaN" else n], "timestamps": [1000 * at]}
        for labels, steps in series
        for at, n in reversed(steps)
    ]
    return "".join(json.dumps(line) + "\n" for line in lines)


def braces(labels):
    return "{" + ", ".join(f'{name}="{value}"' for name, value in labels.items()) + "}"


def named(labels):
    return labels["__name__"] + braces({name: value for name, value in labels.items() if name != "__name__"})


def dump(series):
    return "".join(f"{braces(labels)} {n} {1000 * at}\n" for labels, steps in series for at, n in steps)


def open_metrics(series):
    return "".join(f"{named(labels)} {n} {at:.3f}\n" for labels, steps in series for at, n in steps) + "# EOF\n"


def promtool(series):
    return "".join(f"{named(labels)} =>\n" + "".join(f"{n} @[{at}]\n" for at, n in steps) for labels, steps in series)


def seen(text):
    """The slow fsyncs, slow writes, hours and leader changes of each member."""
    return {
        each.name: (each.above[1.024], (each.writes_above or {}).get(1.024), each.seconds / HOUR, each.leader_changes)
        for each in read_measurement(text).stalls
    }


ASH = [
    *histogram("ash", {0: (9000, 5), 1: (9500, 6), 2: (9900, 9)}),
    *histogram("ash", {0: (9000, 0), 1: (9500, 0), 2: (9900, 2)}, WRITE),
    *counter("ash", {0: 4, 1: 4, 2: 7}),
]
RESTARTED = histogram("elm", {0: (8000, 20), 1: (8400, 21), 1.5: None, 2: (300, 2)})
BOTH = {"ash": (4, 2, 2, 3), "elm": (3, None, 2, None)}
FORMS = [api, export, dump, open_metrics, promtool]


@pytest.mark.parametrize("form", FORMS)
def test_every_export_gives_the_increase_across_a_restart(form):
    assert seen(form(ASH + RESTARTED)) == BOTH


def test_an_export_may_count_seconds():
    assert seen(export(ASH + RESTARTED).replace("000]}", "]}").replace("000.0]}", "]}")) == BOTH


@pytest.mark.parametrize("form", [export, dump])
def test_an_export_may_have_a_prefix_on_each_line(form):
    assert seen("".join(f"job-1 | {line}\n" for line in form(ASH + RESTARTED).splitlines())) == BOTH


@pytest.mark.parametrize(
    "text",
    [
        api(ASH) + api(RESTARTED),
        f"{api(ASH)}\n$ curl ...\n{api(RESTARTED, indent=2)}\n",
        f"[{api(ASH)}, {api(RESTARTED)}]",
        "".join(api([each]) for each in ASH + RESTARTED),
        api(ASH) + "\n" + dump(RESTARTED),
        dump(ASH) + export(RESTARTED),
        api(ASH + RESTARTED) * 2,
        api([(labels, steps[:2]) for labels, steps in ASH]) + api([(a, b[1:]) for a, b in ASH] + RESTARTED),
    ],
    ids=["appended", "pasted", "list", "per series", "json and text", "text and json", "twice", "overlapping"],
)
def test_every_result_in_a_file_is_read(text):
    assert seen(text) == BOTH


def test_an_appended_start_time_gives_the_uptime():
    started = counter("ash", {5: START}, "process_start_time_seconds")
    assert seen(api(histogram("ash", {5: (900, 7)})) + api(started)) == {"": (7, None, 5, None)}


def test_the_time_in_which_a_member_was_down_does_not_count():
    steps = {0: (100, 0), 1: (200, 1), 2: (300, 1), 50: (50, 1), 51: (150, 1)}
    assert seen(api(histogram("ash", steps))) == {"": (2, None, 4, None)}


def test_a_scrape_that_an_export_cuts_in_two_is_left_out():
    *others, (labels, steps) = histogram("ash", {0: (100, 0), 1: (200, 1), 2: (300, 9)})
    assert seen(dump([*others, (labels, steps[:-1])])) == {"": (1, None, 1, None)}


def test_a_selected_member_keeps_its_writes():
    [found] = read_measurement(api(RESTARTED + ASH), "ash").stalls
    assert (found.writes_above[1.024], found.leader_changes) == (2, 3)


@pytest.mark.parametrize(
    "writes", [histogram("ash", {0: (1, 0), 2: (9, 9)}, WRITE)[:-1], histogram("ash", {2: (9, 9)}, WRITE)]
)
def test_writes_that_cannot_be_added_get_a_warning(writes):
    text = api(ASH[:5] + writes)
    assert seen(text) == {"": (4, None, 2, None)}
    assert len(read_measurement(text).warnings) == 1


def test_an_empty_result_among_others_gets_a_warning():
    assert len(read_measurement(api(ASH) + api([])).warnings) == 1


FAILED = json.dumps({"status": "error", "errorType": "bad_data", "error": "too many\npoints"})


@pytest.mark.parametrize("text", [api([]), FAILED, api(ASH) + FAILED, api([({"pod": "ash"}, [(START, 0.02)])])])
def test_a_query_without_buckets_is_answered_with_the_one_that_works(text):
    with pytest.raises(ConfigError, match=re.escape(WEEK_QUERY)) as error:
        read_measurement(text)
    assert "\n" not in str(error.value)


@pytest.mark.parametrize(
    "text",
    [f"{api(ASH)}\n{api(RESTARTED)[:-9]}", api(ASH, indent=None) + "\n" + dump(RESTARTED).replace("} ", "} x", 1)],
)
def test_a_damaged_later_part_is_refused_with_its_line(text):
    with pytest.raises(ConfigError, match="line 2 "):
        read_measurement(text)


def left_out(text):
    return [warning for warning in read_measurement(text).warnings if "left out" in warning]


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("position", [2, 7], ids=["fsync", "write"])
@pytest.mark.parametrize(
    ("right", "wrong"), [("bucket", "bukcet"), ("_wal_", "_wa_"), ("_duration", "x"), ('"le"', '"l"')]
)
def test_a_damaged_bucket_gets_a_warning(form, position, right, wrong):
    labels, steps = ASH[position]
    damaged = json.loads(json.dumps(labels).replace(right, wrong))

    found = left_out(form([*ASH[:position], (damaged, steps), *ASH[position + 1 :], *RESTARTED]))

    assert [damaged["__name__"] in warning for warning in found] == [True]


def test_a_bucket_without_a_name_gets_a_warning():
    nameless = ({"pod": "ash", "le": "1.024"}, ASH[2][1])
    assert len(left_out(api([*ASH[:2], nameless, *ASH[3:]]))) == 1


@pytest.mark.parametrize("form", FORMS)
def test_other_histograms_and_their_excerpts_get_no_warning(form):
    steps = {0: (10, 1), 1: (20, 2)}
    other = [({**labels, "le": labels["le"].replace("4", "5")}, n) for labels, n in histogram("ash", steps, "a_bucket")]
    excerpt = histogram("ash", steps, "b_bucket")[:2]
    assert left_out(form([*ASH, *other, *excerpt])) == []


def test_the_guide_has_the_query_that_is_printed():
    guide = (
        (Path(__file__).parents[3] / "docs/guide/kubernetes-etcd.md").read_text(encoding="utf-8").replace("\\\n", "")
    )
    assert shlex.split(re.search(r"^ +(curl .*)", guide, re.M)[1]) == shlex.split(WEEK_QUERY)


def test_only_metrics_may_be_larger_than_a_scenario(tmp_path, monkeypatch):
    monkeypatch.setattr(measured_disks, "MAX_BYTES", 500)
    (tmp_path / "week.json").write_text(api(ASH))
    (tmp_path / "disk.toml").write_text("fsync_ms = 3\n" + "#" * 500)
    assert with_measurement(tmp_path / "week.json")[1].stalls[0].seconds == 2 * HOUR
    with pytest.raises(ConfigError, match="larger than"):
        with_measurement(tmp_path / "disk.toml")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_week_of_five_members_at_a_sample_a_minute_is_read(tmp_path):
    steps = {minute / 60: (10**9 + 600 * minute, minute // 100) for minute in range(7 * 1440 + 1)}
    file = tmp_path / "week.txt"
    file.write_text(dump([each for pod in "abcde" for each in histogram(pod, steps)]))
    assert file.stat().st_size > measured_disks.MAX_BYTES
    assert [(each.above[1.024], each.seconds) for each in with_measurement(file)[1].stalls] == [(100, 604_800)] * 5
