"""An error in a user's protocol names the user's line, or its remedy."""

import pytest
from blank_figures import skip_rendering

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol

PRICED = """import pandas as pd
from consensus_bench.protocols.raft import Raft

class Priced(Raft):
    __slots__ = ()
    name = "priced"

    def on_request(self, ctx, command):
        pd.Series({"none": 1})[command.kind]
"""


@pytest.mark.slow
def test_a_failovers_report_quotes_the_users_line_and_not_that_of_a_library(tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    (tmp_path / "priced.py").write_text(PRICED)
    protocols = [f"{tmp_path / 'priced.py'}:Priced"]
    result = consensus_bench.failover(protocols=protocols, clients=1, runs=1, jobs=1, out=tmp_path / "run")
    result.write_report()
    for text in (result.violations[0].detail, (tmp_path / "run/report.md").read_text(encoding="utf-8")):
        assert "KeyError" in text
        assert "priced.py, line 9" in text


@pytest.mark.parametrize(("beside", "has_remedy"), [("base_of_mine.py", True), ("other.py", False)])
def test_a_missing_module_beside_the_protocol_has_a_remedy(tmp_path, beside, has_remedy):
    (tmp_path / beside).touch()
    (tmp_path / "flex.py").write_text("import base_of_mine")
    with pytest.raises(ConfigError, match="base_of_mine") as error:
        find_protocol(f"{tmp_path / 'flex.py'}:Flex")
    assert str(error.value).endswith(f"PYTHONPATH: {tmp_path}") == has_remedy
