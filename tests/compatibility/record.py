"""Records a release's public interface and sample output, as fixtures for the tests in this folder.

    python tests/compatibility/record.py SOURCES NAME

SOURCES is an unpacked release (``git archive``). The exported interface is written to NAME.json, each module's
``__all__`` to NAME.exports.xz, all public definitions to NAME.definitions.xz, the fields of the named tuples to
NAME.tuples.json, the output to NAME.tar.xz, and the release's own mutants, examples, notebooks and scripts to
NAME.programs.tar.xz. NAME.plan.msgpack belongs to the study in NAME.tar.xz. NAME.outputs.json has the columns and
rows of the runs in outputs.py, NAME.files.json the files of those in written_files.py, and NAME.gates.tar.xz the
baselines and exit statuses of ``GATES`` and ``BUILDS``. NAME.scripts.tar.xz has the baselines and outcomes of
aimed_scripts.py. Files that exist are kept. Never edit them.
"""

import io
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from contextlib import chdir
from importlib import import_module
from inspect import ismodule
from pathlib import Path

from aimed_scripts import SCRIPTS, outcome_of, write_inputs
from definitions import definitions, missing, save
from interface import columns, commands, defaults, describe, flags
from outputs import COMMANDS, outputs
from written_files import WITH_REPORTS, written_files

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
QUIET = "--jobs 1 --no-report"
BASELINE = f"compare --protocols raft --duration 4 --no-sweeps {QUIET}"
NEARBY = f"compare --sites Frankfurt,London,Paris --protocols raft --read-percent 80 --runs 1 --no-sweeps {QUIET}"
GATES = (
    f"{NEARBY} --limit write_p999_ms=60 --out met",
    f"{BASELINE} --limit mean_ms=200 --out exceeded",
    f"compare baseline/scenario.toml {QUIET} --out same",
    "diff baseline same",
    f"compare baseline/scenario.toml --set profile.fsync_ms=5 {QUIET} --out slower",
    "diff baseline slower --threshold 2%",
)
"""The steps of a build, which has the folder ``baseline`` from ``BASELINE``."""
FAR = "--sites Virginia,Oregon,Dublin --protocols raft"
ZONES = "--sites Virginia:3 --protocols raft,epaxos"
EUROPE = "Frankfurt,Stockholm,Dublin"
PLAN = f"plan --users {EUROPE} --candidates {EUROPE} --protocols raft --read-percent 80 --no-proof --out planned"
BUILDS = {
    "one-region": (f"compare {ZONES} --rate 300 --duration 2 --no-sweeps", "p50_ms=10", "p50_ms=1"),
    "saturated": (f"compare {ZONES} --size 64KB --duration 1.5 --runs 2 --no-sweeps", "p99_ms=100", "mean_ms=10"),
    "drawn-fault": (f"compare {FAR} --clients 3 --fault slow-link:follower@4 --no-sweeps", "p50_ms=900", "p50_ms=50"),
    "drawn-leader": (f"compare {FAR} --clients 3 --leader none --no-sweeps", "p50_ms=400", "p50_ms=50"),
    "failover": (f"failover {FAR} --clients 2 --runs 5", "downtime_ms=9000", "downtime_ms=500"),
    "zone-failover": (f"failover {ZONES} --rate 50 --runs 3", "downtime_ms=9000", "downtime_ms=500"),
    "throughput": (
        f"throughput {FAR} --set profile.receive_us=2000 --no-sweeps",
        "max_throughput_ops=50",
        "max_throughput_ops=5000",
    ),
    "elections": ("elections --protocol raft --trials 50", "p50_ms=5000", "p50_ms=10"),
    "study": ("study --sites Virginia:3 --protocols raft --runs 2 --vary rate=100,200", "p99_ms=50", "p50_ms=1"),
    "plan": ("compare planned/plan.toml --no-sweeps", "write_p99_ms=150", "write_p50_ms=5"),
}
"""Baseline's folder -> its command, a limit that it meets, and one that it exceeds. ``PLAN`` writes ``planned``."""
MAIN = (sys.executable, "-c", "from consensus_bench.cli import main; main()")
COPIED = {
    "docs/examples": "examples",
    "results/break/traces": "traces",
    "results/liveness": "liveness",
    "results/live": "live",
    "consensus_bench/reproduce/published": "published",
}
PROGRAMS = ("benchmarks", "docs", "results", "tests/mutants", "tools", "topologies")
"""The folders whose Python files and notebooks use the package as a user's program would."""
EXCLUDED_SUFFIXES = (".png", ".pyc")
"""These files are not archived, because they are large and no command reads them."""


