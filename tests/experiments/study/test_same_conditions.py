"""The rows of a study have the same load, users and other conditions, also if it is enlarged, sharded or repeated."""

import json
import tomllib

import pytest

import consensus_bench
from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.parts import parts_of
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.scenario.scenario import DEFAULT_SITES, Scenario
from consensus_bench.scenario.scenario_file import file_text
from consensus_bench.scenario.study import StudyOptions

FIVE = [*DEFAULT_SITES]
ZONES = [f"us-east-1{letter}" for letter in "abcde"]
SMALL = {"protocols": ["raft"], "runs": 1}
SHORT = SMALL | {"duration": 1.2, "jobs": 1}
TRACE = "time,key,operation,site\n0.1,a,write,Dublin\n0.2,b,write,Tokyo\n"


def planned(file=None, **given):
    options = read_scenario(file).settings(StudyOptions, given if file else SMALL | given)
    return prepare_study(options.data, resolved=options.resolved)


def setups(file=None, **given):
    study = planned(file, **given)
    return [study.runs[keys[0]].setup for _, keys in study.points]


def users(file=None, **given):
    return [[*setup.client_sites] for setup in setups(file, **given)]


def table(path, sites, rtt_ms):
    rows = [f"{one},{other},{rtt_ms}" for one in sites for other in sites if one != other]
    path.write_text("\n".join(["source,target,rtt_ms", *rows]))
    return str(path)


@pytest.mark.parametrize(
    ("given", "rates"),
    [
        ({"vary": {"size": "16,64KB,256KB"}}, [6, 6, 6]),
        ({"vary": {"size": "256KB,16"}, "kind": "failover"}, [6, 6]),
        ({"vary": {"profile.execute_us": [1, 2000]}}, [100, 100]),  # 30 % of at most 500 ops/s
        ({"vary": {"size": "16,256KB"}, "rate": 50}, [50, 50]),
        ({"vary": {"size": "16,256KB"}, "clients": 2}, [0, 0]),
        ({"vary": {"rate": [10, 900]}}, [10, 900]),
    ],
)
def test_all_rows_get_the_lowest_default_rate(given, rates):
    assert [setup.workload.rate for setup in setups(**given)] == rates


def test_a_trace_keeps_its_load_and_its_users(tmp_path):
    (tmp_path / "log.csv").write_text(TRACE)
    own, *others = setups(vary={"workload": [str(tmp_path / "log.csv"), "conflict"], "replicas": [3, 5]})[1:]
    assert (own.scenario.workload.rate, {*own.client_sites}) == (0, {"eu-west-1", "ap-northeast-1"})
    assert [(each.workload.rate, each.client_sites) for each in others] == [(400, DEFAULT_SITES)] * 2


@pytest.mark.parametrize(
    ("vary", "flags"),
    [
        ({"size": [16, 262_144]}, {"rate": 6}),
        ({"replicas": [5, 3]}, {"client_sites": FIVE}),
        ({"faults": ["none", "crash:leader@12"]}, {"client_timeout": 3000, "duration": 20}),  # 5 s after the retry
    ],
)
def test_a_row_is_its_command_with_the_held_settings(vary, flags):
    [(key, values)] = vary.items()
    for (_, keys), value in zip(planned(vary=vary).points, values, strict=True):
        own = {"sites": FIVE[:value]} if key == "replicas" else {key: [] if value == "none" else value}
        command = read_scenario(None).setup(Scenario, SMALL | flags | own | {"no_sweeps": True})
        assert keys == [part.key for part in parts_of(command)]


@pytest.mark.parametrize("kind", ["compare", "throughput", "failover"])
@pytest.mark.parametrize(
    ("given", "sites"),
    [
        ({"vary": {"replicas": [3, 5]}}, FIVE),
        ({"vary": {"replicas": [3, 5]}, "client_sites": "Tokyo"}, ["ap-northeast-1"]),
        ({"vary": {"sites": [FIVE[:3], [*FIVE[:3], FIVE[4]]]}}, [*FIVE[:3], FIVE[4]]),
        ({"vary": {"witnesses": ["Oregon", "none"]}}, FIVE),
        ({"vary": {"replicas": [3, 4]}, "sites": FIVE[:3]}, [ZONES[0], *FIVE[1:3], ZONES[1]]),
    ],
)
def test_all_rows_get_the_users_of_all_clusters(kind, given, sites):
    assert users(kind=kind, **given) == [sites] * 2


