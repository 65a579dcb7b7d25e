"""A faulty host gives a verdict or one clear error, and leaves no process behind."""

import os
import signal
import subprocess
import sys
import time

import psutil
import pytest

import consensus_bench
from consensus_bench.contract import ConfigError, user_code
from consensus_bench.contract.errors import HostError
from consensus_bench.contract.registry import find_protocol, user_digest, user_snapshots
from consensus_bench.hosted import replica, wire
from consensus_bench.hosted.process import TIMEOUT_VARIABLE

TICK = "        self.ticks -= 1\n"
PROPOSE = '        self.held.append(request["payload"])\n'
SMALL = {"sites": ["Virginia", "Oregon", "Dublin"], "clients": 1, "runs": 1, "duration": 2, "jobs": 1}


def at_tick(statement):
    return TICK, f"        {statement}\n{TICK}"


def under_load(statement):
    """Return an edit that passes the conformance check, whose only client is number 0."""
    return PROPOSE, f"{PROPOSE}        if self.held[-1][0] != '0': {statement}\n"


def running(folder):
    """Return the processes whose command line names a host in ``folder``."""
    return [
        each for each in psutil.process_iter(["cmdline"]) if str(folder / "mine.py") in (each.info["cmdline"] or ())
    ]


def wait_until(condition):
    for _ in range(3000):
        if condition():
            return
        time.sleep(0.01)
    pytest.fail("the condition never held")


@pytest.mark.parametrize(
    ("edit", "cause"),
    [
        (("import sys", "import sys; print('Welcome')"), "invalid reply to 'hello' .*Welcome"),
        (("import sys", "import missing"), "status 1 during 'hello'.*missing"),
        (('"protocol": 1', '"protocol": 2'), "protocol 2; expected 1"),
        (('"library"', '"libary"'), "invalid description.*libary"),
        (('"Vote", ', '"Snapshot", '), "Snapshot is reserved"),
        (('"Vote", ', ""), "'Vote', which its description lacks"),
        (('"forwards": ["Forward"]', '"forwards": ["Other"]'), "Other is not among"),
        (('"forwards": ["Forward"]', '"snapshot_messages": ["Other"]'), "Other is not among"),
        (('"adopts": "log"', '"features": ["snapshot_status"]'), "needs snapshot_messages"),
        (('"max_entries": {', '"validate": {'), "'validate' is reserved"),
        (('"adopts": "log"', '"exempt_from": {"agreement": "no"}'), "invalid description.*agreement"),
        (at_tick(r"sys.stdout.buffer.write(b'\xff\n')"), "invalid reply to 'tick'"),
        (at_tick("self.effects.append(['sned'])"), "invalid reply to 'tick'.*sned"),
        (('"adopts": "log"', '"counts_replies": True'), "clients count replies"),
        (at_tick("self.effects.append(['reply', 'payload', 'body'])"), "clients count replies"),
        (at_tick("self.effects.append(['leader'])"), "invalid reply to 'tick'"),
        (at_tick("self.send(3, 'Voted')"), "replica 3"),
        (at_tick("self.effects.append(['send', 0, 'Vote', 1, 2**64 - 16, '', [], False])"), "invalid reply.*268435456"),
        (at_tick("self.effects.append(['send', 0, 'Vote', 1, 2**32 - 16, '', [], False])"), "invalid reply.*268435456"),
        (at_tick("self.effects.append(['append', 1, [[1, f'0 1 put 1 {2**64 - 16} 7']]])"), "never proposed"),
        (at_tick("self.effects.append(['send', 0, 'V' * 10**5, 1, 0, '', [], False])"), "lacks"),
        (at_tick("self.effects.append(['error', 'long ' * 10**5])"), "long long"),
        (at_tick("print('noise\\n' * 10**6, file=sys.stderr); sys.exit('the cause')"), "status 1 .*'the cause'"),
        (at_tick("self.effects.append(['error', 'index out\\nof range'])"), "conformance check: index out of range"),
        (at_tick("self.effects.append(['commit', 9, []])"), "position 9; expected 1"),
        (at_tick("self.effects.append(['append', 9, []])"), "appended at position 9"),
        (at_tick("self.effects.append(['append', 1, [[1, 'x']]])"), "never proposed"),
        (at_tick("self.effects.append(['install', 1, 1, 'x'])"), "never taken"),
        (at_tick("self.effects.append(['note', str(__import__('time').time_ns())])"), "not deterministic"),
        (at_tick("self.effects.append(['note', str(__import__('os').getpid())])"), "not deterministic"),
        (('in start["log"]]', "in []]"), "after a restart, an earlier write is lost"),
        ((PROPOSE, "        pass\n"), "do not all commit"),
    ],
)
def test_a_broken_host_is_refused_before_any_run(edited, edit, cause):
    with pytest.raises(HostError, match=cause) as raised:
        user_digest(edited(*edit))
    assert "\n" not in str(raised.value) and len(str(raised.value)) < 2500


