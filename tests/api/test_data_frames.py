"""Data frames, arrays and dicts of shares give the results of the same values in a file or a list."""

import io
import shutil
from pathlib import Path

import hypothesis
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from blank_figures import skip_reports
from hypothesis import strategies as st

import consensus_bench
from consensus_bench import ConfigError, load_topology
from consensus_bench.api.data_frames import with_held_inputs
from consensus_bench.api.keywords import plain
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.files import reading
from consensus_bench.inputs.latency import frames
from consensus_bench.lab.user_processes import process_spec
from consensus_bench.migrations.manifests import migrate_manifest
from consensus_bench.scenario.input_names import with_input_labels
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.process_loading import find_process

SITES = ["ams", "lon", "nyc"]
TINY = {"protocols": ["raft"], "clients": 1, "runs": 1, "duration": 2, "warmup": 0.5, "jobs": 1}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def rtt():
    return pd.DataFrame([[0, 8, 75], [8, 0, 70], [75, 70, 0]], SITES, SITES)


def mean_ms(*scenario, **settings):
    result = consensus_bench.compare(*scenario, **TINY | settings, no_sweeps=True)
    return result.scores["execute_mean_ms"].item()


def saved_topology(**settings):
    return load_topology(with_held_inputs(settings)["topology"])


def test_every_form_of_a_matrix_has_its_round_trips(rtt):
    pairs = rtt.stack().rename_axis(["source", "destination"]).rename("rtt_ms").to_frame()
    forms = [rtt, rtt.to_numpy(), pd.DataFrame(rtt.to_numpy()), pairs, pairs.reset_index().iloc[::-1]]
    for form in [*forms, load_topology(rtt), rtt.reset_index(), pairs["rtt_ms"]]:
        found = saved_topology(topology=form, sites=SITES).to_frame()
        assert (found.loc[SITES, SITES] == rtt).all(axis=None)
    assert saved_topology(topology=rtt.to_numpy()).rtt("site2", "site3") == 70


@pytest.mark.parametrize(("title", "expected_ms"), [("rtt_us", 0.008), ("one_way_ms", 16)])
def test_a_pivot_keeps_its_unit_and_names(rtt, title, expected_ms):
    pairs = rtt.rename_axis(index="src", columns="dst").stack().reset_index(name=title)
    pivots = [pairs.pivot(index="src", columns="dst"), pairs.pivot_table(index="src", columns="dst", aggfunc=["mean"])]
    for pivot in pivots:
        topology = load_topology(pivot)
        assert topology.sites == tuple(SITES)
        assert topology.rtt("ams", "lon") == expected_ms


def test_sites_never_rename_a_table_that_has_names(rtt):
    pairs = rtt.rename_axis(index="src", columns="dst").stack().reset_index(name="rtt_ms")
    three_pairs = pd.DataFrame(pairs.query("src < dst").to_numpy().tolist())
    for form in [pd.DataFrame(rtt.to_numpy(), SITES), rtt.stack(), three_pairs, pa.Table.from_pandas(pairs)]:
        found = saved_topology(topology=form, sites=SITES[::-1]).to_frame()
        assert [found.loc["ams", "lon"], found.loc["lon", "nyc"], found.loc["nyc", "ams"]] == [8, 70, 75]


def test_sites_name_a_table_that_has_none(rtt):
    values = rtt.to_numpy()
    as_text = (rtt.astype(str) + " ms").to_numpy()
    for form in [pd.DataFrame(values, columns=[0, 1, 2]), pd.DataFrame(values).rename_axis("src"), as_text]:
        assert saved_topology(topology=form, sites=SITES).to_frame().loc[SITES, SITES].eq(rtt).all(axis=None)


