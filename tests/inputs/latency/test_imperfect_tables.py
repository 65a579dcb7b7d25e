"""Tables as they are published: with placeholder zeros, outliers, private addresses and several tables on a page."""

import json
import math
import sys
from itertools import permutations

import pytest

from consensus_bench import load_topology
from consensus_bench.contract import ConfigError
from consensus_bench.planner import inputs as plan_inputs
from consensus_bench.scenario.resolve import default_sites

SQUARE = "|RTT (ms)|elm|fir|oak|\n|---|---|---|---|\n|elm|0|20|60|\n|fir|20|0|50|\n|oak|60|50|0|\n"
TRIANGLE = "source,destination,rtt_ms\nelm,fir,20\nelm,oak,60\nfir,oak,50\n"


@pytest.fixture
def read(tmp_path):
    def read(text, name="lab.csv", **table):
        (tmp_path / name).write_text(text)
        return load_topology(str(tmp_path / name), table=table)

    return read


def markdown(*rows):
    header, *body = (f"| {row.replace(',', ' | ')} |\n" for row in rows)
    return "\n" + header + "|---" * (rows[0].count(",") + 1) + "|\n" + "".join(body)


def zeros(topology):
    return {a + "-" + b for a, b in permutations(topology.sites, 2) if a < b and topology.rtt(a, b) == 0}


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        (",elm,fir,oak,yew\nelm,,20,60,0\nfir,21,,50,0\noak,61,51,,0\n", set()),
        (",elm,fir,oak,yew\nelm,,20,60,0\nfir,21,,50,0\noak,61,51,,0\nTotal,82,71,110,0\n", set()),
        (",elm,fir,oak,yew\nelm,,20,60,0\nfir,21,,50,0\noak,61,51,,0\nash,30,40,50,0\n", set()),
        (",elm,fir,oak\nelm,,20,60\nfir,21,,50\noak,61,51,\nyew,0,0,0\n", set()),
        (",elm,fir,oak,yew\nelm,0,20,60,0\nfir,21,0,50,0\noak,61,51,0,0\nyew,0,0,0,0\n", set()),
        ("ms,elm,fir,oak,yew\nelm,0,0.4,0.9,0\nfir,0.4,0,0.7,0\noak,0.9,0.7,0,0\n", set()),
        (TRIANGLE + "elm,yew,0\nfir,yew,0\nelm,ash,0\noak,ash,0\nash,yew,0\n", set()),
        (TRIANGLE + "elm,yew,0\nyew,ash,0\nash,oak,0\n", set()),
        (TRIANGLE + "elm,yew,0\nfir,yew,0\noak,yew,59\n", set()),
        ("source,destination,rtt_ms\nelm,oak,60\nfir,oak,20\nelm,yew,0\nfir,yew,0\n", set()),
        ("source,destination,rtt_ms\nelm,fir,20\nus-east-1,yew,0\neu-west-1,yew,0\n", set()),
        (TRIANGLE + "ash,elm,0\nash,fir,20\nash,oak,60\nelm,yew,0\nfir,yew,0\noak,yew,0\nash,yew,0\n", {"ash-elm"}),
    ],
)
def test_zeros_that_cannot_all_be_true_are_missing(read, text, kept):
    topology = read(text)

    assert "yew" in topology.sites
    assert zeros(topology) == kept
    assert ["--table-zero keep" in warning for warning in topology.warnings] == [True]
    assert zeros(read(text, zero="keep")) > kept


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        (TRIANGLE + "yew,elm,0\n", {"elm-yew"}),
        ("source,destination,rtt_ms\nelm,fir,0\nelm,oak,0\nfir,oak,1\n", {"elm-fir", "elm-oak"}),
        (",elm,fir,oak\nelm,0,20,60\nfir,0,0,50\noak,0,0,0\n", set()),
    ],
)
def test_rounded_zeros_and_padding_get_no_warning(read, text, kept):
    topology = read(text)

    assert (zeros(topology), topology.warnings) == (kept, ())


def test_a_zero_in_one_direction_gets_a_warning(read):
    topology = read(",elm,fir,oak\nelm,,20,0\nfir,21,,0\noak,61,51,\n")

    assert (topology.rtt("elm", "oak"), len(topology.warnings)) == (61, 1)


def test_an_unreachable_site_gets_no_replica_by_default(read):
    topology = read(TRIANGLE + "elm,yew,0\noak,yew,0\n")

    assert default_sites(topology) == ("elm", "fir", "oak")
    assert plan_inputs.candidates(topology, None, None, None, ["elm"]) == (["elm", "fir", "oak"], ["yew"])


def test_users_at_an_unreachable_site_are_named_as_the_cause(read):
    topology = read(TRIANGLE + "ash,oak,9\nelm,yew,0\noak,yew,0\n")

    with pytest.raises(ConfigError, match="yew"):
        plan_inputs.candidates(topology, None, None, None, ["elm", "yew"])


