"""The values that identify a user's class."""

from abc import ABCMeta

from consensus_bench.lab.object_equality import Imported, common_values


def values_of_subclass(metaclass, delay_ms):
    base = metaclass("Replica", (), {})
    one, other = (metaclass("Own", (base,), {"delay_ms": delay_ms}) for _ in range(2))
    return [*common_values(Imported(one), Imported(other))]


def test_the_values_of_a_class_are_the_same_on_both_engines():
    """The compiled ``Replica`` has no metaclass."""

    class Interpreted(type):
        pass

    assert values_of_subclass(Interpreted, 10) == values_of_subclass(type, 10)
    assert values_of_subclass(ABCMeta, 10) != values_of_subclass(ABCMeta, 40)
