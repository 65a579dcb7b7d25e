"""A replica falls behind if its lag keeps growing, and the reports name it."""

import re
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pandas as pd
import pytest
from blank_figures import skip_panels, skip_reports
from released import invoke

from consensus_bench.contract.registry import find_protocol
from consensus_bench.folder.latency_tables import read_csv
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.lag import Lag, lags
from consensus_bench.report.compare import lag as outcomes
from consensus_bench.simulation.fault_free_world import Progress

STEP_NS = 100_000_000
PROTOCOLS = {20: ["raft"], 300: ["multi-paxos", "raft", "epaxos"]}
"""The protocols to run at each RTT of the third replica. The short one is only the control."""


@pytest.fixture(autouse=True)
def blank_figures(monkeypatch: pytest.MonkeyPatch) -> None:
    skip_panels(monkeypatch)


def lag_of(executed: Callable[[int], int | None], queued_ns: Callable[[int], int] = lambda _: 0) -> Lag:
    """Replica 0 executes 100 commands per step. Return the lag of replica 1."""
    samples = [Progress(n * STEP_NS, [100 * n, executed(n)], [0, queued_ns(n)], [0, 0]) for n in range(5, 25)]
    first, second = lags(samples)
    assert first == Lag(0, False)
    return second


@pytest.mark.parametrize(
    ("executed", "expected"),
    [
        (lambda n: 90 * n, Lag(240, True)),
        (lambda n: 0, Lag(2400, True)),
        (lambda n: 100 * n - 300, Lag(300, False)),
        (lambda n: 100 * n - 100 * (n % 3), Lag(0, False)),
        (lambda n: 100 * n - min(30 * n, 400), Lag(400, False)),
        (lambda n: 500 if n < 24 else 2400, Lag(0, False)),
        (lambda n: None if n > 10 else 0, Lag(None, False)),
        (lambda n: None if n < 10 else 150 * (n - 10), Lag(300, False)),
    ],
    ids=["slower", "stopped", "far", "bursts", "levels off", "caught up", "down", "catching up"],
)
def test_only_a_lag_that_keeps_growing_counts(executed: Callable[[int], int | None], expected: Lag) -> None:
    assert lag_of(executed) == expected


