"""The report of a study and its ``--details``: the verdicts, then each score at every combination."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from consensus_bench.files.output import RESULTS_CSV
from consensus_bench.folder.study import RESULTS
from consensus_bench.report.common.drawing.style import drawing, save
from consensus_bench.report.common.pages.write import write_run_report
from consensus_bench.report.common.setup.settings import preamble
from consensus_bench.report.document.blocks import Block, Figure, Fold, Part, Table, Text, method, paragraphs
from consensus_bench.report.document.screens import further_verdicts, legend
from consensus_bench.report.document.terminal import print_document
from consensus_bench.report.formatting import display_name
from consensus_bench.report.notes import as_notes, notes_among
from consensus_bench.report.study.charts import PageChart
from consensus_bench.report.study.configuration import configuration
from consensus_bench.report.study.export import write_frame
from consensus_bench.report.study.folder import StudyReport, read_study
from consensus_bench.report.study.notes import doubt_notes
from consensus_bench.report.study.scores import FAILOVER, Score
from consensus_bench.report.study.seeds import statistic
from consensus_bench.report.study.tables import score_table, site_tables, verdict_table

if TYPE_CHECKING:
    from rich.console import Console

_MAX_DETAILED: Final = 100
"""Up to this many combinations get their command's whole table, and tables by site."""
_MAX_TABULATED: Final = 1000
"""Up to this many get a table for each score."""
_MAX_VERDICTS: Final = 5000
_MAX_FAILURES: Final = 24
_ALL_VALUES: Final = "combinations.csv"
_SECTION_KEYS: Final = {"Resource use": "resource"}
_EPAXOS_VARIANT: Final = (
    "By default, EPaxos is EPaxos* (OPODIS 2025), with the deviations listed in docs/internals/epaxos.md."
)
_RULES: Final = (
    "Each combination is measured and ranked as its own command would (docs/guide/measures.md). A lead must matter, "
    "and exceed the uncertainty of the measurement; the table has it in bold. Without one, protocols tie if their "
    "values are close. Otherwise the result is unclear, and more runs may decide."
)


def write_study_report(folder: Path, out: Path | None = None) -> Path:
    """Write ``report.html``, ``report.md``, ``results.csv`` and ``figures/``, and return the HTML's path."""
    study = read_study(folder)
    charts = study.charts.on_page()

    @drawing()
    def draw(stage: Path) -> dict[str, str]:
        if len(study.points) > _MAX_TABULATED:
            titles = {name: score.title for name, score in study.scored.items()}
            write_frame(stage / _ALL_VALUES, study.scores.rename(columns=titles).reset_index())
        return {each.name: save(each.figure.draw(), stage / "figures", each.name) for each in charts}

    return write_run_report(study, study.title, parts(study, charts), draw, out)


def parts(study: StudyReport, charts: Sequence[PageChart] = ()) -> list[Part]:
    """Return the parts of the page, with places for the ``charts``."""
    manifest = study.recorded
    failed = [
        f"{display_name(each.protocol)}, seed {each.seed}: {each.property}: {each.detail}"
        for each in manifest.violations
    ]
    checks = [Text(" ".join(study.closing_sentences()), "lead")]
    settings = [*paragraphs(preamble(manifest)), Fold("Settings", [configuration(study)])]
    variant = [_EPAXOS_VARIANT] if any("epaxos" in name for name in study.protocols) else []
    sections = dict.fromkeys(score.section for score in study.scored.values())
    return [
        _opening(study, charts),
        *(part for section in sections if (part := _section(study, section, charts)).blocks),
        Part("checks", "Verification", [*checks, *paragraphs([*failed, *manifest.undecided][:_MAX_FAILURES])]),
        Part("settings", "Configuration", [*settings, *paragraphs(variant)]),
    ]


