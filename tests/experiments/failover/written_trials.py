"""Measures trials that are written down instead of simulated."""

from types import SimpleNamespace

from model_system import ROUND
from msgspec.structs import replace
from operation_tables import MS, every, joined, operations

from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.folder.failover import FAILOVER
from consensus_bench.measure.impact import cost
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Diagnosis, Injected
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault

GIVEN = ROUND | {"duration": 11, "at": 3, "workload": {"rate": 30}}


def site(number, *outages, after_ms=100):
    """Responses come every 100 ms, except during the ``outages``. One that ends at None lasts."""
    resumed = [0, *(end for _, end in outages)]
    parts = [every(100, start, begin) for start, (begin, _) in zip(resumed, outages, strict=False)]
    parts += [operations([begin], [end]) for begin, end in outages]
    table = joined(*parts, every(after_ms, 11_000 if resumed[-1] is None else resumed[-1], 11_000))
    table.site[:] = table.client[:] = number
    return table


def measured(
    *sites,
    fault="crash:leader@3",
    log=((3000, 11_000, "A"),),
    suspicions=(),
    elections=((0, 0),),
    group_elections=(),
    **changes,
):
    """Return a trial and its impact. All times are in ms."""
    [trial] = trials(prepare_failover(GIVEN | {"faults": [fault]} | changes))
    exact = parse_fault(fault)
    trial = replace(trial, settings=replace(trial.settings, faults=(exact,)))
    events = {"suspicions": suspicions, "elections": elections, "group_elections": group_elections}
    world = SimpleNamespace(**{name: [(ms * MS, *rest) for ms, *rest in each] for name, each in events.items()})
    world.settings = trial.settings
    world.fault_log = [
        Injected(start * MS, end * MS, exact.kind, at, TOOK_EFFECT, fault_line(exact)) for start, end, at in log
    ]
    world.diagnosis = Diagnosis("no majority")
    return trial, cost(world, joined(*sites), trial.sites)


def columns(trial, impact, *names):
    """The cells of ``failover.csv`` for the sites A, B, C and all."""
    return [[row[FAILOVER.index(name)] for row in rows_of_trial(trial, impact)] for name in names]
