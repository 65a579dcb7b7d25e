"""``failover`` advises only what can help."""

import pytest

import consensus_bench
from consensus_bench.report.failover.sections import next_command


@pytest.mark.slow
@pytest.mark.xslow
def test_no_longer_trial_is_advised_if_a_replica_never_catches_up(tmp_path):
    cluster = {"sites": "Virginia,Ohio,Oregon,Montreal,California", "client_sites": "Virginia", "protocols": "epaxos"}
    fault = "crash:Oregon,California@2+1,disk=lose"
    result = consensus_bench.failover(**cluster, fault=fault, rate=20, runs=1, out=tmp_path)
    assert result.scores.loc[:, "catch_up_p50_ms"].tolist() == [float("inf")]
    assert [note for note in result.notes if "--duration" in note] == []


@pytest.mark.slow
@pytest.mark.parametrize(("profile", "command"), [("m5-large", "view"), ("zero", "report")])
def test_a_trial_is_offered_for_viewing_only_if_its_fault_had_an_effect(profile, command, tmp_path):
    cluster = {"sites": "Virginia,Ohio,Oregon", "protocols": "raft", "profile": profile}
    fault = "slow-fsync:leader@2+1,factor=50"
    consensus_bench.failover(**cluster, fault=fault, rate=20, runs=1, at=2, duration=5, out=tmp_path)
    assert next_command(tmp_path).split()[0] == command
