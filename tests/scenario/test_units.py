"""Every quantity takes each unit of its kind, in every interface, and no unit of another kind."""

import json
from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import fields

from consensus_bench.api.scenarios import Source, read_scenario, stored_changes
from consensus_bench.cli import compare, elections, failover, group, plan, throughput
from consensus_bench.cli.options import given_flags
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, parse_options
from consensus_bench.measure.limits import parse_limits
from consensus_bench.planner.settings import Planning
from consensus_bench.scenario.elections import Elections, one_way_bounds
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.profile_tables import NUMBER_KEYS
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.study_grid import combinations, parse_vary, scenarios_at
from consensus_bench.scenario.throughput import Throughput
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import parse_jitter

TIMES = {"ns": "1e-9", "us": "1e-6", "µs": "1e-6", "ms": "1e-3", "s": 1, "min": 60}
SIZES = {"B": 1, "bytes": 1, "KB": 2**10, "MB": 2**20}
KINDS = {
    "time": TIMES,
    "share": {"%": "0.01"},
    "rate": {"k": 1000, "ops/s": 1},
    "bandwidth": {"Mbps": 10**6, "Mb/s": 10**6, "Gbps": 10**9, "MB/s": 8 * 10**6, "GB/s": 8 * 10**9},
    "size": SIZES,
    "distance": {"km": 1},
}
"""The size of each unit, written down independently of the parser."""
MS, S, PERCENT, FRACTION = ("time", "1e-3"), ("time", 1), ("share", "0.01"), ("share", 1)
PLACEHOLDERS = {
    "MS": MS, "SECONDS": S, "PERCENT": PERCENT, "OPS": ("rate", 1), "OPS/S": ("rate", 1), "BYTES": ("size", 1),
    "KM": ("distance", 1),
}  # fmt: skip
SUFFIXES = {
    "ms": MS, "us": ("time", "1e-6"), "ns": ("time", "1e-9"), "mbps": ("bandwidth", 10**6), "kb": ("size", 2**10),
    "bytes": ("size", 1), "share": FRACTION, "cv": FRACTION, "bound": FRACTION,
}  # fmt: skip
COMMANDS = {Scenario: compare, Failover: failover, Throughput: throughput, Elections: elections, Planning: plan}
SETTINGS = {
    (kind, each.name): each
    for kind in COMMANDS
    for each in kind.offered()
    if each.unit in PLACEHOLDERS
    and not (issubclass(kind, Scenario) and kind is not Scenario and Scenario.setting(each.name))
}
OPTIONS = {
    field.name: protocol
    for protocol in ("mencius", "epaxos", "multi-paxos", "raft")
    for field in fields(find_protocol(protocol).options_type)
    if field.name.rpartition("_")[2] in SUFFIXES and field.type in (int, float)
}
ENTRIES = {
    **{f"{protocol}.{name}": SUFFIXES[name.rpartition("_")[2]] for name, protocol in OPTIONS.items()},
    **{f"profile.{key}": SUFFIXES[key.rpartition("_")[2]] for key in NUMBER_KEYS},
    "profile.sites.us-east-1.disk_mbps": SUFFIXES["mbps"],
    "workload.think_ms": MS,
    "workload.rate": ("rate", 1),
    "workload.conflict": PERCENT,
    "workload.reads": FRACTION,
    "workload.size": ("size", 1),
}
SEEDED = settings(deadline=None, max_examples=3, derandomize=True)


def spellings(data, unit):
    """Draw a bare number, the same amount in each fitting unit, and in each unit of another kind."""
    kind, size = unit
    count = data.draw(st.integers(1, 6))
    number = {FRACTION: Decimal(count) / 8, ("size", 1): Decimal(count * 1024)}.get(unit, Decimal(3 * count))
    space = data.draw(st.sampled_from(["", " "]))
    fitting = [f"{number * Decimal(size) / Decimal(own):f}{space}{name}" for name, own in KINDS[kind].items()]
    others = [f"5{name}" for other, units in KINDS.items() if other != kind for name in units]
    bare = int(number) if number == int(number) else float(number)
    return bare, fitting, [each for each in others if (kind, each) != ("size", "5k")]


