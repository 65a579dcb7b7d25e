"""Executes and verifies one run. A run that violates a safety property yields a verdict but no measurements."""

import gc
import re
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from copy import deepcopy
from functools import partial
from itertools import batched
from pathlib import PurePath
from typing import TYPE_CHECKING, Final

import msgspec

from consensus_bench.contract import NOOP, Command, ConfigError, PropertyViolated, user_code
from consensus_bench.contract.errors import HostError
from consensus_bench.contract.text import explain
from consensus_bench.measure.catch_up import CatchUp, CatchUpWatcher, has_return
from consensus_bench.measure.metrics.backlog import backlog
from consensus_bench.measure.metrics.by_kind import latencies_by_kind
from consensus_bench.measure.metrics.lag import Lag, lags
from consensus_bench.measure.metrics.latency import METRICS, with_stalls
from consensus_bench.measure.metrics.staleness import with_staleness
from consensus_bench.measure.metrics.weighted import weighted_in_run
from consensus_bench.measure.operations import Operations, operations_of, window_of
from consensus_bench.measure.outcome import CLOSED_LOOP, Numbers, Outcome
from consensus_bench.measure.run import Run, Stopped
from consensus_bench.measure.settling import as_attempted, settle_and_check
from consensus_bench.measure.steady_state import lead_into_load, service, usage_without_stragglers
from consensus_bench.measure.tapered_counters import TaperedCounters
from consensus_bench.measure.windows import fullest_windows
from consensus_bench.simulation.faults.effects import Diagnosis
from consensus_bench.simulation.operations import KIND_CODES, KINDS, NEVER
from consensus_bench.simulation.outage_probes import add_probes
from consensus_bench.simulation.process_loading import ProcessError
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS
from consensus_bench.verification import Check, History
from consensus_bench.verification.linearizability import Counts
from consensus_bench.verification.local_reads import CONSISTENT_PREFIX, LINEARIZABLE_WRITES
from consensus_bench.verification.online import NON_TRIVIALITY
from consensus_bench.verification.real_time import check_real_time

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers

LINEARIZABILITY: Final = "linearizability"
ANSWERED: Final = "every operation answered"
PUT: Final = KIND_CODES["put"]
CHUNK: Final = 1 << 16
"""The number of operations that are converted to Python objects at a time."""
_TRACEBACK_FOLDERS: Final = re.compile(r"""(?<=File ")(?:[^"\n]*[/\\](?=consensus_bench[/\\])|[^"\n]*[/\\])""")
"""A stored traceback names a file by its path in this package, or else by its name alone."""
NO_ERROR: Final = "the protocol runs without an error"

type _ByRequest = Mapping[tuple[int, int], Command]


def violation_in_repeat(repeat: Outcome, change: str) -> Outcome:
    """Return the outcome of a trial that violated a property when it was repeated with ``change``."""
    violated = [check for check in repeat.checks if check.verdict == "violated"]
    checks = [check.with_detail(f"{check.explanation} (in the trial's repeat with {change})") for check in violated]
    return msgspec.structs.replace(repeat, checks=checks)


