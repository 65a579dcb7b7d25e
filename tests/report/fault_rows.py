"""Builds the trials of a fault from known values, and reads the rows of their topic."""

from math import inf

import pandas as pd

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.document.winners import verdicts_as_data
from consensus_bench.report.model import Row
from consensus_bench.report.topics.downtime import downtime_topic
from consensus_bench.report.topics.downtime_scores import fault_scores, values_of
from consensus_bench.report.topics.fault_trials import FaultTrials
from consensus_bench.simulation.faults.parsing import parse_fault

OBSERVED_MS = 17_000.0
_USUAL = {"unavailable_ms": 1.0, "end_state": "recovered", "before_ms": 100.0, "after_ms": 100.0, "retried": 0}


def crashes(protocol, downtimes_ms, **columns):
    """A trial for each downtime. Its one site, "a", equals the row of all sites."""
    rows = pd.DataFrame(_USUAL | {"protocol": protocol, "downtime_ms": downtimes_ms, "crashed": False} | columns)
    harm = {
        "average_downtime_ms": rows["downtime_ms"].clip(upper=OBSERVED_MS),
        "latency_rise_ms": (rows["after_ms"] - rows["before_ms"]).clip(lower=0),
        "down_at_end_share": (rows["downtime_ms"].eq(inf) | rows["end_state"].eq("backlogged")).astype(float),
        "observed_ms": OBSERVED_MS,
    }
    rows = rows.assign(**{name: values for name, values in harm.items() if name not in columns})
    return pd.concat([rows.assign(seed=rows.index, site=site) for site in ("a", "ALL")])


def trials_of(*frames, fault="crash-leader", manifest=None, **keys):
    rows = pd.concat(frames, ignore_index=True).assign(fault=fault)
    protocols = [*dict.fromkeys([*rows["protocol"], *keys.get("unaffected", ())])]
    data = {
        "kind": "failover",
        "protocols": protocols,
        "leaderless": ["epaxos"],
        "scenario": {"client_timeout_ms": 3000.0},
    }
    return FaultTrials(rows, Manifest.of(data | (manifest or {})), parse_fault(fault), **keys)


def topic_of(*frames, **keys):
    return downtime_topic(trials_of(*frames, **keys))


def scores_of(*frames, **keys):
    trials = trials_of(*frames, **keys)
    return values_of(fault_scores(trials, downtime_topic(trials)))


def verdict_of(topic):
    return verdicts_as_data(topic)[0]


def cells(topic):
    """The printed cells by their label, without the verdicts. The first of equal labels counts."""
    return {label.strip(): texts[: len(topic.protocols)] for label, *texts in reversed(topic_table(topic).rows)}


def details(row):
    """The first value of each detail, by its key and by protocol."""
    rows = (each for each in row.details if isinstance(each, Row))
    return {each.measures[0].key: {name: cell[0].value for name, cell in each.cells.items()} for each in rows}


def doubts(topic):
    """The doubt on each protocol's first deciding value, if it has one."""
    return {name: cell[0].doubts[0] for name, cell in topic.deciding_rows[0].cells.items() if cell[0].doubts}
