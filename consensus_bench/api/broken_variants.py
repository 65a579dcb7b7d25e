"""``break_``: run variants of the protocols that lack one rule or assumption."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

import consensus_bench
from consensus_bench.api.uncompiled import call_uncompiled
from consensus_bench.checking.attacks.attack import AttackResult
from consensus_bench.checking.attacks.registry import ATTACKS, find_attack, run_attacks
from consensus_bench.checking.report.attacks import COLUMNS, table_rows, write_attack_report
from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.output import REPORT, check_output, images
from consensus_bench.files.signatures import ATTACK_REPORT
from consensus_bench.lab.cpu_limit import pool_size
from consensus_bench.scenario.flag_values import make_folder

if TYPE_CHECKING:
    from pandas import DataFrame


class BreakResult(msgspec.Struct, frozen=True):
    """The result of ``break_``."""

    outcomes: list[AttackResult]
    """For each variant, its ``attack``, what was ``found`` with its ``trace``, and the ``control``."""
    report: Path | None = None
    """The HTML report, if ``out`` was given."""

    @property
    def ok(self) -> bool:
        """Whether every variant has its expected verdict, and every control passes."""
        return all(outcome.as_expected for outcome in self.outcomes)

    @property
    def results(self) -> DataFrame:
        """A row per variant."""
        from pandas import DataFrame

        return DataFrame(table_rows(self.outcomes), columns=COLUMNS)

    def __repr__(self) -> str:
        rows = [list(COLUMNS), *table_rows(self.outcomes)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)

    def _repr_html_(self) -> str:
        return self.results.to_html(index=False)


def break_(
    names: str | Sequence[str] | None = None,
    *,
    out: str | Path | None = None,
    done: Callable[[AttackResult], None] | None = None,
) -> BreakResult:
    """Run the broken variants ``names``, by default all, each with the intact protocol as its control.

    This is the command ``break``, which is a keyword in Python. ``out`` receives a report with diagrams and traces.
    ``done`` is called with each outcome; under the compiled engine, only when all have finished.

    >>> result = consensus_bench.break_("promise-not-on-disk")
    >>> result.ok, result.outcomes[0].found.violated
    (True, 'agreement')
    """
    run = partial(_run, [names] if isinstance(names, str) else names, Path(out) if out else None)
    if not consensus_bench.IS_COMPILED:
        return run(done)
    result = call_uncompiled(run)
    if done:
        for outcome in result.outcomes:
            done(outcome)
    return result


def _run(
    names: Sequence[str] | None, out: Path | None, done: Callable[[AttackResult], None] | None = None
) -> BreakResult:
    if out is not None and (out / "manifest.json").exists():
        raise ConfigError(f"--out {out}: holds a different run; choose another folder or remove this one")
    chosen = [*map(find_attack, dict.fromkeys(ATTACKS if names is None else names))]
    if not chosen:
        raise ConfigError("names: is empty; omit it to run every variant")
    if out is not None:
        make_folder("--out", out)
        figures = images(*(f"figures/{attack.name}" for attack in chosen))
        check_output(out, "report.html", kind=ATTACK_REPORT)
        check_output(out, *REPORT, *figures, *(f"traces/{attack.name}.json" for attack in chosen))
    outcomes = run_attacks(chosen, done or (lambda _: None), pool_size(0, len(chosen)))
    return BreakResult(outcomes, out and write_attack_report(outcomes, out))