@contextmanager
def collector_paused() -> Iterator[None]:
    """Postpone garbage collection until the world is unreachable, so that one pass frees it.

    Otherwise the collector scans the world's logs once per generation during the checks, and frees them much later.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@collector_paused()
def measure(run: Run, stop: Callable[[], bool] = bool) -> Outcome:
    """Simulate ``run``, which is no trial. Raises ``Stopped`` once ``stop()`` returns true."""
    world = started(partial(World, run.settings))
    if isinstance(world, Outcome):
        return world

    add_probes(world, run.probes)
    if run.lead_in:
        world.env.spawn(lead_into_load(world, run.lead_in))
    tapered = TaperedCounters(world) if run.fits_usage else None
    watcher = CatchUpWatcher(world, run.settings.faults) if run.purpose == "main" and run.settings.faults else None
    outcome = run_and_check(world, stop)

    numbers = outcome.numbers and _for_run(run, outcome.numbers, world, outcome.operations)
    if numbers:
        numbers = _with_copies(numbers, world, watcher.by_replica() if watcher else {})
    if numbers and tapered:
        numbers = msgspec.structs.replace(numbers, usage=usage_without_stragglers(world, tapered.growth()))
    outcome = msgspec.structs.replace(outcome, numbers=numbers)
    world.release()
    return allowing_unanswered(outcome) if run.purpose == "capacity" else outcome


def _with_copies(numbers: Numbers, world: World, catch_ups: dict[int, CatchUp]) -> Numbers:
    """A replica that is copying the state after a fault does not fall behind. One that needs a copy otherwise does."""
    settings = world.settings
    has_returns = any(map(has_return, settings.faults)) or settings.nemesis or settings.processes
    found = [*numbers.lags]
    for me, lag in enumerate(numbers.lags):
        if me in catch_ups and catch_ups[me].copies and not catch_ups[me].is_complete:
            found[me] = Lag(lag.commands, grows=False)
        elif not has_returns and any(each.started[me] for each in world.all_transfers()):
            found[me] = Lag(lag.commands, grows=True)
    return msgspec.structs.replace(numbers, lags=found, catch_ups=catch_ups)


def started(build: Callable[[], World]) -> World | Outcome:
    """Return the new world, or the outcome of a run whose protocol raises an exception in its constructor."""
    try:
        return build()
    except ConfigError, MemoryError:
        raise
    except Exception as error:
        return msgspec.structs.replace(_failed(error, 0), source=Operations.from_columns())


def _for_run(run: Run, numbers: Numbers, world: World, operations: Operations) -> Numbers:
    """Add the measurements that only some runs ask for."""
    window = window_of(run.settings)
    if run.lead_in:
        at_full_load = operations[operations.due_ns >= run.lead_in.until_s * SECOND_NS]
        numbers = msgspec.structs.replace(
            numbers,
            backlog=backlog(at_full_load, window),
            service=service(operations, window),
            must_keep_up=world.must_keep_up(),
        )

    is_weighted = run.purpose in ("load", "conflict", "workload", "capacity")
    return with_shares(run, numbers, operations) if is_weighted else numbers


def with_shares(run: Run, numbers: Numbers, operations: Operations) -> Numbers:
    """Add the latencies in which each client site has its share, if the run has shares."""
    if not run.shares:
        return numbers
    window = with_stalls(window_of(run.settings), operations)
    by_share = {str(name): weighted_in_run(operations, window, name, run.shares) for name in METRICS}
    return msgspec.structs.replace(numbers, by_share=by_share)


def allowing_unanswered(outcome: Outcome) -> Outcome:
    """Drop the check that a run fails if it is expected to leave operations incomplete."""
    return msgspec.structs.replace(outcome, checks=[check for check in outcome.checks if check.property != ANSWERED])


def run_and_check(world: World, stop: Callable[[], bool] = bool) -> Outcome:
    """Run a fresh ``world``, verify it and close it."""

    def progress(_done: float) -> None:
        if stop():
            raise Stopped

    try:
        failure = _guarded(world, partial(world.run, progress))
        operations = _sorted(world)
        return msgspec.structs.replace(failure or _verified(world, operations, progress), source=operations)
    finally:
        world.close()


def _verified(world: World, operations: Operations, progress: Callable[[float], None]) -> Outcome:
    checks = [
        *world.verifier.finish(),
        *_check_clients(world, operations),
        _check_completion(operations, world),
    ]
    if any(check.verdict == "violated" for check in checks):
        return Outcome(checks, None)

    numbers = _numbers(world, operations)
    if world.protocol.counts_replies:
        numbers = deepcopy(numbers)  # the run continues, but its measurement is over
        failure = _guarded(world, lambda: checks.append(settle_and_check(world, operations, progress)))
        if failure is not None:
            return failure
    if world.population.with_more_keys:
        order = world.verifier.final_commands()
        checks.append(check_real_time(order, as_attempted(operations), world.options, world.verifier.writes_seen()))
    return Outcome(checks, None if any(check.verdict == "violated" for check in checks) else numbers)


def _guarded(world: World, simulate: Callable[[], None]) -> Outcome | None:
    """Call ``simulate``. Return the outcome of the run if it ends with a violation or an exception."""
    try:
        simulate()
    except PropertyViolated as violation:
        return Outcome([Check(violation.name, "violated", len(world.operations), violation.explanation)], None)
    except Exception as error:  # report an exception in a protocol, and let the other runs continue
        if isinstance(error, Stopped | MemoryError | ProcessError | HostError):
            raise
        group = None if world.groups is None else world.groups.raised_in
        return _failed(error, len(world.operations), group)
    return None


def _check_clients(world: World, operations: Operations) -> list[Check]:
    """Check the chosen commands and the responses against the requests. A violation names its group, if it has one."""
    requested = check_requested(world.verifier.chosen(), operations, world.population.with_more_keys)
    checks = [requested, *check_history(operations)]
    groups = world.groups
    if groups is None or all(check.verdict != "violated" for check in checks):
        return checks

    import numpy as np

    owners = np.array([groups.layout.group_of(key) for key in operations.key.tolist()])
    for group, part in enumerate(groups.verifier.parts):
        rows = operations[owners == group]
        for check in (check_requested(map(groups.as_issued, part.chosen()), operations), *check_history(rows)):
            if check.verdict == "violated":
                return [check.with_detail(f"group {group}: " + check.explanation)]
    return checks


def _failed(error: Exception, operations: int, group: int | None = None) -> Outcome:
    """The outcome of a run that ended with an exception."""
    where = "" if group is None else f"group {group}: "
    check = Check(NO_ERROR, "violated", operations, f"{where}{type(error).__name__}: {error}{_users_line(error)}")
    lines = "".join(traceback.format_exception(error))
    return Outcome([check], None, _TRACEBACK_FOLDERS.sub("", lines))


def _users_line(error: Exception) -> str:
    """Quote the last line of the user's own code that ran before ``error``, if there is one."""
    for frame, number in reversed([*traceback.walk_tb(error.__traceback__)]):
        if _is_users_module(frame.f_globals.get("__name__", ""), frame.f_globals.get("__file__") or ""):
            [step] = traceback.StackSummary.extract([(frame, number)])
            return f" ({PurePath(step.filename).name}, line {number}, in {step.name}: {step.line})"
    return ""


