"""The simulation's errors by system and by protocol, from the results etcd-load, hashicorp, live and reproduce."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from statistics import median
from typing import Final

import pandas as pd

from consensus_bench.report.formatting import plural
from consensus_bench.reproduce.experiment import MEASURED
from consensus_bench.reproduce.report import Reproduction
from consensus_bench.reproduce.values import Value
from tools.results import etcd_load, hashicorp, live_stalls
from tools.results.pages import RESULTS, table

_PUBLISHED: Final = {
    "etcd": ("etcd-performance", "etcd-zones"),
    "etcd and OmniPaxos in five regions": ("etcd-regions",),
    "Jetpack's Raft": ("raft-aws-tail",),
    "The EPaxos paper's EPaxos and Multi-Paxos": ("epaxos-latency", "epaxos-throughput"),
    "The EPaxos paper's Mencius": ("mencius-latency",),
    "frankenpaxos": ("frankenpaxos",),
    "Scalable but Wasteful": ("scalable-but-wasteful",),
    "YugabyteDB": ("yugabyte-regions",),
    "LogCabin": ("raft-elections-lan", "logcabin"),
    "The Atlas paper's Atlas": ("atlas",),
}
"""The experiments of ``reproduce`` that measured each system."""
_BLIND: Final = {"etcd-regions": "Yes", "raft-aws-tail": "At the lowest load"}
"""The published experiments that were simulated before their values were seen."""
_AUTHORS: Final = {
    "Paxos, ": ("[Paxos of efficient/epaxos and IMDEA](#the-authors-code)", "Yes"),
    "EPaxos, Revisited, 2": ("EPaxos Revisited", "Yes"),
    "EPaxos, Revisited, adjusted": ("EPaxos Revisited, with its order repaired", "No; measured again after the repair"),
    "EPaxos, IMDEA": ("IMDEA's EPaxos", "No, but no parameter was fitted"),
    "EPaxos, Original, without": ("efficient/epaxos", "Yes"),
    "EPaxos, Original, not": ("efficient/epaxos, simulated with batches", "No; options chosen afterwards"),
    "EPaxos, Original, open": ("efficient/epaxos, in an open loop", "Yes"),
    "SwiftPaxos, 2": ("SwiftPaxos, simulated by SwiftRaft", "Yes"),
}
"""The system and the blindness of the cases of the experiment authors-code, by the start of their names."""
_STATISTICS: Final = {
    "mean": ("execute_mean", "sites_mean"),
    "p99": ("execute_p99", "sites_p99"),
    "mean to commit": ("commit_mean",),
}
"""How the measures of authors-code begin."""
_INDEPENDENT: Final = {
    "Multi-Paxos, Summerset": "[Summerset's Multi-Paxos](#independent-failover-code)",
    "Multi-Paxos, Replicant": "Replicant's Multi-Paxos",
    "EPaxos, Summerset": "Summerset's EPaxos",
    "EPaxos, frankenpaxos": "frankenpaxos' EPaxos",
}
"""The system of the cases of the experiment independent-failover, by the start of their names."""
_CATEGORIES: Final = {"Latency": ("wan", "lan"), "Failover": ("failover",), "Throughput": ("throughput",)}
"""The keys of ``MEASURED`` that each column counts."""
_PROTOCOLS: Final = {
    "multi-paxos": "Multi-Paxos",
    "raft": "Raft",
    "raft+groups": "Raft",
    "raft-etcd": "Raft",
    "raft-hashicorp": "Raft",
    "epaxos": "EPaxos",
    "epaxos-imdea": "EPaxos",
    "mencius": "Mencius",
    "atlas": "Atlas",
}
"""The row in which a simulated protocol or preset counts."""
_EXAMPLES: Final = ("docs/examples/swift_raft.py:SwiftRaft",)
"""These are not shipped as protocols, so only the table by system has them."""

type _Errors = list[float | None]
"""Relative errors. None stands for a measurement for which the simulation has no result."""


def _percent(error: float) -> str:
    return f"{round(error):+d}".replace("+0", "0")


def error_cell(deviations: Iterable[float | None], condition: str = "") -> str:
    """Give the median size of the errors, with their sign if they share one, and their range.

    A value for which the simulation has no result is counted. ``condition`` says what limits the figure's meaning.
    """
    found = list(deviations)
    errors = sorted(100 * each for each in found if each is not None)
    if not errors:
        return ""
    share_a_sign = round(errors[0]) >= 0 or round(errors[-1]) <= 0
    typical = _percent(median(errors)) if share_a_sign else f"{median(map(abs, errors)):.0f}"
    missing = f"no result for {len(found) - len(errors)} of {len(found)}" if len(errors) < len(found) else ""
    spread = f"{_percent(errors[0])} to {_percent(errors[-1])}" if len(errors) > 1 else "one value"
    figures = f"{typical} % ({spread})"
    return "; ".join(filter(None, (figures, condition, missing)))


def _hashicorp_errors(cases: Sequence[hashicorp.Case]) -> dict[str, _Errors]:
    return {
        "Latency": [*hashicorp.errors(case for case in cases if not (case.fault or case.clients))],
        "Failover": [*hashicorp.errors(case for case in cases if case.fault)],
        "Throughput": [*hashicorp.errors(case for case in cases if case.clients)],
    }


def _hashicorp(blind: bool) -> list[str]:
    errors = _hashicorp_errors([case for case in hashicorp.CASES if (case.matrix in hashicorp.BLIND) == blind])
    return [
        "[hashicorp/raft](#hashicorpraft)" if blind else "hashicorp/raft",
        "In virtual time",
        "In part: the round trips and timeouts were new, but the faults were not" if blind else "No",
        "p50: " + error_cell(errors["Latency"]),
        "p50, p90: " + error_cell(errors["Failover"]),
        error_cell(errors["Throughput"], "bound by the entries in flight"),
    ]


def _live(kind: str, rows: str) -> _Errors:
    runs = pd.concat(map(pd.read_csv, sorted(RESULTS.glob(f"live/{kind}-*.csv"))))
    return list(runs.query(rows)["deviation"])


def _etcd_errors() -> dict[str, _Errors]:
    return {
        "Latency": _live("latency", "protocol == 'etcd'"),
        "Failover": _live("downtime", "site == 'ALL' and metric == 'unavailable'"),
    }


def _etcd() -> list[str]:
    errors = _etcd_errors()
    latency = "p50: " + error_cell(errors["Latency"])
    downtime = "p50: " + error_cell(errors["Failover"])
    return ["[etcd](#etcd)", "Live, emulated WAN", "Half of the failovers", latency, downtime, ""]


def _etcd_stalls() -> list[str]:
    points = live_stalls.points(RESULTS / "live")
    agreeing = f"{points['share_agrees'].sum()} of {len(points)}"
    shares = f"the chance of an election was within the measured 95 % interval in {agreeing} cases"
    downtime = "mean: " + error_cell(points["deviation"], shares)
    return ["etcd", "Live, stalled disk", "At one of two election timeouts", "", downtime, ""]


def _etcd_under_load() -> list[str]:
    latency = "; ".join(
        f"mean {kind}: {error_cell(etcd_load.errors(etcd_load.ETCD, kind=kind))}" for kind in ("write", "read")
    )
    return ["etcd", "Live, one region, busy disks", "No", latency, "", ""]


def _published_cell(values: Sequence[Value]) -> str:
    """Start with the statistics in the measures' names, such as the p50 of ``commit_p50_ms``."""
    statistics = sorted({name for value in values for name in re.findall(r"_(mean|p\d+)_ms", value.measure)})
    return ": ".join(filter(None, (", ".join(statistics), error_cell(value.deviation for value in values))))


