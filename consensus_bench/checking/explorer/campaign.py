"""The model checker's entry point: explores one configuration and reports the result with any counterexample."""

import time
from collections.abc import Generator, Iterable
from contextlib import closing
from typing import Any, Literal

import msgspec

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.counterexample import choices_along, event_of, make_trace, path_to
from consensus_bench.checking.explorer.nodes import Choice
from consensus_bench.checking.explorer.prefix import prefix_of
from consensus_bench.checking.explorer.properties import Property, find_properties, invariant_names
from consensus_bench.checking.explorer.search import Search
from consensus_bench.checking.explorer.walks import Plan, random_walks
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.lab.cpu_limit import pool_size
from consensus_bench.lab.pool import cancelled, in_processes
from consensus_bench.verification.real_time import has_several_keys

Extent = Literal["closed", "depth bound", "state bound", "64 bits are full", "interrupted", "violated", "random walks"]
EXTENT_LABELS = {"64 bits are full": "the state encoding exceeded 64 bits"}
"""Display texts for the ``Extent`` values that are not self-explanatory."""


class Report(msgspec.Struct, kw_only=True):
    """The result of a search.

    ``extent`` says why it ended; "closed" means that all reachable states were visited, and "64 bits are full" that a
    state no longer fitted into its 64-bit encoding. ``levels`` has the number of states at each depth, and ``frontier``
    counts the unexpanded states. ``lagging_disks`` is true if crashes could lose unsynced writes. ``always`` names the
    invariants that were checked. ``handler_steps`` counts distinct handler calls, of which ``left_out`` were pruned
    because they sent a message with a round or term above the bound.
    """

    protocol: str
    extent: Extent
    states: int
    transitions: int
    depth: int
    frontier: int
    seconds: float
    handler_steps: int
    left_out: int
    levels: list[int]
    lagging_disks: bool
    always: list[str]
    reached: list[str]
    missing: list[str]
    """Reachability properties that no execution satisfied."""
    trace: Trace | None = None

    @property
    def transitions_per_s(self) -> float:
        """Transitions per second of CPU time, including protocol code."""
        return self.transitions / max(self.seconds, 1e-9)


class Campaign(msgspec.Struct, frozen=True):
    """A configuration and its properties: everything that a worker process needs to explore it."""

    spec: str
    bounds: Bounds
    settings: dict[str, Any]
    properties: tuple[str, ...]
    after: tuple[Trace, int] | None = None
    """A trace and the number of its steps to replay before the search starts."""

    def chosen(self) -> tuple[Property, ...]:
        """Return the properties to check."""
        bounds = self.bounds
        decides = find_protocol(self.spec).decides
        several_keys = has_several_keys(bounds.make_commands() if self.after is None else self.after[0].commands)
        return find_properties(self.properties, bounds.crashes, decides, bounds.damages, several_keys)

    def search(self) -> Search:
        """Create a search that has not started yet."""
        protocol = find_protocol(self.spec)
        options = make_options(protocol, self.settings, self.bounds.replicas)
        prefix = None
        if self.after is not None:
            trace, steps = self.after
            own = self.bounds.own_messages == "network"
            prefix = prefix_of(trace, protocol, steps, f"--after {steps} steps", own)
        return Search(protocol, options, self.bounds, self.chosen(), prefix)


def explore(
    spec: str,
    bounds: Bounds,
    settings: dict[str, Any] | None = None,
    properties: Iterable[str] = (),
    walks: Plan | None = None,
    after: tuple[Trace, int] | None = None,
) -> Report:
    """Model-check the protocol ``spec`` within ``bounds``, exhaustively or by random ``walks``.

    With ``after=(trace, n)`` the search starts from the state after the first n steps. It then takes the replicas,
    initial leader, commands, large state and options from the trace; ``settings`` override those options. Raises
    ``ConfigError`` for an invalid configuration.
    """
    campaign = campaign_of(spec, bounds, settings or {}, properties, after)
    search = campaign.search()
    start = time.process_time()
    if walks is not None:
        return _walk(campaign, search, walks)
    search.run()
    if search.result.violation is None and not search.result.interrupted:
        search.nodes.require_timers("within the bounds")
    choices: list[Choice] = []
    if search.result.violating_state is not None:
        choices = choices_along(search, path_to(search, search.result.violating_state))
    report = _report(campaign, search, choices, _extent(search))
    return msgspec.structs.replace(report, seconds=time.process_time() - start)


