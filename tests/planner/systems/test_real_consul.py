"""A real Consul accepts the multiplier that ``plan`` prints, and then has the timeout that ``plan`` simulates."""

import json
import re
import shutil
import subprocess
from datetime import datetime

import pytest

from consensus_bench.live.sandbox import Sandbox
from consensus_bench.planner.systems.settings import system_settings
from consensus_bench.planner.timeouts import Timeouts

pytestmark = [
    pytest.mark.slow,
    pytest.mark.xslow,
    pytest.mark.skipif(not shutil.which("consul"), reason="consul is not installed"),
]


def log_of_first_election(lines, folder):
    """Start a single server that contacts nobody, and return its log until it has been elected."""
    with Sandbox() as sandbox:
        ports = {name: sandbox.reserve_port() for name in ("server", "serf_lan", "http")}
        own = {
            "server": True, "bootstrap": True, "node_name": "only", "data_dir": str(folder / "data"),
            "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "advertise_addr": "127.0.0.1",
            "ports": ports | {"dns": -1, "serf_wan": -1, "grpc": -1},
            "disable_update_check": True, "disable_anonymous_signature": True, "log_json": True,
        }  # fmt: skip
        (folder / "own.json").write_text(json.dumps(own))
        (folder / "printed.hcl").write_text("\n".join(lines))
        command = ["consul", "agent", f"-config-dir={folder}"]
        process = sandbox.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        sandbox.callback(process.kill)
        log = []
        for line in process.stdout:
            log += [json.loads(line)] if line.lstrip().startswith("{") else []
            if "election won" in line:
                return log
    pytest.fail(f"Consul ended with {log}")


def test_the_printed_multiplier_sets_the_simulated_election_timeout(tmp_path):
    """Its timers fire between one and two timeouts, so the default of 5 s cannot wait for 10 s."""
    _, consul, _ = system_settings(Timeouts(1000, (10_000, 20_000)), 10)
    log = log_of_first_election(consul.lines, tmp_path)
    began, timed_out = (
        next(datetime.fromisoformat(each["@timestamp"]) for each in log if re.match(message, each["@message"]))
        for message in ("initial configuration", "heartbeat timeout reached")
    )
    assert consul.election_timeout_ms == 10_000
    assert (timed_out - began).total_seconds() >= consul.election_timeout_ms / 1000
