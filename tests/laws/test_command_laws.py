"""Each law over commands can fail, and a few commands that cross features obey them all."""

import json
import math
import os
import subprocess
import sys

import msgspec
import pytest
from example_topics import MEAN, near, row, topic

from consensus_bench.report.ranking import Verdict, verdict
from tools.combinations import forked, headline_law, laws
from tools.combinations.alarms import Alarm, chosen_laws, recurs, shrunk
from tools.combinations.command import Command
from tools.combinations.forked import Outcome
from tools.combinations.runs import Facts, Run, Runner
from tools.results.pages import ROOT

CRASH = "failover --restart-after 1"
FINE = Outcome(0, "", "", 0.0)


class Staged:
    """Stands in for the simulator. ``stage`` gives the keywords of ``_write`` for a command."""

    def __init__(self, folder, stage, later=FINE):
        self._folder = folder
        self._stage = stage
        self._later = later
        self._runs = {}

    def run(self, command, cap_s=0):
        if command not in self._runs:
            self._runs[command] = self._write(command, **self._stage(command))
        return self._runs[command]

    def call(self, *_):
        return self._later

    def _write(self, command, status=0, out="", err="", struck=(), facts=None, **scores):
        folder = self._folder / str(len(self._runs))
        folder.mkdir()
        results = (f"failover,raft,ALL,{name},{value}" for name, value in scores.items())
        faults = (f"{protocol},1,crash,crash,{sites},3000" for protocol, sites in enumerate(struck))
        (folder / "results.csv").write_text("\n".join(["condition,protocol,site,measure,value", *results]))
        (folder / "faults.csv").write_text("\n".join(["protocol,seed,fault,kind,target,start_ms", *faults]))
        (folder / "manifest.json").write_text(json.dumps({"sites": [*"abc"], "scenario": {"duration": 10}}))
        (folder / "facts.json").write_bytes(msgspec.json.encode(facts or Facts()))
        return Run(command, folder, Outcome(status, out, err, 0.0))


def law_of(function):
    return next(law for law in laws.LAWS if law.alarms is function)


def count(function, line, runner):
    return len(law_of(function).breaches(runner.run(Command.parse(line)), runner))


@pytest.mark.parametrize(
    ("law", "line", "result", "alarms"),
    [
        (laws.safe, CRASH, {"out": "The mean is 12 ms."}, 0),
        (laws.safe, CRASH, {"out": "The mean is nan ms."}, 1),
        (laws.safe, CRASH, {"status": 1, "err": "limit exceeded: downtime_ms"}, 0),
        (laws.safe, CRASH, {"status": 1, "err": "violated: agreement: raft"}, 1),
        (laws.safe, CRASH, {"status": 4, "err": "Traceback"}, 1),
        (laws.safe, CRASH, {"status": forked.CAPPED}, 1),
        (laws.safe, CRASH, {"status": 2, "err": "error: learners: too few voters remain"}, 0),
        (laws.safe, CRASH, {"status": 2, "err": "error: lease_ms must be below the election timeout"}, 1),
        (laws.heals, CRASH, {"downtime_p50_ms": 1500}, 0),
        (laws.heals, CRASH, {"downtime_p50_ms": math.inf}, 1),
        (laws.heals, "failover", {"downtime_p50_ms": math.inf, "struck": ["a"]}, 1),
        (laws.heals, "failover", {"downtime_p50_ms": math.inf, "struck": ['"a,b"']}, 0),
        (laws.heals, CRASH, {"mean_ms": math.inf, "downtime_p50_ms": math.inf, "out": "Some ran out of retries."}, 1),
        (laws.fair, CRASH, {"struck": ["a", "a"]}, 0),
        (laws.fair, CRASH, {"struck": ["a", '"a,b"']}, 1),
        (laws.outages, CRASH, {"facts": Facts(broken_outages=["raft: a: the total"])}, 1),
        (laws.headline, CRASH, {"facts": Facts(contradictions=["a win rests on ties: latency"])}, 1),
    ],
)
def test_a_law_on_one_run(law, line, result, alarms, tmp_path):
    assert count(law, line, Staged(tmp_path, lambda _: result)) == alarms


ADVICE = {"out": "Raft cannot serve 900 ops/s; try --rate 360."}


@pytest.mark.parametrize(
    ("law", "line", "first", "second", "alarms"),
    [
        (laws.length, CRASH, {"latency_rise_ms": 36}, {"latency_rise_ms": 34}, 0),
        (laws.length, CRASH, {"latency_rise_ms": 36}, {"latency_rise_ms": 13}, 1),
        (laws.length, CRASH, {"downtime_p50_ms": 900}, {"downtime_p50_ms": math.inf}, 1),
        (laws.length, CRASH, {"facts": Facts(winners=[["raft"]])}, {"facts": Facts(winners=[[]])}, 1),
        (laws.fewer_retries, f"{CRASH} --retries 2", {"failed": 10}, {"failed": 30}, 0),
        (laws.fewer_retries, f"{CRASH} --retries 2", {"failed": 30}, {"failed": 10}, 1),
        (laws.fewer_retries, f"{CRASH} --retries 0", {}, {"downtime_p50_ms": 1800}, 1),
        (laws.fewer_retries, f"{CRASH} --retries 0", {}, {"downtime_p50_ms": 1800, "out": "an overload"}, 0),
        (laws.more_written_keys, f"{CRASH} --written-keys 1", {"fast_share": 0.9}, {"fast_share": 0.6}, 0),
        (laws.more_written_keys, f"{CRASH} --written-keys 1", {"fast_share": 0.6}, {"fast_share": 0.9}, 1),
        (laws.remedy, CRASH, ADVICE, {}, 0),
        (laws.remedy, CRASH, ADVICE, {"out": "Raft cannot serve 360 ops/s; try --rate 140."}, 1),
        (laws.remedy, CRASH, ADVICE, {"status": 2, "err": "error: no"}, 1),
        (laws.remedy, CRASH, {"status": 2, "err": "use --state-size 0"}, {"status": 1, "err": "violated: order"}, 1),
    ],
)
def test_a_law_on_two_runs(law, line, first, second, alarms, tmp_path):
    assert count(law, line, Staged(tmp_path, lambda command: first if str(command) == line else second)) == alarms


