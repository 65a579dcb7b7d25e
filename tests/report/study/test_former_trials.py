"""An earlier failover study gets the downtime at the other sites only if its table shows which they are."""

import pandas as pd
import pytest

from consensus_bench.migrations.tables import migrate_study_results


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