def modules(sources):
    """Map the name of each public module to its file."""
    found = {}
    top = "consensus_bench." if (sources / "consensus_bench/protocols").exists() else ""
    for prefix, folder in (("", "consensus_bench"), (top, "protocols")):
        for file in sorted((sources / folder).rglob("*.py")):
            found[prefix + ".".join(file.relative_to(sources).with_suffix("").parts).removesuffix(".__init__")] = file
    found.pop("consensus_bench.fast.clock", None)  # it exists only inside a build
    return {module: file for module, file in found.items() if "._" not in module}


def record_definitions(sources, name):
    """List the definitions, except those that the release itself does not expose, for example due to a decorator."""
    listing = {}
    for module, file in modules(sources).items():
        found = definitions(file.read_bytes())
        hidden = set(missing(module, found))
        listing[module] = {
            path: [keyword for keyword in keywords if f"{path}({keyword})" not in hidden]
            for path, keywords in found.items()
            if path not in hidden
        }
    save(listing, HERE / f"{name}.definitions.xz")


def record_exports(sources, name):
    """List each module's ``__all__``, including those that are computed on access.

    A package that forwards to one of its modules also forwards that module's imports, which are not recorded.
    """
    from consensus_bench.compat import PACKAGES, PREFIX

    files = modules(sources)
    listing = {module: set(getattr(import_module(module), "__all__", ())) for module in files}
    for package, home in PACKAGES.items():
        listing[PREFIX + package] &= set(definitions(files[f"{PREFIX}{package}.{home}"].read_bytes()))
    save({module: sorted(names) for module, names in listing.items() if names}, HERE / f"{name}.exports.xz")


def record_tuples(sources, name):
    """List the fields of each public named tuple in order. One that a public module re-exports counts as public."""
    listing = {}
    for module in map(import_module, modules(sources)):
        for each, value in vars(module).items():
            if each.startswith("_") or not (isinstance(value, type) and hasattr(value, "_fields")):
                continue
            is_private_home = value.__module__.startswith("consensus_bench.") and "._" in value.__module__
            is_exported = is_private_home and hasattr(module, "__path__")
            if value.__module__ == module.__name__ or is_exported:
                listing[f"{module.__name__}:{each}"] = " ".join(value._fields)
    text = json.dumps(listing, indent=1, sort_keys=True)
    (HERE / f"{name}.tuples.json").write_text(text + "\n", encoding="utf-8")


def record_programs(sources, name):
    """Archive the ``PROGRAMS``, the test helpers that they import, and the code of the notebooks."""
    found = [file for folder in PROGRAMS for file in (sources / folder).rglob("*")]
    found += [*sources.glob("tests/**/*.py")]
    data = {*sources.glob("tests/mutants/former_names.json")}  # the mutants read it on import
    with tarfile.open(HERE / f"{name}.programs.tar.xz", "w:xz") as archive:
        for file in sorted({file for file in found if file.suffix in (".py", ".ipynb")} | data):
            if file.name.startswith("test_"):
                continue
            code = file.read_bytes()
            if file.suffix == ".ipynb":
                cells = [cell["source"] for cell in json.loads(code)["cells"] if cell["cell_type"] == "code"]
                code = "\n".join(map("".join, cells)).encode()
            member = tarfile.TarInfo(file.relative_to(sources).as_posix())
            member.size = len(code)
            archive.addfile(member, io.BytesIO(code))


