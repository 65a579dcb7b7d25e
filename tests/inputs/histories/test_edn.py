"""The EDN parser."""

import pytest

from consensus_bench.inputs.histories.edn import EdnError, Keyword, Symbol, read, read_simple, read_value, write


def values(text: str) -> list[object]:
    return list(read(text))


def test_atoms() -> None:
    assert values('nil 1 -2 3N 1.5 2e3 :a/b true "a\\n\\"b\\u0041"') == [
        None, 1, -2, 3, 1.5, 2000.0, Keyword("a/b"), Symbol("true"), 'a\n"bA',
    ]  # fmt: skip


def test_collections_comments_tags_and_discards() -> None:
    assert values("[1, (2 3)] ; a comment ]\n#{4} #inst \"2020\" #_ [gone #_ also] {:a #_ 1 2}") == [
        (1, (2, 3)), frozenset({4}), "2020", {Keyword("a"): 2},
    ]  # fmt: skip


def test_read_value_returns_the_end_offset() -> None:
    assert read_value(' 1 "a\nb" [') == (1, 2)
    assert read_value(' 1 "a\nb" [', 2) == ("a\nb", 8)
    assert read_value("; nothing\n #_ 3", 0) is None


@pytest.mark.parametrize(
    "text", ["nil", "-3", "7", ":a", "[1 nil]", "[1, [2 3]]", '"a"', r'"a\"b"', '["a b" 1]', "true", "1.5"]
)
def test_fast_path_matches_the_general_parser(text: str) -> None:
    (value,) = values(text)
    assert read_simple(text) == value
    assert values(write(value)) == [value]


def test_maps_and_sets_are_written_as_edn() -> None:
    assert write(frozenset([3])) == "#{3}"
    assert write(values('{:a [nil "b"], 1 true}')[0]) == '{:a [nil "b"], 1 true}'


@pytest.mark.slow
def test_depth_is_not_limited_by_the_stack() -> None:
    depth = 100_000
    (value,) = values("[" * depth + "]" * depth)
    assert isinstance(value, tuple)


@pytest.mark.parametrize(
    ("text", "at"), [("\n[1", 1), ("]", 0), ("{:a}", 0), ('\n\n"a', 2), ("[1}", 2), ('1 "\\q"', 2)]
)
def test_errors_report_the_offset(text: str, at: int) -> None:
    with pytest.raises(EdnError) as caught:
        values(text)
    assert caught.value.at == at
