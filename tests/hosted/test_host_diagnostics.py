"""What the author of a host is told when it crashes, is slow or is not deterministic."""

import json
import threading
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import consensus_bench
from consensus_bench.checking.soak import slow_seeds
from consensus_bench.checking.soak.campaign import Soak, run_soak
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.contract.errors import HostError
from consensus_bench.contract.registry import user_digest
from consensus_bench.hosted.logs import LOG_VARIABLE, crash_cause

TICK = "        self.ticks -= 1\n"
START = "    def start(self, request):\n"
RUST = "\nthread 'main' (7) panicked at host.rs:9:5:\nno quorum\n"
JAVA = 'Exception in thread "main" java.lang.IllegalStateException: '
CRASHES = {
    "rust": RUST + "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n",
    "rust backtrace": RUST
    + "stack backtrace:\n   0: std::panicking::begin\n   1: main\nnote: Some details are omitted",
    "rust assertion": RUST + "  left: 1\n right: 2\n",
    "rust result": 'starting\nError: "no quorum"\n',
    "java": JAVA + "no quorum\n\tat Host.main(Host.java:8)\n",
    "java cause": JAVA + "failed\n\tat A.b(A.java:1)\nCaused by: java.io.IOException: no quorum\n\t... 1 more\n",
    "java recursion": JAVA + "no quorum\n" + "\tat some.long.name.Of.aMethod(Of.java:1234)\n" * 2000,
    "node": "/h.js:4\n  throw e;\n  ^\n\nError: no quorum\n    at f (/h.js:4:9) {\n  code: 1\n}\n\nNode.js v20.20.2\n",
    "node string": "/h.js:1\nthrow x\n^\nno quorum\n(Use `node --trace-uncaught ...` to see)\n\nNode.js v20.1.0\n",
    "go": "panic: no quorum\n\ngoroutine 1 [running]:\nmain.main()\n\t/h.go:5 +0x25\nexit status 2\n",
    "python": 'Traceback (most recent call last):\n  File "h.py", line 1\n    f()\nValueError: no quorum\r\n',
    "c++": "terminate called after throwing an instance of 'std::runtime_error'\n  what():  no quorum\n",
    "indented": "  no quorum\n",
}


@pytest.mark.parametrize("runtime", CRASHES)
def test_the_cause_of_a_crash_is_found_among_the_stack_frames(runtime):
    assert b"no quorum" in crash_cause(CRASHES[runtime].encode())


def test_the_error_quotes_the_cause_and_the_log_has_everything(edited, tmp_path, monkeypatch):
    monkeypatch.setenv(LOG_VARIABLE, str(tmp_path / "log"))
    with pytest.raises(HostError, match="'tick': 'Error: no quorum'"):
        user_digest(edited(TICK, f"        sys.exit({CRASHES['node']!r})\n"))
    lines = [line.split(" ", 2) for line in (tmp_path / "log").read_text().splitlines()]
    requests, replies, errors = (
        [text for _, stream, text in lines if stream == wanted] for wanted in ("request", "reply", "stderr")
    )
    assert [json.loads(requests[at])["op"] for at in (0, -1)] == ["hello", "tick"]
    assert len(replies) == len(requests) - 1
    assert "\n".join(errors).strip() == CRASHES["node"].strip()


def test_a_log_that_cannot_be_written_is_refused(edited, tmp_path, monkeypatch):
    monkeypatch.setenv(LOG_VARIABLE, str(tmp_path))
    with pytest.raises(ConfigError, match=LOG_VARIABLE):
        user_digest(edited())


@pytest.mark.slow
def test_a_slow_seed_reports_its_simulated_time(monkeypatch):
    printed, notes = threading.Event(), []
    monkeypatch.setattr(slow_seeds, "_INTERVAL_S", 0.01)
    stream = SimpleNamespace(write=notes.append, flush=printed.set, isatty=bool)
    monkeypatch.setattr(slow_seeds, "sys", SimpleNamespace(stderr=stream, __stderr__=None))
    with slow_seeds.watched(6, announce=True) as activity:
        verdict = run_scenario(draw("raft", 6, Fixed(3)), activity=activity)
        for _ in range(2):  # the first note may have been composed during the run
            printed.clear()
            assert printed.wait(60)
    assert any("seed 6 " in note and f"at {verdict.simulated_s:.1f} simulated" in note for note in notes)


def failing(edited, condition):
    """Return a host that passes the conformance check, whose clusters have three replicas, and may fail in others."""
    return edited(START, f"{START}        if self.size > 3 and {condition}: sys.exit(f'at {{id(self)}}')\n")


@pytest.mark.slow
def test_a_failure_that_repeats_is_reproducible(edited, tmp_path):
    soak = Soak(protocol=failing(edited, "True"), runs=1, replicas=5, shrink=0)
    assert [failure.reproducible for failure in run_soak(soak, tmp_path / "out", jobs=1).failures] == [True]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_failure_that_does_not_repeat_is_not_called_reproducible(edited, tmp_path):
    os = "__import__('os')"
    marker = repr(str(tmp_path / "failed"))
    once = f"self.config['campaign'] and not {os}.path.exists({marker}) and not {os}.mkdir({marker})"
    in_scenario = f"{os}.path.exists({str(tmp_path / 'out')!r})"
    arguments = ["soak", failing(edited, f"{in_scenario} and {once}"), "--runs", "1", "--replicas", "5", "--jobs", "1"]
    result = CliRunner().invoke(group, [*arguments, "--out", str(tmp_path / "out"), "--json"])
    [failure] = json.loads(result.stdout)["violations"]
    assert (result.exit_code, failure["reproducible"], "file" in failure) == (1, False, False)
    assert "to reproduce" not in result.stderr + consensus_bench.load(tmp_path / "out")._repr_html_()
    assert "Reproduce with" not in (tmp_path / "out" / "summary.md").read_text()
