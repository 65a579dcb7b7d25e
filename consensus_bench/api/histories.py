"""``check_history``: check a recorded history for linearizability."""

from collections.abc import Iterable
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, get_args

import msgspec

from consensus_bench.contract.errors import at_least
from consensus_bench.inputs.histories import checker as history_checker
from consensus_bench.inputs.histories.checker import Order, RecordedCheck
from consensus_bench.inputs.histories.edn import write
from consensus_bench.inputs.histories.jepsen import Fail
from consensus_bench.inputs.histories.reader import read_history, read_value
from consensus_bench.inputs.histories.recorded import Recorded
from consensus_bench.scenario.flag_values import check_choice
from consensus_bench.verification.linearizability import DEFAULT_BUDGET, MODELS, Model, Operation

if TYPE_CHECKING:
    from pandas import DataFrame

MAX_SHOWN: Final = 20
_VERDICTS: Final = {"holds": "linearizable", "violated": "not linearizable", "not decided": "not decided"}


class HistoryResult(msgspec.Struct, frozen=True):
    """The result of ``check_history``."""

    file: Path
    recorded: Recorded
    check: RecordedCheck

    @property
    def verdict(self) -> str:
        """One of "linearizable", "not linearizable" and "not decided"."""
        return _VERDICTS[self.check.verdict]

    @property
    def ok(self) -> bool:
        """Whether the history was shown to be linearizable."""
        return self.check.verdict == "holds"

    @property
    def assumptions(self) -> tuple[str, ...]:
        """The assumptions that the verdict depends on."""
        return self.check.assumptions

    @property
    def operations(self) -> DataFrame:
        """A row per operation. ``invoked`` and ``answered`` are the event indexes of its request and response."""
        return _frame(self.recorded.operations)

    @property
    def involved(self) -> DataFrame:
        """A row per operation involved in the violation. ``invoked`` and ``answered`` are line numbers in the file."""
        return _frame(map(self._with_lines, self.check.operations))

    def to_dict(self) -> dict[str, Any]:
        """Return the data that ``--json`` prints."""
        check = self.check
        return {
            "verdict": self.verdict,
            "model": self.recorded.model,
            "operations": check.checked,
            "keys": check.keys,
            "open": check.open,
            "configurations": check.configurations,
            "key": None if check.key is None else str(check.key),
            "detail": check.detail,
            "involved": self._involved_lines(),
            "assumptions": check.assumptions,
        }

    def _with_lines(self, operation: Operation) -> Operation:
        end = None if operation.answered is None else self.recorded.line(operation.answered)
        return msgspec.structs.replace(operation, invoked=self.recorded.line(operation.invoked), answered=end)

    def _involved_lines(self) -> list[str]:
        source = self.recorded.source
        lines = []
        for operation in self.check.operations[:MAX_SHOWN]:
            file = f" in {source.file(self.recorded.offsets[operation.invoked])[1]}" if len(source.files) > 1 else ""
            lines.append(f"{self._with_lines(operation)}{file}")
        return lines

    def __repr__(self) -> str:
        check = self.check
        operations = f"{check.checked} operation{'' if check.checked == 1 else 's'}"
        counts = f"{operations} on {check.keys} key{'' if check.keys == 1 else 's'}, {check.open} without a response"
        verdict = "inconclusive" if check.verdict == "not decided" else self.verdict
        lines = [f"{self.file}: {verdict} ({counts}, model {self.recorded.model})"]
        if check.verdict == "not decided":
            lines.append(check.detail)
        if check.verdict == "violated":
            key = "" if check.key is None else f"key {write(check.key)}: "
            lines.append(f"{key}{check.reason} (line numbers in brackets):")
            lines += [f"  {operation}" for operation in self._involved_lines()]
            if len(check.operations) > MAX_SHOWN:
                lines.append(f"  and {len(check.operations) - MAX_SHOWN} more")
        return "\n".join([*lines, *(f"assumption: {assumption}" for assumption in check.assumptions)])

    def _repr_html_(self) -> str:
        return f'<pre style="white-space:pre-wrap">{escape(repr(self))}</pre>'


def _frame(operations: Iterable[Operation]) -> DataFrame:
    import pandas as pd

    # Values stay objects: pandas would turn a column with nil into floats and round large integers.
    rows = map(msgspec.structs.astuple, operations)
    frame = pd.DataFrame(rows, columns=list(Operation.__struct_fields__), dtype=object)
    return frame.astype({"invoked": "Int64", "answered": "Int64"})


def check_history(
    file: str | Path,
    *,
    model: Model | None = None,
    initial: str | int | None = None,
    fail: Fail = "did-not-happen",
    indeterminate: str | None = None,
    event_order: Order | None = None,
    ignore_nil_reads: bool = False,
    budget: int = DEFAULT_BUDGET,
) -> HistoryResult:
    """Check a history recorded by Jepsen, Maelstrom, Knossos, Porcupine, Paxi or etcd for linearizability.

    ``initial`` is an integer, an EDN value as text, or "first-seen". The keywords are the flags of
    ``consensus-bench check-history``.

    >>> from pathlib import Path
    >>> _ = Path("history.edn").write_text('''
    ... {:process 0 :type :invoke :f :write :value 1} {:process 0 :type :ok :f :write :value 1}
    ... {:process 1 :type :invoke :f :read :value nil} {:process 1 :type :ok :f :read :value 0}''')
    >>> consensus_bench.check_history("history.edn", initial=0).verdict
    'not linearizable'
    """
    check_choice("--fail", fail, get_args(Fail))
    if model is not None:
        check_choice("--model", model, MODELS)
    if event_order is not None:
        check_choice("--event-order", event_order, get_args(Order))
    at_least(1, budget=budget)
    start = msgspec.UNSET if initial is None else read_value(str(initial))
    recorded = read_history(Path(file), model, fail, indeterminate)
    check = history_checker.check_history(recorded, start, budget, event_order, ignore_nil_reads)
    return HistoryResult(Path(file), recorded, check)
