"""Exception types and helpers for error messages."""

from collections.abc import Hashable, Iterable
from difflib import get_close_matches

import msgspec

from consensus_bench.contract.text import Explanation, parts_of


class ConfigError(ValueError):
    """Invalid user input. The message is one line that names the setting, its location and the fix."""

    def _render_traceback_(self) -> list[str]:
        """IPython shows these lines in place of the traceback."""
        return [f"ConfigError: {self}"]


class HostError(ConfigError):
    """A host program hangs or breaks the host protocol. This ends the command, because every run would suffer it."""


class ProtocolBug(AssertionError):
    """A protocol misused the driver interface. For violated guarantees, see ``PropertyViolated``."""


class PropertyViolated(Exception):
    """A run violated the property ``name``. ``detail`` describes the violation and the replicas involved.

    ``position`` is the log position or instance that is in dispute, if there is one.
    """

    def __init__(self, name: str, detail: str, position: Hashable = None) -> None:
        super().__init__(f"{name}: {detail}")
        self.name = name
        self.detail = str(detail)
        self.explanation = detail
        """``detail`` as it was given, with its commands and replicas as values if a checker gave them."""
        self.position = position


class AtPosition(Explanation):
    """The message of a failed assertion about a log ``position``, which the player then marks.

    Use it as ``assert condition, AtPosition("the entry is overwritten", index)``.
    """

    position: Hashable

    def __new__(cls, message: str, position: Hashable = None) -> AtPosition:
        self = super().__new__(cls, message)
        self.position = position
        self.parts = parts_of(message)
        return self


def position_of(error: BaseException) -> Hashable:
    """Return the position that a violation or a failed assertion is about, or None."""
    if isinstance(error, PropertyViolated):
        return error.position
    if error.args and isinstance(error.args[0], AtPosition):
        return error.args[0].position
    return None


def at_least(least: int, **flags: int | None) -> None:
    """Raise ``ConfigError`` for the first flag whose value is below ``least``. Flags set to None are skipped."""
    for name, value in flags.items():
        if value is not None and value < least:
            problem = f"must be at least {least}" if least else "must not be negative"
            raise ConfigError(f"--{name.replace('_', '-')} {value}: {problem}")


def did_you_mean(word: str, known: Iterable[str], otherwise: str = "") -> str:
    """Return the suffix for an error about an unknown ``word``.

    The suffix suggests the closest match in ``known``, and prefers one that contains ``word`` as a whole word. Without
    a close match, the suffix is the text ``otherwise``, which defaults to a list of all known names.
    """
    names = list(known)
    close = sorted(get_close_matches(word, names, n=10), key=lambda name: word not in name.split("-"))
    return f"; did you mean '{close[0]}'?" if close else otherwise or f": choose from {', '.join(names)}"


def readable_error(error: msgspec.ValidationError) -> str:
    """Reformat a ``msgspec`` error to start with the key, as in "duration: expected float, got str"."""
    text, _, location = str(error).partition(" - at `")
    key = location.rstrip("`").removeprefix("$").lstrip(".")
    text = text.replace("`", "")
    return f"{key}: {text[:1].lower()}{text[1:]}" if key else text


def refuse_data_frame(setting: str, value: object) -> None:
    """Raise ``ConfigError`` for a pandas table. A saved scenario could not refer to it."""
    if hasattr(value, "to_csv"):
        raise ConfigError(f"{setting}: cannot be a data frame; save it with to_csv, and pass the file's path")
