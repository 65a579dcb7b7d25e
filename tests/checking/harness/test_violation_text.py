"""Commands in violation messages are short but distinguishable."""

import msgspec
import pytest

from consensus_bench.checking.harness.formatting import show_detail
from consensus_bench.contract import Command, PropertyViolated
from consensus_bench.verification.order import raise_different_decision


def test_equal_reads_of_different_clients_are_distinguished():
    first, second, write = Command(1, 4, "get", 7, 0, 0), Command(2, 5, "get", 7, 0, 0), Command(1, 6, "put", 7, 9, 0)
    assert show_detail(f"{first}; {write}; {first}") == "get 7; put 7=9; get 7"
    assert show_detail(f"{first}; {second}") == "get 7 (client 1, request 4); get 7 (client 2, request 5)"


@pytest.mark.parametrize("text", ["deps=(1, 2) and upto=(0, -1)", "id (12345678901, 2)", f"term=-1 at {1 << 62}"])
def test_the_numbers_in_an_assertion_are_not_interpreted(text):
    assert show_detail(text) == text


class Decision(msgspec.Struct, frozen=True):
    deps: tuple
    pair: tuple = (1, 2)


@pytest.mark.parametrize(("deps", "shown"), [((4, -1, 0), "{0.4, 2.0}"), (((1, 2),), "((1, 2),)")])
def test_a_decision_lists_the_instances_of_its_vector(deps, shown):
    with pytest.raises(PropertyViolated) as raised:
        raise_different_decision(1, (0, 0), Decision((-1, -1, -1)), Decision(deps))
    assert f"Decision(deps={shown}, pair=(1, 2))" in raised.value.detail
    assert "Decision(deps={}, pair=(1, 2))" in raised.value.detail
