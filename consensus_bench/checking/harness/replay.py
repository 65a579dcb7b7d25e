"""Replays a trace: exactly, or as closely as a changed protocol allows."""

import msgspec

from consensus_bench.checking.harness.durability import DURABILITY
from consensus_bench.checking.harness.events import NotEnabled
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.formatting import show
from consensus_bench.checking.harness.trace import Envelope, Trace, TraceStep
from consensus_bench.contract import ConfigError, Options, Replica
from consensus_bench.contract.registry import make_options
from consensus_bench.migrations.traces import FORMER_NAMES


class Rerun(msgspec.Struct, frozen=True):
    """The result of ``rerun``. ``trace`` is the given trace with the options that the replay used.

    ``divergence`` describes the first difference from the recording, ``missed`` counts impossible steps, and
    ``assumption`` states what had to be assumed about the options.
    """

    trace: Trace
    execution: Execution
    divergence: str = ""
    missed: int = 0
    assumption: str = ""


def rerun(trace: Trace, protocol: type[Replica]) -> Rerun:
    """Replay ``trace`` with its recorded options. If the exact replay fails, fall back to ``follow``.

    If the options that the trace omits may have had several values, each is tried.
    """
    known = protocol.options_type.__struct_fields__
    unknown = ", ".join(name for name in trace.options if name not in known)
    options = {name: value for name, value in trace.options.items() if name in known}
    candidates = msgspec.structs.replace(trace, options=options).with_all_options(protocol)

    reruns = [_rerun(each, protocol) for each in candidates]
    best = min(reruns, key=lambda each: (bool(each.divergence), each.execution.violation is None, each.missed))
    assumptions = [f"has options that {protocol.name} lacks; ignoring {unknown}"] if unknown else []
    if len(reruns) > 1 and sum(not each.divergence for each in reruns) != 1:
        assumptions.append(f"does not record its defaults; assuming those of release {best.trace.release}")
    return msgspec.structs.replace(best, assumption=", and ".join(assumptions))


def _rerun(trace: Trace, protocol: type[Replica]) -> Rerun:
    options = make_options(protocol, trace.options, trace.replicas)
    try:
        return Rerun(trace, replay(trace, protocol, options))
    except ConfigError as divergence:
        execution, missed = follow(trace, protocol, options)
        return Rerun(trace, execution, str(divergence), missed)


def replay(trace: Trace, protocol: type[Replica], options: Options) -> Execution:
    """Replay ``trace`` exactly. The options that it omits get the values that it was recorded with.

    Raises ``ConfigError`` at the first step that is impossible or has different effects.
    """
    implied = trace.with_all_options(protocol)[0].options
    former = {name: value for name, value in implied.items() if name not in trace.options}
    execution = _new_execution(trace, protocol, msgspec.structs.replace(options, **former))
    for step in trace.steps:
        if step.message is not None:
            _check_message(execution, trace, step, step.message)
        try:
            done = execution.call(
                step.kind, step.replica, step.given(protocol),
                own=step.own, durable=step.durable, clock_ns=step.clock_ns,
            )  # fmt: skip
        except NotEnabled as error:
            raise ConfigError(f"step {step.number} does not replay on {trace.protocol}: {error}") from error
        same_records = (step.writes, step.state.disk) == (done.writes, done.state.disk)
        for field in ("sent", "written", "committed", "executed", "answered", "replied", "notes", "disk"):
            if same_records and field in ("written", "disk"):
                continue  # the format of their text may have changed
            expected = getattr(step, field)
            found = getattr(done, field)
            if field == "notes":
                expected = _without_reasons(expected)
                found = _without_reasons(found)
            if expected != found:
                raise ConfigError(
                    f"step {step.number} does not replay on {trace.protocol}: {field} is {show(found)}, "
                    f"but the trace has {show(expected)}"
                )
        for number in step.sent:
            _check_message(execution, trace, step, number)
    return execution


def _without_reasons(notes: tuple[str, ...]) -> tuple[str, ...]:
    """Shorten each note "refused: REASON" to "refused", because the wording of a reason differs between releases."""
    return tuple("refused" if note.startswith("refused:") else note for note in notes)


