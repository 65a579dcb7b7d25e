"""Runs one ordinary command, and describes all that it prints and writes as text that can be judged in a diff.

    python -m tests.pinned_commands NAME FOLDER

The descriptions go to FOLDER/pins, and test_combinations.py compares them with tests/golden/commands/NAME.
"""

import os
import re
import shlex
import sys
from functools import partial
from hashlib import sha256
from pathlib import Path

import numpy as np
import pandas as pd
from matplotlib.collections import PathCollection, QuadMesh
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle

import consensus_bench
from consensus_bench.cli import running
from consensus_bench.lab import time_estimate
from consensus_bench.lab.lab import silent
from consensus_bench.report.document.headline import headline
from consensus_bench.report.formatting import display_name
from consensus_bench.report.topics import latency, outage_times, throughput
from tests.note_outputs import is_in, lost_notes, plain
from tools.combinations import forked
from tools.combinations.checks import Check
from tools.combinations.command import Command

SLOW = "--set profile.receive_us=300 --set profile.send_us=0.5 --set profile.execute_us=500"
THREE_SLOW = f"--sites Virginia,Dublin,Tokyo --no-sweeps {SLOW}"
SHARDED = "--protocols raft+groups,epaxos --groups 6 --leaders home --locality 80"
COMMANDS = {
    "batched-crash": "compare --fault crash:follower@2 --rate 200 --set batch_size=100 --protocols raft,epaxos "
    "--sites us-east-1:2,us-west-2:2,us-east-2 --runs 2 --duration 8 --no-sweeps",
    "leaderless-failover": "failover --clients 5 --route direct --protocols epaxos,epaxos-imdea --fault crash-leader "
    "--fault pause-leader --sites Virginia,Oregon,Frankfurt,Sydney --runs 3",
    "local-reads": "compare --leader none --conflict 100 --read-percent 100 --read-by local --sites us-east-1:3 "
    f"--rate 100 --runs 1 --duration 6 {SLOW}",
    "slow-disk": "compare --size 1MB --set batch_size=20 --set batch_ms=5 --fault slow-fsync:leader@0 "
    "--protocols raft,raft+groups --groups 5 --sites Virginia,Oregon,Dublin,Tokyo,Singapore --clients 2 --runs 2 "
    "--duration 8 --no-sweeps",
    "large-values": "throughput --client-timeout 1000 --client-sites us-east-1a=5,us-east-1b --size 1MB "
    "--protocols raft --sites us-east-1:3",
    "plan": "plan --rate 20 --replicas 5 --outage 3 --users Virginia,Oregon "
    "--candidates Virginia,Ohio,Oregon,Dublin,Frankfurt,London,Tokyo,Mumbai,Singapore",
    "groups": f"compare --read-percent 95 --route leader --client-timeout 1000 {SHARDED} "
    "--sites Frankfurt,London,Paris --rate 100 --runs 2 --duration 4 --no-sweeps",
    "study": f"study --size 1MB --set thrifty=true --conflict 0 {SHARDED} --sites Virginia,Dublin,Tokyo "
    "--vary route=nearest,leader --clients 2 --runs 1 --duration 4",
    "disk-stall": "failover --set profile.fsync_ms=10 --rate 20 --conflict 25 --protocols raft,mencius "
    "--fault disk-stall-leader --sites Frankfurt,London,Paris --runs 3",
    "five-protocols": "compare --size 1KB --fault lossy-link:all@0,rate=0.01 "
    "--protocols multi-paxos,raft,epaxos,mencius,atlas --sites Virginia,Oregon,Frankfurt,Sydney --clients 2 --runs 1 "
    "--duration 8 --no-sweeps",
    "elections": "elections --logs staggered --set pre_vote=false --protocol raft --runs 100",
    "lease-reads": "throughput --set thrifty=true --read-percent 50 --read-by lease --protocols multi-paxos,raft "
    f"--sites us-east1,europe-west1,asia-east1 --topology gcp-2019 {SLOW}",
    "crashed": f"throughput --protocols raft --fault crash:Tokyo@0 {THREE_SLOW}",
    "overloaded": f"compare --protocols raft,epaxos --rate 1200 --runs 1 --duration 4 {THREE_SLOW}",
    "vault": "plan --users Virginia --candidates Virginia,Ohio,Oregon --replicas 3 --survive region --system vault "
    "--rate 20",
    "reference": "report results/reference --details",
}
"""A command's position selects its follow-up in ``Check``."""
PINS = ("terminal.txt", "reports.md", "tables.txt", "figures.txt")

