"""Rows of one pair that differ in another column are neither duplicates nor samples."""

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology

TIERS = "from,to,tier,rtt_ms\nelm,fir,premium,20\nelm,fir,standard,34\nelm,oak,premium,50\nelm,oak,standard,81\n"
SIZES = TIERS.replace("tier", "size").replace("premium", "64").replace("standard", "1500")
MATRIX = "site,tier,elm,fir\nelm,premium,0,20\nfir,premium,20,0\nelm,standard,0,34\nfir,standard,34,0\n"


def load(tmp_path, text, where=""):
    (tmp_path / "lab.csv").write_text(text)
    return load_topology(str(tmp_path / "lab.csv"), table={"where": where})


@pytest.mark.parametrize(
    ("text", "column", "first", "second"),
    [(TIERS, "tier", "premium", "standard"), (SIZES, "size", "64", "1500"), (MATRIX, "tier", "premium", "standard")],
    ids=["text", "numbers", "matrix"],
)
def test_the_error_names_the_column_and_the_flag_that_selects_a_value(tmp_path, text, column, first, second):
    with pytest.raises(ConfigError, match=rf"'{column}' \({first}, {second}\).*--table-where {column}=VALUE$"):
        load(tmp_path, text)
    assert [load(tmp_path, text, f"{column}={value}".upper()).rtt("elm", "fir") for value in (first, second)] == [
        20,
        34,
    ]


def test_a_second_column_extends_the_selection(tmp_path):
    rows = [f"elm,fir,{tier},{ip},{ms}\n" for ms, (tier, ip) in enumerate([("a", "v4"), ("a", "v6"), ("b", "v4")], 5)]
    text = "from,to,tier,ip,rtt_ms\n" + "".join(rows)
    with pytest.raises(ConfigError, match="--table-where tier=a,ip=VALUE"):
        load(tmp_path, text, "tier=a")
    assert load(tmp_path, text, "tier=a,ip=v6").rtt("elm", "fir") == 6


@pytest.mark.parametrize(("standard_ms", "warnings"), [(34, 1), (21, 0)])
def test_samples_of_unlike_categories_get_a_warning(tmp_path, standard_ms, warnings):
    rows = [
        f"elm,fir,{run},{tier},{ms}\n" for run in (1, 2) for tier, ms in (("premium", 20), ("standard", standard_ms))
    ]
    text = "from,to,run,tier,rtt_ms\n" + "".join(rows)
    assert len(load(tmp_path, text).warnings) == warnings
    assert load(tmp_path, text, "tier=premium").rtt("elm", "fir") == 20


@pytest.mark.parametrize(
    ("first", "second", "advised"),
    [
        ("time_appconnect", "time_connect", "time_connect"),
        ("https", "icmp", "icmp"),
        ("worst", "best", "VALUE"),
        ("1000000", "64", "VALUE"),
    ],
)
def test_the_advice_names_a_value_only_if_it_is_a_round_trip(tmp_path, first, second, advised):
    with pytest.raises(ConfigError, match=f"--table-where tier={advised}$"):
        load(tmp_path, TIERS.replace("premium", first).replace("standard", second))


@pytest.mark.parametrize("other", ["jitter", "ttfb"])
def test_samples_of_another_quantity_are_not_pooled_even_if_their_size_is_similar(tmp_path, other):
    rows = [f"elm,fir,{run},{what},{ms}\n" for run in (1, 2) for what, ms in ((other, 30), ("icmp", 20))]
    with pytest.raises(ConfigError, match=r"--table-where what=icmp$"):
        load(tmp_path, "from,to,run,what,ms\n" + "".join(rows))


def test_other_measurements_do_not_distinguish_duplicates(tmp_path):
    with pytest.raises(ConfigError, match="duplicate"):
        load(tmp_path, SIZES.replace("size", "jitter"))


@pytest.mark.parametrize(("where", "hint"), [("tier", "COLUMN=VALUE"), ("teir=x", "'tier'"), ("tier=x", "standard")])
def test_a_bad_selection_is_refused(tmp_path, where, hint):
    with pytest.raises(ConfigError, match=hint):
        load(tmp_path, TIERS, where)
