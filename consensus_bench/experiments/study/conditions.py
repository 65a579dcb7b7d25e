"""Holds equal the defaults that a varied setting would move, and that would then differ between a study's rows too."""

from collections.abc import Callable, Sequence
from typing import Any

from consensus_bench.contract.registry import has_groups
from consensus_bench.experiments.study.drafts import Draft
from consensus_bench.scenario.choices import chosen_rate
from consensus_bench.scenario.resolve import has_pinned_keys
from consensus_bench.simulation.workload import OPEN_LOOP_PRIVATE_KEYS


def same_conditions(drafts: Sequence[Draft]) -> Sequence[Draft]:
    """Give the ``drafts`` one rate, client timeout, choice of keys, and time around their faults, unless stated."""
    drafts = _with_lowest_rate(drafts)
    drafts = _with_keys_for_groups(drafts)
    drafts = _with_shortest_timeout(drafts)
    return _with_lengths_of_faults(drafts)


def _holding(drafts: Sequence[Draft], settings: dict[str, Any], applies: Callable[[Draft], bool]) -> list[Draft]:
    return [draft.holding(settings) if applies(draft) else draft for draft in drafts]


def _with_lowest_rate(drafts: Sequence[Draft]) -> Sequence[Draft]:
    """Every combination can carry the lowest of their default rates."""
    rates = {chosen_rate(draft.scenario, draft.outline) for draft in drafts if draft.has_default_load}
    if len(rates) < 2:
        return drafts
    return _holding(drafts, {"workload": {"rate": min(rates)}}, lambda draft: draft.has_default_load)


def _with_keys_for_groups(drafts: Sequence[Draft]) -> Sequence[Draft]:
    """Several groups make a closed loop rotate its keys, so one group gets those too."""

    def is_pinned(draft: Draft) -> bool:
        return draft.is_closed_loop and has_pinned_keys(draft.scenario.workload)

    def has_several_groups(draft: Draft) -> bool:
        grouped = [entry for entry in draft.outline.cluster.entries if has_groups(entry.spec)]
        return any(getattr(entry.all_options(len(draft.outline.sites)), "groups", 1) > 1 for entry in grouped)

    if len({has_several_groups(draft) for draft in drafts if is_pinned(draft)}) < 2:
        return drafts
    return _holding(drafts, {"workload": {"private_keys": OPEN_LOOP_PRIVATE_KEYS}}, is_pinned)


def _with_shortest_timeout(drafts: Sequence[Draft]) -> Sequence[Draft]:
    """A combination without faults gets the clients of those with faults."""

    def is_open(draft: Draft) -> bool:
        return "client_timeout_ms" not in draft.given

    timeouts = {draft.scenario.client_timeout_ms for draft in drafts if is_open(draft)}
    return _holding(drafts, {"client_timeout_ms": min(timeouts)}, is_open) if len(timeouts) > 1 else drafts


def _with_lengths_of_faults(drafts: Sequence[Draft]) -> Sequence[Draft]:
    """A longer run dilutes its fault, so all are as long as the longest with one, and have its warm-up.

    Other lengths follow from each combination: a steady run only collects samples, a trial ends after its recovery, and
    a trace has its end.
    """

    def is_averaged(draft: Draft) -> bool:
        scenario = draft.scenario
        return not (draft.is_search or scenario.separate_faults or scenario.workload.keys == "trace")

    def lacks(key: str) -> Callable[[Draft], bool]:
        return lambda draft: is_averaged(draft) and key not in draft.given

    disturbed = [draft.scenario for draft in drafts if is_averaged(draft) and draft.scenario.is_disturbed]
    if not disturbed:
        return drafts

    longest = max(disturbed, key=lambda scenario: scenario.duration)
    timed = [draft.scenario for draft in drafts if lacks("duration")(draft)]
    if any(scenario.duration != longest.duration or not scenario.is_disturbed for scenario in timed):
        drafts = _holding(drafts, {"duration": longest.duration}, lacks("duration"))
    if any(draft.scenario.warmup != longest.warmup for draft in filter(lacks("warmup"), drafts)):
        drafts = _holding(drafts, {"warmup": longest.warmup}, lacks("warmup"))
    return drafts
