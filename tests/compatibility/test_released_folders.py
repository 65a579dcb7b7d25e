"""``diff`` sees what differs between the folders of two releases."""

import json

import pytest
from blank_figures import skip_rendering
from released import invoke, unpack

import consensus_bench
from consensus_bench.folder.saved_settings import differences
from consensus_bench.measure import execution as measure


@pytest.fixture(autouse=True)
def _no_rendering(monkeypatch):
    skip_rendering(monkeypatch)


@pytest.mark.slow
def test_diff_names_what_differs_between_releases(tmp_path):
    before, after = (unpack(release, "compare", tmp_path) for release in ("e1476ae", "7157d31"))
    found = json.loads(invoke("diff", before, after, "--json").stdout)
    assert found["settings_that_differ"] == ["faults", "options"]
    assert [faults[0]["kind"] for faults in found["settings"].pop("faults")] == ["dropping-link", "lossy-link"]
    assert found["settings"] == {
        "options.epaxos.execution_order": ["published", "pairwise"],
        "options.epaxos.last_votes": [False, True],
        "options.multi-paxos.check_quorum": [False, True],
        "options.multi-paxos.pre_vote": [False, True],
    }
    again = consensus_bench.compare(before / "scenario.toml", out=tmp_path / "again", jobs=1)
    assert differences(before, again.folder) == {}


@pytest.mark.slow
def test_diff_does_not_treat_a_missing_metric_as_unbounded(tmp_path):
    result = invoke("diff", *(unpack(release, "failover", tmp_path) for release in ("7157d31", "e1476ae")), "--json")
    measures = {change["measure"] for change in json.loads(result.stdout)["changes"]}
    assert "unavailable_ms" in measures and not any(measure.startswith("recovered_ms") for measure in measures)


def test_the_checks_that_are_not_safety_checks_keep_their_saved_names():
    """Reports recognize them by these names in ``checks.json``."""
    assert (measure.ANSWERED, measure.NO_ERROR) == ("every operation answered", "the protocol runs without an error")
