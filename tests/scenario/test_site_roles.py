"""The settings ``witnesses``, ``learners`` and ``preferred_leaders``: their names, errors and effect on a setup."""

import shlex

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.live import scenario as live
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.command_line import command_line, replay_command
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml

TWO_CENTRES = {"sites": "Virginia:2,Ohio:2,Oregon", "witnesses": "Oregon"}
FIVE = "Virginia,Ohio,Oregon,Frankfurt,Tokyo"
USERS_IN_FRANKFURT = {"sites": FIVE, "client_sites": "Frankfurt=5,Virginia"}


def setup_of(**data):
    return prepare(make_scenario(data))


def test_a_role_is_named_by_city_region_or_zone():
    setup = setup_of(sites="Virginia:2,Ohio:2,Oregon:2,Tokyo", witnesses="us-west-2", learners="Tokyo,us-east-2b")
    assert (setup.witnesses, setup.learners) == ((4, 5), (3, 6))
    assert setup.scenario.learners == ("us-east-2b", "ap-northeast-1")


def test_preferred_leaders_keep_their_order_and_the_first_one_starts():
    setup = setup_of(**TWO_CENTRES, preferred_leaders="us-east-2b,Virginia,Ohio")
    assert (setup.preferred_leaders, setup.first_leader) == ((3, 0, 1, 2), 3)


def test_a_region_that_is_named_as_leader_stands_for_its_full_voters():
    setup = setup_of(sites="Virginia:2,Ohio", witnesses="us-east-1a", preferred_leaders="Virginia", leader="Virginia")
    assert (setup.preferred_leaders, setup.first_leader) == ((1,), 1)


def test_only_protocols_that_have_a_role_get_its_option():
    options = {entry.label: entry.options for entry in setup_of(**TWO_CENTRES).entries}
    assert options == {"multi-paxos": {"witnesses": [4]}, "raft": {"witnesses": [4]}, "epaxos": {}}


@pytest.mark.parametrize("witness", [{"witnesses": "Oregon"}, {"options": {"raft": {"witnesses": [4]}}}])
def test_a_witness_has_no_clients_by_default_and_is_no_contact(witness):
    setup = setup_of(sites=TWO_CENTRES["sites"], **witness)
    assert setup.client_sites == setup.sites[:4]
    placed = setup_of(sites=TWO_CENTRES["sites"], client_sites="Oregon", **witness)
    assert placed.geography.contacts(0) == (2, 3, 0, 1)


@pytest.mark.parametrize(
    "roles",
    [
        {"learners": "Frankfurt,Tokyo"},
        {"set": ["first_members=3"]},
        {"set": ["learners=3,4"]},
        {"options": {"raft-etcd": {"learners": [3, 4]}}},
    ],
)
def test_the_best_leader_and_its_quorum_are_those_of_the_voters(roles):
    setup = setup_of(**USERS_IN_FRANKFURT, protocols="raft-etcd", **roles)
    assert setup_of(**USERS_IN_FRANKFURT).leader_site == "eu-central-1"
    assert setup.leader_site == "us-east-1"
    alone = setup_of(sites="Virginia,Ohio,Oregon", client_sites="Virginia", protocols="raft-etcd", leader="Virginia")
    assert bounds(setup)[1].bound_ms == bounds(alone)[0].bound_ms


def test_a_throughput_probe_without_a_first_leader_starts_with_a_full_voter():
    for roles, leader in (({"witnesses": "Frankfurt"}, 0), ({"preferred_leaders": "Tokyo"}, 4)):
        setup = setup_of(**USERS_IN_FRANKFURT, topology="aws-2025", leader="none", **roles)
        assert Search(setup, setup.entries[0], 1, "unbatched").settings(100).first_leader == leader


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ({"witnesses": "Oregn"}, "witnesses: 'Oregn' is not a replica's site; did you mean 'Oregon'"),
        ({"learners": "Dublin", "client_sites": "Dublin"}, "learners: 'Dublin' is not a replica's site: choose from"),
        ({"preferred_leaders": "Sydney"}, "preferred_leaders: 'Sydney' is not a replica's site: choose from"),
        ({"witnesses": ""}, "the list is empty"),
        ({"witnesses": "Tokyo", "learners": "Tokyo"}, "ap-northeast-1 cannot be both a witness and a learner"),
        ({"learners": "Oregon,Frankfurt,Tokyo"}, r"too few voters remain \(2\)"),
        ({"witnesses": "Ohio,Oregon", "learners": "Frankfurt,Tokyo"}, r"too few replicas can lead \(1\)"),
        ({"witnesses": "Tokyo", "leader": "Tokyo"}, "leader 'Tokyo' is a witness and cannot lead"),
        ({"learners": "Tokyo", "leader": "Tokyo"}, "leader 'Tokyo' is a learner and cannot lead"),
        ({"set": ["learners=3,4"], "leader": "Tokyo"}, "leader 'Tokyo' is a learner and cannot lead"),
        ({"set": ["first_members=3"], "leader": "Frankfurt"}, "leader 'Frankfurt' is a learner and cannot lead"),
        ({"witnesses": "Tokyo", "preferred_leaders": "Ohio,Tokyo"}, "'Tokyo' is a witness and cannot lead"),
        ({"learners": "Tokyo", "preferred_leaders": "Tokyo"}, "'Tokyo' is a learner and cannot lead"),
        ({"witnesses": "Tokyo", "faults": ["hand-over:leader@2,to=Tokyo"]}, "is a witness and cannot lead"),
        ({"learners": "Tokyo", "faults": ["hand-over:leader@2,to=Tokyo"]}, "is a learner and cannot lead"),
        ({"learners": "Tokyo", "set": ["raft.learners=2,3"]}, "'raft.learners' cannot be combined with the setting"),
        ({"set": ["witnesses=Tokyo"]}, "expected replica numbers"),
    ],
)
def test_bad_roles_are_rejected(data, message):
    with pytest.raises(ConfigError, match=message):
        setup_of(sites=FIVE, **data)