@pytest.mark.parametrize(
    ("sites", "names"),
    [
        (["ams:3", "lon", "nyc"], SITES),
        ("ams*2,lon,ams,nyc", SITES),
        (["rack:1", "rack:2", "rack:3"], ["rack:1", "rack:2", "rack:3"]),
        (["a:1", "a:2", "b:1"], ["a:1", "a:2", "b:1"]),
        (["a:2379", "b:2379", "c:2379"], ["a:2379", "b:2379", "c:2379"]),
    ],
)
def test_a_count_is_no_part_of_the_name_of_a_row(rtt, sites, names):
    assert [*saved_topology(topology=rtt.to_numpy(), sites=sites).sites] == names


@st.composite
def shuffled_matrices(draw):
    """A frame whose axes have the same labels, each in its own order and type, and the round trips by name."""
    names = draw(st.sampled_from([[0, 1, 2], [0, 1, 2, 3], [1, 2, 3], [11, 12, 21, 22], [2, 10, 100], SITES]))
    types = [str] if names == SITES else [int, str, float]
    rows, columns = (draw(st.permutations(names)) for _ in range(2))
    diagonal = draw(st.sampled_from([0, np.nan]))
    rtt = {(a, b): 40 + 2 ** names.index(a) + 2 ** names.index(b) for a in names for b in names if a != b}

    frame = pd.DataFrame([[rtt.get((a, b), diagonal) for b in columns] for a in rows])
    frame.index = [*map(draw(st.sampled_from(types)), rows)]
    frame.columns = [*map(draw(st.sampled_from(types)), columns)]
    return frame, {(str(a), str(b)): ms for (a, b), ms in rtt.items()}


@pytest.mark.slow
@hypothesis.settings(max_examples=150, derandomize=True, deadline=None)
@hypothesis.given(shuffled_matrices(), st.data())
def test_rows_are_matched_to_columns_by_label(matrix, data):
    frame, rtt = matrix
    names = sorted({a for a, _ in rtt})
    sites = data.draw(st.permutations(names))[: data.draw(st.sampled_from([0, 3]))]
    found = saved_topology(topology=frame, sites=sites)
    assert {pair: found.rtt(*pair) for pair in rtt} == rtt


def test_a_dict_of_dicts_is_read_by_its_numbers():
    frame = pd.DataFrame({0: {1: 10, 2: 90}, 1: {0: 10, 2: 80}, 2: {0: 90, 1: 80}})
    for sites, (a, b, c) in [(SITES, SITES), (["2", "0", "1"], "012"), (["1", "2", "3"], "123"), ((), "012")]:
        found = saved_topology(topology=frame, sites=sites)
        assert [found.rtt(a, b), found.rtt(a, c), found.rtt(b, c)] == [10, 90, 80]


def test_numbers_in_sites_name_the_rows_of_an_array_in_order(rtt):
    assert saved_topology(topology=rtt.to_numpy(), sites=["2", "0", "1"]).rtt("2", "0") == 8


def without_header(text):
    return pd.read_csv(io.StringIO(text), header=None)


@pytest.mark.parametrize(
    ("sites", "names"), [(["2", "0", "1"], "201"), (SITES, SITES), ((), ["site1", "site2", "site3"])]
)
def test_the_numbers_that_pandas_adds_are_no_names(sites, names):
    frame = without_header("0,10,80\n10,0,60\n80,60,0")
    a, b, c = names
    for each in (frame, pd.DataFrame(frame.to_numpy())):
        found = saved_topology(topology=each, sites=sites)
        assert [found.rtt(a, b), found.rtt(a, c), found.rtt(b, c)] == [10, 80, 60]


def test_the_numbers_in_a_files_header_are_names():
    frame = pd.read_csv(io.StringIO(",0,1,2\n0,0,10,80\n1,10,0,60\n2,80,60,0"), index_col=0)
    assert saved_topology(topology=frame, sites=["2", "0", "1"]).rtt("2", "0") == 80


def test_three_pairs_without_a_header_are_no_matrix():
    pairs = without_header("a,b,10\na,c,80\nb,c,60")
    for frame in (pairs, pairs.sort_values(2)):
        assert saved_topology(topology=frame).rtt("a", "c") == 80


