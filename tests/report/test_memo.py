"""Derived values are computed once within a block, and never outlive it."""

from consensus_bench.report.memo import remembered, remembering, shared


def counting():
    calls = []

    @remembered
    def derive(run, metric="execute"):
        calls.append((run, metric))
        return [run, metric]

    return derive, calls


def test_a_block_computes_each_value_once():
    derive, calls = counting()
    with remembering():
        derive("a").clear()
        with remembering():
            assert (derive("a"), derive("a", metric="commit")) == (["a", "execute"], ["a", "commit"])
        derive("a", metric="commit"), derive("b")
    assert calls == [("a", "execute"), ("a", "commit"), ("b", "execute")]


def test_nothing_is_remembered_after_the_block():
    derive, calls = counting()
    with remembering():
        derive("a")
    derive("a"), derive("a")
    assert len(calls) == 3


def test_a_block_shares_one_reader_of_each_folder():
    read = shared(lambda folder: [folder])
    with remembering():
        first = read("a")
        assert read("a") is first and read("b") == ["b"]
    assert read("a") is not first
