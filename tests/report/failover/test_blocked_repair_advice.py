"""A longer trial is advised only if it can help."""

import pytest

import consensus_bench


@pytest.mark.slow
@pytest.mark.xslow
def test_no_longer_trial_is_advised_if_a_replica_never_catches_up(tmp_path):
    cluster = {"sites": "Virginia,Ohio,Oregon,Montreal,California", "client_sites": "Virginia", "protocols": "epaxos"}
    fault = "crash:Oregon,California@2+1,disk=lose"
    result = consensus_bench.failover(**cluster, fault=fault, rate=20, runs=1, out=tmp_path)
    assert result.scores.loc[:, "catch_up_p50_ms"].tolist() == [float("inf")]
    assert [note for note in result.notes if "--duration" in note] == []