def test_failover_rejects_a_witness_as_the_target_of_clients_or_of_a_background_transfer():
    with pytest.raises(ConfigError, match="witnesses serve no clients"):
        prepare_failover(TWO_CENTRES | {"reroute": {"Ohio": "Oregon"}})
    with pytest.raises(ConfigError, match="is a witness and cannot lead"):
        prepare_failover(TWO_CENTRES | {"background": ["hand-over:leader@2,to=Oregon"]})


@pytest.mark.parametrize("clients", [{}, {"client_sites": FIVE}])
@pytest.mark.parametrize(
    "roles",
    [
        {"witnesses": "Oregon", "learners": "Tokyo", "preferred_leaders": "Ohio,Virginia"},
        {"options": {"raft": {"witnesses": [2]}}},
    ],
)
def test_the_saved_scenario_and_the_recorded_command_give_the_same_setup(roles, clients, tmp_path):
    setup = setup_of(sites=FIVE, **roles, **clients)
    (tmp_path / "compare.toml").write_text(scenario_toml(setup.scenario.identity()), encoding="utf-8")
    words = shlex.split(command_line(setup.scenario))[2:]
    flags = {flag[2:].replace("-", "_"): value for flag, value in zip(words[::2], words[1::2], strict=True)}
    flags |= {name: float(flags[name]) for name in ("duration", "warmup")}
    for again in (prepare(load_scenario(tmp_path / "compare.toml")), setup_of(**flags)):
        assert (again.scenario, again.entries, again.geography) == (setup.scenario, setup.entries, setup.geography)


def test_a_study_varies_a_role():
    study = prepare_study(
        {"sites": FIVE.split(","), "protocols": ["raft"], "seeds": 1, "vary": {"learners": "none;Oregon,Tokyo"}}
    )
    assert [run.subject.settings.learners for run in study.runs.values()] == [(), (2, 4)]


def test_sweeps_start_at_the_preferred_leader_and_so_does_their_replay():
    setup = setup_of(
        sites=FIVE, protocols="raft", seeds=1, leader="Ohio", preferred_leaders="Tokyo", conflict_levels="5"
    )
    main, sweep = with_sweeps(setup)
    assert (main.settings.first_leader, sweep.settings.first_leader) == (1, 4)
    assert "--leader " not in replay_command(setup.scenario, "raft", sweep)


@pytest.mark.parametrize("reads", ["local", "lease"])
def test_a_closed_loop_of_reads_that_take_no_time_is_rejected(reads):
    data = {"protocols": "raft", "profile": "zero", "read_percent": 100, "read_by": reads, "no_sweeps": True}
    data["set"] = ["workload.think_ms=0"]
    with pytest.raises(ConfigError, match="take no simulated time"):
        plan(setup_of(**data))
    for change in ({"local_rtt": 0.1}, {"rate": 10}, {"read_percent": 99}, {"client_sites": "Sydney"}):
        assert plan(setup_of(**data | change))


@pytest.mark.parametrize(
    "cluster",
    [
        {"protocols": "multi-paxos", "sites": FIVE, "set": ["phase1_quorum=5", "phase2_quorum=1"]},
        {"protocols": "multi-paxos", "sites": FIVE, "set": ["phase1_quorum=5", "phase2_quorum=1"], "leader": "none"},
        {"protocols": "raft", "set": ["first_members=1"], "read_percent": 50, "read_by": "index"},
        {"protocols": "raft", "sites": "Ohio:2,Oregon", "zone_rtt": 0},
        {"protocols": "epaxos", "sites": "Ohio:3", "zone_rtt": 0},
    ],
)
def test_a_closed_loop_of_writes_that_take_no_time_is_rejected(cluster):
    data = {"profile": "zero", "no_sweeps": True, **cluster}
    with pytest.raises(ConfigError, match="take no simulated time"):
        plan(setup_of(**data))
    delay = "zone_rtt" if "zone_rtt" in cluster else "local_rtt"
    for change in ({delay: 0.1}, {"rate": 10}, {"profile": "m5-large"}, {"client_sites": "Sydney"}):
        assert plan(setup_of(**data | change))


def test_empirical_jitter_in_one_region_runs_with_a_warning(caplog):
    setup = setup_of(sites="us-east-1:3", jitter="empirical")
    assert setup.geography.spread == ((None,) * 3,) * 3
    assert "links between zones" in caplog.text


def test_a_live_etcd_starts_at_the_preferred_leader_and_refuses_other_roles(monkeypatch):
    monkeypatch.setattr(live, "find_etcd", lambda path: None)
    data = {"sites": FIVE.split(","), "protocols": ["etcd"]}
    setup = live.prepare_live({}, data | {"preferred_leaders": ["Tokyo"]}).simulated
    assert (setup.first_leader, setup.preferred_leaders) == (4, ())
    for role in ("witnesses", "learners"):
        with pytest.raises(ConfigError, match=f"{role}: a live etcd cluster has only full voters"):
            live.prepare_live({}, data | {role: ["Tokyo"]})
