"""Logs of real systems as traces: several rows per request, wall clocks, and the settings that the manual gives."""

import json
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.trace_layout import TraceLayout
from consensus_bench.simulation.operations import KINDS

MANUAL = Path(__file__).parents[3] / "docs/reference/workload-files.md"


def parse(lines, **layout):
    text = "\n".join(line if isinstance(line, str) else json.dumps(line) for line in lines)
    return parse_trace(text.encode(), "t", TraceLayout(**layout))


def seconds(trace):
    return (trace.rows["time_ns"] / 1e9).tolist()


def operations(trace):
    return [(KINDS[kind], key) for _, key, _, kind in trace.rows.tolist()]


def staged(header, *stages):
    """One request per second. Each stage is a template for the cells under ``header``."""
    rows = (
        f"{n + step / 100},{stage.format(n=n, op=('get', 'put')[n % 2], key=f'k{n % 3}', row=9 * n + step)}"
        for n in range(30)
        for step, stage in enumerate(stages)
    )
    return [f"time_s,{header}", *rows]


@pytest.mark.parametrize(
    "log",
    [
        staged("op,key,type,request.id", "{op},{key},request,r{n}", "{op},{key},response,r{n}"),
        staged("op,key,step,auditID", "{op},{key},A,{n}", "{op},{key},B,{n}", "{op},{key},C,{n}"),
        staged("op,key,req_id", "{op},{key},{n}", "{op},{key},{n}"),
        staged("op,key,stage", "{op},{key},RequestReceived", "{op},{key},ResponseComplete"),
        staged("op,key,msg,id", "{op},{key},request started,{row}", "{op},{key},request finished,{row}"),
        staged("op,key,event,request_id", "{op},{key},begin,{n}", ",,end,{n}"),
    ],
)
def test_a_request_with_several_rows_is_replayed_once(log):
    trace = parse(log)
    assert seconds(trace) == list(range(30))
    assert operations(trace)[:4] == [("get", 0), ("put", 1), ("get", 2), ("put", 0)]
    assert any("several rows" in note for note in trace.assumptions)


@pytest.mark.parametrize(
    "log",
    [
        staged("op,key,txn_id", "{op},{key},{n}", "{op},{key},{n}"),
        staged("op,key,request_id", "{op},{key},{n}", "{op},other,{n}"),
        staged("op,key,client,request_id", "put,hot,a,{n}", "put,hot,b,{n}"),
        staged("op,key,status", "{op},{key},ok", "{op},{key},error"),
        staged("op,key,state", "{op},a{n},pending", "{op},b{n},done"),
        staged("op,key,state,request_id", "{op},{key},pending,{row}", "{op},{key},done,{row}"),
        staged("op,key,id", "get,k{n},{n}", "get,k{n},{n}"),
    ],
)
def test_distinct_requests_are_all_replayed(log):
    assert len(parse(log, command_column="none").rows) == 60


def test_a_filter_on_the_deciding_column_keeps_all_rows():
    log = staged("op,key,type,request_id", "{op},{key},request,{n}", "{op},{key},response,{n}")
    assert len(parse(log, row_filter="request_id=*").rows) == 60
    assert len(parse(log, row_filter="type=response").rows) == 30


def timed(times):
    return ["time,op,key", *(f"{time},put,k{n}" for n, time in enumerate(times))]


def wall_clock(zone, start, step_s, count, form="%Y-%m-%d %H:%M:%S"):
    first = datetime.fromisoformat(start).replace(tzinfo=ZoneInfo(zone)).astimezone(UTC)
    return [(first + timedelta(seconds=n * step_s)).astimezone(ZoneInfo(zone)).strftime(form) for n in range(count)]


