"""One table of samples and their verdicts: both sides of each threshold, with the product's measures and ranges."""

from math import inf
from random import Random
from statistics import fmean

import pandas as pd
import pytest

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.model import Row
from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.availability import availability_row
from consensus_bench.report.topics.latency import MEAN, P99
from consensus_bench.report.topics.latency_runs import LatencyRuns, latency_estimate
from consensus_bench.report.topics.outage_times import times_row
from consensus_bench.report.topics.throughput import searched_topic

NAMES = "abc"


def row(measures, cells):
    return Row(condition="", label="", measures=measures, cells=dict(zip(NAMES, cells, strict=False)))


def _latency(ms, luck=1.05, is_tail=False):
    return latency_estimate(fmean(ms), dict(enumerate(ms)), luck, is_tail=is_tail)


def mean(*samples):
    return row((MEAN,), [(_latency(ms),) for ms in samples])


def drawn(*samples):
    """Means of runs in which each seed draws its own faults."""
    return row((MEAN,), [(_latency(ms, inf),) for ms in samples])


def p99(*samples):
    return row((P99,), [(_latency(ms, is_tail=True),) for ms in samples])


def both(*pairs):
    """A mean and a p99, on which two seeds agree."""
    return row((MEAN, P99), [(_latency([ms] * 2), _latency([tail] * 2, is_tail=True)) for ms, tail in pairs])


def _runs(samples, column):
    seeds = [(name, *each) for name, own in zip(NAMES, samples, strict=False) for each in enumerate(own)]
    return pd.DataFrame(seeds, columns=["protocol", "seed", column]), Manifest(protocols=[*NAMES[: len(samples)]])


def availability(*samples):
    rows, manifest = _runs(samples, "in_time_share")
    return availability_row(LatencyRuns(rows.assign(site="ALL", metric="execute"), manifest))


def throughput(*samples):
    return searched_topic(*_runs(samples, "max_throughput_ops")).rows[0]


def downtime(*samples):
    return times_row(*_runs(samples, "downtime_ms"), "downtime_ms", condition="", label="", statistics=["p50"])


def paired_downtime(later, equal, sooner):
    """With so many of their shared seeds, b recovers later than a, at the same time, and sooner."""
    delays = [200] * later + [0] * equal + [-10] * sooner
    ours = [1000 + 100 * seed for seed in range(len(delays))]
    return downtime(ours, [ms + delay for ms, delay in zip(ours, delays, strict=True)])


