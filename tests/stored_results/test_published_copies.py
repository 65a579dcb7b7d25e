"""The manual's table on published copies matches its data, and the data match today's model."""

import pandas as pd
import pytest

from tools.results.pages import ROOT
from tools.results.published_copies import FOLDER, PUBLISHED, published_table, simulated_s


def test_the_table_is_current():
    assert published_table(FOLDER) in (ROOT / "docs/internals/validation.md").read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_stored_times_are_those_of_the_model():
    stored = pd.read_csv(FOLDER / "published.csv").set_index("case")["simulated_s"].to_dict()
    found = {case: simulated_s(10**9, settings) for case, (_, settings) in PUBLISHED.items()}
    assert found == pytest.approx(stored, rel=0.03)