MOST_ROWS = 24
"""Longer tables are bulk data."""
MOST_POINTS = 12
VOLATILE = re.compile(r"^\| (code|versions?) \|.*\n|^still .*\n|(?<=consensus_bench )\d[\w.]*\d", re.M)
LEADS = ("is faster", "are faster", "wins", "would win", *latency.PRAISE, *throughput.PRAISE, *outage_times.PRAISE)
CLAIM = re.compile(rf"(Raft|Paxos|Atlas|Mencius|groups|\))({'|'.join(map(plain, LEADS))})|timesasfast")
DRAWN = ".drawn"
"""The suffix of the file that describes a figure."""


def rounded(value):
    return f"{value:.5g}" if isinstance(value, float) else str(value)


def digest(values):
    return sha256(" ".join(map(rounded, values)).encode()).hexdigest()[:8]


def numbers(values):
    """All of a few numbers; otherwise their count, range and digest."""
    values = np.ma.filled(np.ma.asarray(values, dtype=float), np.nan).ravel().tolist()
    finite = [*filter(np.isfinite, values)]
    if len(values) <= MOST_POINTS or not finite:
        return f"[{' '.join(map(rounded, values[:MOST_POINTS]))}]"
    return f"[{len(values)} from {rounded(min(finite))} to {rounded(max(finite))}, {digest(values)}]"


def points(xy):
    xy = np.ma.asarray(xy, dtype=float).reshape(-1, 2)
    return f"x {numbers(xy[:, 0])} y {numbers(xy[:, 1])}"


def quoted(texts):
    return " ".join(repr(text.get_text()) for text in texts if text.get_text())


def marks(axes):
    """Yield the kind, the artist and the data of everything that the axes show."""
    for line in axes.lines:
        yield "line", line, points(line.get_xydata())
    for patch in axes.patches:
        if isinstance(patch, Rectangle):
            yield "bar", patch, f"at {numbers(patch.get_xy())} size {numbers([patch.get_width(), patch.get_height()])}"
        else:
            yield "shape", patch, points(patch.get_path().vertices)
    for collection in axes.collections:
        if isinstance(collection, PathCollection):
            yield "dots", collection, points(collection.get_offsets())
        elif isinstance(collection, QuadMesh):
            yield "cells", collection, numbers(collection.get_array())
        elif paths := collection.get_paths():
            yield "paths", collection, points(np.concatenate([path.vertices for path in paths]))
    for image in axes.images:
        yield "cells", image, numbers(image.get_array())


def describe_figure(figure):
    if figure.texts:
        yield f"texts {quoted(figure.texts)}"
    for legend in figure.legends:
        yield f"legend {quoted(legend.get_texts())}"

    for axes in figure.axes:
        yield f"axes {' '.join(axes.get_title(side) for side in ('left', 'center', 'right')).strip()!r}"
        for name, axis in (("x", axes.xaxis), ("y", axes.yaxis)):
            if axes.axison:
                yield f"  {name} {axis.get_label_text()!r} {axis.get_scale()}: {quoted(axis.get_ticklabels())}"
        if axes.get_legend():
            yield f"  legend {quoted(axes.get_legend().get_texts())}"
        if axes.texts:
            yield f"  texts {quoted(axes.texts)}"
        for kind, artist, data in marks(axes):
            label = str(artist.get_label() or "")
            yield f"  {kind} {data}" if label[:1] in "_" else f"  {kind} {label!r} {data}"


def describe_saved_figures():
    """From now on, write a description beside each figure that is saved to a file."""
    save_blank = Figure.savefig

    def save(figure, target, **options):
        if isinstance(target, Path):
            target.with_suffix(DRAWN).write_text("\n".join(describe_figure(figure)) + "\n", encoding="utf-8")
        save_blank(target, **options)

    Figure.savefig = save


def describe_table(file):
    """A line per column, so that a new column or a changed one leaves the others alone."""
    if file.suffix == ".csv" and not file.read_bytes().strip():
        return ""
    table = pd.read_parquet(file) if file.suffix == ".parquet" else pd.read_csv(file)
    if table.empty:
        return f"no rows: {' '.join(table.columns)}\n"

    lines = [f"{len(table)} rows"]
    for name, column in table.items():
        values = column.tolist()
        if len(values) <= MOST_ROWS:
            lines.append(f"{name}: {' | '.join(map(rounded, values))}")
        elif pd.api.types.is_numeric_dtype(column):
            lines.append(f"{name}: mean {rounded(float(column.astype(float).mean()))}, {digest(values)}")
        else:
            lines.append(f"{name}: {digest(values)}")
    return "\n".join(lines) + "\n"


def read(file):
    return file.read_text(encoding="utf-8")


def describe_text(file):
    """A report, or a scenario without the protocols' defaults that it records."""
    return read(file).partition("\n[defaults")[0]