def _is_users_module(name: str, file: str) -> bool:
    """An installed package is a library, unless the user's code was loaded from it."""
    if any(name in snapshot.sources for snapshot in user_code.snapshots().values()):
        return True
    is_installed = not {"site-packages", "dist-packages"}.isdisjoint(PurePath(file).parts)
    return not is_installed and name.partition(".")[0] not in {"consensus_bench", *sys.stdlib_module_names}


def _sorted(world: World) -> Operations:
    """Sort the operations by arrival time, so that the order does not depend on response times."""
    import numpy as np

    operations = operations_of(world)
    order = np.lexsort((operations.sequence, operations.client, operations.due_ns))
    ordered = operations[order]
    return ordered if world.visible_stores is None else with_staleness(ordered, world.visible_stores.checker.served)


def check_requested(
    chosen: Iterable[Command], operations: Operations, with_more_keys: _ByRequest | None = None
) -> Check:
    """Check that every chosen command matches a request in client, sequence number, kind, keys and value.

    ``operations`` has only first keys. ``with_more_keys`` has the requests with several, by client and sequence number.
    """
    import numpy as np

    ordered = operations[np.lexsort((operations.sequence, operations.client))]
    counts = np.bincount(operations.client)  # sequence numbers start at 1 and have no gaps
    requested = np.stack([ordered.kind, ordered.key, ordered.value], axis=1)

    compared = 0
    for commands in batched(chosen, CHUNK, strict=False):
        compared += len(commands)
        invalid = _unrequested(commands, requested, counts)
        if invalid is not None:
            detail = explain("{} is chosen, but no client submitted it", invalid)
            return Check(NON_TRIVIALITY, "violated", compared, detail)
        if with_more_keys and (changed := _with_other_keys(commands, with_more_keys)):
            rule = "a protocol must keep command.more_keys and command.only_read"
            detail = explain("{} is chosen with other keys than its client gave it: {}", changed, rule)
            return Check(NON_TRIVIALITY, "violated", compared, detail)
    return Check(NON_TRIVIALITY, "holds", compared, "every chosen command was submitted by a client")


def _with_other_keys(commands: Iterable[Command], requests: _ByRequest) -> Command | None:
    """Return one of ``commands`` whose further keys or their kinds are not those of its request, if there is one."""
    for command in commands:
        request = requests.get((command.client, command.sequence), NOOP)
        if command.more_keys != request.more_keys or command.only_read != request.only_read:
            return command
    return None


def _unrequested(commands: Sequence[Command], requested: Integers, counts: Integers) -> Command | None:
    """Return one of ``commands`` that no client submitted, if there is one.

    ``requested`` holds the kind, key and value of each request, ordered by client and sequence number. ``counts`` holds
    each client's number of requests.
    """
    import numpy as np

    request_counts = counts.tolist()  # a list is several times faster to index
    for command in commands:
        if not _is_well_formed(command, request_counts):
            return command

    first_row = (np.cumsum(counts) - counts).tolist()
    rows = np.array([first_row[command.client] + command.sequence - 1 for command in commands])
    contents = [(KIND_CODES[command.kind], command.key, command.value or NEVER) for command in commands]
    differs = (requested[rows] != np.array(contents, dtype=np.int64)).any(axis=1)
    return commands[int(differs.argmax())] if differs.any() else None


def _is_well_formed(command: Command, counts: list[int]) -> bool:
    """Whether a client issued this sequence number, and the command's kind and key are well-formed."""
    known = 0 <= command.client < len(counts) and 1 <= command.sequence <= counts[command.client]
    return known and command.kind in KIND_CODES and type(command.key) is int


