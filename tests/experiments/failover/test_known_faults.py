"""Commands of ``failover`` with known times for seed 1, and with the verdicts that they may give (model-labelled)."""

import shlex
from pathlib import Path

import pandas as pd
import pytest
from click.testing import CliRunner

import consensus_bench
from consensus_bench.cli import group

KNOWN = pd.read_csv(Path(__file__).with_name("known_faults.csv"))
WITHHELD = {
    "closed1": "uncertain",  # four runs are too few
    "flap": "not ranked",  # the fault never ends, so EPaxos' shorter downtime is only a lower bound
}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("name", KNOWN["name"].unique())
def test_a_known_fault_has_its_times_and_its_verdict(name, tmp_path):
    known = KNOWN[KNOWN["name"] == name]
    flags = [*shlex.split(known["flags"].iloc[0]), "--jobs", "1", "--no-report", "--quiet", "--out", str(tmp_path)]
    assert CliRunner().invoke(group, ["failover", *flags], catch_exceptions=False).exit_code == 0

    rows = pd.read_csv(tmp_path / "failover.csv").query("seed == 1")
    for expected in known.itertuples():
        own = rows[rows["protocol"] == expected.protocol].set_index("site")
        whole, sites = own.loc["ALL"], own.drop("ALL")
        times_ms = [sites["downtime_ms"].max(), whole["average_downtime_ms"], max(whole["latency_rise_ms"], 0)]
        expected_ms = [expected.downtime_ms, expected.average_downtime_ms, expected.latency_rise_ms]
        assert times_ms == pytest.approx(expected_ms, rel=0.02, abs=1, nan_ok=True)
        assert sites["outages"].max() == pytest.approx(expected.outages, nan_ok=True)
        assert whole["end_state"] == expected.end_state

    if isinstance(verdicts := known["verdicts"].iloc[0], str):
        [found] = consensus_bench.load(tmp_path).winners
        verdict = ", ".join(found["winners"]) if found["kind"] == "win" else found["kind"]
        allowed = verdicts.split(" or ")
        assert verdict in (*allowed, WITHHELD.get(name)) or (verdict == "uncertain" and "tie" in allowed)
