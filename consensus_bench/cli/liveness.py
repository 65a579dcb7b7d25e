"""``consensus-bench liveness``: search for livelocks under each fairness assumption."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from consensus_bench.cli.options import Command, given, make_folder, number, set_option, settings_of
from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.output import check_output, images, writing

if TYPE_CHECKING:
    from collections.abc import Mapping

    from consensus_bench.checking.explorer.fairness import Lasso
    from consensus_bench.checking.explorer.liveness import Graph
    from consensus_bench.checking.explorer.repetition import Repetition

NEVER = {"chosen": "livelock, no value is chosen", "elected": "livelock, no leader is elected"}
EVENTUALLY = {"chosen": "a value is eventually chosen", "elected": "a leader is eventually elected"}
LASSO_FILES = ("lasso.json", *images("lasso"))


@click.command("liveness", cls=Command, old={"ballots": "rounds"})
@click.argument("protocol", default="basic-paxos")
@number("COUNT", "--replicas", default=3, help="Set the number of replicas.")
@number("COUNT", "--proposers", default=2, help="Let this many replicas receive client requests and fire timers.")
@click.option(
    "--timers",
    type=click.Choice(["patient", "any"]),
    default="patient",
    help="Let a timer fire only after a full round trip (patient), or at any moment.",
)
@click.option(
    "--network",
    type=click.Choice(["any", "fifo"]),
    default="any",
    help="Deliver the messages of a link in any order, or in FIFO order.",
)
@number(
    "COUNT",
    "--window",
    default=2,
    help="Prune states in which the highest and lowest term (or ballot round) differ by COUNT or more.",
)
@number("COUNT", "--rounds", help="Limit the round number.  [default: unlimited]")
@click.option(
    "--fairness",
    "names",
    multiple=True,
    metavar="NAME",
    help="Check only this fairness assumption (repeatable): none, weak-delivery, weak, strong-delivery, strong or "
    "every-choice. weak and strong cover deliveries and timeouts, and the -delivery forms only deliveries. "
    "every-choice models a random scheduler.",
)
@number("COUNT", "--states", default=200_000, help="Stop after this many distinct states.")
@set_option
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Write the verdicts, and a trace and diagram of any livelock, to DIR.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the verdicts and cycles as JSON.")
@click.pass_context
def command(
    ctx: click.Context,
    /,
    protocol: str,
    names: tuple[str, ...],
    settings: tuple[str, ...],
    out: Path | None,
    as_json: bool,
    **flags: Any,
) -> None:
    """Search for a livelock of PROTOCOL under each fairness assumption.

    A livelock is an infinite fair execution that never chooses a value (basic-paxos) or never elects a leader (raft,
    multi-paxos). For epaxos, a fixed schedule shows that the original execution order (execution_order=published, not
    the default) can leave committed commands unexecuted forever.

    Each reported cycle is confirmed by replaying two iterations of it. If the search is exhaustive and finds
    no cycle, none exists within --window.
    """
    from consensus_bench.checking.explorer.chain import SCHEDULES
    from consensus_bench.checking.explorer.fairness import FAIRNESS, fair_lasso
    from consensus_bench.checking.explorer.liveness import LivenessSearch
    from consensus_bench.checking.explorer.repetition import repeat
    from consensus_bench.checking.explorer.subjects import subject_of
    from consensus_bench.checking.report.repetition import cycle_lines
    from consensus_bench.contract.registry import find_protocol, make_options, refuse_hosted

    refuse_hosted(protocol, "liveness")
    for name in names:
        if name not in FAIRNESS:
            raise ConfigError(f"--fairness {name}: choose from {', '.join(FAIRNESS)}")
    protocol_class = find_protocol(protocol)
    if out is not None:
        make_folder("--out", out)
        check_output(out, "verdicts.txt", "verdicts.json", *LASSO_FILES)
    if protocol_class.name in SCHEDULES:
        _run_schedule(ctx, protocol_class.name, out, as_json)
        return
    overrides = {**subject_of(protocol_class.name).settings, **settings_of(protocol, settings)}
    options = make_options(protocol_class, overrides, flags["replicas"])
    search = LivenessSearch(protocol_class, options, **flags)
    graph = search.graph()
    lassos = {name: fair_lasso(graph, FAIRNESS[name]) for name in names or FAIRNESS}
    repetitions = {
        name: repeat(search, lasso, protocol_class, options, protocol, overrides)
        for name, lasso in lassos.items()
        if lasso is not None
    }
    lines = _verdict_lines(search.subject.goal, graph, lassos)
    if repetitions:
        lines.append(f"the cycle under fairness {list(repetitions)[-1]}, without the steps that lead to it:")
        lines += cycle_lines(list(repetitions.values())[-1])
    summary = {"states": len(graph.edges), "closed": graph.closed, "blocked": graph.blocked, "lassos": lassos}
    encoded = msgspec.json.encode(summary, enc_hook=str)
    if out is not None:
        _write(out, lines, encoded, list(repetitions.values()))
    click.echo(encoded if as_json else "\n".join(lines))


def _verdict_lines(goal: str, graph: Graph, lassos: Mapping[str, Lasso | None]) -> list[str]:
    extent = "exhaustive within the bounds" if graph.closed else "NOT exhaustive (reached --states)"
    counts = f"{len(graph.edges):,} states with no {'value' if goal == 'chosen' else 'leader'} {goal}, {extent}"
    lines = [f"{counts}; {graph.blocked:,} transitions were not followed because they exceed the bounds"]
    for name, lasso in lassos.items():
        label = "every-choice (random scheduler)" if name == "every-choice" else name
        lines.append(f"fairness {label}: {_verdict(goal, name, lasso, graph.is_whole)}")
    return lines


def _verdict(goal: str, name: str, lasso: Lasso | None, is_exhaustive: bool) -> str:
    if lasso is not None:
        return f"{NEVER[goal]}: a cycle of {len(lasso.cycle)} steps"
    if not is_exhaustive:
        return "no cycle found within the bounds"
    qualifier = ", with probability one" if name == "every-choice" else ""
    return f"{EVENTUALLY[goal]}{qualifier}, provided that the system keeps taking steps"


def _run_schedule(ctx: click.Context, name: str, out: Path | None, as_json: bool) -> None:
    """Run the fixed livelock schedule of a protocol that the search does not support (EPaxos)."""
    from consensus_bench.checking.explorer.chain import SCHEDULES

    if flag := given(ctx, ctx.params.keys() - {"protocol", "out", "as_json"}):
        raise ConfigError(f"{flag}: liveness {name} runs a fixed schedule, not a search; only --out and --json apply")
    run, draw = SCHEDULES[name]
    chain = run()
    lines = [
        f"a schedule of {chain.turns} turns; in each, a new command is submitted, the previous one commits, all",
        "messages except those of the new command are delivered, and all timers fire",
        f"committed at all replicas: {chain.committed}; executed at any: {chain.executed}",
        "the relevant state (uncommitted instances, messages in flight, timers) "
        + ("repeats" if chain.comes_back else "does NOT repeat")
        + " every two turns, with instance numbers increased by one",
        f"executed at all replicas after the clients pause: {chain.executed_after_pause}",
    ]
    encoded = msgspec.json.encode(chain)
    if out is not None:
        _write(out, lines, encoded, [draw()])
    click.echo(encoded if as_json else "\n".join(lines))


def _write(folder: Path, lines: list[str], encoded: bytes, repetitions: list[Repetition]) -> None:
    """Write the verdicts, and the last of ``repetitions`` as a trace and a diagram.

    By default, that is the cycle under the strongest fairness assumption that still allows a livelock.
    """
    from consensus_bench.checking.harness.trace import write_trace
    from consensus_bench.checking.report.repetition import write_repetition

    with writing(folder, obsolete=LASSO_FILES) as stage:
        (stage / "verdicts.txt").write_text("\n".join(lines) + "\n", encoding="utf-8")
        (stage / "verdicts.json").write_bytes(encoded + b"\n")
        if repetitions:
            write_trace(stage / "lasso.json", repetitions[-1].trace)
            write_repetition(repetitions[-1], stage, "lasso")
