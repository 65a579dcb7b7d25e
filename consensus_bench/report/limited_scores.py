"""Each command's ``scores`` as a table to which limits apply."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from consensus_bench.folder.scores import OF_COMMAND, OF_STUDY
from consensus_bench.measure.limits import DOUBTS, Measurements
from consensus_bench.report.compare.reader import read_comparison
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.compare.scores import crash_scores
from consensus_bench.report.elections import ElectionTimes
from consensus_bench.report.failover.reader import FailoverRun
from consensus_bench.report.failover.summary import fault_topic, fault_trials
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.memo import remembering
from consensus_bench.report.study.rows import StudyRows
from consensus_bench.report.throughput import Throughput
from consensus_bench.report.topics.downtime_scores import fault_doubts, fault_scores, values_of
from consensus_bench.report.topics.latency_scores import Scores, latency_evidence
from consensus_bench.scenario.study_grid import format_point

type _Rows = Iterator[dict[str, Any]]


def _of_table(scores: Frame) -> _Rows:
    return map(dict, records(scores.reset_index()))


def _of_protocol(scores: Scores, protocol: str, where: str) -> dict[str, Any]:
    return {"protocol": protocol, "where": where} | {name: each.get(protocol) for name, each in scores.items()}


def _of_comparison(folder: Path) -> _Rows:
    run = read_comparison(folder)
    for row in _of_table(run.scores):
        evidence = latency_evidence(latency_runs(run), row["protocol"]) if len(run.summary) else {}
        yield row | evidence | {DOUBTS: fault_doubts(crash_scores(run), row["protocol"])}


def _of_failover(folder: Path) -> _Rows:
    run = FailoverRun(folder)
    for fault in run.faults:
        scores = fault_scores(fault_trials(run, fault), fault_topic(run, fault))
        for name in run.protocols:
            yield _of_protocol(values_of(scores), name, fault) | {DOUBTS: fault_doubts(scores, name)}


def _of_study(folder: Path) -> _Rows:
    study = StudyRows(folder)
    for point, each in study.combinations.items():
        for name in each.topic.protocols:
            yield {**_of_protocol(each.scores, name, format_point(study.settings_at(point))), **each.evidence(name)}


_READERS: Final[dict[str, Callable[[Path], _Rows]]] = {
    "compare": _of_comparison,
    "throughput": lambda folder: _of_table(Throughput(folder).scores),
    "failover": _of_failover,
    "elections": lambda folder: _of_table(ElectionTimes(folder).scores),
    "study": _of_study,
}


def limited_scores(command: str) -> Measurements:
    """Return the scores of ``command``. A limit takes one only if none of its stored tables has that name."""

    @remembering()
    def rows(folder: Path) -> list[dict[str, Any]]:
        return [*_READERS[command](folder)]

    of_any_study = {name: metric for metrics in OF_STUDY.values() for name, metric in metrics.items()}
    return Measurements(of_any_study if command == "study" else OF_COMMAND[command], rows)