def from_flags(kind, *arguments):
    command = COMMANDS[kind].command
    return stored_changes(given_flags(command.make_context("", list(arguments)).params), kind)


def assert_refused(read, text):
    with pytest.raises(ConfigError) as error:
        read(text)
    assert text in str(error.value)
    assert "\n" not in str(error.value)


def varied(key, value, base):
    [(_, _, scenario, _)] = scenarios_at(base, combinations(parse_vary({key: [value]}), []), "")
    return scenario


def test_only_lists_and_pure_numbers_declare_no_unit():
    floats = {
        each.name for kind in COMMANDS for each in kind.offered() if "float" in str(each.type) and not each.quantity
    }
    assert floats == {"zipf_constant", "least_samples", "users", "slo", "load_rates", "conflict_levels"}


@pytest.mark.parametrize(("kind", "name"), SETTINGS, ids=lambda each: getattr(each, "command", each))
@SEEDED
@given(data=st.data())
def test_a_setting_takes_its_units(kind, name, data, tmp_path_factory):
    setting = SETTINGS[kind, name]
    bare, fitting, others = spellings(data, PLACEHOLDERS[setting.unit])
    expected = stored_changes({name: bare}, kind)

    for text in fitting:
        assert stored_changes({name: text}, kind) == from_flags(kind, setting.flag, text) == expected
        if issubclass(kind, Scenario) and not setting.fixed:
            assert parse_vary({name: text}) == {name: (bare,)}
    if kind is not Planning:
        file = tmp_path_factory.getbasetemp() / "units.toml"
        text = data.draw(st.sampled_from(fitting))
        own_kind = "" if kind is Scenario else f'kind = "{kind.command}"'
        file.write_text(f'{own_kind}\n{name} = "{text}"', encoding="utf-8")
        assert read_scenario(file).data.items() >= expected.items()

    for text in others:
        assert_refused(lambda text: stored_changes({name: text}, kind), text)
    assert_refused(lambda text: from_flags(kind, setting.flag, text), data.draw(st.sampled_from(others)))


@pytest.mark.parametrize("key", ENTRIES)
@SEEDED
@given(data=st.data())
def test_an_entry_of_a_table_takes_its_units(key, data, tmp_path_factory):
    bare, fitting, others = spellings(data, ENTRIES[key])
    table, _, name = key.partition(".")
    base = {"protocols": sorted(set(OPTIONS.values())), "load_rates": [], "conflict_levels": []}
    path = key if table in ("profile", "workload") else f"options.{key}"

    def nested(value):
        entry = {table: {name: value}}
        return Scenario.of(Source(base).given(Scenario, entry if path == key else {"options": entry}).values)

    def from_file(text):
        file = tmp_path_factory.getbasetemp() / "compare.toml"
        file.write_text(f"{path} = {json.dumps(text)}", encoding="utf-8")
        return Scenario.of(base | read_scenario(file).data)

    interfaces = (
        nested,
        from_file,
        lambda text: Scenario.of(base | from_flags(Scenario, "--set", f"{key}={text}")),
        lambda text: varied(key, text, base),
    )
    for text in fitting:
        assert nested(text) == nested(bare)
    for read in interfaces:
        assert read(data.draw(st.sampled_from(fitting))) == nested(bare)
        assert_refused(read, data.draw(st.sampled_from(others)))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("1000", (1000, 2000)), (150, (150, 300)), ("1s", (1000, 2000)), ("300,600", (300, 600)),
        ("500ms,2s", (500, 2000)), (["1s", 1500], (1000, 1500)), ("0.3 to 0.5 s", (300, 500)),
    ],
)  # fmt: skip
def test_election_timeouts(given, expected):
    by_flag = make_scenario({"election_timeout": given}).options["*"]
    by_option = make_scenario({"options": {"raft": {"election_timeout_ms": given}}}).options["raft"]
    assert by_flag == by_option == {"election_timeout_ms": list(expected)}
    assert Elections.of(Elections.stored({"election_timeout": given})).election_timeout == expected
    assert parse_options(find_protocol("raft"), {"election_timeout_ms": given}).election_timeout_ms == expected


