"""Compares etcd's real client with the simulated one, while a follower hangs (docs/internals/validation.md).

Usage: make etcd && PATH=build/etcd:$PATH python -m tools.etcd_keepalive

Three members run on loopback. One client for each keepalive writes at a steady rate, and a follower is suspended.
"""

import json
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.measure.harm import harms
from consensus_bench.measure.impact import ALL
from consensus_bench.measure.simulate import simulate
from consensus_bench.planner.systems.clients import keepalive_drop_ms
from consensus_bench.scenario.failover import prepare_failover

type Keepalive = tuple[int, int] | None
"""``DialKeepAliveTime`` and ``DialKeepAliveTimeout`` in seconds."""

KEEPALIVES: Final[tuple[Keepalive, ...]] = (None, (30, 10), (10, 3), (1, 1))
OBSERVED_S: Final = 60
RATE: Final = 10
_NEVER_MS: Final = 3_600_000


def predicted_s(keepalive: Keepalive) -> float:
    """Simulate the average user's downtime. As in the real client, a write fails after 3 s."""
    scenario = {
        "sites": ["us-east-1:3"], "client_sites": ["us-east-1"], "protocols": ["raft-etcd"], "route": "any",
        "faults": ["pause:follower"], "at": 4, "duration": 4 + OBSERVED_S, "client_timeout_ms": 3000, "retries": 0,
        "drop_after_ms": keepalive_drop_ms(*keepalive) if keepalive else _NEVER_MS, "workload": {"rate": 3 * RATE},
    }  # fmt: skip
    [trial] = trials(prepare_failover(scenario), [1])
    impact = simulate(trial).impact
    assert impact is not None
    return harms(trial, impact)[ALL].average_downtime_ms / 1000


def _started(sandbox: Sandbox, command: list[str], **streams: int) -> subprocess.Popen[str]:
    process = subprocess.Popen(command, text=True, **streams)  # type: ignore[call-overload]
    sandbox.callback(process.wait)
    sandbox.callback(process.kill)
    return process  # type: ignore[no-any-return]


def _members(sandbox: Sandbox, folder: Path) -> dict[str, subprocess.Popen[str]]:
    """Start three members, and return them by their client URLs."""
    urls, peers = ([f"http://127.0.0.1:{sandbox.reserve_port()}" for _ in range(3)] for _ in range(2))
    cluster = ",".join(f"m{number}={peer}" for number, peer in enumerate(peers))
    members = {}
    for number, (url, peer) in enumerate(zip(urls, peers, strict=True)):
        flags = [f"--name=m{number}", f"--data-dir={folder / str(number)}", f"--initial-cluster={cluster}"]
        flags += [f"--{name}-client-urls={url}" for name in ("listen", "advertise")]
        flags += [f"--{name}-peer-urls={peer}" for name in ("listen", "initial-advertise")]
        members[url] = _started(sandbox, ["etcd", *flags], stderr=subprocess.DEVNULL)
    return members


def _follower(urls: list[str]) -> str:
    output = subprocess.check_output(["etcdctl", f"--endpoints={','.join(urls)}", "endpoint", "status", "-w", "json"])
    others = (each for each in json.loads(output) if each["Status"]["header"]["member_id"] != each["Status"]["leader"])
    return str(next(others)["Endpoint"])


def failed_writes_s() -> list[list[float]]:
    """Return for each keepalive when its failed writes began, counted from the suspension."""
    with tempfile.TemporaryDirectory() as folder, Sandbox() as sandbox:
        members = _members(sandbox, Path(folder))
        clients = []
        for interval_s, timeout_s in (each or (0, 0) for each in KEEPALIVES):
            flags = [f"-time={interval_s}s", f"-timeout={timeout_s}s", f"-interval={1 / RATE}s", *members]
            client = _started(sandbox, ["keepalive", *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            assert client.stdout is not None
            client.stdout.readline()  # it is connected
            clients.append(client)

        time.sleep(5)  # for its connections to the other members
        members[_follower([*members])].send_signal(signal.SIGSTOP)
        suspended = time.time()
        time.sleep(OBSERVED_S)
        outputs = [client.communicate()[0] for client in clients]

    failed = ([float(line.split()[0]) - suspended for line in text.splitlines() if "false" in line] for text in outputs)
    return [[at_s for at_s in each if at_s < OBSERVED_S] for each in failed]


def main() -> None:
    print("keepalive, last failed write (s), measured downtime (s), simulated downtime (s)")
    for keepalive, failed_s in zip(KEEPALIVES, failed_writes_s(), strict=True):
        print(f"{keepalive}, {max(failed_s):.1f}, {len(failed_s) / RATE:.1f}, {predicted_s(keepalive):.1f}")


if __name__ == "__main__":
    main()