def test_a_manifest_knows_whether_its_table_needed_an_assumption(rtt):
    for frame, expected in [(rtt, True), (rtt.rename_axis("ms"), True), (rtt.rename_axis("rtt_ms"), False)]:
        topology = load_topology(frame)
        without_the_key = migrate_manifest({"format": 1, "topology": {"reading": topology.reading}})
        assert topology.has_assumptions == without_the_key["topology"]["has_assumptions"] == expected


def test_an_oversized_table_is_refused_before_it_is_converted(monkeypatch):
    monkeypatch.setattr(frames, "_encoded", None)
    with pytest.raises(ConfigError, match="10,000,000 cells"):
        load_topology(np.ones((3300, 3300), dtype=np.int8), table={"unit": "ms"})
    with pytest.raises(ConfigError, match="256 MiB"):
        with_held_inputs({"workload": pd.DataFrame({"key": pd.Categorical(["k" * 1000]).repeat(300_000)})})


def test_a_trace_has_no_limit_on_its_cells(monkeypatch):
    monkeypatch.setattr(frames, "MAX_CELLS", 3)
    trace = pd.DataFrame({"time_s": [0, 1], "operation": "put", "key": "k"})
    assert pd.read_csv(reading.opened(Path(with_held_inputs({"workload": trace})["workload"]))).equals(trace)


@pytest.mark.slow
def test_a_result_says_how_a_frame_was_read_if_that_was_assumed(rtt):
    reading = load_topology(rtt).reading
    result = consensus_bench.compare(topology=rtt, **TINY, no_sweeps=True)
    assert [note.kind for note in result.notes if reading in note] == ["condition"]
    assert reading in " ".join(repr(result).split())

    stated = rtt.rename_axis("rtt_ms")
    result = consensus_bench.compare(topology=stated, **TINY, no_sweeps=True)
    assert load_topology(stated).reading not in " ".join(result.notes)


@pytest.mark.slow
def test_a_study_says_which_of_its_frames_needed_an_assumption(rtt, monkeypatch):
    skip_reports(monkeypatch)
    result = consensus_bench.study({"topology": {"bare": rtt, "titled": rtt.rename_axis("rtt_ms")}}, **TINY)
    [line] = [line for line in result.setup_lines() if load_topology(rtt).reading in line]
    assert "bare" in line and "titled" not in line


def test_options_take_every_line_of_set():
    lines = ["profile.fsync_ms=30", "workload.think_ms=30", "raft.pre_vote=false"]
    expected = Source({}).settings(Scenario, {"set": lines})
    assert expected.workload.think_ms == 30
    for given in ({"options": lines}, {"options": lines[0], "set": lines[1:]}):
        assert Source({}).settings(Scenario, given) == expected


def test_a_topology_keeps_its_directions_and_statistics():
    shipped = load_topology("aws-2021")
    assert len(repr(shipped)) < 80
    assert shipped.to_frame().loc["eu-west-1", "ca-central-1"] == shipped.rtt("eu-west-1", "ca-central-1")
    assert saved_topology(topology=shipped.to_frame()).to_frame().equals(shipped.to_frame())
    assert with_held_inputs({"topology": shipped})["topology"] == "aws-2021"

    [file] = with_held_inputs({"vary": {"topology": {"today": shipped}}})["vary"]["topology"]
    assert load_topology(file).spread("eu-west-1", "ca-central-1") == shipped.spread("eu-west-1", "ca-central-1")


def test_each_setting_numbers_its_own_tables(rtt):
    trace = pd.DataFrame({"time_s": [0, 1], "operation": "put", "key": "k"})
    vary = {"topology": [rtt, 2 * rtt], "workload": [trace, trace.head(1)]}
    found = with_input_labels(with_held_inputs({"topology": 3 * rtt, "vary": vary})["vary"])
    assert found == {key: ["table 1", "table 2"] for key in vary}


