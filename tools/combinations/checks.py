"""Runs a command with its report, and what its user would do next, and notes crashes and broken text."""

import json
import re
import shlex
import shutil
from collections.abc import Callable, Container
from functools import partial
from pathlib import Path
from typing import Final

import consensus_bench
from tools.combinations import forked
from tools.combinations.command import Command

JUNK: Final = re.compile(
    r".{0,50}(?:(?<![\w-])(?:nan|NaN|inf|<NA>|NaT)\b|[^.:|\n] None\b|\w+Warning|\(\)|\w \.(?: |$)| , ).{0,40}"
)
RIGHT_REFUSAL: Final = re.compile(
    r"reads' = \w+: choose from|cannot be combined with|planner supports only|too few voters|needs a group for each"
    r"|EPaxos has no leader|hand-over is not supported by|cannot repair a lost disk|is stopped already"
    r"|has no witnesses or learners|is a (learner|witness) and cannot lead|cannot read several keys"
    r"|not measured for the groups|is not a client site|reroute: under the route"
    r"|the workload has no (writes|reads)"
)
START_CAP_S: Final = 1
"""An advised command is only started, to see whether it is accepted."""
_RUN_CAP_S: Final = 300
_FOLLOW_UP_CAP_S: Final = 60
_TURNS: Final = 7
"""The follow-ups cost as much as the run, so the commands take turns with them."""


def advised_commands(out: str) -> list[str]:
    """Find the printed commands that simulate or plot."""
    return re.findall(r"^(?:Next:)? +consensus-bench (?!report|view)(.*)", out, re.MULTILINE)


def start(line: str, folder: str) -> None:
    arguments = [*shlex.split(line), "--out", folder]
    forked.command(arguments if arguments[0] == "plot" else [*arguments, "--jobs", "1"])


def is_viewable(command: Command) -> bool:
    """Whether `view` can replay it in a moment."""
    return command.name == "failover" or (command.name == "compare" and bool(command.values("--no-sweeps")))


class Check:
    """The ``problems`` of a command, and the ``transcript`` of what it printed."""

    def __init__(self, command: Command, folder: Path, number: int) -> None:
        self.problems: list[str] = []
        self.transcript = ""
        self.cpu_s = 0.0
        self._command = command
        self._folder = folder
        self._turn = number % _TURNS

    def run(self) -> None:
        arguments = [*self._command.arguments, "--jobs", "1", "--out", str(self._folder)]
        first = self._step("run", partial(forked.command, arguments), (*forked.ANSWERED, 2), _RUN_CAP_S)
        self.transcript = f"$ consensus-bench {shlex.join(arguments)}\n{first.err}{first.out}[status {first.status}]\n"
        if first.status == 2 and not RIGHT_REFUSAL.search(first.err):
            self.problems.append(f"refused: {first.err.strip()}")
        if first.status not in forked.ANSWERED:
            return

        report = "".join(file.read_text(encoding="utf-8") for file in self._folder.glob("*.md"))
        self.problems += [f"junk: {found}" for found in JUNK.findall(first.err + first.out + report)[:3]]
        self._follow_up(first)
        if self._command.name != "plan":
            self._repeat(report, first.status)

    def _step(
        self, name: str, action: Callable[[], object], accepted: Container[int], cap_s: int = _FOLLOW_UP_CAP_S
    ) -> forked.Outcome:
        outcome = forked.run(action, cap_s)
        self.cpu_s += outcome.cpu_s
        if outcome.status not in accepted:
            self.problems.append(f"{name}: status {outcome.status}: {outcome.err.strip()[-300:]}")
        return outcome

    def _follow_up(self, first: forked.Outcome) -> None:
        folder = str(self._folder)
        advice = advised_commands(first.out)
        if self._turn == 0:
            self._step("load", lambda: str(consensus_bench.load(folder).scores), [0])
        elif self._turn in (1, 5) and advice:
            self._step("next", partial(start, advice[-1], f"{folder}-next"), [0, forked.CAPPED], START_CAP_S)
        elif self._turn == 3 and self._command.name != "plan":
            self._step("details", partial(forked.command, ["report", folder, "--details"]), [0, first.status])
        elif self._turn == 4 and is_viewable(self._command):
            self._step("view", partial(forked.command, ["view", folder, "--out", f"{folder}.html"]), [0])

    def _repeat(self, report: str, status: int) -> None:
        """Run the report's command in a copy of the folder. Equal settings hit the cache, and others change a table."""
        line = re.search(r"To repeat: consensus-bench (.*)", report)
        if not line:
            self.problems.append("the report has no command")
            return

        copy = shutil.copytree(self._folder, Path(f"{self._folder}-again"))
        unescaped = re.sub(r"\\(\W)", r"\1", line[1])
        # A page names a file outside the working directory without its folder.
        words = [str(self._folder / word) if word == "scenario.toml" else word for word in shlex.split(unescaped)]
        arguments = [*words, "--jobs", "1", "--json", "--no-report", "--out", str(copy)]
        accepted = (status, 0)  # the command repeats the runs, not the check of a --limit
        again = self._step("repeat", partial(forked.command, arguments), accepted)
        if again.status not in accepted:
            return

        json.loads(again.out, parse_constant=lambda word: self.problems.append(f"the JSON has {word}"))
        for table in self._folder.glob("*.csv"):
            if table.read_bytes() != (copy / table.name).read_bytes():
                self.problems.append(f"repeating changes {table.name}")
        if self._turn == 2:
            self._step("diff", partial(forked.command, ["diff", str(self._folder), str(copy)]), [0])
        shutil.rmtree(copy)