def record_study_plan(sources, name):
    """Keep the plan file that the recorded study has only while it runs, and therefore after it is killed."""
    from consensus_bench.experiments.study import store
    from consensus_bench.experiments.study.spec import prepare_study

    with tarfile.open(HERE / f"{name}.tar.xz") as archive:
        scenario = tomllib.load(archive.extractfile("study/scenario.toml"))
    Path(store._PLAN).parent.mkdir(exist_ok=True)
    store.write_plan(prepare_study(scenario), store.StudyFolder(Path()))
    shutil.copy(store._PLAN, HERE / f"{name}.plan.msgpack")


def record_outputs(_sources, name):
    """List the files, columns and fixed rows of a small run of each kind."""
    listing = {each: outputs(each, Path("outputs", each)) for each in COMMANDS}
    (HERE / f"{name}.outputs.json").write_text(json.dumps(listing, indent=1) + "\n", encoding="utf-8")


def record_files(_sources, name):
    """List the files of a small run of each kind, with its report."""
    listing = {each: written_files(each, Path("files", each)) for each in WITH_REPORTS}
    (HERE / f"{name}.files.json").write_text(json.dumps(listing, indent=1) + "\n", encoding="utf-8")


def statuses_of(lines):
    return {line: subprocess.run([*MAIN, *line.split()], check=False).returncode for line in lines}


def record_build(folder, command, met, exceeded):
    """Write a baseline, and return the exit statuses of a build that repeats its command and its saved scenario."""
    setup = [PLAN] if "planned/" in command else []
    assert not any(statuses_of([*setup, f"{command} {QUIET} --limit {met} --out baselines/{folder}"]).values())
    shutil.rmtree("planned", ignore_errors=True)

    steps = (
        *setup,
        f"{command} {QUIET} --limit {met} --out {folder}-typed",
        f"diff baselines/{folder} {folder}-typed",
        f"{command.split()[0]} baselines/{folder}/scenario.toml {QUIET} --limit {exceeded} --out {folder}-saved",
        f"diff baselines/{folder} {folder}-saved",
    )
    return statuses_of(steps)


def record_gates(_sources, name):
    """Archive the baselines, and the exit status of each step of the ``GATES`` and the ``BUILDS``."""
    subprocess.run([*MAIN, *BASELINE.split(), "--out", "baseline"], check=True)
    gates = {
        "baseline": BASELINE,
        "statuses": statuses_of(GATES),
        "builds": {folder: record_build(folder, *build) for folder, build in BUILDS.items()},
    }
    Path("gates.json").write_text(json.dumps(gates, indent=1), encoding="utf-8")

    files = [file for folder in ("baseline", "baselines") for file in Path(folder).rglob("*") if file.is_file()]
    with tarfile.open(HERE / f"{name}.gates.tar.xz", "w:xz") as archive:
        for file in (Path("gates.json"), *sorted(files)):
            archive.add(file)


def record_scripts(_sources, name):
    """Archive a folder for each of the ``SCRIPTS``, with its inputs, its baseline and the outcome of each step."""
    with tarfile.open(HERE / f"{name}.scripts.tar.xz", "w:xz") as archive:
        for script, (baseline, *steps) in SCRIPTS.items():
            with tempfile.TemporaryDirectory() as folder, chdir(folder):
                write_inputs()
                if baseline:
                    outcome_of(f"{baseline} --out baseline")
                files = sorted(file for file in Path().rglob("*") if file.is_file())

                outcomes = [(line, outcome_of(line)) for line in steps]
                Path("outcomes.json").write_text(json.dumps(outcomes, indent=1), encoding="utf-8")
                for file in (Path("outcomes.json"), *files):
                    archive.add(file, f"{script}/{file.as_posix()}")


