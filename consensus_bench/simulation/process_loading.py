"""Loads user-defined SimPy processes, and reports their errors in one line with the file and line number."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from traceback import walk_tb
from types import FrameType
from typing import Any

import simpy

from consensus_bench.contract import ConfigError, did_you_mean, user_code
from consensus_bench.contract.registry import announce_import
from consensus_bench.simulation.clock import ProcessGenerator


class ProcessError(ConfigError):
    """A user process raised an exception or yielded something other than an event."""


def find_process(spec: str) -> Callable[[Any], ProcessGenerator]:
    """Load ``FILE.py:FUNCTION`` or ``module:function``. Raises ``ConfigError`` unless it is a valid process."""
    target, _, name = spec.rpartition(":")
    if not target or not name.isidentifier():
        raise ConfigError(f"process '{spec}': write FILE.py:FUNCTION or module:function")
    if target.endswith(".py") and not user_code.is_pinned(target) and not Path(target).is_file():
        raise ConfigError(f"process '{spec}': there is no file {target}")
    if not _is_shipped(target):
        announce_import(target)
    try:
        module = import_module(target) if _is_shipped(target) else user_code.load(target)
    except (Exception, SystemExit) as error:
        location = _location(list(walk_tb(error.__traceback__)), {str(Path(target).resolve())})
        raise ConfigError(f"process '{spec}': import failed{location}: {_summary(error)}") from error
    if not hasattr(module, name):
        known = [key for key, value in vars(module).items() if inspect.isgeneratorfunction(value)]
        hint = did_you_mean(name, known) if known else ""
        raise ConfigError(f"process '{spec}': {Path(target).name} has no function {name}{hint}")
    function: Callable[[Any], ProcessGenerator] = getattr(module, name)
    if not any(map(inspect.isgeneratorfunction, (function, inspect.unwrap(function)))):
        raise ConfigError(f"process '{spec}': {name} must be a generator function that yields SimPy events")
    try:
        inspect.signature(function, annotation_format=Format.STRING).bind(None)
    except TypeError as error:
        raise ConfigError(f"process '{spec}': {name} must take one argument, the simulation") from error
    return function


def _is_shipped(target: str) -> bool:
    return target.startswith("consensus_bench.") and not target.endswith(".py")


@contextmanager
def reporting_errors(env: simpy.Environment, specs: Sequence[str]) -> Iterator[None]:
    """Turn an exception from the processes ``specs``, their sub-processes or their callbacks into ``ProcessError``.

    The simulator and the protocols raise errors only while one of the simulator's own events is being processed
    (events.py, ``Clock.abort``). Those events are not instances of ``simpy.Event``, so an error during a
    ``simpy.Event`` comes from user code.
    """
    try:
        yield
    except (Exception, SystemExit) as error:
        event = _event_in_step(error)
        if not specs or not isinstance(event, simpy.Event) or isinstance(error, MemoryError):
            raise

        cause = _original_error(error, event)
        frames = list(walk_tb(cause.__traceback__))
        summary = _summary(cause)
        if env.active_process is not None:  # SimPy leaves this set if a process yields something other than an event
            frames = list(_suspended_frames(env.active_process._generator))
            summary = "yield a SimPy event, such as sim.env.timeout(...) or sim.env.process(...)"

        location = _location(frames, _user_files()) or f" in {', '.join(specs)}"
        raise ProcessError(f"process failed{location}, at {env.now / 1e9:g} s: {summary}") from cause


def _original_error(error: BaseException, event: simpy.Event) -> Any:
    """Return the exception that user code raised. SimPy raises a copy of it in each waiting process."""
    cause: Any = error if event.ok or event.defused else event.value
    while repr(cause.__cause__) == repr(cause):
        cause = cause.__cause__
    return cause


def _user_files() -> set[str]:
    """Return the paths of the user's source files that have been loaded."""
    return {source.path for snapshot in user_code.snapshots().values() for source in snapshot.sources.values()}


def _event_in_step(error: BaseException) -> object:
    """Return the event that ``Environment.step`` was processing when ``error`` was raised."""
    for frame, _ in walk_tb(error.__traceback__):
        if frame.f_code.co_qualname == "Environment.step":
            return frame.f_locals.get("event")
    return None


def _suspended_frames(generator: Any) -> Iterator[tuple[FrameType, int]]:
    while frame := getattr(generator, "gi_frame", None):
        yield frame, frame.f_lineno
        generator = generator.gi_yieldfrom


def _location(frames: Sequence[tuple[FrameType, int]], files: set[str]) -> str:
    """Describe the innermost frame that is in one of ``files``."""
    for frame, line in reversed(frames):
        if frame.f_code.co_filename in files:
            return f" in {frame.f_code.co_name} ({frame.f_code.co_filename}:{line})"
    return ""


def _summary(error: BaseException) -> str:
    text = " ".join(str(error).split())
    return text if isinstance(error, ConfigError) else f"{type(error).__name__}: {text}".removesuffix(": ")
