"""Commands with several keys: which keys a workload draws."""

import random
from collections import Counter
from itertools import islice, permutations
from statistics import fmean

import numpy as np
import pytest
from msgspec.structs import replace
from pytest import approx

from consensus_bench.contract import ConfigError
from consensus_bench.simulation.skew import distinct_scrambled, zipf_ranks
from consensus_bench.simulation.workload import HOT_KEY, PRESETS, Workload, operations, preset, with_locality


def key_sets(stream, count):
    return [(key, *more_keys) for _, key, _, _, more_keys, _ in islice(stream, count)]


def drawn(count, client=0, **settings):
    return key_sets(operations(Workload(**settings), 1, client, 3), count)


@pytest.mark.parametrize("name", PRESETS)
@pytest.mark.parametrize("written", [5, 2])
def test_every_preset_draws_distinct_keys_with_a_value_for_each_written_one(name, written):
    workload = replace(preset(name), keys_per_command=5, written_keys=written, records=12)
    for kind, key, _, size, more_keys, only_read in islice(operations(workload, 1, 1, 3), 200):
        assert len({key, *more_keys}) == 5
        assert (size, only_read) == ((0, 0) if kind == "get" else (written * workload.size, 5 - written))


def test_the_written_key_is_any_of_those_drawn_and_not_the_most_popular():
    commands = drawn(2000, keys="zipf", records=50, keys_per_command=4, written_keys=1)
    assert fmean(keys[0] == min(keys) for keys in commands) == approx(1 / 4, abs=0.03)


@pytest.mark.parametrize("settings", [{"written_keys": 0}, {"written_keys": 4}, {"written_share": 0.0}])
def test_a_command_writes_from_one_to_all_of_its_keys(settings):
    with pytest.raises(ConfigError, match="written_"):
        Workload(keys_per_command=3, **settings).validate()


@pytest.mark.parametrize("name", PRESETS)
def test_one_key_is_the_default(name):
    stated = replace(preset(name), keys_per_command=1)
    assert list(islice(operations(stated, 1, 0), 50)) == list(islice(operations(preset(name), 1, 0), 50))


@pytest.mark.parametrize("constant", [0, 0.99, 1, 3])
def test_zipfian_sets_are_as_likely_as_if_repeats_were_drawn_again(constant):
    weights = np.arange(1, 6) ** -float(constant)
    expected = Counter()
    for order in permutations(range(5), 3):
        left = weights.sum() - np.cumsum([0, *weights[[*order[:2]]]])
        expected[tuple(sorted(order))] += np.prod(weights[[*order]] / left)

    counts = Counter(drawn(6000, keys="zipf", records=5, zipf_constant=constant, keys_per_command=3))
    assert {keys: counts[keys] / 6000 for keys in expected} == approx(expected, abs=0.015)


@pytest.mark.slow
@pytest.mark.parametrize("keys", ["zipf", "scrambled"])
@pytest.mark.parametrize("records", [1000, 3_000_000])
def test_two_keys_follow_the_distribution_of_one_and_the_hottest_is_first(keys, records):
    settings = {"keys": keys, "records": records, "zipf_constant": 0.99}
    single = [key for (key,) in drawn(12_000, **settings)]
    pairs = drawn(6000, keys_per_command=2, **settings)
    [(hottest, count)] = Counter(single).most_common(1)

    assert not any(second == hottest for _, second in pairs)
    assert fmean(first == hottest for first, _ in pairs) == approx(1 - (1 - count / 12_000) ** 2, rel=0.12)
    for limit in (records // 20, records // 2):  # both lie beyond the table of the larger distribution
        assert np.mean(np.ravel(pairs) >= limit) == approx(np.mean(np.array(single) >= limit), abs=0.02)


@pytest.mark.parametrize(
    "distinct",
    [
        lambda records, wanted, draw: zipf_ranks(records, 10).distinct(wanted, draw),
        lambda records, wanted, draw: distinct_scrambled(records, 10, wanted, draw),
    ],
)
@pytest.mark.parametrize("records", [200, 5000])
def test_a_steep_skew_needs_few_draws(distinct, records):
    """Drawing the 200th rank by chance would take 10^23 tries."""
    source = random.Random(1)
    draws = iter([source.random() for _ in range(4000)])
    keys = distinct(records, 200, draws.__next__)
    assert len(set(keys)) == 200
    assert set(keys) <= set(range(records))


@pytest.mark.parametrize("rate", [0, 100])
def test_conflict_is_the_share_of_commands_with_the_hot_key(rate):
    own, other = (drawn(3000, client, conflict=30, keys_per_command=4, rate=rate) for client in (0, 1))
    assert fmean(HOT_KEY in keys for keys in own) == approx(0.3, abs=0.02)
    assert set(np.ravel(own)) & set(np.ravel(other)) == {HOT_KEY}
    assert len(set(np.ravel(own))) == (1 + 3 * 3000 + sum(HOT_KEY not in keys for keys in own) if rate else 1 + 4)


def test_a_hotspot_gives_that_share_of_commands_one_hot_key():
    commands = drawn(3000, keys="hotspot", conflict=30, hot_move_every=10**6, keys_per_command=4)
    assert fmean(min(keys) < 10 for keys in commands) == approx(0.3, abs=0.02)


def test_all_keys_of_a_command_have_the_same_home():
    workload = Workload(keys="uniform", records=4, keys_per_command=3, locality=70)
    commands = key_sets(with_locality(operations(workload, 1, 0), workload, 1, 0, 2, 5), 2000)
    assert {(len(set(keys)), len({key % 5 for key in keys})) for keys in commands} == {(3, 1)}
    assert fmean(keys[0] % 5 == 2 for keys in commands) == approx(0.7, abs=0.03)


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"keys_per_command": 0}, "between 1 and 1,000"),
        ({"keys_per_command": 1001}, "between 1 and 1,000"),
        ({"keys_per_command": 4, "keys": "uniform", "records": 3}, "records"),
        ({"keys_per_command": 17, "size": 1 << 20}, "17 values"),
    ],
)
def test_impossible_commands_are_refused(settings, cause):
    with pytest.raises(ConfigError, match=cause):
        Workload(**settings).validate()
