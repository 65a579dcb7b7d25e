"""The manual's table of etcd under load matches its data, and the data match today's preset."""

import pytest

from consensus_bench.measure.execution import measure
from tools.results import etcd_load
from tools.results.pages import ROOT


def test_the_table_is_current():
    assert etcd_load.table_of(etcd_load.FOLDER) in (ROOT / "docs/validation.md").read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_preset_predicts_etcd_at_four_writes_per_fsync():
    by_kind = measure(etcd_load.run_of(etcd_load.PRESET, 500, 4)).numbers.by_kind
    for kind in ("write", "read"):
        recorded = etcd_load.means_ms(kind=kind).loc[500, 4]
        mean_ms = by_kind[f"{kind}_execute"].mean_ms
        assert mean_ms == pytest.approx(recorded[etcd_load.PRESET], rel=0.02)
        assert mean_ms == pytest.approx(recorded[etcd_load.ETCD], rel=0.15)