def check_history(operations: Operations) -> list[Check]:
    """Check the client history except for its local reads, which were checked when they were served."""
    is_local = operations.is_local_read
    if not is_local.any():
        return [check_linearizable(operations)]
    return [
        msgspec.structs.replace(check_linearizable(operations[~is_local]), property=LINEARIZABLE_WRITES),
        Check(CONSISTENT_PREFIX, "holds", int(is_local.sum()), "local reads return committed, possibly stale values"),
    ]


def check_linearizable(operations: Operations) -> Check:
    """Check the client history, treating each key as an initially empty register.

    If no operation on a key has returned a value, any order of them is a linearization, so they are only counted.
    """
    import numpy as np

    returns_value = (operations.kind != PUT) & operations.is_answered
    is_observed = np.isin(operations.key, operations.key[returns_value])
    observed = operations[is_observed]
    others = operations[~is_observed]
    counted = Counts(len(others), len(np.unique(others.key)), int((~others.is_answered).sum()))

    history = History()
    names = ("client", "key", "kind", "value", "result", "sent_ns", "answered_ns")
    for start in range(0, len(observed), CHUNK):
        chunk = observed[start : start + CHUNK]
        for client, key, kind, value, result, sent, responded in chunk.tuples(*names):
            history.append(
                client, key, KINDS[kind], value, None if result == NEVER else result, sent,
                None if responded == NEVER else responded,
            )  # fmt: skip
    verdict = history.check(counted=counted)
    detail = verdict.detail
    if not returns_value.any():
        detail += "; no operation returns a value, so the check is vacuous"
    return Check(LINEARIZABILITY, verdict.verdict, verdict.checked, detail)


def _check_completion(operations: Operations, world: World) -> Check:
    """Check that no client still waits for a response. One that has crashed or run out of retries does not.

    This is not a safety property, but operations that may yet complete leave the latency statistics open.
    """
    drain_s = world.settings.drain_s
    waiting = int((operations.is_lost & ~operations.has_failed).sum())
    ended = {"whose clients crashed": operations.is_given_up, "that ran out of retries": operations.has_failed}
    excluded = " and ".join(f"{is_ended.sum()} {why}" for why, is_ended in ended.items() if is_ended.any())
    exclusion = f" (excluding {excluded})" if excluded else ""
    if not waiting:
        detail = f"all operations completed within {drain_s:g} s of the last arrival{exclusion}"
        return Check(ANSWERED, "holds", len(operations), detail)
    detail = (
        f"{waiting} of {len(operations)} operations had no response {drain_s:g} s after the last arrival{exclusion}"
    )
    return Check(ANSWERED, "not decided", len(operations), detail)


def _unelected_leaders(world: World) -> list[int]:
    if world.protocol.has_leader and not (world.elections or world.fault_log or world.groups):
        with suppress(Exception):  # a protocol that is only measured needs no working ``view``
            return [each.me for each in world.machines if each.replica.view().leader == each.me]
    return []


def _numbers(world: World, operations: Operations) -> Numbers:
    window = window_of(world.settings)
    measured = operations.measured(window)
    throughput_ops = operations.throughput(window)

    by_kind = latencies_by_kind(operations, window)
    commit = by_kind.pop("commit")
    execute = by_kind.pop("execute")
    queue_growth = backlog(operations, window) if world.workload.rate else CLOSED_LOOP

    return Numbers(
        commits=round(throughput_ops * window.seconds),
        throughput_ops=throughput_ops,
        commit=commit,
        execute=execute,
        by_kind=by_kind,
        fast_share=measured.fast_share,
        retried=int(measured.is_retried.sum()),
        usage=usage_without_stragglers(world),
        facts=dict(sorted(world.facts.items())),
        elections=world.elections,
        unelected_leaders=_unelected_leaders(world),
        faults=world.fault_log,
        backlog=queue_growth,
        metrics=world.metrics,
        suspicions=world.suspicions,
        lags=lags(world.progress),
        fullest_windows=fullest_windows(world),
        must_keep_up=[] if world.settings.has_faults else world.must_keep_up(),
        duration_s=world.settings.duration_s,
        group_elections=world.group_elections,
        diagnosis=_diagnosis(world, operations),
    )


def _diagnosis(world: World, operations: Operations) -> Diagnosis:
    """Without a fault, only the client timeout makes requests fail."""
    if world.settings.has_faults or not operations.has_failed.any():
        return world.diagnosis
    timeout_s = world.settings.client_timeout_ms / 1000
    cause = f"requests outlast the client timeout of {timeout_s:g} s, and run out of retries"
    return msgspec.structs.replace(world.diagnosis, cause=cause)