def sections(folder, suffixes, describe):
    """Describe the files with these suffixes, each under its name. Hidden folders hold caches."""
    files = {file.relative_to(folder).as_posix(): file for file in folder.rglob("*") if file.suffix in suffixes}
    return "\n".join(f"==> {name}\n{describe(files[name])}" for name in sorted(files) if not name.startswith("."))


def run(name, out):
    """Return the terminal's text and the problems."""
    arguments = shlex.split(COMMANDS[name])
    if arguments[0] == "report":
        done = forked.run(partial(forked.command, [*arguments, "--out", str(out)]), cap_s=300)
        return f"$ consensus-bench {COMMANDS[name]}\n{done.err}{done.out}[status {done.status}]\n", []

    check = Check(Command.parse(COMMANDS[name]), out, number=[*COMMANDS].index(name))
    check.run()
    return check.transcript, check.problems


def missing_notes(name, out, terminal):
    command, source, *_ = COMMANDS[name].split()
    if command == "plan":
        return []
    reports = {file: read(out / file) for file in ("report.md", "report.html")}
    return lost_notes(Path(source) if command == "report" else out, terminal, reports)


def has_row(row, shown):
    """Whether a table has a row of --json, such as "reads: Raft 9 / 12 ms; EPaxos 7 / 8 ms; best: EPaxos"."""
    label, _, cells = row.rpartition("; best: ")[0].partition(": ")
    values = [re.escape(value) for cell in cells.split("; ") for value in re.findall(r"(?<![\w-])\d[\d,.]*", cell)]
    return re.search(r"\D*".join([re.escape(plain(label)), *values, re.escape(plain(row.split(": ")[-1]))]), shown)


def disagreements(name, out, terminal):
    """Yield each verdict of --json that an output lacks, and each output that names a winner elsewhere."""
    command, source, *_ = COMMANDS[name].split()
    if command in ("plan", "elections"):  # they rank no protocols
        return
    folder = consensus_bench.load(source if command == "report" else out)
    answers = folder.winners
    own_workload = [each for each in answers if each["where"].get("workload", "execute") == "execute"]
    other_topics = () if command == "study" else folder.other_topics  # a study loads as a frame
    sweeps = [topic for topic in other_topics if topic.metric.endswith("sweep")]
    verdicts = [*(each["text"] for each in answers), *(headline(topic).text for topic in sweeps)]
    sentences = [text for each in own_workload for text in (each["text"], *each["caveats"])]
    rows = [row for each in own_workload for row in each["exceptions"]]
    if command == "study":  # one sentence sums up its combinations
        summary = re.search(r"^\*\*Latency\.\*\* (.*)", read(out / "report.md"), re.M)[1]
        verdicts = [summary]
        sentences = [summary, *(text for each in answers for text in each["caveats"])]
        named = {name for each in answers for name in each["winners"]}
        yield from (f"the summary lacks the winner {name}" for name in named if display_name(name) not in summary)

    outputs = {"the terminal": terminal} | {file: read(out / file) for file in ("report.md", "report.html")}
    for output, text in outputs.items():
        rest = plain(text)
        yield from (f"{output} lacks: {sentence}" for sentence in sentences if not is_in(sentence, rest))
        yield from (f"{output} lacks the row {row}" for row in rows if not has_row(row, rest))
        for verdict in verdicts:
            rest = rest.replace(plain(verdict), "")
        if claim := CLAIM.search(rest):
            yield f"{output} claims a lead outside its answers: {claim[0]}"


def ignore_wall_time():
    """A slow machine must not add lines of progress, or change a study's estimate of its duration."""
    running.log_progress = lambda **_: silent
    running._LONG_PHASE_S = 3600
    time_estimate.LONG_S = 86_400
    time_estimate._duration = lambda _: "a few seconds"


def main(name, folder):
    forked.warm_up()
    ignore_wall_time()
    describe_saved_figures()
    out = Path(folder, "out")
    terminal, problems = run(name, out)
    problems += disagreements(name, out, terminal)
    problems += missing_notes(name, out, terminal)

    texts = (
        terminal,
        sections(out, (".md", ".toml"), describe_text),
        sections(out, (".csv", ".parquet"), describe_table),
        sections(out, (DRAWN,), read).replace(DRAWN, ""),
    )
    Path(folder, "pins").mkdir()
    for pin, text in zip(PINS, texts, strict=True):
        portable = text.replace(os.path.relpath(out), "FOLDER").replace(str(out), "FOLDER")
        Path(folder, "pins", pin).write_text(VOLATILE.sub("", portable), encoding="utf-8")
    sys.exit("\n".join(problems) or 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