def test_commands_that_wait_for_the_disk_count_as_lag() -> None:
    """The disk needs 1.1 steps for 100 commands, so after 24 steps it has written 2,182 of the 2,400."""
    assert lag_of(lambda n: 100 * n, lambda n: n * STEP_NS // 10) == Lag(218, True)


@pytest.mark.parametrize(
    ("behind", "grows"),
    [
        (lambda life, age: 200 * life + 30 * age, True),
        (lambda life, age: 200 * life - 30 * age + 90, True),
        (lambda life, age: 200 * life * (age == 0), False),
        (lambda life, age: 300 * (life > 0), False),
        (lambda life, age: life + 900 * (life == 4), False),
    ],
    ids=["slower", "too little time to catch up", "replays its log", "far", "just restarted"],
)
@pytest.mark.parametrize("down", [0, 3])
def test_a_replica_that_keeps_crashing_falls_behind_if_its_lowest_lag_rises(behind, grows, down) -> None:
    """It is down in one of four samples, and so at the start or at the end."""
    samples = []
    for n in range(20):
        life, phase = divmod(n, 4)
        executed = None if phase == down else 1000 + 100 * n - behind(life, phase - (down == 0))
        samples.append(Progress(n * STEP_NS, [1000 + 100 * n, executed], [0, 0], [0, life]))
    assert [lag.grows for lag in lags(samples)] == [False, grows]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash:Far@2+1,every=3", "crash:Far@13+1"])
def test_crashes_do_not_hide_a_slow_replica(tmp_path: Path, fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Far executes 50 commands per second, and 80 arrive. It is outside the quorum, so no operation queues."""
    skip_reports(monkeypatch)
    slow = ("--set", "profile.sites.Far.execute_us=20000", "--size", "16", "--rate", "80", "--duration", "16")
    out, terminal = run(tmp_path, "compare", 20, *slow, "--fault", fault)
    [costs] = read_csv(out / "costs.csv")
    [behind] = (row for row in read_csv(out / "resources.csv") if row["falls_behind"] == "1")
    assert behind["site"] == "Far"
    assert 0.8 * int(costs["commits"]) < int(behind["lag_commands"]) <= 80 * 16
    assert "Far falls behind" in terminal
    assert "saturates" not in terminal


def run(folder: Path, command: str, far_ms: int, *flags: str) -> tuple[Path, str]:
    """Run with a window that carries 36 writes per second over 300 ms, and 540 over 20 ms."""
    matrix, out = folder / "far.csv", folder / "out"
    matrix.write_text(f"source,destination,rtt_ms\nA,B,20\nA,Far,{far_ms}\nB,Far,{far_ms}\n")
    arguments = [
        command, "--topology", str(matrix), "--leader", "A", "--client-sites", "A", "--conflict", "0", "--size", "32KB",
        "--set", "profile.tcp_window_kb=337", "--no-sweeps", "--runs", "1", "--jobs", "1", "--out", str(out), *flags,
        "--protocols", ",".join(PROTOCOLS[far_ms]),
    ]  # fmt: skip
    result = invoke(*arguments)
    assert result.exit_code == 0, result.output
    return out, " ".join(result.output.split())


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("far_ms", PROTOCOLS)
def test_compare_names_a_replica_that_falls_behind(tmp_path: Path, far_ms: int) -> None:
    out, terminal = run(tmp_path, "compare", far_ms, "--clients", "5", "--duration", "4")
    behind = [row["site"] for row in read_csv(out / "resources.csv") if row["falls_behind"] == "1"]
    assert behind == ["Far"] * 3 * (far_ms == 300)
    for text in (terminal, (out / "report.md").read_text(), (out / "report.html").read_text()):
        assert ("Far falls behind" in text) == bool(behind)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("far_ms", PROTOCOLS)
def test_the_maximum_throughput_is_that_of_the_quorum(
    tmp_path: Path, far_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    skip_reports(monkeypatch)
    out, terminal = run(tmp_path, "throughput", far_ms)
    rows = read_csv(out / "throughput.csv")
    assert [float(row["max_throughput_ops"]) for row in rows] == pytest.approx([535] * len(PROTOCOLS[far_ms]), rel=0.07)
    assert {(row["bottleneck"], row["all_up_to_date"]) for row in rows} == {("TCP window at A", str(int(far_ms == 20)))}
    assert ("Far falls behind" in terminal) == (far_ms == 300)
    assert ("replica, Raft pauses" in terminal) == (far_ms == 300)


@pytest.mark.parametrize(
    ("lagging", "pausing"), [(["raft", "multi-paxos"], ["Raft"]), (["multi-paxos"], []), (["raft"], ["Raft"])]
)
def test_the_warning_names_only_the_protocols_that_lag_and_that_would_pause(lagging, pausing):
    protocols = ["raft", "multi-paxos", "epaxos"]
    options = {name: msgspec.to_builtins(find_protocol(name).options_type()) for name in protocols}
    run = SimpleNamespace(
        protocols=protocols, recorded=Manifest(sites=["Far"], options=options), resources=pd.DataFrame(),
        lag=pd.DataFrame({"protocol": lagging, "site": "Far", "falls_behind": 1}), throughput=[1],
        capacity=pd.DataFrame({"protocol": lagging, "as_configured": 1, "max_throughput_ops": 900, "keep_up_ops": 234}),
    )  # fmt: skip

    [warning] = outcomes.falling_behind(run)
    assert re.findall(r"replica, (.*) pauses", warning) == pausing
    assert warning.split("234 ops/s under ")[1].count(" and ") + 1 == len(lagging) and "every" not in warning