def follow(trace: Trace, protocol: type[Replica], options: Options) -> tuple[Execution, int]:
    """Apply the schedule of ``trace`` to a protocol whose behaviour has changed, for example after a bug fix.

    Requests, timeouts, crashes and admin commands are taken from the trace; each delivery uses the closest matching
    message. Returns the execution up to the first violation, and the number of steps that were impossible.
    """
    at_once = own_at_once(trace)
    execution = _new_execution(trace, protocol, options, at_once)
    starts = [step for step in trace.steps if step.kind == "start"]
    execution.start([step.clock_ns for step in starts])
    chosen = [step for step in trace.steps if step.kind != "start" and not (step.own and at_once)]
    missed = 0
    for step in chosen:
        if execution.violation is not None:
            break
        try:
            given = step.given(protocol)
            if step.kind == "deliver":
                given = _counterpart(execution, trace, given)
            execution.call(step.kind, step.replica, given, own=step.own, durable=step.durable, clock_ns=step.clock_ns)
        except NotEnabled:
            missed += 1
        else:
            execution.deliver_own(step.replica, step.clock_ns)
    return execution, missed


def own_at_once(trace: Trace) -> bool:
    """Whether every self-addressed message is delivered exactly once, right after the step that sent it."""
    waiting: set[int] = set()
    for step in trace.steps:
        if step.own != (step.message in waiting) or (waiting and not step.own):
            return False
        waiting.discard(step.message or 0)
        waiting.update(n for n in step.sent if trace.messages[n - 1].source == trace.messages[n - 1].to)
    return True


def _new_execution(trace: Trace, protocol: type[Replica], options: Options, at_once: bool = True) -> Execution:
    check_invariants = trace.violation is not None and trace.violation.property == DURABILITY
    return Execution(
        protocol, options, trace.cluster, trace.commands, at_once,
        check_invariants=check_invariants, large_state=bool(trace.large_state),
    )  # fmt: skip


def _counterpart(execution: Execution, trace: Trace, number: int) -> int:
    """Find the message that corresponds to message ``number`` of the trace.

    Only messages with the same type, sender and receiver qualify. One with equal content is preferred. Otherwise, the
    n-th such message of the trace corresponds to the n-th one of ``execution``.
    """

    def same(envelope: Envelope) -> bool:
        return (_kind(envelope), envelope.source, envelope.to) == (_kind(wanted), wanted.source, wanted.to)

    wanted = trace.messages[number - 1]
    before = [*filter(same, trace.messages[: number - 1])]
    found = [*filter(same, execution.envelopes)]
    if equal := [envelope for envelope in found if _agrees(wanted.fields, envelope.fields)]:
        return equal[min(sum(envelope.fields == wanted.fields for envelope in before), len(equal) - 1)].number
    if len(before) >= len(found):
        raise NotEnabled(f"replica {wanted.source} has sent too few {wanted.kind} messages to replica {wanted.to}")
    return found[len(before)].number


def _agrees(recorded: object, found: object) -> bool:
    """Whether two JSON values are equal, ignoring fields that were added or removed since the recording."""
    if isinstance(recorded, dict) and isinstance(found, dict):
        current = {name if name in found else FORMER_NAMES.get(name, name): value for name, value in recorded.items()}
        return all(_agrees(value, found[name]) for name, value in current.items() if name in found)
    if isinstance(recorded, list) and isinstance(found, list):
        return len(recorded) == len(found) and all(map(_agrees, recorded, found))
    return recorded == found


def _kind(envelope: Envelope) -> str:
    """Return the current name of the message type. A promise may have gained or lost its reservations."""
    return FORMER_NAMES.get(envelope.kind, envelope.kind).replace("PartialPromise", "Promise")


def _check_message(execution: Execution, trace: Trace, step: TraceStep, number: int) -> None:
    """Check that message ``number`` was sent and matches the recording."""
    if len(execution.envelopes) < number:
        raise ConfigError(f"step {step.number} does not replay on {trace.protocol}: message {number} was not sent")
    recorded = trace.messages[number - 1]
    replayed = execution.envelopes[number - 1]
    message = recorded.decode(execution.protocol)
    sent = execution.messages[number - 1]
    same = message == sent or (type(message) is type(sent) and _agrees(recorded.fields, replayed.fields))
    if not same or (recorded.source, recorded.to, recorded.step) != (replayed.source, replayed.to, replayed.step):
        raise ConfigError(
            f"step {step.number} does not replay on {trace.protocol}: message {number} is {show(sent)} "
            f"from {replayed.source} to {replayed.to} in step {replayed.step}, but the trace has {show(message)} "
            f"from {recorded.source} to {recorded.to} in step {recorded.step}"
        )
