"""Builds topics from plain numbers."""

import math

from msgspec.structs import replace

from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.estimates import exact
from consensus_bench.report.model import Estimate, Measure, Row, Topic

MEAN = Measure(key="mean_ms", name="mean", number=rounded, unit="ms", better="lower", alike=0.05)
P99 = replace(MEAN, key="p99_ms", name="p99", alike=0.1)
DOWNTIME = Measure(
    key="downtime_ms",
    name="median",
    noun="downtime",
    number=lambda ms: rounded(ms / 1000),
    unit="s",
    better="lower",
    words={0: "none", math.inf: "for good"},
)


def near(value, noise=0.01):
    return value if isinstance(value, Estimate) else Estimate(value, value * (1 - noise), value * (1 + noise))


def row(label="own", measures=(MEAN, P99), details=(), **cells):
    cells = {name: tuple(map(near, values)) for name, values in cells.items()}
    phrase = "" if label == "own" else f"with {label}"
    return Row(condition=label, label=label, phrase=phrase, measures=measures, cells=cells, details=details)


def part(key, **values):
    cells = {name: (exact(value),) for name, value in values.items()}
    return Row(condition="", label=key, measures=(replace(MEAN, key=key),), cells=cells, is_part=True)


def topic(*rows, **fields):
    return Topic(metric="latency", praise=("is fastest", "are fastest"), rows=rows, **fields)
