"""Reads time series from JSON: the results of Prometheus' query API, and VictoriaMetrics' export."""

import math
import re
from typing import Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.disks.time_series import UNTIMED, TimeSeries, in_seconds
from consensus_bench.inputs.tabular.nested import OBJECT_ON_A_LINE, json_objects

WEEK_QUERY: Final = "curl -fsS http://localhost:9090/api/v1/query -o week.json --data-urlencode " + quoted(
    'query={__name__=~"etcd_disk_wal_(fsync|write)_duration_seconds_(bucket|sum)'
    '|etcd_server_leader_changes_seen_total",job="etcd"}[7d:10m]'
)
"""Fetches the raw counters from which ``plan`` chooses etcd's timeout."""
_KEYS: Final = ('"metric"', '"resultType"', '"errorType"')
_MAX_QUOTED: Final = 200


class QueryResults(NamedTuple):
    """The ``series`` of all results, the number of ``empty`` results, and the text around them, line for line."""

    series: list[TimeSeries]
    empty: int
    other_text: str


def has_query_results(text: str) -> bool:
    """Whether ``text`` holds a result, an export or an error of the query API."""
    has_key = any(key in text and re.search(rf"{key}\s*:", text) for key in _KEYS)
    return has_key and OBJECT_ON_A_LINE.search(text) is not None


def read_query_results(text: str) -> QueryResults:
    """Read every JSON document in ``text``. Appended results need no line break between them."""
    collector = _Collector()
    between = []
    end = 0
    what = "a complete result of Prometheus' query API"
    for _, start, stop in json_objects(text, OBJECT_ON_A_LINE, collector.take, what):
        between += [text[end:start], "\n" * text.count("\n", start, stop)]
        end = stop

    if collector.empty and not collector.series:
        needed = "make job select one etcd cluster, scraped for at least 20 minutes"
        raise ConfigError(
            f"the query's result is empty; give each member's saved /metrics instead, or {needed}, in: {WEEK_QUERY}"
        )
    return QueryResults(collector.series, collector.empty, "".join([*between, text[end:]]))


class _Collector:
    """Converts each series as soon as it is parsed, so that a large file is never in memory as Python objects."""

    def __init__(self) -> None:
        self.series: list[TimeSeries] = []
        self.empty = 0

    def take(self, parsed: dict[str, Any]) -> dict[str, Any] | None:
        if isinstance(parsed.get("metric"), dict):
            self.series.append(_series(parsed))
            return None
        if "errorType" in parsed:
            cause = str(parsed.get("error", parsed["errorType"]))[:_MAX_QUOTED]
            raise ConfigError(f"the query failed with {cause!r}; for etcd, use: {WEEK_QUERY}")
        if "result" in parsed and not parsed["result"]:
            self.empty += 1
        return parsed


def _series(parsed: dict[str, Any]) -> TimeSeries:
    labels = {name: str(value) for name, value in parsed["metric"].items()}
    series = TimeSeries(labels.pop("__name__", "").strip(), labels)
    for time, value in _steps(parsed):
        series.add(in_seconds(float(time)), math.nan if value is None else float(value))
    if series.name:
        return series

    rates = TimeSeries("", labels)  # they add up to the distribution over the whole range
    rates.add(UNTIMED, sum(series.values))
    return rates


def _steps(parsed: dict[str, Any]) -> Any:
    """The pairs of a timestamp and a value."""
    if "timestamps" in parsed:  # an export
        return zip(parsed["timestamps"], parsed["values"], strict=True)
    return parsed["values"] if "values" in parsed else [parsed["value"]]
