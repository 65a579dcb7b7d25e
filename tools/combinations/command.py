"""A command line whose flags can be read and changed."""

import re
import shlex
from typing import NamedTuple, Self

type Setting = tuple[str, ...]
"""A flag and its value, if it has one."""


class Command(NamedTuple):
    name: str
    settings: tuple[Setting, ...]

    @classmethod
    def parse(cls, line: str) -> Self:
        name, _, flags = line.partition(" ")
        return cls(name, _settings(flags))

    def __str__(self) -> str:
        return shlex.join(self.arguments)

    @property
    def arguments(self) -> list[str]:
        return [self.name, *(word for setting in self.settings for word in setting)]

    def values(self, flag: str) -> list[str]:
        return [setting[-1] for setting in self.settings if setting[0] == flag]

    def value(self, flag: str) -> str:
        return "".join(self.values(flag)[-1:])

    def without(self, *flags: str) -> Self:
        return self._replace(settings=tuple(each for each in self.settings if each[0] not in flags))

    def changed(self, flags: str) -> Self:
        """Add ``flags`` in place of those that set the same."""
        new = _settings(flags)
        kept = (each for each in self.settings if _subject(each) not in map(_subject, new))
        return self._replace(settings=(*kept, *new))


def _settings(flags: str) -> tuple[Setting, ...]:
    return tuple(tuple(shlex.split(text)) for text in re.split(r"(?:^|\s)(?=--)", flags) if text.strip())


def _subject(setting: Setting) -> str:
    return setting[-1].partition("=")[0] if setting[0] == "--set" else setting[0]