EUROPE = ["eu-central-1", "eu-west-2", "eu-west-3"]
AMERICA = ["us-east-1", "us-east-2", "us-west-2"]


@pytest.mark.parametrize("load", [{}, {"clients": 2}, {"kind": "failover"}, {"kind": "throughput"}])
@pytest.mark.parametrize("other", [AMERICA, [*EUROPE[:2], "us-east-1"]])
def test_rows_keep_their_own_users_unless_one_has_them_all_or_they_are_named(other, load):
    assert users(vary={"sites": [EUROPE, other]}, **load) == [EUROPE, other]
    assert users(vary={"sites": [EUROPE, other]}, client_sites=AMERICA, **load) == [AMERICA] * 2
    assert users(vary={"sites": [EUROPE, EUROPE + AMERICA, other]}, **load) == [EUROPE + AMERICA] * 3


def test_the_clusters_of_each_continent_share_its_users():
    europe, america = [*EUROPE, "eu-west-1"], [*AMERICA, "us-west-1"]
    assert users(vary={"sites": [europe, america], "replicas": [3, 4]}) == [europe, europe, america, america]


def test_a_varied_share_divides_the_same_users():
    found = setups(vary={"replicas": [3, 5], "share.Tokyo": [20, 60]})
    assert {setup.client_sites for setup in found} == {DEFAULT_SITES}
    assert [setup.shares for setup in found] == [(20,) * 5, (10, 10, 10, 60, 10)] * 2


@pytest.mark.parametrize(
    ("load", "counts"), [({}, [3, 5]), ({"kind": "throughput"}, [3, 5]), ({"clients": 10}, [5, 5])]
)
def test_in_one_region_only_a_closed_loop_needs_the_same_sites(load, counts, tmp_path):
    """Its load is a number of clients per site."""
    vary = {"replicas": [3, 5]}
    assert users(vary=vary, sites="Virginia:3", **load) == [ZONES[:count] for count in counts]
    machines = table(tmp_path / "lan.csv", ["ash", "elm", "fir", "oak", "yew"], 0.4)
    assert [*map(len, users(vary=vary, topology=machines, **load))] == counts


def test_tables_share_the_users_that_all_of_them_know(tmp_path):
    today = table(tmp_path / "today.csv", ["ash", "elm", "fir"], 40)
    planned = table(tmp_path / "planned.csv", ["ash", "elm", "fir", "oak"], 40)
    assert users(vary={"topology": [today, planned]}) == [["ash", "elm", "fir"]] * 2

    other = table(tmp_path / "other.csv", ["ant", "bee", "fly", "gnat"], 40)
    found = users(vary={"topology": [planned, other], "replicas": [3, 4]})
    assert found == [["ash", "elm", "fir", "oak"]] * 2 + [["ant", "bee", "fly", "gnat"]] * 2


def test_a_longer_timeout_does_not_dilute_its_own_fault():
    """A run has room for eight elections, so 3 s more per election make it 24 s longer."""
    found = setups(vary={"election_timeout_ms": "300,600;4000,5000"}, faults="crash:leader@5")
    assert [setup.scenario.duration for setup in found] == [16 + 24] * 2


def test_a_row_without_a_fault_has_the_warm_up_of_the_others():
    found = setups(vary={"fault": "none;crash:Tokyo@5"}, leader="none")
    assert [setup.scenario.warmup for setup in found] == [1, 1]


def test_one_group_gets_the_keys_of_several():
    found = setups(vary={"groups": [1, 3]}, protocols=["raft+groups"], clients=2)
    assert [setup.workload.rotated_keys for setup in found] == [4096] * 2


@pytest.mark.parametrize(("given", "since"), [({}, "crash"), ({"since": "last-heartbeat"}, "last-heartbeat")])
def test_elections_are_timed_from_the_same_event(given, since):
    study = planned(kind="elections", vary={"logs": ["equal", "staggered"]}, **given)
    assert [run.subject.identity["since"] for run in study.runs.values()] == [since] * 2


