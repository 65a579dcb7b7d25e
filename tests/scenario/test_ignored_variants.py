"""The rules for ignored settings cover groups and the variants of YCSB."""

import msgspec
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.folder.typed_manifest import RecordedWorkload
from consensus_bench.inputs.notices import warn_once
from consensus_bench.inputs.workloads.ycsb import parse_ycsb
from consensus_bench.report.common.setup import conditions
from consensus_bench.scenario.ignored import ignored_settings
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario

YCSB = "recordcount=1000\nrequestdistribution=zipfian\n"
ZONES = {"sites": "Oregon:3,Ohio:3"}


def setup_of(**settings):
    warn_once.cache_clear()
    return prepare(Scenario.of(Scenario.stored({"protocols": "raft+groups", "no_sweeps": True, **settings})))


@pytest.mark.parametrize(
    ("settings", "ignored"),
    [
        ({**ZONES, "set": ["survive=zone"]}, ["raft+groups.survive"]),
        ({**ZONES, "set": ["survive=zone", "group_size=3"]}, []),
        ({"set": ["survive=zone", "group_size=3"]}, ["raft+groups.survive"]),
        ({"set": ["group_size=5"]}, ["raft+groups.group_size"]),
        ({"locality": 95}, ["workload.locality"]),
        ({"locality": 95, "leaders": "one-site"}, ["workload.locality"]),
        ({"locality": 95, "leaders": "home", "protocols": "raft,epaxos,raft+groups"}, []),
        ({"locality": 95, "leaders": "home", "client_sites": "Tokyo"}, ["workload.locality"]),
        ({"locality": 95, "protocols": "raft,epaxos"}, ["workload.locality"]),
        ({"locality": 95, "protocols": "epaxos", "workload": "zipf"}, []),
        ({"leaders": "home"}, ["*.leaders"]),
        ({"leaders": "home", "client_sites": "Tokyo"}, []),
        ({"leaders": "home", "locality": 95, "leader": "Oregon", **ZONES}, ["leader"]),
        ({"leaders": "one-site", "leader": "Oregon", **ZONES}, []),
    ],
)
def test_group_settings_without_an_effect(settings, ignored):
    assert list(ignored_settings(setup_of(**settings))) == ignored


@pytest.mark.parametrize(("locality", "hints"), [(0.95, ["95"]), (1, ["100"]), (0, []), (20, [])])
def test_a_locality_that_looks_like_a_fraction(caplog, locality, hints):
    setup_of(leaders="home", locality=locality)
    assert [message.split()[-1] for message in caplog.messages] == hints


@pytest.mark.parametrize("name", ["zipfian_const", "zipfianconstant", "zipf.theta", "zipfianAlpha", "core.zipf_skew"])
def test_every_name_of_the_zipfian_constant_is_used(name):
    workload, ignored = parse_ycsb(f"{YCSB}{name}=0.3\n", "w")
    assert (workload.skew, ignored) == (0.3, [])
    assert parse_ycsb(f"recordcount=9\n{name}=0.3\n", "w")[1] == [name]


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("zipf_range=5", "zipfianconstant"),
        ("theta=0.5", "zipfianconstant"),
        ("zipfian_const=0.3\nzipfianconstant=0.5", "contradicts"),
        ("zipfian_const=high", "zipfian_const=high"),
        ("field_len_dist=uniform", "field_len_dist=uniform"),
    ],
)
def test_other_properties_of_variants_are_refused(lines, cause):
    with pytest.raises(ConfigError, match=cause):
        parse_ycsb(YCSB + lines, "w")


def test_the_rate_limit_of_ycsb_cpp_is_the_target():
    assert parse_ycsb(YCSB + "limit.ops=300\nfield_len_dist=constant", "w") == parse_ycsb(YCSB + "target=300", "w")


def test_the_setup_line_shows_the_constant():
    class Run:
        kind = "compare"
        workload = msgspec.convert(
            msgspec.to_builtins(parse_ycsb(YCSB + "zipfian_const=0.3", "w")[0]), RecordedWorkload
        )

    assert "Zipfian constant 0.3" in conditions._workload(Run, Scenario())


def test_clock_skew_is_not_taken_for_the_skew_of_keys():
    assert parse_ycsb("recordcount=10\nreadproportion=1\nupdateproportion=0\nclockskew=5", "w")[1] == ["clockskew"]