def _published() -> Iterator[Sequence[str]]:
    compared = Reproduction(RESULTS / "reproduce").compared
    for system, experiments in _PUBLISHED.items():
        values = [value for value in compared if value.experiment in experiments]
        predicted = [value for value in values if not value.fitted]
        groups = ([MEASURED[key] for key in keys] for keys in _CATEGORIES.values())
        cells = [_published_cell([value for value in predicted if value.category in group]) for group in groups]
        not_blind = "No; other values of this source were fitted" if len(predicted) < len(values) else "No"
        yield [system, "Published", _BLIND.get(experiments[0], not_blind), *cells]


def _authors_code() -> Iterator[Sequence[str]]:
    """Give the errors of each statistic separately, because they differ in size."""
    measured = Reproduction(RESULTS / "reproduce").of("authors-code")
    for start, (system, blind) in _AUTHORS.items():
        values = [value for value in measured if value.case.startswith(start)]
        cells = []
        for name, measure in _STATISTICS.items():
            if errors := error_cell(value.deviation for value in values if value.measure.startswith(measure)):
                cells.append(f"{name}: {errors}")
        yield [system, "In virtual time", blind, "; ".join(cells), "", ""]


def _independent_failover() -> Iterator[Sequence[str]]:
    measured = Reproduction(RESULTS / "reproduce").of("independent-failover")
    for start, system in _INDEPENDENT.items():
        values = [value for value in measured if value.case.startswith(start)]
        errors = error_cell(value.deviation for value in values)
        if any(value.measure.startswith("stalled_percent") for value in values):
            blind = "Yes, but one case's statistic was chosen after seeing its error"
            yield [system, "In virtual time", blind, "", f"p50 and the chance of a stall, pooled: {errors}", ""]
        else:
            yield [system, "In virtual time", "Yes", "", f"p50: {errors}", ""]


