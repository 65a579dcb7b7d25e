"""The player draws partitions, their healing, and the entries that are then overwritten."""

from itertools import permutations, product

import pytest

from consensus_bench import failover, view
from consensus_bench.reruns.partitions import Split

SITES = ["us-east-1", "us-east-2", "us-west-2"]


def between(these, those):
    return {*product(these, those), *product(those, these)}


@pytest.mark.parametrize(
    ("links", "sides", "text"),
    [
        (between([0, 3], [1, 2, 4]), [[0, 3]], "A and D are cut off from B, C and E"),
        (between([0], [2]), [[0], [2]], "A is cut off from C"),
        ({*product([1], [0, 2, 3, 4])}, [[1]], "B cannot send to A, C, D and E"),
        ({*permutations(range(5), 2)}, [[0], [1], [2], [3]], "the network is cut between 10 pairs of replicas"),
    ],
)
def test_the_sides_follow_from_the_links(links, sides, text):
    split = Split(0, None, frozenset(links), 5)
    assert (split.sides(), split.text("ABCDE")) == (sides, text)


def window(folder, fault, between):
    (file := folder / "seed-1.toml").write_text(
        f"protocols = ['raft']\nsites = {SITES}\nwarmup = 0.5\nduration = 4\nfaults = ['{fault}']\nworkload.clients = 1"
    )
    return view(file, between=between).scenes[0].panels[0]


def marked(panel, *marks):
    return [(step.mark, step.t) for step in panel.steps if step.mark in marks]


@pytest.mark.slow
def test_a_window_has_each_period_of_a_flapping_link(tmp_path):
    panel = window(tmp_path, "flapping:us-west-2|*@1+2,period=400ms", (1.1, 1.7))
    assert [(each.t0, each.t1, each.sides) for each in panel.partitions] == [(1000, 1200, [[2]]), (1400, 1600, [[2]])]
    assert marked(panel, "partition", "heal") == [("heal", 1200), ("partition", 1400), ("heal", 1600)]


@pytest.mark.slow
def test_a_trial_continues_until_the_old_leader_loses_its_entries(tmp_path):
    run = failover(
        protocols=["raft"], sites=SITES, faults=["partition:leader|*@1+4"], runs=1, clients=1, warmup=0.5,
        duration=8, jobs=1, out=tmp_path / "run",
    )  # fmt: skip
    [panel] = view(run.folder).scenes[0].panels
    [partition], [old_leader] = panel.partitions, [each.lane for each in panel.initial if each.role == "leader"]
    assert (partition.t0, partition.t1, partition.sides) == (0, 4000, [[old_leader]])
    assert marked(panel, "partition") == [("partition", 0)]
    assert marked(panel, "heal") == [("heal", 4000)]
    assert {(step.lane, step.t >= 4000) for step in panel.steps if step.mark == "overwrite"} == {(old_leader, True)}
