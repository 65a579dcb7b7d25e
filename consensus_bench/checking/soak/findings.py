"""Collects the verdicts of a running soak, and publishes each violation at once, so that no interruption loses it."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from consensus_bench.checking.soak.failures import Failure, failure_of, minimized, shortest
from consensus_bench.checking.soak.run import Verdict
from consensus_bench.checking.soak.tables import write_findings
from consensus_bench.contract.phases import phase
from consensus_bench.files.output import images
from consensus_bench.files.signatures import MANIFEST
from consensus_bench.lab.output_folder import OutputFolder

if TYPE_CHECKING:
    from consensus_bench.checking.soak.campaign import Soak


class Findings:
    """The finished seeds of ``soak``. ``on_violation`` is called once with each failure."""

    def __init__(self, soak: Soak, output: OutputFolder, on_violation: Callable[[Failure], None]) -> None:
        self.folder = output.path
        self._output = output
        self._soak = soak
        self._on_violation = on_violation
        self._verdicts: dict[int, Verdict] = {}
        self._failures: dict[int, Failure] = {}

    @property
    def verdicts(self) -> list[Verdict]:
        """The verdicts so far, by seed."""
        return [self._verdicts[seed] for seed in sorted(self._verdicts)]

    @property
    def failures(self) -> list[Failure]:
        """The failures so far, by seed."""
        return [self._failures[seed] for seed in sorted(self._failures)]

    def add(self, verdicts: Iterable[Verdict]) -> None:
        """Record the ``verdicts``, and publish the violations that are new."""
        soak = self._soak
        new = {}
        for verdict in verdicts:
            self._verdicts[verdict.seed] = verdict
            if verdict.property and verdict.seed not in self._failures:
                new[verdict.seed] = failure_of(verdict, soak.protocol, soak.fixed, soak.command(verdict.seed))
        if not new:
            return

        self._failures |= new
        self._publish()
        for failure in new.values():
            self._on_violation(failure)

    def minimize(self, draw_failure: Callable[[Path], Path | None]) -> None:
        """Minimize, draw and publish the shortest failures, one at a time."""
        soak = self._soak
        for verdict in shortest(self.verdicts, soak.shrink):
            seed = verdict.seed
            with phase(f"minimizing seed {seed}"):
                failure = minimized(self._failures[seed], verdict, soak.protocol, soak.fixed, self._output.stage)
                self._failures[seed] = failure
                self._publish()
                diagram = draw_failure(self.folder / failure.file) if failure.file else None
            if diagram:
                name = diagram.relative_to(self.folder).as_posix()
                self._failures[seed] = msgspec.structs.replace(failure, diagram=name)
                self._publish(*images(name.removesuffix(".png")))

    def _publish(self, *diagram: str) -> None:
        soak = self._soak
        headline = (
            f"Violations in {len(self._failures):,} of {len(self._verdicts):,} runs so far; {soak.runs:,} are planned. "
            "The soak has not finished. If it is no longer running, repeat its command to resume."
        )
        write_findings(self._output.stage, soak.protocol, headline, self.failures, self.folder)
        (self.folder / MANIFEST).unlink(missing_ok=True)  # it would describe another summary
        self._output.publish(*diagram)
