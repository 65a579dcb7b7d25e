"""Every command warns of the contradictory round trips that it uses, and of no others."""

from itertools import combinations
from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.api import planning
from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.inputs.notices import warn_once
from consensus_bench.scenario.contradictions import warn_of_contradictions
from consensus_bench.scenario.election_setup import prepare as prepare_elections
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

POSITIONS_MS = {"elm": 0, "fir": 2, "ash": 3, "oak": 154}


@pytest.fixture(autouse=True)
def _fresh(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    warn_once.cache_clear()


def table(forward=154, reverse=60, title="rtt_ms"):
    """Four sites on a line, with the given times from elm to oak and back."""
    times = {(a, b): abs(POSITIONS_MS[a] - POSITIONS_MS[b]) for a, b in combinations(POSITIONS_MS, 2)}
    times |= {(b, a): ms for (a, b), ms in times.items()} | {("elm", "oak"): forward, ("oak", "elm"): reverse}
    Path("rtt.csv").write_text(f"from,to,{title}\n" + "".join(f"{a},{b},{ms}\n" for (a, b), ms in times.items()))
    return "rtt.csv"


def plan(file):
    consensus_bench.plan({"elm": 2, "oak": 1}, topology=file, replicas=3, no_proof=True)


@pytest.mark.parametrize(
    "command",
    [
        plan,
        lambda file: prepare(make_scenario({"topology": file})),
        lambda file: prepare_failover({"topology": file, "sites": ["elm:3"], "client_sites": ["oak"]}),
        lambda file: prepare_elections(Elections.of(Elections.stored({"topology": file, "sites": "elm,fir,oak"}))),
    ],
    ids=["plan", "compare", "failover", "elections"],
)
def test_a_command_names_the_pair_and_both_values(command, caplog, monkeypatch):
    monkeypatch.setattr(planning, "_write_pages", lambda *_: None)
    command(table())
    [warning] = caplog.messages
    assert all(part in warning for part in ("elm", "oak", "154 ms", "60 ms", "consensus-bench topology"))


@pytest.mark.parametrize(
    ("times", "replicas", "clients", "warnings"),
    [
        ((154, 60), ["elm", "fir", "ash"], [], 0),
        ((154, 60), ["fir", "ash"], ["elm", "oak"], 0),
        ((154, 120), ["elm", "fir", "oak"], [], 0),
        ((154, 100, "one_way_ms"), ["elm", "oak"], [], 0),
        ((154, 100), ["elm", "oak"], [], 1),
        ((60, 60), ["elm", "oak"], [], 1),
        ((400, 400), ["elm"], ["oak"], 1),
        ((400, 400), ["fir", "ash", "oak"], [], 0),
        ((60, 60), ["elm", "fir", "ash"], [], 0),
        ((60, 60), ["elm", "fir", "oak"], [], 1),
    ],
)
def test_only_gross_contradictions_in_use_count(times, replicas, clients, warnings):
    assert len(warn_of_contradictions(load_topology(table(*times)), replicas, clients)) == warnings


def line_with_a_high_row(both_ways):
    """Five sites, 10 ms apart on a line. The row from a to b is 300 ms instead of 10."""
    times = {(a, b): 10 * abs(i - j) for i, a in enumerate("abcde") for j, b in enumerate("abcde") if a != b}
    times |= {("a", "b"): 300, ("b", "a"): 300 if both_ways else 10}
    Path("rtt.csv").write_text("from,to,rtt_ms\n" + "".join(f"{a}1,{b}1,{ms}\n" for (a, b), ms in times.items()))
    return "rtt.csv"


@pytest.mark.parametrize("both_ways", [False, True])
@pytest.mark.parametrize(("user", "warns"), [("a1", True), ("e1", False)])
def test_plan_warns_of_a_high_row_only_if_it_kept_a_candidate_out(both_ways, user, warns, monkeypatch):
    monkeypatch.setattr(planning, "_write_pages", lambda *_: None)
    file = line_with_a_high_row(both_ways)
    result = consensus_bench.plan([user], topology=file, replicas=3, protocols=["raft"], no_proof=True)
    assert not any("b1" in each.replicas for each in result.plan.rows)
    assert any("300 ms" in text and "b1" in text for text in result.to_dict().get("warnings", ())) == warns


SHORT = {"protocols": ["raft"], "seeds": 1, "jobs": 1, "duration": 1.5, "clients": 1}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    "command",
    [
        lambda **keys: consensus_bench.compare(**keys, **SHORT, no_sweeps=True).write_report(),
        lambda **keys: consensus_bench.study(**keys, **SHORT, vary={"size": [8]}).write_report(),
        lambda **keys: consensus_bench.elections(**keys, sites="elm,fir,oak", trials=5, jobs=1).write_report(),
        lambda **keys: consensus_bench.plan(["elm", "oak"], **keys, replicas=3, no_proof=True).folder / "plan.html",
    ],
    ids=["compare", "study", "elections", "plan"],
)
def test_the_report_repeats_the_warning(command):
    page = command(topology=table(), out="run").read_text()
    assert "is 154 ms, but 60 ms in reverse" in page.replace("\N{NO-BREAK SPACE}", " ")


def test_a_run_records_the_warning():
    assert len(prepare(make_scenario({"topology": table()})).topology.warnings) == 1


@pytest.mark.parametrize("name", topology_names())
def test_built_in_matrices_have_none(name):
    topology = load_topology(name)
    assert warn_of_contradictions(topology, topology.sites) == []
