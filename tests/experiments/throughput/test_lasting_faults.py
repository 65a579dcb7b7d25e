"""The maximum throughput in the steady state under a fault."""

import msgspec
import pytest
from msgspec.structs import replace
from searching import NEARBY, SLOW_CPU, planned, searched

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.shared_setup import SharedSetup
from consensus_bench.experiments.throughput.lasting_faults import SteadyState
from consensus_bench.experiments.throughput.prober import Prober
from consensus_bench.experiments.throughput.tables import cause
from consensus_bench.folder.study import own_manifests
from consensus_bench.folder.throughput import CAUSE
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.lab.manifest import manifest_settings
from consensus_bench.measure.execution import measure
from consensus_bench.report.common.setup.cluster_lines import cluster_lines
from consensus_bench.scenario.resolve import Setup, prepare
from consensus_bench.scenario.run_list import plan_run
from consensus_bench.scenario.scenario import make_scenario

QUIET = {"*": {"heartbeat_ms": 1000, "retry_ms": 2000, "election_timeout_ms": [3000, 6000]}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "ops", "successors", "unserved"),
    [
        ("pause:us-west-2@0", 43, [None], None),  # the other follower also relays two thirds of the writes
        ("crash-leader@0", 50, NEARBY[1:], None),
        ("partition:us-west-2@0", 50, [None], "us-west-2"),
    ],
)
def test_the_maximum_is_that_of_the_remaining_replicas(
    fault: str, ops: float, successors: list[str], unserved: str
) -> None:
    found = searched(planned(faults=[fault], options=QUIET), rates=(20.0,))
    assert (found.capacity.resource, found.capacity.ops) == ("CPU", pytest.approx(ops, rel=0.1))
    columns = dict(zip(CAUSE, cause(found), strict=True))
    assert columns["successor"] in successors
    assert columns["unserved_sites"] == unserved
    assert found.only_stopped_replicas_lag == any(lag.grows for lag in found.capacity.probe.numbers.lags)

    [level] = (outcome.numbers for run, outcome in found.finished if run.purpose == "load")
    assert len(level.faults) == 1
    assert level.throughput_ops == pytest.approx(20, rel=0.4)
    assert level.execute.p50_ms < 300


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
@pytest.mark.parametrize("fault", ["crash", "pause", "partition"])
def test_a_leader_has_given_up_on_a_lost_follower(protocol: str, fault: str) -> None:
    """Each write costs a proposal and a response, but no copy for the lost follower."""
    profile = {"base": "zero", "send_us": 10_000}
    faults = [f"{fault}:us-west-2@0"]
    found = searched(
        planned(protocols=[protocol], profile=profile, client_sites=NEARBY[:1], faults=faults, options=QUIET)
    )
    assert found.capacity.ops == pytest.approx(50, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "send_us", "messages"),
    [("multi-paxos", 50_000, 2), ("epaxos", 10_000, 3), ("atlas", 10_000, 3), ("mencius", 10_000, 3)],
)
def test_so_have_a_slow_leader_and_replicas_without_one(protocol: str, send_us: int, messages: int) -> None:
    """Without a leader, a write costs a decision too. Heartbeats take up to a fifth of a slow CPU."""
    cluster = {"profile": {"base": "zero", "send_us": send_us}, "client_sites": NEARBY[:1]}
    found = searched(planned(protocols=[protocol], faults=["crash:us-west-2@0"], options=QUIET, **cluster))
    assert 0.8 < found.capacity.ops * messages * send_us / 1e6 < 1


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "successor", "messages"), [(1, 0, 7 / 3), (4, 1, 8 / 3)])
def test_the_machine_that_takes_over_a_group_is_the_successor(seed: int, successor: int, messages: float) -> None:
    """The clients' machine sends two messages for a write to a group that it leads, and otherwise three."""
    cluster = {"profile": {"base": "zero", "send_us": 10_000}, "client_sites": NEARBY[:1], "seeds": [seed]}
    options = {"*": QUIET["*"] | {"groups": 3}}
    found = searched(
        planned(protocols=["multi-paxos+groups"], faults=["pause:us-west-2@0"], options=options, **cluster)
    )
    assert found.successor == successor
    assert 0.88 < found.capacity.ops * messages / 100 < 1


@pytest.mark.slow
def test_groups_that_keep_their_leaders_have_no_successor() -> None:
    options = {"*": QUIET["*"] | {"groups": 3, "leaders": "one-site"}}
    assert searched(planned(protocols=["raft+groups"], faults=["pause:us-west-2@0"], options=options)).successor is None


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("at", [0, 0.5, 0.9, 1.4])
def test_the_maximum_under_a_repeating_fault_is_that_of_whole_periods(at: float) -> None:
    """Half of the requests arrive during the fault, and cost the leader 2 ms instead of 1."""
    cluster = {"client_sites": NEARBY[:1], "profile": {"base": "zero", "request_us": 1000}, "options": QUIET}
    found = searched(planned(faults=[f"slow-cpu:leader@{at}+0.95,factor=2,every=1.9"], **cluster))
    assert found.capacity.ops == pytest.approx(1000 / 1.5, rel=0.05)


