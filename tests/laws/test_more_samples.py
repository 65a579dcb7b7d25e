"""Ten times the samples contradict no win, tie or passed limit. A small run may withhold them."""

import pytest

import consensus_bench

pytestmark = [pytest.mark.slow, pytest.mark.xslow]
BOTH = {"protocols": "raft,epaxos", "jobs": 1}
HOT_KEY = BOTH | {"conflict": 25, "warmup": 1}
LUCKY = HOT_KEY | {"rate": 20, "runs": "14,16,19"}  # their first 80 operations meet no long conflict
CRASH = BOTH | {
    "sites": "Virginia,Ohio,Montreal",
    "client_sites": "Dublin",
    "leader": "Ohio",
    "faults": ["crash:leader@5"],
}


def claims(result):
    """Return what ``result`` claims and does not call open, by question."""
    found = {("limit", each.protocol, each.measure): each.verdict for each in result.limits}
    for verdict in result.winners:
        where = str(verdict["where"])
        found[verdict["metric"], where] = (verdict["kind"], *verdict["winners"])
        if verdict["kind"] == "tie" and verdict["metric"] == "failover" and not verdict.get("undecided"):
            found["long outages", where] = ("tie",)
        if verdict["values"].get("long outages"):
            found["long outages", where] = ("differ",)
    return found


def contradicted(small, large):
    good_news = {key: claim for key, claim in claims(small).items() if claim == "passed" or claim[0] in ("win", "tie")}
    truth = {key: claim for key, claim in claims(large).items() if claim != "inconclusive" and claim[0] != "uncertain"}
    assert truth
    return {key: (claim, truth[key]) for key, claim in good_news.items() if truth.get(key, claim) != claim}


@pytest.mark.parametrize(
    ("command", "settings", "small", "large"),
    [
        ("compare", HOT_KEY | {"rate": 40, "no_sweeps": True}, {"duration": 5}, {"duration": 41}),
        ("compare", HOT_KEY | {"rate": 40, "conflict": 0, "no_sweeps": True}, {"duration": 2}, {"duration": 11}),
        ("compare", LUCKY | {"no_sweeps": True}, {"duration": 2.4}, {"duration": 25}),
        ("study", HOT_KEY | {"vary": {"rate": [20]}}, {"duration": 15}, {"duration": 25}),
        ("compare", CRASH | {"limits": ["in_time_share=0.999"], "no_sweeps": True}, {"rate": 0.2}, {"rate": 2}),
        ("study", CRASH | {"limits": ["silence_ms=1000"], "vary": {"size": [16]}}, {"rate": 0.2}, {"rate": 2}),
        ("failover", {"protocols": "raft,multi-paxos", "rate": 20, "jobs": 1}, {"runs": 10}, {"runs": 100}),
    ],
)
def test_no_good_news_rests_on_too_few_samples(command, settings, small, large, tmp_path):
    run = getattr(consensus_bench, command)
    assert (
        contradicted(run(**settings, **small, out=tmp_path / "small"), run(**settings, **large, out=tmp_path / "large"))
        == {}
    )


def test_a_slightly_overloaded_disk_is_named_in_a_comparison_and_in_a_study(tmp_path):
    """24 Mbit/s are 45.8 values of 64 KB a second."""
    settings = {
        "protocols": "raft",
        "sites": "Tokyo,Seoul,Osaka",
        "size": "64KB",
        "profile": {"disk_mbps": 24},
        "jobs": 1,
    }
    compared = consensus_bench.compare(**settings, rate=48, no_sweeps=True, out=tmp_path / "compare")
    study = consensus_bench.study(**settings, vary={"rate": [40, 48]}, out=tmp_path / "study")
    assert [any("a disk" in note for note in each["notes"]) for each in study.winners] == [False, True]
    assert [note.kind for note in compared.notes if "a disk" in note] == ["condition"]


@pytest.mark.parametrize(("changes", "is_long"), [({}, True), ({"load_duration": 3}, False)])
def test_the_level_whose_latency_throughput_prints_is_long_or_marked(changes, is_long, tmp_path):
    result = consensus_bench.throughput(
        protocols="raft", sites="Virginia:3", size="64KB", jobs=1, out=tmp_path, **changes
    )
    counts = result.run.load["count"]
    assert (counts > 9000).sum() == is_long
    assert ("~" in repr(result)) != is_long