@pytest.mark.parametrize("law", [laws.rerun, laws.remedy, laws.safe_report])
@pytest.mark.parametrize(("later", "alarms"), [(FINE, 0), (Outcome(2, "", "error: it differs", 0.0), 1)])
def test_a_law_on_what_the_user_does_next(law, later, alarms, tmp_path):
    runner = Staged(tmp_path, lambda _: {"out": "Next:   consensus-bench compare plan.toml"}, later)
    assert count(law, CRASH, runner) == alarms


@pytest.mark.parametrize(
    ("kind", "winners", "alarms"), [("win", ("a",), 0), ("win", ("b",), 1), ("uncertain", (), 1), ("trade-off", (), 2)]
)
def test_a_verdict_must_agree_with_its_rows(kind, winners, alarms, monkeypatch):
    rows = [row(label, (MEAN,), a=[near(80, 0)], b=[near(160, 0)]) for label in ("own", "busy")]
    rows[1] = msgspec.structs.replace(rows[1], measures=(msgspec.structs.replace(MEAN, better=""),))
    whole = Verdict(kind, winners or ("a", "b"), {})
    monkeypatch.setattr(headline_law, "verdict", lambda rows: whole if len(rows) > 1 else verdict(rows))
    assert len([*headline_law.contradictions(topic(*rows, deciding=(0, 1)))]) == alarms


def test_a_command_gets_the_free_laws_and_as_many_others_as_asked(tmp_path):
    run = Staged(tmp_path, lambda _: {}).run(Command.parse(CRASH))
    assert [law.name for law in chosen_laws(run, 0)] == ["Safe", "Heals", "Fair", "Outages", "Headline"]
    assert [len(chosen_laws(run, costly)) for costly in (1, 9)] == [6, 8]


def endless_if(condition, folder):
    return Staged(folder, lambda command: {"downtime_p50_ms": math.inf if condition(command) else 1})


@pytest.mark.parametrize(("seeds", "counts"), [({""}, False), ({"", "300"}, True)])
def test_an_alarm_counts_only_if_another_seed_raises_it(seeds, counts, tmp_path):
    runner = endless_if(lambda command: command.value("--seed") in seeds, tmp_path)
    assert recurs(Alarm(law_of(laws.heals), Command.parse(CRASH), "downtime_p50_ms is infinite: "), runner) == counts


def test_a_fault_is_shrunk_to_the_flags_that_it_needs(tmp_path):
    def stage(command):
        if command.value("--written-keys") and not command.value("--keys-per-command"):
            return {"status": 2}
        return {"downtime_p50_ms": math.inf if command.value("--retries") else 1}

    command = Command.parse("failover --runs 1 --size 1KB --retries 0 --written-keys 1 --keys-per-command 4")
    alarm = Alarm(law_of(laws.heals), command, "downtime_p50_ms is infinite: ")
    assert str(shrunk(alarm, Staged(tmp_path, stage)).command) == "failover --runs 1 --retries 0"


def spin():
    while True:
        pass


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_run_ends_at_its_cap_and_is_not_repeated(tmp_path):
    assert Runner(tmp_path).call(tmp_path / "run", "spin", spin, cap_s=1).status == forked.CAPPED
    assert Runner(tmp_path).call(tmp_path / "run", "spin", print).status == forked.CAPPED


SMALL = "--protocols raft,epaxos --rate 15 --runs 1"
CROSSED = [
    f"failover {SMALL} --sites Virginia:2,Ohio:2,Oregon --learners Ohio --fault crash:minority --restart-after 1 "
    "--conflict 25 --retries 0 --client-timeout 500 --at 2 --duration 8",
    f"compare {SMALL} --sites Frankfurt,London,Paris --fault crash:follower@2+1,disk=lose --state-size 20MB "
    "--workload zipf --keys-per-command 4 --written-keys 1 --route any --duration 8 --no-sweeps",
]


@pytest.mark.slow
@pytest.mark.parametrize("costly", [0, pytest.param(len(laws.LAWS), marks=pytest.mark.xslow)])
def test_commands_that_cross_features_obey_the_laws(costly, tmp_path):
    given = [word for line in CROSSED for word in ("--command", line)]
    done = subprocess.run(
        [sys.executable, "-m", "tools.combinations", tmp_path, *given, "--costly", str(costly), "--no-shrinking"],
        cwd=ROOT,
        env=os.environ | {"CONSENSUS_BENCH_PURE": ""},  # use the compiled engine if it is built
        capture_output=True,
        encoding="utf-8",
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert all(f"{name} {len(CROSSED)}" in done.stdout for name in ("Safe", "Heals", "Fair", "Outages", "Headline"))
