"""A folder holds one result, which is known by its settings and its input data."""

import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from blank_figures import skip_panels, skip_reports
from matplotlib.figure import Figure

import consensus_bench as cb
from consensus_bench.contract import ConfigError, ns
from consensus_bench.files.known_files import CHECKSUMS
from consensus_bench.files.output import writing
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.protocols.raft import Raft

pytestmark = pytest.mark.usefixtures("unedited_checkout")

EXAMPLES = Path(__file__).parents[2] / "docs/examples"
SAVEFIG = Figure.savefig
CLUSTER = {"topology": "rtt.csv", "sites": "a,b,c", "jobs": 1}
LED = CLUSTER | {"protocols": ["raft"], "client_sites": "a", "leader": "a", "profile": "zero", "jitter": "none"}
SHORT = LED | {"runs": 1, "clients": 1, "duration": 1, "warmup": 0.2}
TRIALS = LED | {"runs": 1, "clients": 1, "warmup": 0.2, "at": 0.5, "duration": 3}
COMMANDS = {
    "elections": lambda **more: cb.elections(**CLUSTER | {"runs": 3} | more),
    "compare": lambda **more: cb.compare(**SHORT | {"no_sweeps": True} | more),
    "failover": lambda **more: cb.failover(**TRIALS | more),
    "study": lambda **more: cb.study(**SHORT | {"vary": {"size": [16]}} | more),
    "plan": lambda **more: cb.plan(["a"], topology="rtt.csv", candidates="a,b,c", replicas=3, no_proof=True, **more),
}
DELAYED = """
from pathlib import Path
from consensus_bench.contract import ns
from consensus_bench.protocols.raft import Raft

def delay_ms():
    return int(Path("delay.txt").read_text())

class Delayed(Raft):
    __slots__ = ()
    name = "delayed"

    def on_request(self, ctx, command):
        ctx.set_timer(("held", command), ns(delay_ms()))

    def on_timer(self, ctx, name):
        super().on_request(ctx, name[1]) if name[0] == "held" else super().on_timer(ctx, name)

def probe(sim):
    yield sim.env.timeout(sim.seconds(0.5))
    sim.record("delay_ms", delay_ms())
"""
"""No hash covers the file that this code reads."""
OWN = {"protocols": ["mine.py:Delayed"]}


def slow_but(first, names):
    return [pytest.param(name, marks=() if name == first else pytest.mark.slow) for name in names]


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_panels(monkeypatch)
    write_table(10)
    Path("mine.py").write_text(DELAYED)
    write_delay(5)


def write_table(rtt_ms, more=""):
    """A write at the leader in a takes ``rtt_ms``."""
    Path("rtt.csv").write_text(f"source,destination,rtt_ms\na,b,{rtt_ms}\na,c,60\nb,c,60\n{more}")


def write_delay(delay_ms):
    Path("delay.txt").write_text(str(delay_ms))


def files(folder="out"):
    return {
        path.relative_to(folder).as_posix(): path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()
    }


def means_ms(result):
    rows = result.estimates.query("condition == 'execute' and measure == 'mean_ms' and site == 'ALL'")
    return rows["value"].round().tolist()


def stop_after_first_run(finished, *_):
    if finished:
        raise KeyboardInterrupt


# Input data.


@pytest.mark.parametrize("kind", slow_but("elections", COMMANDS))
def test_a_changed_latency_table_replaces_no_result(kind):
    COMMANDS[kind](out="out")
    before = files()
    write_table(20)
    with pytest.raises(ConfigError, match="other settings" if kind == "study" else r"rtt\.csv"):
        COMMANDS[kind](out="out")
    assert files() == before


@pytest.mark.slow
def test_a_changed_latency_table_replaces_no_study_whose_runs_were_deleted():
    COMMANDS["study"](out="out")
    shutil.rmtree("out/runs")
    write_table(20)
    with pytest.raises(ConfigError, match=r"rtt\.csv"):
        COMMANDS["study"](out="out")
    write_table(10)
    assert means_ms(COMMANDS["study"](out="out")) == [10]


@pytest.mark.slow
def test_changed_prices_replace_no_plan():
    pairs = "".join(f"{a},{b},{{0}}\n" for a in "abc" for b in "abc" if a != b)
    Path("prices.csv").write_text("source,destination,usd_per_gb\n" + pairs.format(0.02))
    for _ in range(2):
        COMMANDS["plan"](out="out", prices="prices.csv")
    Path("prices.csv").write_text("source,destination,usd_per_gb\n" + pairs.format(0.09))
    with pytest.raises(ConfigError, match=r"prices\.csv"):
        COMMANDS["plan"](out="out", prices="prices.csv")


