"""The manual's table of the models of real code says only what all its seeds support."""

import re

import pandas as pd

from tools.results.real_code import FILE, real_code_table


def runs(loaded_ms):
    rows = [
        *(("raft-etcd", "given", None, 2, seed, 100) for seed in (1, 2)),
        *(("raft-etcd", "heavy_load", 4000, 2, seed, 110) for seed in (1, 2)),
        *(("epaxos-imdea", "given", None, 2, seed, ms) for seed, ms in enumerate((59, 61), 1)),
        *(("epaxos-imdea", "heavy_load", 4000, 2, seed, ms) for seed, ms in enumerate(loaded_ms, 1)),
        *(("epaxos-imdea", "hot_key", None, 25, seed, 200) for seed in (1, 2)),
    ]
    columns = ["protocol", "workload", "offered_ops", "conflict_percent", "seed", "sites_mean_ms"]
    return pd.DataFrame(rows, columns=columns)


def test_a_cell_is_the_mean_of_its_seeds_and_is_marked_if_they_differ():
    rows = real_code_table(runs((110, 130))).splitlines()[-2:]
    assert [re.findall(r"~?\d+", row) for row in rows] == [["100", "110", "100"], ["60", "~120", "200"]]


def test_every_committed_cell_has_nine_seeds():
    assert pd.read_csv(FILE).groupby(["protocol", "workload"])["seed"].nunique().tolist() == [9] * 5
