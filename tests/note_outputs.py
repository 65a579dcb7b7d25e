"""Looks for each note of a run in every output that shows the numbers concerned."""

import html
import re

import consensus_bench
from consensus_bench.api.kinds import kind_at
from consensus_bench.report.memo import remembering
from consensus_bench.report.readers import kind_of
from consensus_bench.report.topics.real_code import EPAXOS_CAVEATS

FLAG = re.compile(r"--[a-z]\S*")
SWEEPS = ("load", "conflict")
DETAILS = (*SWEEPS, "crash trials")
"""The scorecard does not show these."""
CHARTS = {"distribution": "latency", "throughput": "throughput", "failover": "failover"} | {s: s for s in SWEEPS}
"""The metric that each of these charts of a comparison shows."""


def plain(text):
    """Drop what differs between formats: tags, escapes and white space."""
    return re.sub(r"[\s\\]", "", html.unescape(re.sub(r"</?\w[^>]*>", "", text)))


def is_in(sentence, shown):
    """Whether the plain text ``shown`` has ``sentence``. A scorecard joins the caveats on EPaxos, in other words."""
    return plain(sentence) in shown or plain(EPAXOS_CAVEATS.get(sentence, sentence)) in shown


def captions(run):
    """Yield the name, the text and the expected notes of each caption for a paper."""
    kind = kind_of(run.folder)
    if kind == "study":
        x, *others = run.keys
        where = {key: str(run.results[key].iloc[0]) for key in others}
        yield x, consensus_bench.plot(run.folder, x, where=where).caption, run.notes
        for name in run.whole_figures():
            for stem, chart in consensus_bench.plot(run.folder, charts=name).charts.items():
                yield stem, chart.caption, run.notes
        return
    for fault in run.faults if kind == "failover" else [""]:
        notes = [note for note in run.notes if note.fault in ("", fault)]
        plots = consensus_bench.plot(run.folder, where={"fault": fault} if fault else {})
        yield "the table", plots.table.caption, [note for note in notes if note.metric not in DETAILS]
        for stem, chart in plots.charts.items():
            metrics = ("", CHARTS.get(stem.split("-")[1]))
            yield stem, chart.caption, [note for note in notes if kind != "compare" or note.metric in metrics]


@remembering()
def lost_notes(folder, terminal, reports):
    """Name each note that an output lacks, and each flag in a caption. ``reports`` has their text by file name."""
    result = kind_at(folder).result(folder=folder)
    notes = result.notes
    on_summary = [note for note in notes if note.metric not in DETAILS]
    summaries = {"the terminal": terminal, "a REPL": repr(result), "a notebook": result._repr_html_()}
    data = result.to_dict()

    outputs = [(name, text, on_summary) for name, text in summaries.items()]
    outputs += [(name, text, notes) for name, text in reports.items()]
    outputs.append(("warnings", " ".join(data.get("warnings", ())), [note for note in notes if note.kind == "warning"]))
    informative = [note.fact for note in notes if note.kind != "warning"]
    outputs.append(("notes", " ".join(each["fact"] for each in data["notes"]), informative))

    problems = [f"a fact has the flag {flag}" for note in notes for flag in FLAG.findall(note.fact)]
    for name, text, expected in captions(result.run):
        outputs.append((f"the caption of {name}", text, [note.fact for note in expected]))
        problems += [f"the caption of {name} has the flag {flag}" for flag in FLAG.findall(text)]
    for name, text, expected in outputs:
        shown = plain(text)
        problems += [f"{name} lacks: {each}" for each in expected if not is_in(each, shown)]
    return problems