def table_by_system() -> str:
    """Return the table of docs/internals/validation.md, with a row for each comparison."""
    rows = [_hashicorp(blind=True), _hashicorp(blind=False), _etcd(), _etcd_stalls(), _etcd_under_load()]
    rows += [*_authors_code(), *_independent_failover(), *_published()]
    return table(("System", "Measured", "Blind", *_CATEGORIES), rows, texts=3)


def _simulated_protocol(run: Reproduction, value: Value) -> str:
    experiment = run.experiments[value.experiment]
    [case] = [case for case in experiment.cases if case.name == value.case]
    scenario = experiment.scenario | case.scenario
    [protocol] = scenario.get("protocols") or [scenario["protocol"]]
    return protocol


def _predictions() -> Iterator[tuple[tuple[str, str], Value]]:
    """Yield each value of ``reproduce`` that the README pools, with its row and column."""
    run = Reproduction(RESULTS / "reproduce")
    columns = {MEASURED[key]: column for column, keys in _CATEGORIES.items() for key in keys}
    predicted = [value for value in run.compared if value.measured and not value.fitted]
    for value in predicted:
        protocol = _simulated_protocol(run, value)
        if protocol not in _EXAMPLES:
            yield (_PROTOCOLS[protocol], columns[value.category]), value


def preset_errors() -> dict[str, _Errors]:
    """Return the errors against this project's own measurements of etcd and hashicorp/raft, by column."""
    found: dict[str, _Errors] = defaultdict(list)
    stalls = {"Failover": list(live_stalls.points(RESULTS / "live")["deviation"])}
    busy_disks = {"Latency": list(etcd_load.errors(etcd_load.ETCD))}
    library = _hashicorp_errors(hashicorp.CASES)
    del library["Throughput"]  # its window limits it, so these small errors say nothing about the costs of a machine
    for comparison in (library, _etcd_errors(), stalls, busy_disks):
        for column, errors in comparison.items():
            found[column] += errors
    return dict(found)


def errors_by_protocol() -> dict[tuple[str, str], _Errors]:
    """Return the error of every value that was measured on a real system and not fitted, by row and column."""
    found = defaultdict(list, {("Raft", column): errors for column, errors in preset_errors().items()})
    for cell, value in _predictions():
        found[cell].append(value.deviation)
    return dict(found)


def wan_latency_errors() -> dict[str, _Errors]:
    """Return each protocol's latency errors, without those that were measured within one region."""
    found = defaultdict(list, Raft=[*_hashicorp_errors(hashicorp.CASES)["Latency"], *_etcd_errors()["Latency"]])
    for (protocol, _), value in _predictions():
        if value.category == MEASURED["wan"]:
            found[protocol].append(value.deviation)
    return dict(found)


def published_latency_medians() -> dict[str, float]:
    """Return each protocol's median size of the latency errors, without this project's own measurements."""
    published = {experiment for experiments in _PUBLISHED.values() for experiment in experiments}
    sizes: dict[str, list[float]] = defaultdict(list)
    for (protocol, column), value in _predictions():
        if column == "Latency" and value.experiment in published and value.deviation is not None:
            sizes[protocol].append(abs(value.deviation))
    return {protocol: median(found) for protocol, found in sizes.items()}


def summary_cell(errors: Sequence[float | None]) -> str:
    """Give the median and the largest size of the errors in words, and how many there are."""
    if not errors:
        return "not validated"
    sizes = [100 * abs(each) for each in errors if each is not None]
    count = plural(len(errors), "value")
    if len(sizes) < len(errors):
        count += f", {len(errors) - len(sizes)} without a result"
    if not sizes:
        return count
    typical = "under 1" if median(sizes) < 1 else f"{median(sizes):.0f}"
    if len(sizes) == 1:
        return f"{typical} % ({count})"
    return f"median {typical} %, worst {max(sizes):.0f} % ({count})"


def table_by_protocol() -> str:
    """Return the table of results/reproduce/pooled.md, which pools all comparisons of a protocol."""
    errors = errors_by_protocol()
    rows = [
        [protocol, *(summary_cell(errors.get((protocol, column), [])) for column in _CATEGORIES)]
        for protocol in dict.fromkeys(_PROTOCOLS.values())
    ]
    pooled = table(("Protocol", *_CATEGORIES), rows, texts=1 + len(_CATEGORIES))
    worst_median = max(published_latency_medians().values())
    return f"{pooled}\n\nAgainst published latencies alone, the median errors are up to {100 * worst_median:.0f} %."
