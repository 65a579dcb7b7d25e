"""A name that a figure wraps is read back unchanged."""

import pytest

from consensus_bench.report.common.drawing.wrapping import one_line, wrapped

NAMES = [
    "etcd0.fra.example.net",
    "northamerica-northeast1",
    "Northern Virginia a",
    "St. Louis - rack 2",
    "ip-10-0-12-117.eu-central-1.compute.internal",
    "etcd0.frankfurt.production.example.net (old)",
    "a" * 70,
]


@pytest.mark.parametrize("name", NAMES)
def test_wrapping_is_reversible_and_keeps_lines_short(name):
    for width in range(4, 25):
        label = wrapped(name, width)
        assert one_line(label) == name
        assert max(map(len, label.splitlines())) <= width + 1


def test_a_host_name_breaks_at_a_dot():
    assert wrapped("etcd0.fra.example.net", 14) == "etcd0.fra.\n example.net"
    assert wrapped("Northern Virginia a", 14) == "Northern\nVirginia a"
