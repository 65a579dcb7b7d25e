"""``consensus-bench check-history``: check a recorded history for linearizability."""

import json
from pathlib import Path
from typing import Any, get_args

import click

from consensus_bench.api.histories import check_history
from consensus_bench.inputs.histories.checker import Order
from consensus_bench.inputs.histories.jepsen import Fail
from consensus_bench.verification.linearizability import DEFAULT_BUDGET, MODELS

_STATUS = {"holds": 0, "violated": 1, "not decided": 3}


@click.command("check-history")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--model", type=click.Choice(list(MODELS)), help="Check against this data type.  [default: inferred]")
@click.option(
    "--initial",
    metavar="VALUE",
    help="Set every key's initial value, written in EDN. Pass 'first-seen' to use each key's first observed value.  "
    "[default: nil]",
)
@click.option(
    "--fail",
    type=click.Choice(get_args(Fail)),
    default="did-not-happen",
    help="Interpret :fail on a compare-and-set: it never executed, or it executed and the comparison failed.",
)
@click.option(
    "--indeterminate",
    metavar="REGEX",
    help="Treat :fail as :info if its error matches REGEX, such as 'time.*out|reset'. '.*' matches every :fail.",
)
@click.option(
    "--event-order",
    type=click.Choice(get_args(Order)),
    help="Choose the order of events if the line order and the timestamps disagree.",
)
@click.option("--ignore-nil-reads", is_flag=True, help="Accept a read of nil in any state, as Knossos does.")
@click.option(
    "--budget",
    metavar="COUNT",
    type=click.IntRange(min=1),
    default=DEFAULT_BUDGET,
    help="Give up after the search has visited this many states.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the verdict as one JSON object.")
@click.pass_context
def command(ctx: click.Context, /, as_json: bool, **flags: Any) -> None:
    """Check a recorded history for linearizability.

    FILE is EDN, JSON, CSV or a log from Jepsen, Maelstrom, Knossos, Porcupine or Paxi, or the folder of an etcd
    robustness report. Operations are read, write and cas (registers) or get, put and append (key-value).

    As in Jepsen, an :ok operation took effect and a :fail operation did not. An operation that ends with :info, or
    never completes, may take effect at any time after its invocation, or not at all. The output lists any assumptions
    that the verdict depends on.

    The exit status is 1 if the history is not linearizable, 2 if the input is unsupported or ambiguous, and 3 if the
    search exceeds its budget.
    """
    result = check_history(**flags)
    click.echo(json.dumps(result.to_dict()) if as_json else repr(result))
    ctx.exit(_STATUS[result.check.verdict])