def test_a_period_as_long_as_the_probes_is_refused() -> None:
    with pytest.raises(ConfigError, match="--duration"):
        planned(faults=["flapping:us-west-2@0,period=60s"])


@pytest.mark.slow
def test_no_load_is_probed_without_a_majority() -> None:
    found = searched(planned(faults=["crash:followers@0"], options=QUIET))
    assert (found.capacity.ops, found.probes, found.survey.numbers.service.unserved) == (0, [], (0, 1, 2))


@pytest.mark.slow
def test_a_slow_replica_that_nobody_needs_only_falls_behind() -> None:
    search = planned(faults=["slow-cpu:us-west-2@0"], client_sites=NEARBY[:1], options=QUIET)
    found = searched(search)
    # The slow replica acknowledges 10 writes/s, which takes a tenth of the leader's CPU.
    assert (found.capacity.replica, found.capacity.ops) == (0, pytest.approx(45, rel=0.1))
    assert found.keep_up_ops == pytest.approx(10, rel=0.3)
    assert not found.only_stopped_replicas_lag


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
def test_a_far_replica_that_passes_its_requests_on_is_limited_by_its_own_link(protocol: str) -> None:
    """It sends a third of the values. Those that it is sent may wait, because its clients do not need them."""
    cluster = {"sites": ["us-east-1:3"], "leader": "us-east-1a", "profile": {"tcp_window_kb": 3370}}
    faults = ["slow-link:us-east-1c@0,delay=100ms"]
    found = searched(planned(protocols=[protocol], faults=faults, workload={"size": 100_000}, **cluster))
    assert found.capacity.ops == pytest.approx(3 * 3370 * 1024 / 0.201 / 100_000, rel=0.05)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_far_replica_that_serves_quorum_reads_must_keep_up_although_it_has_a_delegate() -> None:
    """Its reads of the hot key wait for the latest write. One link brings it two thirds of the values."""
    cluster = {"sites": ["us-east-1:3"], "leader": "us-east-1a", "profile": {"tcp_window_kb": 3370}}
    load = {"workload": {"size": 100_000, "reads": 0.2}, "options": {"epaxos": {"reads": "quorum"}}}
    found = searched(planned(protocols=["epaxos"], faults=["slow-link:us-east-1c@0,delay=100ms"], **cluster, **load))
    assert 0.8 * found.capacity.ops == pytest.approx(1.5 * 3370 * 1024 / 0.201 / 100_000, rel=0.1)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_backlog_that_only_fills_the_batches_is_no_saturation() -> None:
    search = planned(
        protocols=["raft-etcd"],
        sites=["Virginia:5"],
        leader="best",
        faults=["crash-leader@0"],
        workload={"size": 1024},
        profile={"receive_us": 1250, "send_us": 50, "execute_us": 700},
    )
    assert searched(search).capacity.ops == pytest.approx(720, rel=0.1)  # a run of 29 s sustains that


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("faults", "served_ops"), [([], 1808), (["crash-leader@0"], 1676)])
def test_slowly_filling_batches_reach_what_a_long_overloaded_run_serves(faults: list[str], served_ops: float) -> None:
    """After the crash, London executes every write and receives two thirds of the requests, which allows at most
    1 / (434 + 2/3 * 230 us) = 1,703/s. The expected value is from 30 s at 1,750/s. Without the crash, a third
    of the requests allows 1,975/s, and the value is from 25 s at 1,986/s."""
    search = planned(
        protocols=["raft-etcd"],
        sites=["Frankfurt", "London", "Paris"],
        leader="best",
        faults=faults,
        workload={"size": 512},
        profile={"execute_us": 434, "request_us": 217},
    )
    found = searched(search).capacity
    assert (found.resource, found.ops) == ("CPU", pytest.approx(served_ops, rel=0.05))


@pytest.mark.slow
@pytest.mark.parametrize("duration", [2, 5])
def test_a_temporary_fault_does_not_change_the_maximum(duration: float) -> None:
    paused = searched(planned(faults=["pause:leader@1+0.3"], duration=duration, options=QUIET))
    assert paused.capacity.ops == pytest.approx(100 / 3, rel=0.05)


