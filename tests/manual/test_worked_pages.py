"""The worked pages show the stored results of their commands, which work. ``make readme`` runs these in full."""

import json
import os
import re
import shlex
import shutil
import tomllib
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_reports
from released import invoke

from consensus_bench.report.compare.reader import read_comparison
from tools.results import worked, worked_commands, worked_text
from tools.results.pages import ROOT
from tools.results.worked_capacity_runs import crash_in, maxima_in
from tools.results.worked_commands import COMMANDS, EXAMPLES, FOLDER, PAGES
from tools.results.worked_paxos_runs import trials_in
from tools.website.pages import render

in_full = pytest.mark.skipif("RUN_ALL" not in os.environ, reason="make readme runs it")


def text_of(page):
    return (ROOT / f"docs/guide/{page}.md").read_text(encoding="utf-8")


def commands(page):
    return [*map(shlex.split, re.findall(r"(?m)^ {4}consensus-bench (.*)", text_of(page).replace("\\\n", "")))]


def changed(arguments, **flags):
    """Replace the values of ``flags``, as a reader would."""
    arguments = [*arguments]
    for name, value in flags.items():
        arguments[arguments.index(f"--{name.replace('_', '-')}") + 1] = value
    return arguments


def planned(arguments):
    result = invoke(*arguments, "--no-proof", "--json")
    assert result.exit_code == 0
    return json.loads(result.stdout)


def settings_of(plan, system):
    return next(each for each in plan["settings"] if each["system"] == system)