def public_names(sources):
    """Yield (module, name) for everything that a package exports, the docs import, or a saved file can refer to."""
    from consensus_bench.contract import Replica

    for module in map(import_module, modules(sources)):
        text = Path(module.__file__).read_text(encoding="utf-8")
        for name in (name for name in dir(module) if not name.startswith("_")):
            value = getattr(module, name)
            exported = hasattr(module, "__path__") and re.search(rf'as {name}\b|"{name}"|^{name} =', text, re.MULTILINE)
            protocol = isinstance(value, type) and issubclass(value, Replica) and value.__module__ == module.__name__
            if (exported and not ismodule(value)) or (protocol and "name" in vars(value)):
                yield module.__name__, name
    for file in (sources / "README.md", sources / "results/analysis.py", *sources.glob("docs/**/*.[mp][dy]")):
        text = file.read_text(encoding="utf-8")
        for module, names in re.findall(r"from ((?:consensus_bench|protocols)[\w.]*) import ([\w, ]+)", text):
            yield from ((module, name.strip()) for name in names.split(","))
    for file in sources.glob("results/break/traces/*.json"):
        if ":" in (spec := json.loads(file.read_bytes())["protocol"]):
            yield tuple(spec.split(":"))


def record(sources, name):
    """Write the fixtures. The working directory must be empty, and the release must be on ``sys.path``."""
    import consensus_bench
    from consensus_bench import Scenario
    from consensus_bench.contract import Replica
    from consensus_bench.contract.registry import find_protocol, protocol_names

    assert Path(consensus_bench.__file__).is_relative_to(sources), "another copy of the package was imported"
    for source, folder in COPIED.items():
        shutil.copytree(sources / source, folder, ignore=shutil.ignore_patterns("make.py", "*.svg"))
    runs = {}
    for folder, line in RUNS.items():
        if command := commands().get(line.split()[0]):
            args = shlex.split(line) + ["--json"] * ("--json" in flags(command))
            output = subprocess.run([*MAIN, *args, "--out", folder], check=True, stdout=subprocess.PIPE).stdout
            keys = sorted(json.loads(output)) if "--json" in args else []
            runs[folder] = {"command": shlex.join(args), "json": " ".join(keys), "columns": columns(Path(folder))}
    with tarfile.open(HERE / f"{name}.tar.xz", "w:xz") as archive:
        for file in sorted(Path().rglob("*")):
            if file.is_file() and file.suffix not in EXCLUDED_SUFFIXES:
                archive.add(file)

    names = {module: {} for module in modules(sources)}
    for module, each in sorted(set(public_names(sources))):
        value = getattr(import_module(module), each)
        protocol = isinstance(value, type) and Replica in value.__mro__[1:]  # its interface is that of Replica
        names[module] |= {each: None} if protocol else describe(each, value)
    snapshot = {
        "names": names,
        "flags": {command: " ".join(flags(found)) for command, found in commands().items()},
        "options": {protocol: defaults(find_protocol(protocol).options_type) for protocol in protocol_names()},
        "scenario": defaults(Scenario),
        "runs": runs,
    }
    (HERE / f"{name}.json").write_text(json.dumps(snapshot, indent=1) + "\n", encoding="utf-8")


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
        for suffix, write in (
            ("json", record),
            ("exports.xz", record_exports),
            ("definitions.xz", record_definitions),
            ("tuples.json", record_tuples),
            ("programs.tar.xz", record_programs),
            ("plan.msgpack", record_study_plan),
            ("outputs.json", record_outputs),
            ("files.json", record_files),
            ("gates.tar.xz", record_gates),
            ("scripts.tar.xz", record_scripts),
        ):
            if not (HERE / f"{name}.{suffix}").exists():
                write(sources, name)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), sys.argv[2])
