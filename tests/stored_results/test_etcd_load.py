"""The manual's table of etcd under load matches its data, and the data match today's preset."""

import pytest

from tools.results import etcd_load
from tools.results.pages import ROOT


def test_the_table_is_current():
    assert etcd_load.table_of(etcd_load.FOLDER) in (ROOT / "docs/internals/validation.md").read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_preset_predicts_etcd_at_four_writes_per_fsync():
    row = etcd_load.simulated_row(etcd_load.PRESET, 500, 4)
    for kind, mean_ms in (("write", row["mean_ms"]), ("read", row["read_mean_ms"])):
        recorded = etcd_load.means_ms(kind=kind).loc[500, 4]
        assert mean_ms == pytest.approx(recorded[etcd_load.PRESET], rel=0.02)
        assert mean_ms == pytest.approx(recorded[etcd_load.ETCD], rel=0.15)