def test_a_saved_study_is_repeated_as_it_ran(tmp_path):
    """Its rows may have had rates and users of their own. An override chooses anew."""
    given = {
        "kind": "study",
        "protocols": ["raft"],
        "points": [{"replicas": 3, "size": 16}, {"replicas": 5, "size": 262_144}],
    }
    own = [{"workload": {"rate": rate}} for rate in (400, 6)]
    file = tmp_path / "scenario.toml"
    file.write_text(file_text(given, given | {"combinations": own}))
    assert [(each.workload.rate, len(each.client_sites)) for each in setups(file)] == [(400, 3), (6, 5)]
    assert [(each.workload.rate, len(each.client_sites)) for each in setups(file, runs=2)] == [(6, 5)] * 2

    file.write_text(planned(file, runs=2).saved_text())
    assert [(each.workload.rate, len(each.client_sites)) for each in setups(file)] == [(6, 5)] * 2


def run(out, vary, **given):
    return run_experiment("study", None, SHORT | given | {"vary": vary, "out": out})


def stored(out):
    return {file.name for file in (out / "runs").glob("*.msgpack")}


def shared(out):
    return json.loads((out / "manifest.json").read_bytes())["setup"]


@pytest.mark.slow
@pytest.mark.xslow
def test_an_enlarged_study_keeps_its_rate_or_is_refused(tmp_path):
    run(tmp_path, {"size": "64KB"})
    assert run(tmp_path, {"size": "16,64KB"}).runs == len(stored(tmp_path)) == 2
    assert shared(tmp_path)["workload"]["rate"] == 25

    with pytest.raises(ConfigError, match=r"--rate 25\b.*--rate 6\b"):
        run(tmp_path, {"size": "16,64KB,256KB"})
    assert run(tmp_path, {"size": "16,64KB,256KB"}, rate=25).runs == len(stored(tmp_path)) == 3


@pytest.mark.slow
def test_an_enlarged_study_keeps_its_users(tmp_path):
    for sizes in ([3], [3, 4], [3, 4], [3, 4, 5]):
        assert run(tmp_path, {"replicas": sizes}, rate=20).runs == len(stored(tmp_path)) == len(sizes)
        assert shared(tmp_path)["client_sites"] == FIVE[:3]
    assert tomllib.loads((tmp_path / "scenario.toml").read_text())["resolved"]["client_sites"] == FIVE[:3]
    assert run_experiment("study", tmp_path / "scenario.toml", {"out": tmp_path}).reused


@pytest.mark.slow
def test_users_that_were_given_are_not_kept_unasked(tmp_path):
    run(tmp_path, {"replicas": [3]}, rate=20, client_sites="Dublin")
    with pytest.raises(ConfigError, match="other settings"):
        run(tmp_path, {"replicas": [3, 4]}, rate=20)


@pytest.mark.slow
def test_each_shard_has_the_conditions_of_the_whole_study(tmp_path):
    vary = {"replicas": [3, 5], "size": "16,256KB"}
    for shard in ("1/2", "2/2"):
        run(tmp_path, vary, shard=shard)
    assert run(tmp_path, vary).reused
    assert (shared(tmp_path)["workload"]["rate"], shared(tmp_path)["client_sites"]) == (6, FIVE)


@pytest.mark.slow
@pytest.mark.xslow
def test_larger_values_make_epaxos_no_faster(tmp_path):
    result = consensus_bench.study({"size": "16,256KB"}, protocols="epaxos", conflict=25, runs=1, jobs=1, out=tmp_path)
    small, large = result.scores["execute_mean_ms"]
    assert small < large < 1.15 * small


@pytest.mark.slow
@pytest.mark.xslow
def test_five_replicas_bring_epaxos_closer_to_the_same_users(tmp_path):
    result = consensus_bench.study({"replicas": [3, 5]}, protocols="epaxos", duration=5, runs=1, jobs=1, out=tmp_path)
    three, five = result.scores["execute_mean_ms"]
    assert 0.9 * three < five < three