@pytest.mark.parametrize("cell", ["7000000", "-5", "1e999", "error", '"1,234.5"', "12 parsecs", "1.2.3"])
@pytest.mark.parametrize("title", ["rtt_max", "rtt_min", "rtt_stddev", "rtt_p90", "rtt_mean"])
def test_an_invalid_value_beside_the_round_trips_is_ignored(read, title, cell):
    topology = read(f"from,to,rtt_median,{title}\nelm,fir,20.5,22.5\nelm,oak,60,{cell}\nfir,oak,50,55\n")

    assert list(topology.spread("elm", "fir").values()) == [20.5, 22.5]
    median, other = topology.spread("elm", "oak").values()
    assert (median, math.isnan(other)) == (60, True)
    assert [title in warning for warning in topology.warnings] == [True]


def test_an_invalid_value_in_the_chosen_column_is_rejected(read):
    with pytest.raises(ConfigError, match=r"lab\.csv:2: 7000000 ms"):
        read("from,to,avg,max_ms\nelm,fir,20,7000000\n", column="max_ms")


def test_an_invalid_maximum_of_ping_is_ignored(tmp_path):
    (tmp_path / "elm.dat").write_text("19/20/7000000/1:fir\n19/22/30/1:fir\n")

    topology = load_topology(str(tmp_path))

    assert (topology.rtt("elm", "fir"), topology.spread("elm", "fir")["max"], len(topology.warnings)) == (21, 30, 1)


PUBLIC = ["203.0.113.1", "203.0.113.2", "203.0.113.3"]


@pytest.mark.parametrize(
    "private", [["10.0.0.1", "10.0.0.2", "10.0.0.3"], [*PUBLIC[:2], "10.0.0.3"], ["10.0.0.1"] * 3, ["a", "b", "c"]]
)
@pytest.mark.parametrize("is_reversed", [False, True])
def test_the_source_column_shares_its_names_with_the_destinations(read, private, is_reversed):
    records = []
    for a, b in permutations(range(3), 2):
        fields = {"src_addr": private[a], "from": PUBLIC[a], "dst_name": f"anchor{b}", "dst_addr": PUBLIC[b]}
        records.append({**dict(reversed(fields.items()) if is_reversed else fields), "avg": 10 * (a + b)})

    topology = read(json.dumps(records), "atlas.json")

    assert sorted(topology.sites) == PUBLIC
    assert topology.rtt(PUBLIC[1], PUBLIC[2]) == 30


def test_shared_countries_do_not_replace_the_sites(read):
    header = "src_city,src_country,dst_city,dst_country,rtt_ms\n"
    topology = read(header + "Graz,AT,Linz,AT,5\nWels,AT,Linz,AT,2\nGraz,AT,Wien,AT,4\nWels,AT,Wien,AT,3\n")

    assert set(topology.sites) == {"Graz", "Wels", "Linz", "Wien"}


GUESSED_OFFICES = [
    markdown("RTT (ms),elm,fir,oak", "mill,8,25,66", "port,64,52,7"),
    markdown("RTT (ms),elm,fir", "mill,8,25", "port,25,9"),
    markdown(",elm,fir,oak", "mill,8,25,66"),
    markdown("Team,elm,fir,oak", "mill,8,25,66", "port,64,52,7"),
    "\n## Measured in May\n" + markdown("Toimisto,Maa,oak,fir", "mill,Peru,66,25", "Power Plant,Peru,-,52"),
]
TITLED_OFFICES = [
    markdown("Office,Staff,fir", "mill,20000,25"),
    markdown("Branch,Country,to elm (ms),to fir (ms)", "mill,Peru,8,25", "port,Peru,64,52"),
    markdown("From \\ To,mill,port", "elm,8,64", "fir,25,52"),
    "\n## Latency to our offices\n" + markdown("Site,mill", "elm,8", "fir,25"),
    markdown("Site,mill", "elm,8 ms", "fir,25 ms"),
    markdown("Office,Data centre,RTT (ms)", "mill,elm,8", "mill,fir,25"),
]


@pytest.mark.parametrize("offices", [*GUESSED_OFFICES, *TITLED_OFFICES])
@pytest.mark.parametrize("is_first", [False, True])
def test_a_table_of_offices_adds_client_sites(read, offices, is_first):
    topology = read(f"{offices}\n{SQUARE}" if is_first else SQUARE + offices, "page.md")

    assert (topology.rtt("mill", "fir"), topology.rtt("fir", "mill")) == (25, 25)
    assert len(topology.warnings) == GUESSED_OFFICES.count(offices)
    assert default_sites(topology) == ("elm", "fir", "oak")
    assert plan_inputs.candidates(topology, None, None, None, ["mill"]) == (["elm", "fir", "oak"], [])