@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize(
    ("zone", "start", "step_s", "count"),
    [
        ("Europe/Paris", "2024-10-27 01:00", 600, 24),
        ("Europe/Paris", "2024-03-31 01:59", 5, 24),
        ("America/Chicago", "2023-11-05 01:59", 1, 120),
        ("America/Chicago", "2023-03-11 20:00", 1200, 40),
        ("Europe/Lisbon", "2025-10-26 00:10", 1500, 12),
        ("Australia/Melbourne", "2025-04-05 23:00", 60, 400),
        ("UTC", "2024-10-27 01:00", 600, 24),
        ("UTC", "2024-03-31 00:00", 600, 24),
    ],
)
def test_local_times_need_their_zone_across_daylight_saving(zone, start, step_s, count, newest_first):
    log = timed(wall_clock(zone, start, step_s, count)[:: -1 if newest_first else 1])
    trace = parse(log, time_zone=zone)
    assert (seconds(trace), trace.warnings) == ([n * step_s for n in range(count)], ())
    if zone == "UTC":
        assert seconds(parse(log)) == seconds(trace)
    else:
        with pytest.raises(ConfigError, match=r"daylight saving.*time_zone"):
            parse(log)


def test_concatenated_logs_with_concurrent_requests_cross_the_repeated_hour():
    times = wall_clock("Europe/Paris", "2024-10-27 01:50", 60, 150)
    times[75], times[76] = times[76], times[75]
    trace = parse(timed(times * 2), time_resolution="0", time_zone="Europe/Paris")
    assert seconds(trace) == [60 * (n // 2) for n in range(300)]


@pytest.mark.parametrize("form", ["%H:%M:%S", "%H%M%S"])
@pytest.mark.parametrize("start", ["2024-10-27 02:58", "2024-03-31 01:58"])
def test_a_change_of_hour_without_dates_is_refused_by_name(start, form):
    with pytest.raises(ConfigError, match=r"t:26: .*daylight saving"):
        parse(timed(wall_clock("Europe/Paris", start, 5, 60, form)), time_format=form, time_zone="Europe/Paris")


def test_a_pause_of_an_hour_can_be_confirmed():
    log = timed(wall_clock("Europe/Paris", "2024-03-31 00:00", 1200, 12, "%H:%M:%S"))
    with pytest.raises(ConfigError, match="time_zone=UTC"):
        parse(log)
    assert seconds(parse(log, time_zone="UTC"))[-1] == seconds(parse(log, max_gap="2h"))[-1] == 11 * 1200 + 3600


def test_times_that_do_not_fit_their_zone_are_refused():
    merged = sorted(wall_clock("Europe/Paris", "2024-10-27 01:00", 600, 24))
    with pytest.raises(ConfigError, match=r"t:8: .*order of the rows"):
        parse(timed(merged), time_zone="Europe/Paris")
    with pytest.raises(ConfigError, match=r"t:8: .*skips"):
        parse(timed(wall_clock("UTC", "2024-03-31 01:00", 600, 24)), time_zone="Europe/Paris")


@pytest.mark.parametrize(
    ("start", "step_s", "form"),
    [
        ("14:10:00", 5, "%H%M%S"),
        ("09:59:00", 7, "%H%M%S"),
        ("23:59:00", 5, "%H%M%S"),
        ("10:40:00", 60, "%H%M%S"),
        ("14:10:50", 0.5, "%H%M%S.%f"),
        ("14:10:50", 1, "%H%M%S250"),
        ("01:04:50", 1, "%H%M%S250"),
    ],
)
def test_numbers_in_the_form_hhmmss_need_their_format(start, step_s, form):
    times = [time.lstrip("0") or "0" for time in wall_clock("UTC", f"2025-01-06 {start}", step_s, 36, form)]
    with pytest.raises(ConfigError, match=r"HHMMSS.*time_format=%H%M%S"):
        parse(timed(times))
    trace = parse(timed(times), time_format=form.replace("250", "%f"))
    assert (seconds(trace), trace.warnings) == ([n * step_s for n in range(36)], ())


def test_other_numbers_stay_seconds():
    for times in (range(141_000, 141_200, 5), range(0, 3000, 100), range(141_000, 141_059)):
        assert seconds(parse(timed(times))) == [time - times[0] for time in times]


def test_a_load_that_pauses_like_a_clock_keeps_its_pauses():
    times = [time for time in range(12_000, 12_300) if time % 100 < 60]
    with pytest.raises(ConfigError, match="time_unit=s"):
        parse(timed(times))
    assert seconds(parse(timed(times), time_unit="s")) == [time - 12_000 for time in times]


def test_times_and_sizes_are_written_as_in_flags():
    trace = parse(["time,op,key,size", "59.5s,put,a,1K", "1m0.5s,put,b,1.5 MiB"])
    assert (seconds(trace), trace.rows["size"].tolist()) == ([0, 1], [1024, 3 << 19])


@pytest.mark.parametrize("keys", [("x²", "x2"), ("**a**", "a"), ("a&amp;b", "a&b"), ("a  b", "a b"), ("ﬁ", "fi")])
def test_keys_that_differ_stay_apart(keys):
    records = [{"time": time, "op": "put", "key": key} for time, key in enumerate(keys)]
    for log in (records, ["time,op,key", *(f"{time},put,{key}" for time, key in enumerate(keys))]):
        assert operations(parse(log)) == [("put", 0), ("put", 1)]


def test_a_log_that_is_lined_up_with_tabs():
    log = ["time\top\tkey\t\tsize", "0\tput\ta\t\t8", "1\tget\tuser:1000", "2\tput\tuser:1000\t24"]
    assert parse(log).rows.tolist() == parse([re.sub("\t+", ",", line) for line in log]).rows.tolist()
    assert parse(log).mean_size == 16


def test_other_clocks_without_separators_need_a_format():
    times = wall_clock("UTC", "2025-01-06 05:45", 60, 30, "%H%M")
    with pytest.raises(ConfigError, match="time_format"):
        parse(timed(times))
    assert seconds(parse(timed(map(int, times)), time_format="%H%M"))[-1] == 29 * 60
    assert seconds(parse(timed([5959, 10000, 10001]), time_format="%H%M%S")) == [0, 1, 2]


@pytest.mark.parametrize("row", ["1.76012E+12,put,a", "5,put,4.51234E+15"])
def test_numbers_that_a_spreadsheet_rounded_are_refused(row):
    with pytest.raises(ConfigError, match=r"t:2: .*spreadsheet"):
        parse(["time,op,key", row, row])


def documented(source):
    """The settings that the manual gives for the logs of ``source``."""
    [row] = [line for line in MANUAL.read_text(encoding="utf-8").splitlines() if line.startswith(f"| {source}")]
    return dict(re.findall(r"`(\w+)=([^`]+)`", row))


def audit_event(n, verb, uri, stage="ResponseComplete", **reference):
    time = f"2026-02-03T04:05:{n:02}.000000Z"
    event = {"kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": "Metadata", "auditID": f"a{n}", "stage": stage}
    event |= {"requestURI": uri, "verb": verb, "user": {"username": "admin"}, "sourceIPs": ["192.0.2.1"]}
    return (
        event
        | ({"objectRef": reference} if reference else {})
        | {"requestReceivedTimestamp": time, "stageTimestamp": time}
    )


def test_the_documented_settings_give_each_kubernetes_object_a_key():
    pods, pod = "/api/v1/namespaces/shop/pods", {"resource": "pods", "namespace": "shop"}
    creations = [audit_event(n, "create", pods, name=f"web-{n}", **pod) for n in range(20)]
    others = [
        audit_event(20, "get", "/apis"),
        audit_event(21, "list", pods, **pod),
        audit_event(22, "create", pods, **pod),
        audit_event(23, "watch", f"{pods}?watch=1", name="web-1", **pod),
        audit_event(24, "patch", f"{pods}/web-1/status", "RequestReceived", name="web-1", **pod),
        audit_event(24, "patch", f"{pods}/web-1/status", name="web-1", subresource="status", **pod),
        audit_event(25, "get", "/api/v1/namespaces/lab/pods/web-1", name="web-1", resource="pods", namespace="lab"),
        audit_event(26, "update", "/api/v1/nodes/web-1", name="web-1", resource="nodes"),
        audit_event(27, "delete", f"{pods}/web-2", name="web-2", **pod),
    ]
    trace = parse(creations + others, **documented("Kubernetes"))
    assert operations(trace) == [*(("put", n) for n in range(20)), ("put", 1), ("get", 20), ("put", 21), ("put", 2)]
    assert trace.warnings == ()
    [warning] = parse(creations, key_column="requestURI").warnings
    assert "collection" in warning


def etcd_line(n, method, content, level="debug"):
    time = f"2026-02-03T04:05:{n:02}.000Z"
    line = {"level": level, "ts": time, "caller": "v3rpc/interceptor.go:181", "msg": "request stats"}
    line |= {"start time": time, "time spent": "712.5µs", "remote": "127.0.0.1:4000"}
    line |= {"response type": f"/etcdserverpb.{method}", "request count": 1, "request size": 9 if content else -1}
    return line | {"response count": 0, "response size": 28, "request content": content}


def test_the_documented_settings_replay_etcds_requests():
    log = [
        {"level": "info", "ts": "2026-02-03T04:00:00.000Z", "msg": "ready to serve client requests"},
        etcd_line(0, "KV/Put", r'key:"a\"b" value_size:1 '),
        etcd_line(1, "KV/Range", r'key:"a\"c" range_end:"b" '),
        etcd_line(2, "KV/Txn", r'compare:<target:VALUE key:"a\"b" value_size:1 > success:<> failure:<>'),
        etcd_line(3, "KV/Txn", "compare:<> success:<> failure:<>"),
        etcd_line(4, "Lease/LeaseGrant", ""),
        etcd_line(5, "KV/DeleteRange", r'key:"a\"c" '),
    ]
    trace = parse(log, **documented("etcd"))
    assert operations(trace) == [("put", 0), ("get", 1), ("swap", 0), ("put", 1)]
    assert (seconds(trace), trace.rows["size"][-1], trace.warnings) == ([0, 1, 2, 5], 0, ())
    with pytest.raises(ConfigError, match="row_filter"):  # at the default level, only slow requests are logged
        parse([etcd_line(0, "KV/Put", 'key:"a"', level="warn")], **documented("etcd"))


def row_per_metric(requests, url="/kv/{}", metrics=("http_reqs", "http_req_duration", "http_req_waiting")):
    rows = (
        f"{metric},{1750000000 + n // 2},{0 if number else 1},PUT,{url.format(n)}"
        for n in range(requests)
        for number, metric in enumerate(metrics)
    )
    return ["metric_name,timestamp,metric_value,method,url", *rows]


@pytest.mark.parametrize(("requests", "url"), [(3, "/kv/{}"), (40, "/kv/one"), (400, "/kv/{}")])
def test_a_row_per_metric_gets_a_warning_whose_advice_replays_each_request_once(requests, url):
    lines = row_per_metric(requests, url)
    [warning] = parse(lines).warnings
    assert warning.startswith("3 values of metric_name")
    once, kept = (parse(lines, row_filter=advice) for advice in re.findall(r"row_filter=([\w=*]+)", warning))
    assert (len(once.rows), len(kept.rows), once.warnings, kept.warnings) == (requests, 3 * requests, (), ())


def test_rows_without_a_request_do_not_lead_to_replaying_every_metric():
    with pytest.raises(ConfigError, match="row_filter=metric_name=http_reqs") as refused:
        parse([*row_per_metric(10), "vus,1750000004,10,,"])
    assert "skip" not in str(refused.value)


@pytest.mark.parametrize(("title", "key"), [("shard", "k{}"), ("client", "hot")])
def test_values_with_their_own_requests_get_no_warning(title, key):
    rows = (f"{n // 3},put,{key.format(n)},{'abc'[n % 3]}" for n in range(90))
    assert parse([f"time_s,op,key,{title}", *rows]).warnings == ()
