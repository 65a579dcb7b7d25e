"""A violation names its invariant, and a protocol can declare that an invariant does not apply to it."""

from typing import Any

import pytest
from checking_helpers import ROOT
from text_checks import numbers

from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.soak.tables import untested, untested_in_brief
from consensus_bench.contract import Cluster, Command, Options
from consensus_bench.contract.registry import find_protocol
from consensus_bench.contract.replica import INVARIANTS

WRITES = (Command(0, 1, "put", "x", 1), Command(1, 1, "put", "x", 2))


def subject(name: str, exempt_from: Any = None) -> Any:
    base = find_protocol(f"{ROOT / 'tests' / 'checking' / 'soak_subjects.py'}:{name}")
    return type(name, (base,), {"__slots__": (), "exempt_from": exempt_from or base.exempt_from})


def violated_invariants(protocol: Any) -> list[str]:
    execution = Execution(protocol, Options(), Cluster(3), WRITES, check_invariants=True)
    execution.start()
    for command in WRITES:
        execution.take(Event("request", 0, command))
    if execution.violation is None:
        return []
    assert execution.violation.property == "durability" and "exempt_from" in execution.violation.detail
    return [name for name in INVARIANTS if repr(name) in execution.violation.detail]


@pytest.mark.parametrize(
    ("name", "exempt", "violated"),
    [
        ("SkipsAlone", [], ["durable no-ops"]),
        ("SkipsAlone", ["votes"], ["durable no-ops"]),
        ("SkipsAlone", ["durable no-ops"], ["durable decisions"]),
        ("SkipsAlone", ["durable decisions"], []),
        ("DependsOnTheFuture", [], ["fresh instances"]),
        ("DependsOnTheFuture", ["durable decisions", "fresh instances"], []),
    ],
)
def test_an_exemption_disables_only_its_invariant(name: str, exempt: list[str], violated: list[str]) -> None:
    assert violated_invariants(subject(name, dict.fromkeys(exempt, "by design"))) == violated


@pytest.mark.parametrize(
    ("exempt_from", "cause"), [({"agreement": "hard"}, "not one of"), ({"votes": " "}, "reason"), (["votes"], "map")]
)
def test_an_exemption_needs_a_known_invariant_and_a_reason(exempt_from: Any, cause: str) -> None:
    with pytest.raises(TypeError, match=cause):
        subject("SkipsAlone", exempt_from)


def test_the_summary_lists_exemptions_with_their_reasons() -> None:
    [line] = untested({"exempt_from": {"votes": "there are\nno ballots"}})
    assert "votes" in line and "there are no ballots" in line


def test_every_invariant_is_documented() -> None:
    pages = ("docs/guide/soak.md", "docs/reference/soak-checks.md")
    text = "".join((ROOT / page).read_text(encoding="utf-8") for page in pages)
    assert [name for name in INVARIANTS if f"`{name}`" not in text] == []


def test_the_screen_has_the_exemptions_and_the_first_gap_and_counts_the_rest():
    summary = {
        "never_reached": {"partition": ["route=leader"], "swizzle": ["route=direct"]},
        "exempt_from": {"votes": "there are no ballots"},
        "not_checked": {"unsupported": ["membership change"], "not drawn": ["window"]},
    }
    *shown, count = untested_in_brief(summary)
    assert shown == untested(summary)[2:4]
    assert numbers(count) == [3]
    assert untested_in_brief({}) == []