def campaign_of(
    spec: str, bounds: Bounds, settings: dict[str, Any], properties: Iterable[str], after: tuple[Trace, int] | None
) -> Campaign:
    """Combine the arguments of ``explore``."""
    if after is not None:
        trace, _ = after
        settings = {**trace.options, **settings}
        bounds = msgspec.structs.replace(
            bounds, replicas=trace.replicas, first_leader=trace.first_leader, large_state=bool(trace.large_state)
        )
    bounds.validate()
    return Campaign(spec, bounds, settings, tuple(properties), after)


def _report(campaign: Campaign, search: Search, choices: list[Choice], extent: Extent) -> Report:
    """Build the report. ``choices`` is the path to the violation, if there is one."""
    violated = search.result.violation is not None
    result = search.result
    chosen = campaign.chosen()
    events = [event_of(search, choice) for choice in choices]
    return Report(
        protocol=campaign.spec,
        extent="violated" if violated else extent,
        states=result.states,
        transitions=result.transitions,
        depth=result.depth,
        frontier=result.frontier,
        seconds=0.0,
        handler_steps=search.nodes.handlers.calls,
        left_out=search.nodes.handlers.beyond,
        levels=result.levels,
        lagging_disks=search.nodes.lagging,
        always=invariant_names(chosen, search.options),
        reached=[p.name for p in chosen if p.kind == "reachable" and p.fact in result.facts],
        missing=[p.name for p in chosen if p.kind == "reachable" and p.fact not in result.facts],
        trace=make_trace(search, events, campaign.spec, campaign.settings) if violated else None,
    )


# --- random walks -----------------------------------------------------------------------------------------------------


def _walk(campaign: Campaign, search: Search, plan: Plan) -> Report:
    """Run batches of walks up to the first violation. The result does not depend on the number of processes."""
    plan.validate()
    batches = plan.batches()
    jobs = pool_size(plan.jobs, len(batches))
    work = [(campaign, plan, numbers) for numbers in batches]
    done: list[Report] = []
    with closing(_in_this_process(work, search) if jobs == 1 else in_processes(_batch, work, jobs)) as reports:
        for report in reports:
            done.append(report)
            if report.extent == "violated":
                break
    done = done or [_report(campaign, search, [], "interrupted")]
    early = len(done) < len(work) or any(report.extent == "interrupted" for report in done)
    if early and done[-1].extent != "violated":
        done[-1] = msgspec.structs.replace(done[-1], extent="interrupted")
    reached = {name for report in done for name in report.reached}
    return msgspec.structs.replace(
        done[-1],
        states=sum(report.states for report in done),
        transitions=sum(report.transitions for report in done),
        seconds=sum(report.seconds for report in done),
        handler_steps=sum(report.handler_steps for report in done),
        left_out=sum(report.left_out for report in done),
        lagging_disks=any(report.lagging_disks for report in done),
        reached=[name for name in (*done[0].reached, *done[0].missing) if name in reached],
        missing=[name for name in done[0].missing if name not in reached],
    )


Work = list[tuple[Campaign, Plan, range]]


def _in_this_process(work: Work, search: Search) -> Generator[Report]:
    for number, task in enumerate(work):
        report = _batch(*task, search=search if number == 0 else None)
        yield report
        if report.extent == "interrupted":
            return


def _batch(campaign: Campaign, plan: Plan, numbers: range, search: Search | None = None) -> Report:
    """Run one batch of walks in its own search. ``states`` counts the distinct states within the batch."""
    start = time.process_time()
    search = search or campaign.search()
    walked = random_walks(search, numbers, plan.steps, plan.seed, cancelled)
    if search.result.violation is None and not search.result.interrupted and numbers.start == 0:
        search.nodes.require_timers(f"in the first {len(numbers)} walks")
    report = _report(campaign, search, walked.choices, "interrupted" if search.result.interrupted else "random walks")
    seconds = time.process_time() - start
    return msgspec.structs.replace(report, states=walked.distinct, transitions=walked.steps, seconds=seconds)


def _extent(search: Search) -> Extent:
    result = search.result
    if result.closed:
        return "closed"
    if result.interrupted:
        return "interrupted"
    if result.full:
        return "64 bits are full"
    return "depth bound" if result.depth == search.bounds.depth else "state bound"
