"""A varied share is a percentage."""

import pytest

from consensus_bench.experiments.study.spec import prepare_study

BASE = {"sites": ["Virginia", "Dublin", "Tokyo"], "protocols": ["raft"], "seeds": 1}


@pytest.mark.parametrize(("values", "notes"), [([0.2, 0.8], 1), ([0.5, 20], 0)])
def test_shares_that_look_like_fractions_get_a_note_but_no_warning(values, notes, capsys):
    study = prepare_study(BASE | {"vary": {"share.Tokyo": values}})
    assert (capsys.readouterr().err.count("write 80"), study.ignored) == (notes, ())