@pytest.mark.parametrize("key", ["election_timeout", "election_timeout_ms", "raft.election_timeout_ms"])
@pytest.mark.parametrize(
    ("text", "rows"),
    [("300,600", [[300, 600]]), ("300;600", [[300, 600], [600, 1200]]), ("1s;2s,3s", [[1000, 2000], [2000, 3000]])],
)
def test_varied_election_timeouts(key, text, rows):
    found = scenarios_at({}, combinations(parse_vary({key: text}), []), "")
    assert [table["election_timeout_ms"] for _, _, each, _ in found for table in each.options.values()] == rows


@pytest.mark.parametrize(
    ("key", "text", "values"),
    [
        ("rate", "500,1k,2.5k", (500, 1000, 2500)),
        ("client_timeout", "0.5s:2s:500ms", (500, 1000, 1500, 2000)),
        ("fault.delay_ms", "0,5ms,1s", (0, 5, 1000)),
        ("fault.rate", "0,1%,0.05", (0, 0.01, 0.05)),
        ("share.Tokyo", "20%,80", (20, 80)),
        ("profile.tcp_window_kb", "4MB,32MB", (4096, 32768)),
        ("reads", "log,lease", ("log", "lease")),
        ("one_way", "constant:5;uniform:1,2", ("constant:5", "uniform:1,2")),
    ],
)
def test_varied_values(key, text, values):
    assert parse_vary({key: text}) == {key: values}


def test_quantities_within_other_values():
    assert parse_fault("lossy-link:all,rate=1%").rate == parse_jitter("lognormal:1%").cv == 0.01
    assert one_way_bounds("uniform:500us,0.04s") == (0.5, 40)
    assert make_scenario({"rate": "22,400 ops/s"}).workload.rate == 22_400

    sweeps = make_scenario({"load_rates": "500,1k", "conflict_levels": ["2%", 10]})
    assert (sweeps.load_rates, sweeps.conflict_levels) == ((500, 1000), (2, 10))
    for targets in (["p99_ms=0.3s"], {"p99_ms": "300 ms"}):
        assert Throughput.stored({"slo": targets}) == {"slo": {"p99_ms": 300}}


def test_the_manuals_disk_speed_is_the_default():
    assert make_scenario({"set": ["profile.disk_mbps=250MB/s"]}) == make_scenario({})
    assert_refused(lambda text: make_scenario({"set": [f"profile.disk_mbps={text}"]}), "250mb/s")


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("p99_ms=300ms", 300), ("p99_ms=1.5s", 1500), ("in_time_share=99.9%", 0.999), ("in_time_share=1", 1),
        ("max_throughput_ops=10k", 10_000), ("cpu_us_per_op=0.1ms", 100), ("down_share_p50=5%", 0.05), ("outages=0", 0),
    ],
)  # fmt: skip
def test_limits(line, value):
    assert parse_limits([line], [line.partition("=")[0]], [])[0].value == value


@pytest.mark.parametrize(
    "line",
    [
        "in_time_share=99.9", "in_time_share=101%", "outdated_share=-1%", "p99_ms=-1", "p99_ms=5%", "outages=1s",
        "unanswered=-1", "max_throughput_ops=inf", "max_throughput_ops=5ms",
    ],
)  # fmt: skip
def test_a_limit_outside_its_measure_is_refused(line):
    measure, _, text = line.partition("=")
    assert_refused(lambda text: parse_limits([f"{measure}={text}"], [measure], []), text)


@pytest.mark.parametrize("arguments", [["--backoff", "5%"], ["--limit", "in_time_share=99.9"]])
def test_a_command_refuses_before_any_work(arguments, tmp_path):
    with pytest.raises(ConfigError, match=arguments[1]):
        group.main(["compare", "--out", str(tmp_path / "run"), *arguments], standalone_mode=False)
    assert not (tmp_path / "run").exists()
