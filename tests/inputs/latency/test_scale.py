"""The unit of a latency table, and whether it is one-way. A mistake here scales every result."""

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency import scale

UNCLEAR = "?"


def answer(function, *arguments):
    try:
        return function(*arguments, "lab.csv")
    except ConfigError as error:
        return UNCLEAR if str(error).startswith("lab.csv: ") else error


@pytest.mark.parametrize(
    ("title", "unit"),
    [
        ("us", "us"), ("us_latency", ""), ("us_ms", "ms"), ("racks_us", "us"), ("racks us", ""), ("source us", "us"),
        ("rack rtt us", "us"), ("RTT US", UNCLEAR), ("RTT", ""), ("rtt_ms_us", UNCLEAR),
    ],
)  # fmt: skip
def test_the_unit_of_a_title(title, unit):
    assert answer(scale.title_unit, title) == unit


@pytest.mark.parametrize(
    ("note", "unit"),
    [
        ("latency in units of 0.1 ms", UNCLEAR),
        ("RTT in ms; RTT in microseconds", UNCLEAR),
        ("jitter in microseconds", ""),
        ("jitter in ms but latency in microseconds", "us"),
        ("questions? contact us", ""),
        ("latency in us between racks", "us"),
        ("latency in us measured hourly", "us"),
        ("latency in us median", "us"),
        ("latency between our racks (us)", "us"),
        ("our three racks (microseconds)", "us"),
        ("previously, latency, in microseconds", UNCLEAR),
        ("latency in microseconds matters", UNCLEAR),
        ("clocks have microseconds", UNCLEAR),
        ("our clocks have μs", UNCLEAR),
        ("RTT between our racks in ms; clocks have microseconds", "ms"),
        ("time in seconds between probes", ""),
        ("latency in seconds between racks", "s"),
        ("our values in seconds", "s"),
        ("jitter values, in seconds", ""),
    ],
)
def test_a_statement_sets_the_unit_and_a_mention_does_not(note, unit):
    assert answer(scale.text_unit, [note], 70) == unit


@pytest.mark.parametrize(
    ("mentioned", "largest", "unit"),
    [
        ("microseconds", 9.9, ""), ("microseconds", 10, UNCLEAR), ("microseconds", 10_000, UNCLEAR),
        ("microseconds", 10_001, "us"), ("microseconds", 5_000_000, "us"), ("microseconds", 5_000_001, ""),
        ("seconds", 0.99, "s"), ("seconds", 1, UNCLEAR),
    ],
)  # fmt: skip
def test_a_mentioned_unit_counts_only_if_the_numbers_fit_it(mentioned, largest, unit):
    assert answer(scale.text_unit, [f"clocks have {mentioned}"], largest) == unit


@pytest.mark.parametrize(
    ("note", "kind"),
    [
        ("previously one-way", UNCLEAR),
        ("one-way latency if halved", UNCLEAR),
        ("the planner uses one-way latency", UNCLEAR),
        ("latency for racks one-way", "one-way"),
        ("our lab one-way latency", "one-way"),
        ("lab one-way", "one-way"),
        ("firewall stays one-way", UNCLEAR),
        ("one-way firewall", UNCLEAR),
    ],
)
def test_only_a_statement_doubles_the_numbers(note, kind):
    assert answer(scale.latency_kind, "", [note]) == kind
