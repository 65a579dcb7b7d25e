"""The columns of a stored table tell what its release measured."""

import math

import pandas as pd
import pytest

from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES, SURVIVING_WAIT, WAITS
from consensus_bench.migrations.crashes import GAPS, crash_method
from consensus_bench.migrations.unmeasured import implied_causes, study_warnings, tried_other_options


@pytest.mark.parametrize("column", [*RECOVERIES, *WAITS])
def test_gaps_stand_in_only_if_no_downtime_was_measured(column):
    scorecard = pd.DataFrame({GAPS[0]: [900.0], column: [math.nan]})
    assert crash_method(scorecard, keeps_workload=False).gaps == GAPS
    assert crash_method(scorecard.fillna(800), keeps_workload=False).gaps == ()


@pytest.mark.parametrize(("today", "light"), [(SURVIVING_SITES, RECOVERIES[0]), (SURVIVING_WAIT, WAITS[0])])
def test_light_trials_stand_for_those_under_the_workload(today, light):
    assert crash_method(pd.DataFrame(), keeps_workload=False).column(today) == light
    assert crash_method(pd.DataFrame(), keeps_workload=True).column(today) == today


def test_a_lost_majority_is_the_cause_unless_one_is_stored():
    trials = pd.DataFrame({"protocol": ["raft"] * 2 + ["epaxos"] * 3, "majority_lost": [1, 0, 1, 0, 0]})
    assert [*implied_causes(trials)] == ["raft"]
    assert implied_causes(trials.assign(cause=None)) == {}


@pytest.mark.parametrize(("kind", "column"), [("throughput", "low_ops"), ("failover", "other_sites_ms")])
def test_a_study_warns_only_without_the_column(kind, column):
    rows = pd.DataFrame({"protocol": ["raft", "epaxos"]})
    assert [len([*study_warnings(kind, each)]) for each in (rows, rows.assign(**{column: 1.0}))] == [1, 0]


def test_other_options_were_tried_with_ranges_and_a_later_method():
    searches = pd.DataFrame({"low_ops": [1.0]})
    assert tried_other_options(searches, {})
    assert not tried_other_options(searches, {"method": 1})
    assert not tried_other_options(pd.DataFrame(), {})