@pytest.mark.slow
def test_a_table_may_change_in_what_was_not_simulated():
    COMMANDS["compare"](out="out")
    write_table("10.0", more="a,unused,7\nb,unused,7\nc,unused,7\n")
    assert means_ms(COMMANDS["compare"](out="out")) == [10]


# Reports.


@pytest.mark.slow
@pytest.mark.xslow
def test_new_results_remove_the_report_of_the_former_ones():
    COMMANDS["compare"](out="out", **OWN).write_report()
    with writing(Path("out")) as stage:
        (stage / "figures").mkdir()
        (stage / "figures/former.svg").write_text("<svg/>")
    Path("out/figures/mine.svg").write_text("<svg/>")
    assert {"report.html", "report.md", "scenes.json"} < files().keys()

    write_delay(30)
    assert means_ms(COMMANDS["compare"](out="out", **OWN)) == [40]
    COMMANDS["compare"](out="new", **OWN)
    assert files().keys() == {*files("new"), "figures/mine.svg"}


def test_other_limits_remove_the_report_that_shows_the_former_ones():
    COMMANDS["elections"](out="out", limits=["p50_ms=60000"]).write_report()
    assert COMMANDS["elections"](out="out", limits=["p50_ms=60000"]).reused and "report.md" in files()
    assert COMMANDS["elections"](out="out", limits=["p50_ms=1"]).exceeded and "report.md" not in files()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["elections", "study"])
def test_a_folder_that_was_copied_without_hidden_files_gets_a_new_report(kind, monkeypatch):
    monkeypatch.setattr(Figure, "savefig", SAVEFIG)  # a figure is recognised by its metadata
    COMMANDS[kind](out="out").write_report()
    Path("out/figures/mine.svg").write_text("<svg/>")
    before = files()
    Path("out", CHECKSUMS).unlink()
    Path("out/report.md").write_bytes(before["report.md"] + b"as an earlier release wrote it")
    with min(Path("out/figures").glob("*.png")).open("ab") as figure:
        figure.write(b"as an earlier release drew it")
    cb.write_report("out")
    assert files() | {CHECKSUMS: b""} == before | {CHECKSUMS: b""}


# The user's code.


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["compare", "study"])
@pytest.mark.parametrize("out", ["out", None])
def test_a_finished_command_simulates_a_users_protocol_again(kind, out):
    first = COMMANDS[kind](out=out, **OWN)
    assert means_ms(first) == [15]
    write_delay(30)
    second = COMMANDS[kind](out=out, **OWN)
    assert (means_ms(second), second.reused, second.folder == first.folder) == ([40], False, bool(out))


@pytest.mark.slow
def test_a_finished_command_simulates_a_users_process_again():
    for delay_ms in (5, 30):
        write_delay(delay_ms)
        assert COMMANDS["compare"](out="out", processes=["mine.py:probe"]).metrics["value"].tolist() == [delay_ms]


@pytest.mark.parametrize("kind", slow_but("elections", ["elections", "failover", "soak"]))
def test_no_kind_reuses_the_finished_runs_of_a_users_protocol(kind):
    Path("plain.py").write_text("from consensus_bench.protocols.raft import Raft")
    run = {
        "elections": partial(COMMANDS["elections"], protocol="plain.py:Raft"),
        "failover": partial(COMMANDS["failover"], protocols=["plain.py:Raft"]),
        "soak": partial(cb.soak, f"{EXAMPLES}/fixed_primary.py:FixedPrimary", runs=1, replicas=3, jobs=1),
    }[kind]
    assert [run(out="out").reused for _ in range(2)] == [False, False]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_notices_an_edit_of_a_hosts_second_file():
    source = (EXAMPLES / "raft_host.py").read_text(encoding="utf-8")
    Path("lib.py").write_text(source)
    Path("main.py").write_text("from lib import serve\nserve()")
    assert means_ms(COMMANDS["study"](out="out", protocols=["mine=exec:main.py"])) == [10]

    quorum = "sorted(self.match.values())[(self.size - 1) // 2]"
    Path("lib.py").write_text(source.replace(quorum, "min(self.match.values())"))
    assert means_ms(COMMANDS["study"](out="out", protocols=["mine=exec:main.py"])) == [60]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_reuses_a_users_runs_to_resume_to_grow_and_to_merge():
    def study(delay_ms, sizes, **more):
        write_delay(delay_ms)
        return COMMANDS["study"](vary={"size": sizes}, **OWN, **more)

    with pytest.raises(Interrupted):
        study(5, [16, 32], out="out", progress=stop_after_first_run)
    assert sorted(means_ms(study(10, [16, 32], out="out"))) == [15, 20]
    assert sorted(means_ms(study(20, [16, 32, 64], out="out"))) == [15, 20, 30]

    study(1, [16, 32], out="shared", shard="1/2")
    study(5, [16, 32], out="shared", shard="1/2")
    study(10, [16, 32], out="shared", shard="2/2")
    assert sorted(means_ms(study(20, [16, 32], out="shared"))) == [15, 20]
    assert means_ms(study(20, [16, 32], out="shared")) == [30, 30]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["compare", "study"])
