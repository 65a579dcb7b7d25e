"""Every number of a headline stands in its table, whatever the estimates."""

import math
import re
from itertools import product
from pathlib import Path
from random import Random

import pytest
from example_topics import DOWNTIME, MEAN, P99, near, row, topic
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace
from study_folder import study

import consensus_bench
from consensus_bench.report.document.headline import headline
from consensus_bench.report.document.winners import verdicts_as_data
from consensus_bench.report.study.folder import StudyReport
from tools.combinations.headline_law import NUMBER, unquoted_numbers

RESULTS = Path(__file__).parents[2] / "results"

values = st.sampled_from([0, 0.83, 80, 97, 100, 103, 160, 1255, math.inf, math.nan])
plain = st.builds(near, values, st.sampled_from([0, 0.02, 0.3]))
estimates = plain | plain.map(lambda each: replace(each, is_rough=True).doubted("it stalls", high=math.inf))


@st.composite
def topics(draw):
    protocols = "abcde"[: draw(st.integers(1, 5))]
    rows = []
    for label in ["own", "25 % conflicts", "4,000 ops/s"][: draw(st.integers(1, 3))]:
        measures = draw(st.sampled_from([(MEAN, P99), (DOWNTIME,), (DOWNTIME, replace(P99, better=""))]))
        present = protocols[: draw(st.sampled_from([5, 5, 5, 2]))]
        rows.append(row(label, measures, **{name: [draw(estimates) for _ in measures] for name in present}))
    return topic(*rows, deciding=draw(st.sampled_from([(), (0,), tuple(range(len(rows)))])))


def check(each):
    assert headline(each).text
    assert unquoted_numbers(each) == set()


@pytest.mark.slow
@settings(derandomize=True, max_examples=300, deadline=None)
@given(topics())
def test_a_headline_quotes_only_its_table(each):
    check(each)
    assert verdicts_as_data(each)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["reference", "break-even"])
def test_so_do_the_headlines_of_stored_runs(name):
    run = StudyReport(RESULTS / name) if (RESULTS / name / "results").is_dir() else consensus_bench.load(RESULTS / name)
    assert run.topics
    for each in run.topics:
        check(each)


def check_study(found):
    """A table of all combinations is also the source of their counts."""
    said, table = found.findings()
    text = " ".join([said.text, *said.details])
    if len([cells for cells in table.rows if not cells[0].startswith(" ")]) == len(found.points):
        text = re.sub(r"(?i)\bin (all )?\d+( of \d+)?", "", text)
    printed = (table.columns, *table.rows, [table.caption, table.footnote])
    assert {*NUMBER.findall(text)} <= {number for cells in printed for cell in cells for number in NUMBER.findall(cell)}


@pytest.mark.slow
@pytest.mark.parametrize("protocols", [["raft"], ["raft", "epaxos"]])
@pytest.mark.parametrize("shape", [(5, 1), (40, 1), (15, 2), (4, 5)])
@pytest.mark.parametrize("seed", range(4))
def test_so_does_the_headline_of_a_study(protocols, shape, seed, tmp_path):
    """The winner changes at random values of x, and in some studies also with y or at single combinations."""
    random = Random(seed)
    cuts = random.sample(range(shape[0]), 2)
    rows = []
    for x, y in product(*map(range, shape)):
        level = sum(x + y * (seed % 2) > cut for cut in cuts) if random.random() > 0.03 * seed else 1
        ops = 1000 + 10 * random.randrange(300)
        for name, run in product(protocols, (1, 2, 3)):
            factor = 2 ** (level - 1) if name == "epaxos" else 1
            rows.append((101 + x, 201 + y, name, run, ops * factor + run, "CPU at a"))
    found = study(tmp_path, "throughput", "x y protocol seed max_throughput_ops bottleneck", rows)
    check_study(found)
    assert sum(cells[0].isdigit() for cells in found.findings()[1].rows) <= 12


@pytest.mark.slow
def test_and_that_of_a_stored_study():
    check_study(StudyReport(RESULTS / "break-even"))