@pytest.fixture
def _readers_folder(tmp_path, monkeypatch):
    worked_commands.prepare(tmp_path)
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.chdir(tmp_path)
    skip_reports(monkeypatch)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A copy of the stored results, from which the pages are filled."""
    copy = shutil.copytree(FOLDER, tmp_path / "worked")
    monkeypatch.setattr(worked_text, "FOLDER", copy)
    return copy


as_a_reader = pytest.mark.usefixtures("_readers_folder")


def test_the_pages_have_the_stored_results():
    for path, blocks in worked.blocks().items():
        found = re.findall(r"(?s)<!-- begin (\w+) -->\n\n(.*?)\n\n<!-- end", (ROOT / path).read_text(encoding="utf-8"))
        assert dict(found) == blocks, "run `make docs`"


@pytest.mark.parametrize("page", PAGES)
def test_the_stored_output_is_of_the_command_on_the_page(page):
    for position, name in enumerate(PAGES[page].values()):
        stored = shlex.split(worked_text.stored_output(name).partition("\n")[0])
        shown = commands(page)[position]
        assert stored == ["$", "consensus-bench", *shown, "--out", name], "run `make results NAME=worked`"


@pytest.mark.parametrize("page", PAGES)
def test_a_page_has_a_figure_and_at_most_two_commands(page):
    shown = render(ROOT / f"docs/guide/{page}.md")
    assert len(commands(page)) + text_of(page).count("    curl ") <= 2
    assert shown.xpath(".//img")


def test_a_decision_that_the_results_do_not_support_is_refused(folder):
    rows = json.loads((folder / "leaderless.json").read_bytes())
    rows["execute"]["verdict"] = "trade-off"
    (folder / "leaderless.json").write_text(json.dumps(rows))
    with pytest.raises(ValueError, match="EPaxos wins"):
        worked.blocks()


@pytest.mark.parametrize(
    ("row", "changes"),
    [
        (0, {"elections_per_day": 0.4}),
        (1, {"elections_per_day": 0}),
        (1, {"elections_per_day": 3}),
        (2, {"failing_s_per_month": 100}),
    ],
)
def test_a_timeout_is_not_advised_in_words_that_its_figures_contradict(row, changes, folder):
    values = json.loads((folder / "kubernetes-etcd.json").read_bytes())
    values["timeouts"][row] |= changes
    (folder / "kubernetes-etcd.json").write_text(json.dumps(values))
    with pytest.raises(ValueError, match="do not support"):
        worked.blocks()


@pytest.mark.parametrize(
    ("table", "rows", "column", "value", "claim"),
    [
        ("raft_or_paxos", "protocol == 'raft'", "before_ms", 120, "equal without faults"),
        ("raft_or_paxos", "protocol == 'raft'", "election_rounds", 1, "sometimes needs a second election"),
        ("raft_or_paxos", "protocol == 'tie-break-raft'", "election_rounds", 2, "with the tie-break"),
        ("raft_or_paxos", "protocol == 'textbook'", "other_sites_ms", 2000, "only ours"),
        ("raft_or_paxos", "case == 'caught-up'", "other_sites_ms", 8000, "a pause"),
        ("raft_or_paxos", "case == 'snapshots'", "other_sites_ms", 10_000, "each option"),
        ("raft_or_paxos", "case == 'no-resending'", "other_sites_ms", 30_000, "resent promises"),
        ("site_tails", "protocol == 'epaxos'", "p99_ms", 100, "at most sites"),
        ("several_keys", "protocol == 'raft' and keys_per_command == 8", "value", 200, "do not slow Raft"),
        ("several_keys", "protocol == 'epaxos' and zipf_constant == 0.7", "high", 200, "the lowest skew"),
        ("several_keys", "protocol == 'epaxos' and keys_per_command == 8", "high", 100, "for good"),
        ("read_keys", "protocol == 'epaxos'", "high", 100, "only read end the lead"),
        ("each_crash", "protocol == 'raft' and seed == 1", "other_sites_ms", 500, "does not stop Raft"),
        ("each_crash", "fault == 'crash:eu-west-1'", "other_sites_ms", 0, "any replica's crash"),
        ("uneven_load", "protocol == 'raft' and batch_size == 1", "max_throughput_ops", 30_000, "cross once"),
        ("uneven_load", "protocol == 'raft' and batch_size > 1", "max_throughput_ops", 30_000, "stay close"),
        ("uneven_load", "batch_size > 1", "max_throughput_ops", 30_000, "maxima fall"),
        ("etcd_maxima", "fault != 'none'", "max_throughput_ops", 2000, "below every maximum"),
        ("etcd_maxima", "case == 'large'", "max_throughput_ops", 3000, "large values"),
        ("etcd_maxima", "case == 'large'", "bottleneck_resource", "CPU", "TCP window"),
    ],
)
def test_a_claim_that_its_table_contradicts_is_refused(table, rows, column, value, claim, folder):
    values = pd.read_csv(folder / f"{table}.csv")
    values.loc[values.eval(rows), column] = value
    values.to_csv(folder / f"{table}.csv", index=False)
    with pytest.raises(ValueError, match=claim):
        worked.blocks()


@pytest.mark.parametrize(
    ("case", "state"), [("shown", "backlogged"), ("zones", "unsettled"), ("impatient", "recovered")]
)
def test_one_trial_with_another_end_refutes_the_advice_on_the_load(case, state, folder):
    crashes = json.loads((folder / "etcd-crash.json").read_bytes())
    crashes[case]["end_states"][0] = state
    (folder / "etcd-crash.json").write_text(json.dumps(crashes))
    with pytest.raises(ValueError, match="do not support"):
        worked.blocks()


def calibrated(measured_ops):
    """Return etcd.toml with the costs that its comments give for a measurement."""

    def cost(line):
        return f"{round(int(line['share']) / measured_ops - int(line['less']))}{line['comment']}"

    text = (EXAMPLES / "etcd.toml").read_text(encoding="utf-8")
    return re.sub(r"\d+(?P<comment> +# (?P<share>\d+)/T - (?P<less>\d+))", cost, text)


@pytest.mark.parametrize("measured_ops", [3000, 13_728])
def test_the_example_etcd_follows_the_manuals_calibration(measured_ops):
    [other_us] = re.findall(r"C = 1,000,000 / T - (\d+)", text_of("machines"))
    cost_us = 1e6 / measured_ops - int(other_us)
    costs = tomllib.loads(calibrated(measured_ops))["profile"]
    assert costs == {"execute_us": round(2 * cost_us / 3), "request_us": round(cost_us / 3)}
    assert (calibrated(measured_ops) == (EXAMPLES / "etcd.toml").read_text(encoding="utf-8")) == (measured_ops == 3000)


def test_the_committed_curve_has_every_rate_of_its_example():
    example = tomllib.loads((EXAMPLES / "hot-key.toml").read_text(encoding="utf-8"))
    rates = pd.read_csv(FOLDER / "hot_key.csv")["rate"]
    assert {*rates} == {point["rate"] for point in example["points"]}


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize(
    "flags",
    [{}, {"replicas": "5", "per_region": "5"}, {"users": "Ohio,Oregon", "candidates": "Ohio,Oregon,Virginia"}],
    ids=["as shown", "five members", "three regions"],
)
def test_the_synthetic_week_needs_twice_the_default(flags):
    [command] = commands("kubernetes-etcd")
    if "users" in flags:
        command = command[: command.index("--per-region")]
    etcd = settings_of(planned(changed(command, **flags)), "etcd")
    assert (etcd["heartbeat_ms"], etcd["election_timeout_ms"]) == (200, 2000)


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize(("system", "replicas", "after_ms"), [("Consul", 5, 47), ("Vault", 5, 32), ("Consul", 3, 54)])
def test_the_tie_breaker_keeps_a_majority_when_a_site_fails(system, replicas, after_ms):
    [command] = commands("two-data-centres")
    plan = planned(changed(command, system=system.lower(), replicas=str(replicas)))
    best = plan["plans"][0]
    assert (len(best["replicas"]), best["witnesses"]) == (replicas, ["cloud"])
    assert best["after_ms"] == pytest.approx(after_ms, abs=1)
    assert settings_of(plan, system)["election_timeout_ms"] == 1000


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
@pytest.mark.parametrize(("conflict", "faster"), [("2", "epaxos"), ("25", "raft")])
def test_another_seed_gives_the_same_winner(conflict, faster):
    command = changed(commands("leaderless")[0], conflict=conflict)
    assert invoke(*command, *"--no-sweeps --seeds 31,32 --duration 5 --jobs 1 --out run".split()).exit_code == 0
    scores = read_comparison(Path("run")).scores
    assert scores["execute_mean_ms"].idxmin() == scores["execute_p99_ms"].idxmin() == faster


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
@pytest.mark.parametrize("example", ["map.toml", "hot-key.toml", "several-keys.toml", "read-keys.toml"])
def test_an_example_study_runs_at_one_of_its_points(example):
    assert f"(../examples/{example})" in text_of("leaderless")
    text = Path("docs/examples", example).read_text(encoding="utf-8")
    command = shlex.split(re.search(r"(?m)^# +consensus-bench (.*)", text)[1])
    assert command[:2] == ["study", f"docs/examples/{example}"]
    Path("one.toml").write_text(re.sub(r"(?m)^    \{ rate = (?!300,).*\n", "", text), encoding="utf-8")
    assert invoke("study", "one.toml", *command[2:], *"--sample 1 --runs 1 --jobs 1 --out run".split()).exit_code == 0
    assert {*pd.read_parquet("run/results")["protocol"]} == {"raft", "epaxos"}


def ran(name, changes):
    """Run a page's command with a reader's changes, and return the folder of its results."""
    assert invoke(*worked_commands.arguments(name, changes), *"--jobs 1 --out run".split()).exit_code == 0
    return Path("run")


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
def test_the_search_returns_another_measurement_if_clients_use_the_leader():
    Path("etcd.toml").write_text(calibrated(2000), encoding="utf-8")
    maxima = maxima_in(ran("etcd-maximum", "--vary sites=Frankfurt:3 --route leader"))
    assert maxima["fault"].tolist() == ["none", "crash-leader@0"]
    assert maxima["max_throughput_ops"].tolist() == pytest.approx([2000, 2000], rel=0.1)


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
@pytest.mark.parametrize(("rate", "state"), [(100, "recovered"), (230, "backlogged")])
def test_a_failover_ends_only_below_the_readers_maximum(rate, state):
    Path("etcd.toml").write_text(calibrated(200), encoding="utf-8")
    crash = crash_in(ran("etcd-crash", f"--sites Frankfurt,London,Paris --rate {rate} --runs 1"))
    assert crash["end_states"] == [state]


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
def test_only_plain_raft_splits_votes_at_other_sites():
    trials = trials_in(ran("split-votes", "--sites Frankfurt,Mumbai,Tokyo --election-timeout 1000,1050 --runs 4"))
    assert {*trials.query("election_rounds > 1")["protocol"]} == {"raft"}


@pytest.mark.slow
@pytest.mark.xslow
@as_a_reader
def test_raft_waits_for_a_stale_replica_with_another_seed():
    trials = trials_in(ran("stale-replica", "--rate 5 --size 1MB --runs 1 --seed 31")).set_index("protocol")
    assert trials.loc["raft", "other_sites_ms"] > 2 * trials.loc["multi-paxos", "other_sites_ms"]


@in_full
@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_the_command_prints_what_its_page_shows(name, tmp_path, monkeypatch):
    monkeypatch.delenv("CONSENSUS_BENCH_PURE")  # use the compiled engine if it is built
    printed = worked_commands.output_of(name, tmp_path)
    assert worked_text.excerpt(name, printed) == worked_text.excerpt(name, worked_text.stored_output(name))