def test_an_interrupted_repeat_keeps_the_former_result_and_resumes(kind):
    COMMANDS[kind](out="out", runs=2, **OWN)
    before = files()
    write_delay(30)
    with pytest.raises(Interrupted):
        COMMANDS[kind](out="out", runs=2, progress=stop_after_first_run, **OWN)
    assert files().items() >= before.items()
    assert {*means_ms(cb.load("out"))} == {15}

    counts = []
    resumed = COMMANDS[kind](out="out", runs=2, progress=lambda count, *_: counts.append(count), **OWN)
    assert (counts, {*means_ms(resumed)}, files().keys()) == ([1, 2], {40}, before.keys())


@pytest.mark.slow
def test_an_interrupted_repeat_keeps_the_study_of_a_class_without_a_source():
    def study(delay_ms, **more):
        class Local(Raft):
            def on_request(self, ctx, command):
                ctx.set_timer(("held", command), ns(delay_ms))

            def on_timer(self, ctx, name):
                super().on_request(ctx, name[1]) if name[0] == "held" else super().on_timer(ctx, name)

        return COMMANDS["study"](out="out", runs=2, protocols=[Local], **more)

    study(5)
    before = files()
    with pytest.raises(Interrupted):
        study(30, progress=stop_after_first_run)
    assert files().items() >= before.items()
    assert ({*means_ms(study(20))}, len(files())) == ({30}, len(before))


@pytest.mark.slow
@pytest.mark.parametrize("reader", ["mine.py", "delays.py"])
@pytest.mark.parametrize(("kind", "out"), [("compare", "out"), ("study", None)])
def test_a_file_that_is_read_at_import_is_read_for_each_command(kind, out, reader, monkeypatch):
    reading = 'from pathlib import Path\nDELAY_MS = int(Path("delay.txt").read_text())\n'
    code = DELAYED.replace('int(Path("delay.txt").read_text())', "DELAY_MS")
    Path("delays.py").write_text(reading)
    Path("mine.py").write_text((reading if reader == "mine.py" else "from delays import DELAY_MS\n") + code)
    monkeypatch.syspath_prepend(Path.cwd())
    for delay_ms in (5, 30):
        write_delay(delay_ms)
        assert means_ms(COMMANDS[kind](out=out, **OWN)) == [10 + delay_ms]


# Limits.


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["compare", "study"])
def test_other_limits_reuse_the_runs_unless_they_need_more(kind, monkeypatch):
    skip_reports(monkeypatch)

    def run(*limits, out="out"):
        return COMMANDS[kind](out=out, limits=limits, duration=None, clients=None, rate=20, client_sites="a,b")

    assert run("p999_ms=1000").exit_status == 0
    for limits, status in [(["p50_ms=1"], 1), ([], 0), (["p999_ms=2000"], 0)]:
        result = run(*limits)
        assert (result.reused, result.exit_status, len(result.limits)) == (True, status, len(limits))

    run(out="plain")
    with pytest.raises(ConfigError, match="holds"):
        run("p999_ms=1000", out="plain")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_failover_without_its_limit_reuses_all_trials():
    first = COMMANDS["failover"](out="out", runs=None, limits=["downtime_ms=60000"])
    again = COMMANDS["failover"](out="out", runs=None)
    assert (again.reused, again.runs, again.limits) == (True, first.runs, ())


# What a killed process leaves.


def test_the_lock_file_of_a_killed_process_blocks_nothing():
    Path("out").mkdir()
    Path(f"out/{CHECKSUMS}.lock").touch()
    COMMANDS["elections"](out="out")
    assert [path.name for path in Path("out").glob(".*")] == [CHECKSUMS]


@pytest.mark.slow
def test_only_the_staging_folder_of_a_killed_process_is_removed():
    program = """
import os, pathlib, sys
from consensus_bench.files.output import writing
with writing(pathlib.Path("out")) as stage:
    (stage / "half.svg").write_text("<svg")
    os._exit(0)
"""
    with writing(Path("out")) as outer:
        (outer / "outer.txt").write_text("outer")
        subprocess.run([sys.executable, "-c", program], check=True)
        assert len([*Path("out").rglob("half.svg")]) == 1
        with writing(Path("out")) as inner:
            (inner / "inner.txt").write_text("inner")
    assert sorted(path.name for path in Path("out").iterdir()) == [CHECKSUMS, "inner.txt", "outer.txt"]