VERDICTS = [
    # A lead must reach 5 % of the larger value.
    (mean, [95.1] * 2, [100] * 2, "tie"), (mean, [94.9] * 2, [100] * 2, "a"),
    # One seed bounds a mean, but no tail, and nothing if it draws its own faults.
    (mean, [96], [100], "tie"), (mean, [100], [110], "uncertain"), (mean, [100], [110.3], "a"),
    (p99, [100], [200], "uncertain"), (p99, [100] * 2, [200] * 2, "a"),
    (drawn, [13], [37], "uncertain"), (drawn, [1000], [1001], "uncertain"), (drawn, [13, 14, 15], [37, 39, 38], "a"),
    # Student's t is 24.8 here. A mean is also at least three quarters of its best seed.
    (p99, [100] * 3, [114, 124, 134], "uncertain"), (p99, [100] * 3, [115, 125, 135], "a"),
    (p99, [100, 101], [131, 200], "uncertain"), (mean, [100, 101], [142, 200], "uncertain"),
    (mean, [100, 101], [143, 200], "a"),
    (mean, [87, 88, 90], [123, 131, 245], "a"), (mean, [87, 88, 90], [122, 131, 245], "uncertain"),
    (mean, [100], [inf], "a"), (p99, [100], [inf], "a"), (mean, [inf], [inf], "not ranked"),
    # Close means tie if each seed is within 10 %, or the confidence interval of their difference is.
    (mean, [100] * 2, [100, 110], "tie"), (mean, [100] * 2, [100, 111], "uncertain"),
    (mean, [100] * 2, [90, 101], "tie"), (mean, [100] * 2, [89.9, 101], "uncertain"),
    (mean, [100] * 5, [89, 100, 100, 100, 100], "tie"), (mean, [100] * 5, [86, 100, 100, 100, 100], "uncertain"),
    # A winner is less than 5 % behind in the other measure.
    (both, (100, 200), (104, 200), "tie"), (both, (100, 200), (120, 191), "a"),
    (both, (100, 200), (120, 189), "trade-off"),
    (both, (100, 200), (96, 300), "a"), (both, (100, 200), (94, 300), "trade-off"), (both, (100, 200), (104, 100), "b"),
    (both, (100, 300), (100, 400), (200, 800), "a"), (both, (50, 200), (80, 100), (900, 900), "trade-off"),
    # Protocols share a win only if they are close, and a noisy one is neither beaten nor ahead.
    (mean, [1500] * 3, [1490, 1500, 1520], [8900] * 3, "ab"),
    (mean, [1500] * 3, [1450, 2000, 2100], [8900] * 3, "uncertain"),
    (mean, [1500] * 2, [3000] * 2, [1100, 8000], "uncertain"),

    # A lead in availability must reach a percentage point. One seed needs an outage of 1.56 times the length.
    (availability, [1], [0.991], "tie"), (availability, [1], [0.986], "a"),
    (availability, [0.9], [0.851], "uncertain"), (availability, [0.9], [0.84], "a"),
    (availability, [0.5], [0.399], "uncertain"), (availability, [0.9, 0.91], [0.849, 0.843], "uncertain"),
    (availability, [1] * 3, [0.966, 0.976, 0.986], "uncertain"), (availability, [1] * 3, [0.965, 0.975, 0.985], "a"),
    (availability, [1] * 2, [0.922, 0.928], "a"), (availability, [1] * 2, [0.9, 0.95], "uncertain"),
    (availability, [1] * 2, [0.85, 1], "uncertain"),

    # The ranges of two searches must lie 5 % apart.
    (throughput, [1050], [1000], "tie"), (throughput, [1053], [1000], "a"),
    (throughput, [1240], [800, 1200], "uncertain"), (throughput, [725], [709], [447], "ab"),

    # A lead in downtime must reach 100 ms and 5 %.
    (downtime, [500] * 5, [599] * 5, "tie"), (downtime, [500] * 5, [600] * 5, "a"),
    (downtime, [9501] * 5, [10_000] * 5, "tie"), (downtime, [9499] * 5, [10_000] * 5, "a"),
    # Few trials can miss the median by the spread of the timeouts.
    (downtime, [0] * 2, [1500] * 2, "uncertain"), (downtime, [0] * 3, [1500] * 3, "a"),
    (downtime, [500], [9000], "uncertain"), (downtime, [0, 1500], [1400, 1600], "uncertain"),
    (downtime, [1200, 1400], [2300, 2500], "uncertain"), (downtime, [1200, 1400], [2450, 2500], "uncertain"),
    (downtime, [1200, 1300, 1400], [2400, 2450, 2500], "uncertain"),
    (downtime, [1200, 1300, 1400], [2401, 2450, 2500], "a"),
    (downtime, [1400] * 4, [1800] * 4, "uncertain"), (downtime, [1400] * 5, [1800] * 5, "a"),
    (downtime, [0, 0, 0], [0, 1500, 1500], "uncertain"), (downtime, [0, 0, 1500], [1500] * 3, "uncertain"),
    (downtime, [100, 100, 900], [1500] * 3, "uncertain"), (downtime, [0] * 8 + [2000] * 2, [1900] * 10, "uncertain"),
    (downtime, [0] * 16 + [2000] * 4, [1900] * 20, "a"),
    (downtime, [100, 200, 300, 400, 500], [500, 600, 700, 800, 900], "uncertain"),
    (downtime, [100, 200, 300, 400, 500], [501, 600, 700, 800, 900], "a"),
    (downtime, [500] * 2, [600] * 2, "tie"), (downtime, [500] * 2, [601] * 2, "uncertain"),
    (downtime, [1500] * 5, [1500] * 4 + [2000], "tie"), (downtime, [1500] * 5, [1500] * 4 + [2001], "uncertain"),
    (downtime, [3800], [3900], "uncertain"),
    (downtime, [1000, 3000], [1000, 3000], "tie"), (downtime, [0] * 3, [0] * 3, "tie"),
    # A tail is no lead.
    (downtime, [1400] * 10, [1400] * 9 + [9000], "tie"), (downtime, [1400] * 10, [1400] * 5 + [9000] * 5, "uncertain"),
    (downtime, [1400] * 10, [1400] * 4 + [2500] * 6, "uncertain"),
    (downtime, [1400] * 12, [1400] * 4 + [2500] * 8, "a"),
    # A trial without recovery is infinitely long.
    (downtime, [0], [inf], "a"), (downtime, [1500], [inf], "a"), (downtime, [inf], [inf], "not ranked"),
    (downtime, [1400, inf], [inf] * 2, "uncertain"), (downtime, [1400] * 16 + [inf] * 4, [1400] * 4 + [inf] * 16, "a"),
    (downtime, [1400, inf], [1400, inf, inf], "uncertain"),
    (downtime, [1000] * 20, [1000] * 15 + [3000] * 5, [4000] * 10, "ab"),
    # The sign test's p-values are 1/128, 1/256, 12/2048 and 13/4096.
    (paired_downtime, 7, 0, 0, "uncertain"), (paired_downtime, 8, 0, 0, "a"),
    (paired_downtime, 7, 1, 0, "uncertain"), (paired_downtime, 8, 1, 0, "a"),
    (paired_downtime, 10, 0, 1, "uncertain"), (paired_downtime, 11, 0, 1, "a"),
]  # fmt: skip


@pytest.mark.parametrize("case", VERDICTS, ids=lambda case: f"{case[0].__name__}{case[1:]}")
def test_verdict(case):
    build, *samples, expected = case
    found = verdict([build(*samples)])
    assert ("".join(found.winners) or found.kind) == expected


NOISE = {
    mean: lambda random: random.lognormvariate(5, 0.3),
    p99: lambda random: random.uniform(169, 281),
    availability: lambda random: random.uniform(0.7, 0.9),
    throughput: lambda random: random.gauss(14_000, 400),
    downtime: lambda random: random.uniform(1300, 2300) + (1500 if random.random() < 0.1 else 0),
}


@pytest.mark.slow
@pytest.mark.parametrize(("build", "seeds"), [*((each, 2) for each in NOISE), *((downtime, n) for n in (3, 5, 10))])
def test_a_protocol_rarely_beats_itself(build, seeds):
    random = Random(1)
    draws = ([[NOISE[build](random) for _ in range(seeds)] for _ in "ab"] for _ in range(500))
    assert fmean(bool(verdict([build(*samples)]).winners) for samples in draws) <= 0.07
