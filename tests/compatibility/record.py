"""Records the files that a release stores, as fixtures for the tests in this folder.

    python tests/compatibility/record.py SOURCES NAME

SOURCES is an unpacked release (``git archive``). NAME.tar.xz gets the output of the ``RUNS`` and the ``COPIED``
folders, NAME.json the commands and the protocols' default options, and NAME.plan.msgpack the plan of the recorded
study. Never edit these files.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path

import msgspec

HERE = Path(__file__).resolve().parent
SMALL = "--sites us-east-1,us-west-2,eu-west-1 --clients 1 --seeds 1 --jobs 1"
RUNS = {
    "compare": f"compare {SMALL} --duration 3 --fault lossy-link:all@1+1,rate=0.2 --load-rates 20 --conflict-levels 50 "
    "--conflict-duration 1",
    "failover": f"failover {SMALL} --at 2 --duration 8",
    "elections": "elections --protocol multi-paxos --trials 5 --jobs 1",
    "soak": "soak raft --runs 1 --replicas 3 --jobs 1",
    "study": f"study {SMALL} --duration 2 --vary conflict=0,50",
    "plan": "plan --users us-east-1 --candidates us-east-1,us-west-2,eu-west-1 --replicas 3 --no-proof",
    "topology": "topology paxi-wan --no-figures",
    "break": "break own-value",
    "throughput": "throughput --sites us-east-1,us-west-2,eu-west-1 --protocols raft --profile live/profile.toml "
    "--duration 2 --runs 1 --no-sweeps --jobs 1",
    "reproduce": "reproduce examples/experiment.toml --jobs 1",
    "live-compare": f"live {SMALL} --protocols raft,etcd --duration 3",
    "live-failover": f"live {SMALL} --protocols raft --fault crash-leader --at 2 --duration 7",
}
"""Output folder -> command line. The commands can read the ``COPIED`` folders."""
MAIN = (sys.executable, "-c", "from consensus_bench.cli import main; main()")
COPIED = {
    "docs/examples": "examples",
    "results/break/traces": "traces",
    "results/liveness": "liveness",
    "results/live": "live",
    "consensus_bench/reproduce/published": "published",
}
EXCLUDED_SUFFIXES = (".png", ".pyc")
"""These files are not archived, because they are large and no command reads them."""


def record_folders(sources, name):
    """Archive the output of the ``RUNS``. The working directory must be empty."""
    for source, folder in COPIED.items():
        shutil.copytree(sources / source, folder, ignore=shutil.ignore_patterns("make.py", "*.svg"))
    for folder, line in RUNS.items():
        subprocess.run([*MAIN, *shlex.split(line), "--out", folder], check=True, stdout=subprocess.DEVNULL)

    with tarfile.open(HERE / f"{name}.tar.xz", "w:xz") as archive:
        for file in sorted(Path().rglob("*")):
            if file.is_file() and file.suffix not in EXCLUDED_SUFFIXES:
                archive.add(file)


def record_settings(name):
    """List the commands of the ``RUNS``, and the default options of each protocol."""
    from consensus_bench.contract.registry import find_protocol, protocol_names

    options = {}
    for protocol in protocol_names():
        fields = msgspec.structs.fields(find_protocol(protocol).options_type)
        options[protocol] = {each.name: each.default for each in fields if each.default is not msgspec.NODEFAULT}

    runs = {folder: {"command": line} for folder, line in RUNS.items()}
    text = json.dumps({"options": msgspec.to_builtins(options), "runs": runs}, indent=1)
    (HERE / f"{name}.json").write_text(text + "\n", encoding="utf-8")


def record_study_plan(name):
    """Keep the plan file that the recorded study has only while it runs, and therefore after it is killed."""
    from consensus_bench.experiments.study import store
    from consensus_bench.experiments.study.spec import prepare_study
    from consensus_bench.folder.study import PLAN_FILE
    from consensus_bench.scenario.scenario_file import read_given

    with tarfile.open(HERE / f"{name}.tar.xz") as archive:
        archive.extract("study/scenario.toml")
    given = read_given(Path("study/scenario.toml"))
    Path(PLAN_FILE).parent.mkdir(exist_ok=True)
    store.write_plan(prepare_study(given.values, resolved=given.resolved), Path())
    shutil.copy(PLAN_FILE, HERE / f"{name}.plan.msgpack")


def main(sources, name):
    """Put the release on ``sys.path``, with its own version and entry points, and record it."""
    project = tomllib.loads((sources / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    with tempfile.TemporaryDirectory() as site, tempfile.TemporaryDirectory() as work:
        info = Path(site, f"consensus_bench-{project['version']}.dist-info")
        info.mkdir()
        (info / "METADATA").write_text(f"Name: {project['name']}\nVersion: {project['version']}\n", encoding="utf-8")
        with (info / "entry_points.txt").open("w", encoding="utf-8") as file:
            for group, points in project["entry-points"].items():
                print(f"[{group}]", *map("=".join, points.items()), sep="\n", file=file)
        sys.path[:0] = [str(sources), site]
        os.environ["PYTHONPATH"] = os.pathsep.join(sys.path[:2])
        os.environ["CONSENSUS_BENCH_PURE"] = "1"
        os.chdir(work)
        import consensus_bench

        assert Path(consensus_bench.__file__).is_relative_to(sources), "another copy of the package was imported"
        record_folders(sources, name)
        record_settings(name)
        record_study_plan(name)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), sys.argv[2])