@pytest.mark.slow
def test_a_slow_cpu_that_nobody_needs_is_no_limit_if_the_profile_sets_it() -> None:
    """The maximum is that under the fault ``slow-cpu``, which makes the replica ten times slower too."""
    profile = SLOW_CPU | {"sites": {NEARBY[2]: {"receive_us": 100_000}}}
    found = searched(planned(profile=profile, client_sites=NEARBY[:1], options=QUIET)).capacity
    assert (found.replica, found.ops) == (0, pytest.approx(45, rel=0.1))


@pytest.mark.parametrize("fits_usage", [False, True])
def test_only_a_slow_cpu_without_clients_is_discounted(fits_usage: bool) -> None:
    def utilization(client_sites: list[str]) -> float:
        profile = {"base": "zero", "execute_us": 1000, "sites": {NEARBY[2]: {"execute_us": 4000}}}
        search = planned(profile=profile, client_sites=client_sites)
        settings = replace(search.settings(100, paced=True), duration_s=1.5)
        return Prober(search, measure).probe_with(settings, fits_usage=fits_usage).utilization

    assert [utilization(NEARBY[:1]), utilization(NEARBY[2:])] == pytest.approx([0.1, 0.4], rel=0.1)


def test_a_slow_cpu_that_serves_local_reads_is_needed() -> None:
    profile = {"base": "zero", "execute_us": 1000, "sites": {NEARBY[2]: {"execute_us": 4000}}}
    options = {"*": {"reads": "local"}}
    search = planned(profile=profile, client_sites=NEARBY[2:], route="leader", options=options, workload={"reads": 0.5})
    settings = replace(search.settings(100, paced=True), duration_s=1.5)
    probe = Prober(search, measure).probe_with(settings)
    assert probe.utilization == probe.numbers.usage[2].cpu > probe.numbers.usage[0].cpu


@pytest.mark.parametrize(
    ("batch_size", "rate", "warmup_s", "measured_s"),
    [(100, 2000, 5, 5), (10_000, 2000, 5, 5), (100, 10, 16, 16), (100, 20_000, 0.5, 1.5), (1, 10, 0.5, 1.5)],
)
def test_only_runs_of_few_batches_are_lengthened(batch_size, rate, warmup_s, measured_s):
    search = planned(options={"*": {"batch_size": batch_size}})
    settled = search.with_settled_batches(replace(search.settings(rate), warmup_s=0.5, duration_s=2))
    assert (settled.warmup_s, settled.duration_s) == (warmup_s, warmup_s + measured_s)


@pytest.mark.parametrize(("when", "lasts"), [("1", True), ("0+2", True), ("1+0.5", False), ("0+0.1,every=1", True)])
def test_a_fault_lasts_unless_it_ends_before_the_probe(when: str, lasts: bool) -> None:
    assert planned(faults=[f"pause:follower@{when}"]).has_lasting_fault == lasts


def test_only_the_lasting_faults_are_simulated_and_they_cover_the_later_measurement() -> None:
    state = SteadyState(planned(faults=["crash:us-west-2@0+2", "pause:leader@1+0.1"]))
    settings = state.settled(state.survey_run()).settings
    [crash] = settings.faults
    assert crash.kind == "crash" and crash.time_ns("duration") / 1e9 > settings.duration_s


def test_a_condition_and_no_warning_names_the_faults_that_the_search_omits() -> None:
    def recorded(setup: Setup) -> Manifest:
        return Manifest.of(msgspec.to_builtins(manifest_settings(setup)))

    lasting, temporary = "crash:us-west-2@0+2", "pause:leader@1+100ms"
    manifest = recorded(planned(faults=[lasting, temporary]).setup)
    [note] = [line for line in cluster_lines(manifest) if temporary in line]
    assert (manifest.omitted_faults, manifest.warnings, note.kind) == ([temporary], [], "condition")
    assert not recorded(planned(faults=[lasting]).setup).omitted_faults
    assert not recorded(prepare(make_scenario({"faults": [temporary]}))).omitted_faults


def test_a_study_keeps_the_omitted_faults_of_each_combination() -> None:
    shared = SharedSetup()
    for seconds in (0.1, 0.2, 2):
        shared.add(planned(faults=[f"pause:leader@1+{seconds}"], duration=2).setup)
    stored = shared.as_data([{"seconds": seconds} for seconds in (0.1, 0.2, 2)])
    omitted = [own.omitted_faults for _, own in own_manifests(stored, "throughput")]
    assert omitted == [["pause:leader@1+100ms"], ["pause:leader@1+200ms"], []]


def test_sweeps_start_with_the_leader_of_the_probes() -> None:
    search = planned(leader="none")
    assert plan_run(search.setup, "main", search.entry, 1, None).settings.first_leader is None
    assert plan_run(search.setup, "load", search.entry, 1, 10).settings.first_leader == 1
    assert search.settings(10).first_leader == 1