def test_an_array_of_another_setting_has_a_value_per_row():
    sites = np.array([SITES, SITES[::-1]])
    assert plain(with_held_inputs({"vary": {"sites": sites}})) == {"vary": {"sites": [SITES, SITES[::-1]]}}


@pytest.mark.parametrize("factor", [0.001, 1000])
def test_a_wrong_unit_is_refused_as_in_a_file(rtt, factor):
    (factor * rtt).to_csv("rtt.csv")
    for table in ("rtt.csv", factor * rtt):
        with pytest.raises(ConfigError, match="--table-unit"):
            mean_ms(topology=table)


def test_unusable_tables_are_refused(rtt):
    for settings, cause in [
        ({"topology": np.ones((3, 3)), "sites": SITES[:2]}, "2 sites"),
        ({"vary": {"topology": {"../up": rtt}}}, "label"),
        ({"topology": load_topology(rtt, zone_rtt_ms=3)}, "zone_rtt"),
    ]:
        with pytest.raises(ConfigError, match=cause):
            with_held_inputs(settings)
    with pytest.raises(ConfigError, match="client_sites: cannot be a data frame"):
        mean_ms(client_sites=rtt)


@pytest.mark.slow
def test_a_process_gets_copies_of_frames_and_series(rtt):
    load = pd.Series([1.5, 2.5], pd.date_range("2026-01-01", periods=2))

    def process(_simulation):
        yield rtt, load

    frame, series = next(find_process(process_spec(process))(None))
    pd.testing.assert_frame_equal(frame, rtt)
    assert series.to_dict() == load.to_dict() and series.name is None


@pytest.mark.slow
@pytest.mark.xslow
def test_a_run_on_a_frame_equals_that_on_its_file_and_notices_edits(rtt):
    rtt.to_csv("rtt.csv")
    expected = mean_ms(topology="rtt.csv", client_sites=["ams=6", "nyc=3"])
    assert mean_ms(topology=rtt, client_sites={"ams": 6, "nyc": 3}, out="run") == expected

    rtt *= 2
    assert mean_ms(topology=rtt, users=pd.Series({"ams": 6, "nyc": 3})) == pytest.approx(2 * expected, rel=0.1)
    with pytest.raises(ConfigError, match="differs in topology"):
        mean_ms(topology=rtt, client_sites={"ams": 6, "nyc": 3}, out="run")


@pytest.mark.slow
def test_a_moved_folder_repeats_with_its_tables(rtt):
    trace = pd.DataFrame({"time_s": np.arange(20) / 10, "operation": "put", "key": range(20), "site": "lon"})
    expected = mean_ms(topology=rtt, workload=trace, clients=None, out="run")
    reading._held.clear()
    shutil.move("run", "moved")
    assert mean_ms("moved/scenario.toml", clients=None) == expected


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_labels_its_tables_also_after_a_move(rtt, monkeypatch):
    skip_reports(monkeypatch)
    scores = consensus_bench.study({"topology": {"today": rtt, "far": 2 * rtt}}, **TINY, out="run").scores
    means = scores["execute_mean_ms"].droplevel("protocol")
    assert means["far"] == pytest.approx(2 * means["today"], rel=0.1)
    reading._held.clear()
    assert consensus_bench.study("run/scenario.toml", jobs=1).scores.equals(scores)

    numbered = consensus_bench.study({"topology": [rtt, 2 * rtt]}, **TINY).scores
    assert [*numbered.index.unique("topology")] == ["table 1", "table 2"]


@pytest.mark.slow
def test_a_plan_keeps_its_table(rtt):
    prices = pd.DataFrame({"source": ["*"], "destination": ["*"], "usd_per_gb": [0.5]})
    plan = consensus_bench.plan({"ams": 2, "nyc": 1}, topology=rtt, prices=prices, no_proof=True, out="plan")
    reading._held.clear()
    assert load_topology(read_scenario(plan.scenario).data["topology"]).rtt("lon", "nyc") == 70
