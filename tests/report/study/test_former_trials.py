"""An earlier failover study gets the downtime at the other sites only if its table shows which they are."""

from math import inf, nan

import pandas as pd
import pytest

from consensus_bench.migrations.tables import migrate_study_results, migrate_study_trials, migrate_trials


def trials(fault="crash-leader", retried=(1, 1, 0, 2, 1, 0, 0, 1)):
    ms = [3100, 3400, 1800, 1700, 3100, 1500, 1600, 1400]
    keys = {"size": 16, "protocol": "raft", "seed": [1] * 4 + [2] * 4, "fault": fault, "site": [*"abc", "ALL"] * 2}
    return pd.DataFrame(keys | {"downtime_ms": ms, "longest_wait_ms": ms, "retried": retried, "given_up": 0})


@pytest.mark.parametrize(("fault", "ms"), [("crash-leader", [3400, 1600]), ("partition:leader|*", [3400, 3100])])
def test_the_worst_site_that_kept_its_replica_sets_the_downtime(fault, ms):
    assert migrate_study_results(trials(fault), {}).query("site == 'ALL'")["other_sites_ms"].tolist() == ms


@pytest.mark.parametrize(
    ("rows", "settings"),
    [
        (trials(retried=1), {}),
        (trials(retried=0), {}),
        (trials("pause:leader"), {}),
        (trials(), {"client_sites": [*"abc"]}),
        (trials(), {"vary": {"leader": ["best", "none"]}}),
        (trials(), {"options": {"raft": {"reads": "local"}}}),
    ],
)
def test_nothing_is_guessed(rows, settings):
    assert "other_sites_ms" not in migrate_study_results(rows, settings)


def test_a_study_with_only_gaps_reports_them():
    rows = migrate_study_trials(pd.DataFrame({"unavailable_ms": [1800, inf]}))
    assert (rows["reported_downtime_ms"].tolist(), rows["end_state"].tolist()) == ([1800, inf], ["recovered", "down"])


@pytest.mark.parametrize(
    ("gap_ms", "after_ms", "ongoing", "expected"),
    [(170, 50, 0, 170), (169, 50, 0, 0), (390, 300, 0, 0), (1500, 1450, 0, 1500), (900, nan, 1, inf)],
)
def test_trials_without_end_states_get_the_downtimes_of_their_gaps(gap_ms, after_ms, ongoing, expected):
    gap = {"unavailable_ms": gap_ms, "usual_ms": 70, "after_ms": after_ms, "ongoing": ongoing}
    stored = pd.DataFrame([gap | {f"write_{name}": nan for name in gap} | {"after_ops": 5, "end_state": nan}])
    [row] = migrate_trials(stored).to_dict("records")
    assert [row["downtime_ms"], row["write_downtime_ms"]] == pytest.approx([expected, nan], nan_ok=True)
