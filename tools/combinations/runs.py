"""Runs a command, and records what the laws need. The record is kept, so an interrupted round resumes at once."""

import csv
from collections.abc import Callable, Sequence
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple
from unittest.mock import patch

import msgspec

import consensus_bench
from consensus_bench.report.common.pages import write
from consensus_bench.report.model import Topic
from consensus_bench.report.ranking import verdict
from consensus_bench.report.tidy import write_tidy
from tools.combinations import forked
from tools.combinations.command import Command
from tools.combinations.headline_law import contradictions
from tools.combinations.outage_laws import checking_trials

CAP_S: Final = 40 if consensus_bench.IS_COMPILED else 200
"""A command that needs more CPU time has a fault of speed."""
_FACTS: Final = "facts.json"


class Facts(msgspec.Struct):
    """What only the process that ran a command can tell cheaply."""

    broken_outages: list[str] = []
    contradictions: list[str] = []
    winners: list[list[str]] = []


class Score(NamedTuple):
    """The place of a number in ``results.csv``."""

    where: str
    """The fault, or a study's varied values."""
    condition: str
    protocol: str
    measure: str

    def __str__(self) -> str:
        return " ".join(self).strip()


class Run(NamedTuple):
    command: Command
    folder: Path
    outcome: forked.Outcome

    @property
    def screen(self) -> str:
        """All that it printed, as one line."""
        return " ".join(f"{self.outcome.err} {self.outcome.out}".split())

    @property
    def is_answered(self) -> bool:
        return self.outcome.status in forked.ANSWERED and "violated: " not in self.outcome.err

    @property
    def facts(self) -> Facts:
        return msgspec.json.decode((self.folder / _FACTS).read_bytes(), type=Facts)

    @property
    def scores(self) -> dict[Score, float]:
        """The numbers for all sites together."""
        return {_score(row): float(row["value"]) for row in self.table("results") if _is_score(row)}

    def table(self, name: str) -> list[dict[str, str]]:
        file = self.folder / f"{name}.csv"
        return [*csv.DictReader(file.read_text(encoding="utf-8").splitlines())] if file.is_file() else []


def _is_score(row: dict[str, str]) -> bool:
    return row.get("site") == "ALL" and bool(row["value"])


def _score(row: dict[str, str]) -> Score:
    columns = [*row]
    where = " ".join(row[name] for name in columns[: columns.index("condition")])
    return Score(where, row["condition"], row["protocol"], row["measure"])


class Runner:
    """Runs each command once for each state of the package's code. ``cpu_s`` includes the time of kept runs."""

    def __init__(self, folder: Path) -> None:
        sources = sorted(Path(consensus_bench.__file__).parent.rglob("*.py", recurse_symlinks=True))
        self._folder = folder.resolve() / f"runs-{_digest(*map(Path.read_bytes, sources))}"
        self._folder.mkdir(parents=True, exist_ok=True)
        self._cpu_s: dict[Path, float] = {}

    @property
    def cpu_s(self) -> float:
        return sum(self._cpu_s.values())

    def run(self, command: Command, cap_s: int = CAP_S) -> Run:
        folder = self._folder / _digest(f"{command} {cap_s}".encode())
        no_report = [] if command.name == "plan" else ["--no-report"]
        arguments = [*command.arguments, "--jobs", "1", *no_report, "--out", str(folder)]
        return Run(command, folder, self.call(folder, "run", partial(_observe, arguments, folder), cap_s))

    def call(self, folder: Path, name: str, action: Callable[[], object], cap_s: int = CAP_S) -> forked.Outcome:
        """Do what is called ``name`` with the run in ``folder``, unless it has been done."""
        file = folder.with_suffix(f".{name}.json")
        if not file.is_file():
            file.write_bytes(msgspec.json.encode(forked.run(action, cap_s)))
        outcome = msgspec.json.decode(file.read_bytes(), type=forked.Outcome)
        self._cpu_s[file] = outcome.cpu_s
        return outcome


def _observe(arguments: list[str], folder: Path) -> None:
    """Judge the tables while they are written, because building them costs more than a short simulation."""
    facts = Facts()

    def judge_and_write(topics: Sequence[Topic], file: Path) -> None:
        facts.contradictions += [found for topic in topics if topic.deciding for found in contradictions(topic)]
        facts.winners = [sorted(verdict(topic.deciding_rows).winners) for topic in topics if topic.deciding]
        write_tidy(topics, file)

    try:
        with checking_trials(facts.broken_outages.append), patch.object(write, "write_tidy", judge_and_write):
            forked.command(arguments)
    finally:
        if folder.is_dir():
            (folder / _FACTS).write_bytes(msgspec.json.encode(facts))


def _digest(*parts: bytes) -> str:
    return sha256(b"".join(parts)).hexdigest()[:10]
