"""Parsing of price tables."""

from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.latency.prices import Prices, load_prices

AWS = load_topology("aws-2025")


def load(folder: Path, text: str) -> Prices:
    (folder / "prices.txt").write_text(text, encoding="utf-8")
    return load_prices(AWS, folder / "prices.txt")


@pytest.mark.parametrize(
    "text",
    [
        '"source","destination","usd_per_gb"\n"Mumbai\n","*",0.086\n"*","*",0.01\n',
        "```csv\nfrom,to,price\nMumbai,*,0.086\n*,*,0.01\n```\n",
        "Our contract\nFrom;To;Price;Note\nMumbai;*;0,086;new\n*;*;0,01;\n",
        "id\t$/GB\tto\tfrom\n1\t$0.086\t*\tMumbai\n2\t$0.01\t*\t*\n",
        "|from|to|USD per GB|\n|-|-|-|\n|**Mumbai**|*|0.086|\n|*|*|0.01|\n",
        '[{"src": "Mumbai", "dst": "*", "cost": 0.086}, {"src": "*", "dst": "*", "cost": 0.01}]',
        ",Mumbai,Paris\nMumbai,,$0.086\nParis,$0.01,\n",
    ],
)
def test_forms(tmp_path: Path, caplog: pytest.LogCaptureFixture, text: str) -> None:
    prices = load(tmp_path, text)
    assert (prices.price("ap-south-1", "eu-west-3"), prices.price("eu-west-3", "ap-south-1")) == (0.086, 0.01)
    assert not caplog.messages


def test_a_misspelled_name_gets_a_warning_with_the_near_match(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    load(tmp_path, "from,to,price\nMumbay,*,0.08\neurope-west3,*,0.05\n*,*,0.01\n")
    [warning] = caplog.messages
    assert "'Mumbay'" in warning
    assert "'Mumbai'" in warning


@pytest.mark.parametrize("title", ["usd_per_tb", "price (EUR)", "cents per GB"])
def test_other_units_are_rejected(tmp_path: Path, title: str) -> None:
    with pytest.raises(ConfigError, match="convert"):
        load(tmp_path, f"from,to,{title}\n*,*,20\n")