def test_an_endless_reply_is_cut_off(edited, monkeypatch):
    monkeypatch.setattr(wire, "MAX_BYTES", 10_000)
    with pytest.raises(HostError, match="'tick' exceeds 10,000 bytes"):
        user_digest(edited(*at_tick("while True: sys.stdout.write('[' * 4096)")))


@pytest.mark.slow
@pytest.mark.parametrize("effect", ["['sync']", "['send', self.me, 'Vote', 0, 0, 'echo', [], False]"])
def test_a_host_that_calls_itself_forever_ends_the_command(edited, tmp_path, monkeypatch, effect):
    monkeypatch.setattr(replica, "_MAX_ECHOES", 100)
    handle = "    def handle(self, request):\n"
    is_echo = "request['op'] == 'durable' or request.get('body') == 'echo' or request.get('payload', '0')[0] != '0'"
    spec = edited(handle, f"{handle}        if {is_echo}: return [{effect}]\n")
    with pytest.raises(HostError, match="forever"):
        consensus_bench.compare(protocols=[spec], no_sweeps=True, out=tmp_path / "out", **SMALL)


def test_only_the_end_of_standard_error_is_kept(edited):
    noise = "import os, stat, sys; assert stat.S_ISFIFO(os.fstat(2).st_mode); print('noise' * 10**6, file=sys.stderr)"
    process = find_protocol(edited("import sys", noise)).process()
    process.close()
    assert process._errors.end() == (b"noise" * 10**6 + b"\n")[-(1 << 20) :]


def test_a_file_that_cannot_be_executed_is_refused(tmp_path):
    (tmp_path / "host").write_text("not a program")
    (tmp_path / "host").chmod(0o755)
    with pytest.raises(HostError, match="cannot be started"):
        find_protocol(f"exec:{tmp_path / 'host'}")


def test_a_hanging_host_is_killed_with_its_children(edited, tmp_path, monkeypatch):
    monkeypatch.setenv(TIMEOUT_VARIABLE, "0.3")
    with pytest.raises(HostError, match="no reply"):
        user_digest(edited(*at_tick("__import__('os').fork(); __import__('time').sleep(60)")))
    wait_until(lambda: not running(tmp_path))


@pytest.mark.parametrize("text", ["0", "-1", "nan", "inf", "soon"])
def test_the_timeout_must_be_a_positive_number(edited, monkeypatch, text):
    monkeypatch.setenv(TIMEOUT_VARIABLE, text)
    with pytest.raises(ConfigError, match=TIMEOUT_VARIABLE):
        find_protocol(edited())


def test_an_experiment_never_mixes_two_versions_of_a_host(edited):
    spec = edited()
    with user_code.pinned(user_snapshots([spec])):
        edited('"1.0"', '"2.0"')
        assert find_protocol(spec).process().description.version == "1.0"
        find_protocol(spec).process().close()
        with pytest.raises(HostError, match="changed during the run"):
            find_protocol(spec).process()


@pytest.mark.slow
@pytest.mark.parametrize("statement", ["sys.exit('disk full')", "self.effects.append(['error', 'disk full'])"])
def test_a_panic_fails_its_run_and_the_others_continue(edited, tmp_path, statement):
    protocols = [edited(*under_load(statement)), "raft"]
    result = consensus_bench.compare(protocols=protocols, no_sweeps=True, out=tmp_path / "out", **SMALL | {"runs": 2})
    assert [(each.protocol, "disk full" in each.detail) for each in result.violations] == [("mine", True)] * 2


@pytest.mark.slow
def test_garbage_during_a_run_ends_the_command(edited, tmp_path):
    with pytest.raises(HostError, match=r"invalid reply.*debug"):
        consensus_bench.compare(protocols=[edited(*under_load("print('debug')"))], out=tmp_path / "out", **SMALL)
    wait_until(lambda: not running(tmp_path))


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("jobs", "number", "status"), [(1, signal.SIGINT, 130), (1, signal.SIGKILL, -9), (2, signal.SIGKILL, 2)]
)
def test_no_host_outlives_ctrl_c_or_a_killed_worker(edited, tmp_path, jobs, number, status):
    stuck = tmp_path / "stuck"
    hang = f"import os, time; os.symlink(str(os.getppid()), {str(stuck)!r} + str(os.getpid())); time.sleep(600)"
    arguments = f"compare --no-sweeps --runs 2 --jobs {jobs} --protocols".split()
    main = "import signal; signal.signal(2, signal.default_int_handler); from consensus_bench.cli import main; main()"
    command = [sys.executable, "-c", main, *arguments, edited(*under_load(hang))]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: any(tmp_path.glob("stuck*")))
            os.kill(int(next(tmp_path.glob("stuck*")).readlink().name), number)
            assert process.wait(60) == status
        finally:
            process.kill()
    wait_until(lambda: not running(tmp_path))