def _opening(study: StudyReport, charts: Sequence[PageChart]) -> Part:
    findings = study.findings()
    has_rivals = len(study.protocols) > 1
    blocks = [
        *as_notes(study.alerts()),
        *paragraphs(study.setup_lines(), "setup"),
        *findings,
        *_figures(charts, ""),
        *study.qualifications,
        Text(" ".join([*study.closing_sentences(), *legend(findings)])),
        Fold("Each combination", _each_combination(study)),
        method([_RULES] if has_rivals else []),
    ]
    return Part("answer", "Ranking" if has_rivals else "Summary", blocks)


def _figures(charts: Sequence[PageChart], section: str) -> list[Block]:
    return [Figure(each.name, each.figure.caption) for each in charts if each.section == section]


def _each_combination(study: StudyReport) -> list[Block]:
    """Return the verdicts with their details and notes or, if there are many, with the deciding values alone."""
    if len(study.points) > _MAX_DETAILED:
        table = study.brief_table(study.points[:_MAX_VERDICTS])
        part = f", at the first {_MAX_VERDICTS:,} combinations" if len(study.points) > _MAX_VERDICTS else ""
        return [replace(table, caption=table.caption + part), Text(f"{RESULTS_CSV} has every number.")]
    if not study.points:
        return []

    topics = {study.labels(point): each.topic for point, each in study.combinations.items()}
    notes = {labels: [*doubt_notes(topic), *notes_among(topic.notes)] for labels, topic in topics.items()}
    general = {*study.qualifications}
    lines = [[*labels, note] for labels, own in notes.items() for note in own if note not in general]
    columns = [*study.shown, "note"]
    return [verdict_table(study.shown, topics, study.protocols), Table("", columns, lines, len(columns))]


def _section(study: StudyReport, section: str, charts: Sequence[PageChart]) -> Part:
    """The section of the first score opens with that by site. Any other opens with its first table."""
    scores = [score for score in study.scored.values() if score.section == section]
    tables = [*_score_tables(study, scores)]
    is_first = scores[0] is next(iter(study.scored.values()))
    by_site = _site_tables(study) if is_first else []
    opened = by_site if is_first else tables
    is_short = len(study.points) <= _MAX_DETAILED // 8
    blocks: list[Block] = [*_figures(charts, section), *([opened.pop(0)] if opened and is_short else [])]
    blocks += paragraphs(study.charts.omission(score) for score in scores)
    blocks += [Fold(title, own) for title, own in (("By site", by_site), ("All sites", tables)) if own]
    return Part(_SECTION_KEYS.get(section, section.lower()), section, blocks)


def _score_tables(study: StudyReport, scores: Sequence[Score]) -> Iterator[Table]:
    for score in scores if len(study.points) <= _MAX_TABULATED else ():
        if study.is_informative(score):
            rows = {study.labels(point): each.row_of(score) for point, each in study.combinations.items()}
            caption = score.title
            if score.column and score.section != FAILOVER:
                points = (runs for own in study.by_seed(score).values() for runs in own.values())
                caption += f", {statistic(score.column, points)}"
            yield score_table(caption, study.shown, rows, study.protocols, score.measure)


def _site_tables(study: StudyReport) -> list[Table]:
    if len(study.points) > _MAX_DETAILED:
        return []
    rows = {study.labels(point): each.site_rows() for point, each in study.combinations.items()}
    return [*site_tables(study.shown, rows, study.protocols, study.places.city)]


def print_results(folder: Path, console: Console) -> None:
    """Print the first screen."""
    print_document(read_study(folder).first_screen(), console)


def print_study(folder: Path, console: Console) -> None:
    """Print every score at every combination, and how to read the results in Python."""
    study = read_study(folder)
    tables = [*_each_combination(study), *_site_tables(study), *_score_tables(study, [*study.scored.values()])]
    topics = [each.topic for each in study.combinations.values()]
    further = further_verdicts(topics[0]) if len(topics) == 1 else []
    print_document([*further, *tables, Text(f'pandas.read_parquet("{folder / RESULTS}") has every run.')], console)
