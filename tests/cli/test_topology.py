"""``consensus-bench topology``: what it prints and draws, and how it rejects bad input."""

import json
import re
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from text_checks import mentions

from consensus_bench.cli import main, running
from consensus_bench.cli.topology import command
from consensus_bench.inputs.latency.loading import load_topology


def run(*arguments: str) -> str:
    result = CliRunner().invoke(command, list(arguments), catch_exceptions=False)
    assert result.exit_code == 0
    return result.output


def error_message(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    """Run the real entry point, and return its one-line error."""
    monkeypatch.setattr(sys, "argv", ["consensus-bench", "topology", *arguments])
    with pytest.raises(SystemExit) as stop:
        main()
    captured = capsys.readouterr()
    assert (stop.value.code, captured.out) == (2, "")
    assert captured.err.count("\n") == 1
    return captured.err


def test_without_a_name_the_shipped_matrices_are_listed() -> None:
    output = run()
    for name in ("aws-2020", "aws-2021", "aws-2025", "azure-2026", "epaxos-sosp13", "gcp-2019", "paxi-wan"):
        assert name in output
    assert {entry["name"]: len(entry["sites"]) for entry in json.loads(run("--json"))}["aws-2025"] == 33


def test_a_small_matrix_is_printed_whole_with_its_source() -> None:
    output = run("epaxos-sosp13", "--no-figures", "--details")
    assert "SOSP 2013, Fig. 4" in output
    assert "Northern Virginia VA 0.0 85.0 ~80.0 ~188.0 90.0" in " ".join(output.split())
    assert any(mentions(line, "1.42 (CA - JP)", "2.04", "2.90 (JP - EU)", 10) for line in output.splitlines())
    assert "4 of 20 ordered pairs" in output
    assert re.search(r"lower bound\D* 85\.0 85\.0 80\.0 127\.0 156\.0", " ".join(output.split()))
    assert "leader at OR (best) 160.0 101.0 80.0 207.0 254.0 160.4" in " ".join(output.split())


@pytest.mark.parametrize(
    "arguments",
    [
        ("aws-2025",),
        ("aws-2025", "--sites", "us-east-1,eu-west-1,ap-northeast-1,us-west-2,sa-east-1,eu-central-1,af-south-1,"
         "ap-southeast-1,ap-southeast-2,ap-northeast-2"),
        ("aws-2025", "--sites", "us-east-1,eu-west-1,ap-northeast-1,us-west-2,sa-east-1,eu-central-1,af-south-1"),
        ("gcp-2019", "--sites", "northamerica-northeast1,southamerica-east1,australia-southeast1,us-east1"),
    ],
)  # fmt: skip
def test_no_line_is_wider_than_120_columns(arguments: tuple[str, ...]) -> None:
    output = run(*arguments, "--no-figures", "--details")
    assert max(map(len, output.splitlines())) <= 120
    assert "…" not in output


def test_numbered_columns_have_a_legend() -> None:
    sites = (
        "us-east-1,eu-west-1,ap-northeast-1,us-west-2,sa-east-1,eu-central-1,af-south-1,ap-southeast-1,ap-southeast-2"
    )
    output = run("aws-2025", "--sites", sites, "--no-figures")
    assert "columns: [1] us-east-1, [2] eu-west-1" in output


def test_a_large_matrix_is_summarised() -> None:
    output = run("aws-2025", "--no-figures")
    assert "Asymmetry: 16 of 528 pairs" in run("aws-2025", "--no-figures", "--details") and "Asymmetry" not in output
    assert "ca-central-1 16.7" in output  # us-east-1's second nearest
    assert "33 replicas" in output


def test_replicas_in_one_region_are_counted_individually():
    sites = ",".join(f"{site}:2" for site in load_topology("aws-2025").sites[:10])
    assert "20 replicas" in run("aws-2025", "--sites", sites, "--no-figures")


def test_json_holds_the_exact_matrix_and_everything_derived() -> None:
    data = json.loads(run("aws-2021", "--sites", "eu-west-1,us-west-1,sa-east-1", "--no-figures", "--json"))
    assert data["sites"] == ["eu-west-1", "us-west-1", "sa-east-1"]
    assert data["rtt_ms"][1][0] == 135.902
    assert data["places"]["eu-west-1"]["name"] == "Dublin"
    assert len(data["links"]) == 3
    assert data["best_leader"] == "us-west-1"
    assert data["figures"] == []


def test_clients_may_be_at_sites_without_a_replica() -> None:
    arguments = ("--sites", "CA,VA,EU", "--client-sites", "JP", "--no-figures", "--json")
    data = json.loads(run("epaxos-sosp13", *arguments))
    assert (data["replicas"], data["client_sites"]) == (["CA", "VA", "EU"], ["JP"])
    assert data["latencies"][0]["per_site_ms"] == {"JP": 203}


def test_latencies_with_several_replicas_per_region() -> None:
    """A leader in Virginia forms a majority with the other Virginia zone (1 ms) and one Dublin zone (69.6 ms)."""
    arguments = ("--sites", "Virginia:2,Dublin:2,Mumbai", "--client-sites", "Dublin,Virginia", "--no-figures")
    data = json.loads(run("aws-2025", *arguments, "--zone-rtt", "1", "--json"))
    assert data["replicas"] == ["us-east-1a", "us-east-1b", "eu-west-1a", "eu-west-1b", "ap-south-1"]
    forward, reverse = (data["rtt_ms"][a][b] for a, b in ((0, 2), (2, 0)))
    by_leader = {entry["leader"]: entry["per_site_ms"] for entry in data["latencies"]}
    assert by_leader["us-east-1a"]["us-east-1a"] == pytest.approx((forward + reverse) / 2)
    assert by_leader["us-east-1b"]["us-east-1a"] == pytest.approx(1 + (forward + reverse) / 2)
    assert by_leader["us-east-1b"]["eu-west-1a"] == pytest.approx(forward + reverse)
    assert "us-east-1:2, eu-west-1:2, ap-south-1" in " ".join(run("aws-2025", *arguments).split())


@pytest.mark.slow
def test_fifty_replicas_are_grouped_by_region() -> None:
    regions = "us-east-1:9,us-west-2:9,eu-west-1:8,ap-northeast-1:8,ap-southeast-1:8,sa-east-1:8"
    data = json.loads(run("aws-2025", "--sites", regions, "--no-figures", "--json"))
    assert (len(data["replicas"]), len(data["links"])) == (50, 15)
    leaders = ["us-east-1a", "us-west-2a", "eu-west-1a", "ap-northeast-1a", "ap-southeast-1a", "sa-east-1a"]
    assert [entry["leader"] for entry in data["latencies"] if entry["leader"]] == leaders


@pytest.mark.slow
def test_figures_go_to_the_named_folder(tmp_path: Path) -> None:
    output = run("epaxos-sosp13", "--leader", "CA", "--out", str(tmp_path / "drawn"))
    names = ["heat-map.png", "heat-map.svg", "world-map.png", "world-map.svg"]
    assert sorted(path.name for path in (tmp_path / "drawn").glob("[!.]*")) == names
    assert f"figure: {tmp_path / 'drawn' / 'world-map.svg'}" in output


def test_default_figure_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "office.csv").write_text("source,destination,rtt_ms\nattic,basement,5\n")
    run("office.csv")
    assert (tmp_path / "results/runs/topology-office/heat-map.svg").is_file()


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("aws-2052",), "did you mean 'aws-2025'?"),
        (("aws-2025", "--sites", "us-east-1,eu-wset-1"), "site 'eu-wset-1' is not in topology aws-2025; did you mean"),
        (("aws-2025", "--sites", "us-east-1a,us-east-1a"), "site 'us-east-1a' is named twice"),
        (
            ("aws-2025", "--sites", "Virgina,Ohio"),
            "site 'Virgina' is not in topology aws-2025; did you mean 'Virginia'?",
        ),
        (("aws-2025", "--leader", "nowhere"), "--leader nowhere: choose one of the replicas"),
        (("aws-2025", "--colour", "red"), "No such option"),
        (("missing.csv",), "topology 'missing.csv'"),
    ],
)
def test_bad_input_ends_with_status_two_and_one_line(
    arguments: tuple[str, ...], expected: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert expected in error_message(monkeypatch, capsys, *arguments)


def test_a_broken_matrix_is_rejected_with_its_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "mine.csv").write_text("source,destination,rtt_ms\na,b,slow\n")
    assert mentions(error_message(monkeypatch, capsys, str(tmp_path / "mine.csv")), "mine.csv:2:", "'slow'", "number")


def test_an_output_folder_that_is_a_file_is_rejected_before_anything_is_drawn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "taken").write_text("")
    inside = str(tmp_path / "taken" / "deeper")
    assert "cannot be written" in error_message(monkeypatch, capsys, "aws-2021", "--out", inside)


def test_site_names_are_never_wrapped(monkeypatch: pytest.MonkeyPatch) -> None:
    """Columns are numbered if the site names do not fit."""
    sites = ["ap-northeast-1", "ap-southeast-1", "eu-central-1", "us-east-1", "sa-east-1"]
    for width, numbered in ((120, False), (90, True)):
        monkeypatch.setattr(running, "PIPE_WIDTH", width)
        output = run("aws-2025", "--sites", ",".join(sites), "--no-figures")
        latencies = output[output.index("Latency at low load") :]
        assert ("[1] ap-northeast-1" in latencies) == numbered
        assert "ap-\n" not in output and all(site in latencies.split("leader at")[0] for site in sites)
