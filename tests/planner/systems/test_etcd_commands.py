"""The etcd flags and commands that ``plan`` prints work on a real cluster."""

import json
import shutil
import subprocess
import time

import pytest

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.planner.systems.roles import Layout
from consensus_bench.planner.systems.settings import system_settings
from consensus_bench.planner.timeouts import timeouts_for

LAYOUT = Layout(["a", "b", "c"], [], ["d"], ["a"], "local")


def printed():
    """Return etcd's flags, and its commands by topic."""
    etcd, *_ = system_settings(timeouts_for(load_topology("aws-2025"), ["us-east-1", "us-east-2"]), 10, LAYOUT)
    return etcd.lines[0].split(), {feature.topic: feature.lines[0] for feature in etcd.features}


def run(line, **values):
    """Run ``line`` with ``values`` for its placeholders. It is repeated, because a young cluster refuses changes."""
    for name, value in values.items():
        line = line.replace(name, value)
    assert "--endpoints=http://127.0.0.1:" in line
    for _ in range(60):
        done = subprocess.run(line.split(), capture_output=True, text=True)
        if done.returncode == 0:
            return done.stdout
        time.sleep(0.5)
    pytest.fail(done.stderr)


def test_every_command_names_its_endpoints():
    _, commands = printed()
    assert {topic: line.split()[1] for topic, line in commands.items()} == {
        "preferred leaders": "--endpoints=ALL_VOTERS",
        "learners": "--endpoints=ALL_VOTERS",
        "reads": "--endpoints=NEAREST_MEMBER",
    }


@pytest.mark.slow
@pytest.mark.etcd
@pytest.mark.skipif(not shutil.which("etcdctl"), reason="etcdctl is not installed")
def test_the_commands_work_whichever_member_leads(tmp_path):
    flags, commands = printed()
    with Sandbox() as sandbox:
        clients, peers = ([f"http://127.0.0.1:{sandbox.reserve_port()}" for _ in range(4)] for _ in range(2))
        voters = ",".join(clients[:3])

        def start(member, size, state):
            own = [f"--name=m{member}", f"--data-dir={tmp_path / str(member)}", f"--initial-cluster-state={state}"]
            own += [f"--{name}-client-urls={clients[member]}" for name in ("listen", "advertise")]
            own += [f"--{name}-peer-urls={peers[member]}" for name in ("listen", "initial-advertise")]
            own += ["--initial-cluster=" + ",".join(f"m{each}={peers[each]}" for each in range(size))]
            process = subprocess.Popen(["etcd", *flags, *own], stderr=subprocess.DEVNULL)
            sandbox.callback(process.wait)
            sandbox.callback(process.kill)

        def statuses():
            return [each["Status"] for each in json.loads(run(f"etcdctl --endpoints={voters} endpoint status -w json"))]

        for member in range(3):
            start(member, 3, "new")
        run(f"etcdctl --endpoints={voters} put colour green")
        for member, status in enumerate(statuses()):
            wanted = status["header"]["member_id"]
            run(commands["preferred leaders"], ALL_VOTERS=voters, MEMBER_ID=f"{wanted:x}")
            assert statuses()[member]["leader"] == wanted
        run(commands["learners"], ALL_VOTERS=voters, NAME="m3", URL=peers[3])
        start(3, 4, "existing")
        assert run(commands["reads"], NEAREST_MEMBER=clients[3], KEY="colour").split() == ["colour", "green"]
