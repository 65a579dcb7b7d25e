"""Checks a command's laws, repeats an alarm with other seeds, and shrinks the command that raised it."""

from collections.abc import Iterator, Sequence
from random import Random
from typing import Final, NamedTuple

from tools.combinations.command import Command
from tools.combinations.factors import CHEAP
from tools.combinations.laws import LAWS, Law
from tools.combinations.runs import Run, Runner

_OTHER_SEEDS: Final = 3
_KEPT: Final = {setting[0] for line in CHEAP.values() for setting in Command.parse(line).settings} - {"--set"}
"""Without these flags, a command is shorter but takes far longer."""


class Alarm(NamedTuple):
    law: Law
    command: Command
    text: str

    @property
    def kind(self) -> tuple[str, str]:
        return self.law.name, self.text.partition(": ")[0]

    def raised_by(self, command: Command, runner: Runner) -> Alarm | None:
        """Return the alarm of the same kind that ``command`` raises."""
        found = (Alarm(self.law, command, text) for text in self.law.breaches(runner.run(command), runner))
        return next((each for each in found if each.kind == self.kind), None)


def chosen_laws(run: Run, costly: int) -> list[Law]:
    """Choose the laws that apply: all that are free, and up to ``costly`` of those that need a second command."""
    rng = Random(str(run.command))
    laws = [law for law in LAWS if law.applies(run)]
    by_weight = sorted((law for law in laws if law.weight), key=lambda law: rng.expovariate(law.weight))
    return [law for law in laws if not law.weight] + by_weight[:costly]


def alarms(run: Run, laws: Sequence[Law], runner: Runner) -> Iterator[Alarm]:
    """Yield the first alarm of each law."""
    for law in laws:
        yield from (Alarm(law, run.command, text) for text in law.breaches(run, runner)[:1])


def recurs(alarm: Alarm, runner: Runner) -> bool:
    """Whether the alarm is certain, or one of the other seeds raises it too."""
    if alarm.law.is_certain or alarm.command.name == "plan":  # a plan has no seed
        return True
    repeats = (alarm.command.changed(f"--seed {100 * number}") for number in range(1, _OTHER_SEEDS + 1))
    return any(alarm.raised_by(command, runner) for command in repeats)


def shrunk(alarm: Alarm, runner: Runner) -> Alarm:
    """Drop flags for as long as the alarm stays. One may become needless only after another has gone."""
    queue = [setting for setting in alarm.command.settings if not _keeps_it_short(setting)]
    needed: list[tuple[str, ...]] = []
    while queue:
        setting = queue.pop()
        rest = tuple(each for each in alarm.command.settings if each != setting)
        command = alarm.command._replace(settings=rest)
        if shorter := alarm.raised_by(command, runner):
            alarm = shorter
            queue[:0] = needed
            needed.clear()
        elif runner.run(command).outcome.status == 2:  # another flag depends on it
            needed.append(setting)
    return alarm


def _keeps_it_short(setting: tuple[str, ...]) -> bool:
    return setting[0] in _KEPT or any(" ".join(setting) in line for line in CHEAP.values())
