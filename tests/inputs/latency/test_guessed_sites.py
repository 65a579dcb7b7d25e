"""Countries and margins are no sites, and a guessed table of offices gets a warning."""

from itertools import permutations, product

import pandas as pd
import pytest

from consensus_bench.inputs.latency.tables import parse_table
from consensus_bench.topology.table_format import TableFormat

MATRIX = "|RTT (ms)|ash|elm|\n|---|---|---|\n|ash||20|\n|elm|21||\n"


def read(text, name="t.csv", **given):
    table = parse_table(text.encode(), name, TableFormat(**given))
    return {site for pair in table.pairs for site in (pair.source, pair.destination)}, len(table.warnings)


@pytest.mark.parametrize(
    ("caption", "corner", "warnings"),
    [
        ("Commit latency (ms)", "Protocol", 1),
        ("Latency at the client", "Protocol", 1),
        ("More", "RTT", 1),
        ("More", "Team", 1),
        ("More", "", 1),
        ("More", "Office", 0),
        ("More", "Office RTT", 0),
        ("Offices", "ms", 0),
    ],
)
def test_offices_without_a_word_for_them_are_read_with_a_warning(caption, corner, warnings):
    page = f"{MATRIX}\n## {caption}\n\n|{corner}|ash|elm|\n|---|---|---|\n|mill|8|25|\n"
    assert read(page, "t.md") == ({"ash", "elm", "mill"}, warnings)
    assert read(page, "t.md", sheet="1") == ({"ash", "elm"}, 0)


@pytest.mark.parametrize(("corner", "warnings"), [("RTT (ms)", 1), ("Office", 0)])
def test_a_matrix_whose_rows_and_columns_differ_gets_the_warning(corner, warnings):
    assert read(f"{corner},A,E\nash,0.3,62\nelm,62,0.3\n") == ({"A", "E", "ash", "elm"}, warnings)


@pytest.mark.parametrize("titles", [*permutations(["city", "country"]), ("state", "site"), ("city", "land")])
def test_cities_are_not_replaced_by_their_areas(titles):
    step = 1 if titles[0] == "city" else -1
    pairs = product([("ash", "DE"), ("elm", "FR")], [("oak", "DE"), ("fir", "FR")])
    header = [*(f"{end}_{title}" for end in ("src", "dst") for title in titles), "rtt_ms"]
    rows = [header, *([*source[::step], *destination[::step], "9"] for source, destination in pairs)]
    assert read("\n".join(map(",".join, rows)))[0] == {"ash", "elm", "oak", "fir"}


def test_countries_are_sites_if_they_are_chosen_or_alone():
    assert read("src_country,dst_country,rtt_ms\nDE,FR,9\n")[0] == {"DE", "FR"}
    both = "src_city,src_country,dst_city,dst_country,rtt_ms\nash,DE,elm,FR,9\n"
    assert read(both, source="src_country", destination="dst_country")[0] == {"DE", "FR"}


@pytest.mark.parametrize("margin", ["All", "(all)", "Totals", "Row mean"])
@pytest.mark.parametrize("is_stacked", [False, True])
def test_the_margin_of_a_pivot_table_is_no_site(margin, is_stacked):
    sites = ["ash", "elm", "All Saints"]
    pairs = pd.DataFrame(permutations(sites, 2), columns=["src", "dst"]).assign(rtt=20.0)
    pivot = pairs.pivot_table("rtt", "src", "dst", margins=True, margins_name=margin)
    table = pivot.melt(ignore_index=False, value_name="rtt") if is_stacked else pivot
    assert read(table.to_csv())[0] == {*sites}


def test_a_site_may_have_the_name_of_a_margin():
    assert read("ms,FRA,ALL\nFRA,0,9\nALL,9,0\n")[0] == {"FRA", "ALL"}


@pytest.mark.parametrize("offices", [["mill", "yard"], ["mill", "yard", "dock"]])
@pytest.mark.parametrize("corner", ["Office", "RTT (ms)"])
def test_a_table_of_offices_may_have_a_margin(offices, corner):
    pairs = pd.DataFrame(product(offices, ["ash", "elm"]), columns=[corner, "dst"]).assign(rtt=20.0)
    assert read(pairs.pivot_table("rtt", corner, "dst", margins=True).to_csv())[0] == {*offices, "ash", "elm"}