@pytest.mark.parametrize(("corner", "warnings"), [("Office", 1), ("Team", 2)])
def test_an_untitled_table_does_not_replace_known_round_trips(read, corner, warnings):
    offices = markdown(f"{corner},elm,fir", "mill,8,25") + markdown("Other,elm,fir", "mill,11,29")

    topology = read(SQUARE + offices, "page.md")

    assert (topology.rtt("mill", "elm"), len(topology.warnings)) == (8, warnings)


def test_a_table_of_offices_can_be_read_alone(read):
    page = SQUARE + markdown("Office,elm,fir", "mill,8,25")

    assert read(page, "page.md", sheet="2").sites == ("mill", "elm", "fir")
    assert read("office,elm,fir\nmill,8,25\n").rtt("fir", "mill") == 25


def test_a_table_with_one_site_column_is_not_replaced_by_the_reverse_direction(read):
    first = markdown("Source,elm,fir", "elm,,20", "fir,21,", "oak,61,51")

    assert read(first + markdown("Source,oak", "elm,64", "fir,54", "oak,"), "page.md").rtt("elm", "oak") == 64


def test_offices_have_the_unit_and_the_statistics_of_the_main_table(read):
    main = markdown("from,to,one_way_mean_us,one_way_max_us", "elm,fir,900,950", "fir,elm,910,990", "oak,elm,700,800")

    topology = read(main + markdown("Office,elm,oak", "mill,400,300"), "page.md")

    assert (topology.rtt("mill", "elm"), topology.rtt("elm", "oak")) == (0.8, 1.4)


@pytest.mark.parametrize(
    "other",
    [
        markdown("Site,Racks,Staff", "elm,4,12", "fir,6,30"),
        markdown("Hardware,elm,fir", "Cores,8,16"),
        markdown("Item,elm,fir", "Racks,8,16"),
        markdown(",elm,fir", "CPU cores,8,16"),
        markdown("Plan,elm,fir", "small,$20,$22"),
        markdown("Item,elm,fir", "small,0.02,0.03"),
        markdown("Team,elm,fir", "mill,100,1000"),
        markdown("Item,elm,fir", "small,8,16", "large,64 GB,32 GB"),
        markdown("Team,elm,fir,ash", "mill,8,25,30"),
        markdown("Team,elm", "mill,8"),
        markdown("Bandwidth from,elm,fir", "mill,100,1000"),
        "\n## Bandwidth in Mbit/s\n" + markdown("Office,elm,fir", "mill,100,1000"),
        markdown("RTT (ms),ash,yew", "mill,8,25"),
        markdown("Site,City,Disk latency (ms)", "elm,Graz,2", "fir,Linz,3"),
        markdown("Author,Date", "me,today"),
        "\n<table><tr><td>mill</td><td>8</td></tr></table>\n",
        "\n```csv\nmill,elm,8\n```\n",
        markdown("Office,elm,fir", "mill,8,25").replace("\n|", "\n> |"),
    ],
)
def test_any_other_table_of_a_page_gets_a_warning(read, other):
    topology = read(SQUARE + other, "page.md")

    assert topology.sites == ("elm", "fir", "oak")
    assert [warning.split()[0] for warning in topology.warnings] == ["skipped"]


@pytest.mark.slow
def test_an_html_page_has_captions_and_hidden_tables(read):
    def table(rows, start="<table>"):
        return start + "".join(f"<tr><td>{row.replace(',', '</td><td>')}</td></tr>" for row in rows) + "</table>"

    main = table(["RTT,elm,fir", "elm,0,20", "fir,20,0"])
    offices = table(["Site,mill", "elm,8", "fir,25"], "<table><caption>Latency</caption>")
    hidden = table(["Office,elm,fir", "port,9,26"], '<table style="display:none">')

    assert read(main + offices, "page.html").offices == ("mill",)
    assert len(read(main + hidden, "page.html").warnings) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "cell",
    [
        lambda a, b: 5 + abs(a - b),
        lambda a, b: 5 + abs(a - b) if b % 2 else "-" * (a % 2),
        lambda a, b: 0 if a % 2 == b % 2 else 30,
        lambda a, b: 5 + abs(a - b) if a % 2 and b % 2 else 0,
    ],
    ids=["full", "empty columns", "two places", "unreachable sites"],
)
def test_the_work_of_reading_grows_with_the_cells(read, cell):
    def calls_per_cell(size):
        lines = [["site", *(f"s{b}" for b in range(size))]]
        lines += [[f"s{a}", *(str(cell(a, b)) if a != b else "" for b in range(size))] for a in range(size)]
        events = []
        sys.setprofile(lambda *_: events.append(None))
        try:
            read("\n".join(map(",".join, lines)))
        finally:
            sys.setprofile(None)
        return len(events) / size**2

    assert calls_per_cell(128) < 1.1 * calls_per_cell(64)


def test_the_default_matrix_credits_its_measurer():
    assert "cloudping.co" in load_topology("aws-2025").source
