"""At each value of every setting that can vary, a study shows what its command shows with the same seeds.

The settings come from their declarations. A number, a flag or a choice gets two values by itself, and any other new
setting fails until ``VALUES`` has two for it. ``OTHER_RUNS`` and ``OTHER_REPORTS`` list what differs on purpose.
Between a study's rows, only the varied setting differs, and what ``FOLLOWS`` from it.
"""

import json
import re
from functools import cache
from tempfile import TemporaryDirectory
from typing import Annotated, NamedTuple, get_args, get_origin

import msgspec
import pytest
from msgspec.structs import replace
from pandas import DataFrame

from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.study.parts import parts_of
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.workloads.sources import WORKLOAD_KEYS
from consensus_bench.measure.metrics.histograms import WIDTH
from consensus_bench.report.common.outcomes.checks import general_warnings
from consensus_bench.report.common.setup.cluster_lines import cluster_lines
from consensus_bench.report.memo import remembering
from consensus_bench.report.notes import notes_among
from consensus_bench.scenario.profile_tables import NUMBER_KEYS, resolved
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.workload import Workload

SHARED = {"protocols": ["raft", "epaxos"], "sites": "Virginia,Dublin,Tokyo", "jobs": 1}
SLOW = {"receive_us": 3000, "execute_us": 5000}
BASE = {
    "compare": SHARED | {"runs": 1, "duration": 3, "warmup": 0.5, "clients": 2},
    "failover": SHARED | {"runs": 1, "clients": 1},
    "throughput": SHARED | {"runs": 1, "profile": SLOW},
}
ONLY_THE_COMMAND = {"compare": {"no_sweeps": True}, "throughput": {"load_rates": []}}
READS = {"read_percent": 50}
THREE_KEYS = {"workload": "zipf", "keys_per_command": 3}
GROUPS = {"protocols": ["raft+groups", "epaxos"], "groups": 3}
FOUR = {"sites": "Virginia,Dublin,Tokyo,Oregon", "protocols": ["raft", "multi-paxos"]}
HOT = {"workload": "hotspot"}
NEMESIS = {"nemesis": {"kinds": ["slow-link", "pause"], "gap": "0.5 s"}}

# fmt: off
VALUES = {  # two values, and what the setting needs in order to matter
    "topology": ("aws-2025", "aws-2020"), "sites": ("Virginia,Dublin,Tokyo", "Virginia,Ohio,Oregon,Dublin"),
    "client_sites": ("Virginia=98,Tokyo=2", "Virginia=2,Tokyo=98", {"leader": "Virginia"}),
    "witnesses": ("none", "Oregon", FOUR), "learners": ("none", "Oregon", FOUR),
    "preferred_leaders": ("Virginia", "Tokyo", {"leader": "Virginia"}), "leader": ("best", "none"),
    "workload": ("conflict", "ycsb-b"), "profile": ("m5-large", "zero"), "jitter": ("none", "lognormal:0.3"),
    "duration": (3, 9), "warmup": (0.5, 1), "client_timeout": (10000, 500), "local_rtt": (0.2, 10), "method": (2, 1),
    "zone_rtt": (30, 60, {"sites": "Virginia:3"}), "faults": ("none", "crash:leader@1", {"runs": 2}),
    "nemesis": ("safe", "pause", {"runs": 3}), "state_size": (0, 50_000_000),
    "processes": ("none", "consensus_bench.examples:replication_lag"), "clients": (2, 20), "rate": (0, 60),
    "conflict": (2, 100), "zipf_constant": (0.5, 1.3, {"workload": "zipf"}), "locality": (0, 90, {"workload": "zipf"}),
    "groups": (1, 3, GROUPS), "leaders": ("spread", "one-site", GROUPS), "read_percent": (0, 90, {"runs": 2}),
    "size": (16, 65536), "keys_per_command": (1, 3, {"workload": "zipf"}),
    "workload.keys_per_command": (1, 3, {"conflict": 5}), "written_keys": (1, 3, THREE_KEYS),
    "workload.written_keys": (1, 3, THREE_KEYS), "workload.written_share": (0.5, 1, THREE_KEYS),
    "retries": (0, 3, {"client_timeout": 200}), "backoff": (0, 300, {"client_timeout": 100}),
    "throughput:retries": (0, 3), "throughput:backoff": (0, 300),
    "drop_after": (0, 5000, {"route": "any"}),
    "read_by": ("log", "local", READS), "election_timeout": ("1000,2000", "500,600"), "heartbeat": (100, 30),
    "raft.max_backoff_ms": (0, 10_240),
    "background": ("none", "lossy-link:all,rate=0.05"), "at": (2, 3), "settle": (2, 1), "restart_after": (0.5, 4),
    "reroute": ("Virginia=Dublin", "Virginia=Tokyo"), "slo": ("p50_ms=400", "p50_ms=160"),
    "failover:faults": ("crash-leader", "partition:leader"),
    "throughput:faults": ("none", "slow-cpu:leader@0"),
    "failover:duration": (12, 20), "throughput:profile": None,  # a search at a real profile takes too long
    "workload.preset": ("conflict", "ycsb-a"), "workload.keys": ("conflict", "zipf"), "workload.reads": (0, 0.9),
    "workload.swaps": (0, 0.5), "workload.checker_swaps": (True, False), "workload.hot_keys": (1, 5, HOT),
    "workload.hot_move_every": (1, 2, HOT), "workload.rate": (0, 60), "workload.zipf_constant": (0.5, 1.3),
    "workload.locality": (0, 90), "workload.private_keys": (1, 100),
    "workload.equal_loads": (False, True, {"client_sites": "Virginia=4,Tokyo"}),
    "nemesis.kinds": ("pause", "slow-link"), "nemesis.start": ("1 s", "2 s", NEMESIS),
    "nemesis.stop": ("2 s", "2.5 s", NEMESIS), "nemesis.gap": ("0.5 s", "1 s", {"nemesis": "pause"}),
    "nemesis.duration": ("0.1,0.2", "0.5,1", NEMESIS), "nemesis.swarm": (True, False, NEMESIS),
    "nemesis.stopped_at_most": (1, 2, NEMESIS), "compare:raft.reads": ("log", "local", READS),
    "epaxos.reads": ("log", "quorum", READS), "multi-paxos.phase1_quorum": (2, 3), "multi-paxos.phase2_quorum": (2, 3),
    "raft.first_members": (0, 3), "raft.quorum_timeout_share": (1, 0.5), "profile.bandwidth_mbps": (1000, 1),
    "compare:epaxos.execution_order": ("pairwise", "published"), "compare:epaxos.waits_for": ("conflicts", "rows"),
    "failover:client_sites": ("Virginia", "Dublin,Virginia", {"leader": "Virginia", "runs": 3}),
    "failover:client_timeout": (10000, 500), "failover:read_by": ("log", "local", READS),
    "failover:groups": (1, 3, GROUPS), "failover:route": ("nearest", "leader"), "throughput:size": (16, 65536),
    "epaxos.toq": (False, True, {"options": {"epaxos": {"rules": "sosp13"}}}),
    "compare:raft.respond_on_quorum": (True, False, {"faults": "slow-fsync:leader@0", "protocols": ["raft"]}),
    "compare:fault.delay_ms": (0, 40, {"faults": "slow-link:leader@0"}),
}
# fmt: on
OF_TRACES = ("_column", "_unit", "_map", "time_", "max_", "key_pattern", "key_list", "row_filter", "delimiter")
ON_PURPOSE = "all combinations get the same {}".format
OTHER_RUNS = dict.fromkeys(["compare:read_by", "compare:raft.reads"], ON_PURPOSE("think time"))
OTHER_RUNS |= dict.fromkeys(["failover:leader", "failover:warmup", "failover:background"], ON_PURPOSE("fault time"))
OTHER_REPORTS = OTHER_RUNS | {"failover:groups": ON_PURPOSE("measure")}

WITH_FAULTS = {"client_timeout": 3000}
HELD = {  # what the command must be given, because a study holds it equal
    "witnesses": {"client_sites": FOUR["sites"]},
    "compare:groups": {"private_keys": 4096},
    "failover:groups": {"private_keys": 4096},
    "compare:faults": WITH_FAULTS,
    "compare:processes": WITH_FAULTS,
    "compare:fault.delay_ms": WITH_FAULTS,
    "throughput:faults": WITH_FAULTS,
}
LENGTHS = {"duration", "warmup", "least_samples"}
"""Without faults, these only decide how many samples a row has. A trial also ends by itself."""
FOLLOWS = {
    "sites": {"client_sites"},  # neither cluster has all the users of the other
    "workload": {"workload", "state_size"},  # its records are the state
    "workload.preset": {"workload", "state_size"},
    "read_percent": {"reads"},
    "fault.delay_ms": {"faults"},
    "failover:restart_after": {"faults"},
}


def two_values(field):
    """Return the default and another value, if the type says what that can be."""
    kind = get_args(field.type)[0] if get_origin(field.type) is Annotated else field.type
    if choices := [each for each in get_args(kind) if isinstance(each, str) and each != field.default]:
        return field.default, choices[0]
    if isinstance(field.default, bool):
        return field.default, not field.default
    return (field.default, 2 * field.default or 2) if isinstance(field.default, int | float) else ()


def cases():
    """Yield each kind of study, setting and entry like those of ``VALUES``."""
    found = {(kind, s.name): two_values(s) for kind in BASE for s in SETTINGS[kind].offered() if not s.fixed}
    workload = {each.name: two_values(each) for each in msgspec.structs.fields(Workload)}
    names = {f"workload.{key}": workload.get(key, ()) for key in WORKLOAD_KEYS if not any(map(key.count, OF_TRACES))}
    names |= {f"profile.{key}": (1, 5) for key in NUMBER_KEYS}
    names |= dict.fromkeys(["fault.delay_ms", *(f"nemesis.{key}" for key in Nemesis.__struct_fields__)], ())
    seen = {*SETTINGS["compare"].declared(), "replica_timeouts_ms"}
    for protocol in ("raft", "epaxos", "multi-paxos"):
        for each in msgspec.structs.fields(find_protocol(protocol).options_type):
            if each.name not in seen and not each.name.startswith("unsafe"):
                names[f"{protocol}.{each.name}"] = two_values(each)
            seen.add(each.name)
    for (kind, name), derived in (found | {("compare", name): each for name, each in names.items()}).items():
        if (entry := VALUES.get(f"{kind}:{name}", VALUES.get(name, derived))) is not None:
            yield kind, name, entry


class Shown(NamedTuple):
    scores: DataFrame
    winners: list[dict]
    notes: list[str]
    estimates: DataFrame
    manifests: list[Manifest]
    undecided: int


@cache
def shown(kind, settings):
    with TemporaryDirectory() as out:
        return read(run_experiment(kind, None, json.loads(settings) | {"out": out}, lambda *_: None).run)


@remembering()
def read(run):
    manifests = [*run.manifests.values()] if run.recorded.kind == "study" else [run.recorded]
    return Shown(run.scores, run.winners, run.notes, run.estimates, manifests, len(run.recorded.undecided))


def flag(kind, name, value, given):
    """Return ``given`` with the value of a setting, as the user of the command types it."""
    if name == "fault.delay_ms":
        return given | {"faults": f"{given['faults']},delay={value}ms" if value else []}
    if not (setting := SETTINGS[kind].setting(name)):
        given = {key: given[key] for key in given if name != f"workload.{key}"}
        return given | {"set": [f"{name}={str(value).lower()}"]}
    return given | {name: [] if setting.repeated and value == "none" else value}


def settings_of(kind, name, entry):
    """Return the settings of the study, and those of the command without the varied one and at each of its values."""
    given = BASE[kind] | (entry[2] if entry[2:] else {})
    if name.startswith("multi-paxos."):
        given["protocols"] = ["multi-paxos", "epaxos"]
    own = given | ONLY_THE_COMMAND.get(kind, {}) | HELD.get(f"{kind}:{name}", HELD.get(name, {}))
    return given | {"kind": kind, "vary": {name: entry[:2]}}, own, [flag(kind, name, each, own) for each in entry[:2]]


def planned(kind, given):
    """Return the command's runs, by the keys that they would have in a study."""
    scenario = read_scenario(None).settings(SETTINGS[kind], given)
    return {each.key for each in parts_of(prepare(scenario))}


def other_runs(kind, name, entry):
    """Return the values at which the study plans other runs than the command."""
    study, _, commands = settings_of(kind, name, entry)
    options = read_scenario(None).settings(StudyOptions, study)
    points = prepare_study(options.data).points
    return [point[name] for (point, keys), own in zip(points, commands, strict=True) if {*keys} != planned(kind, own)]


def experiments(kind, name, entry):
    """Return what the study shows, and what the command shows at each value. Most first values share one command."""
    study, usual, (first, second) = settings_of(kind, name, entry)
    first = usual if planned(kind, usual) == planned(kind, first) else first
    return shown("study", json.dumps(study)), [shown(kind, json.dumps(each)) for each in (first, second)]


def tolerance(name, seeds, usual):
    """A percentile of several seeds comes from histograms."""
    return WIDTH if seeds > 1 and re.search(r"p\d+_ms", name) else usual


def assert_same_scores(cell, command, seeds):
    ours, theirs = (each.reset_index().set_index("protocol") for each in (cell, command.scores))
    shared = ours.select_dtypes(float).columns.intersection(theirs.columns)
    for key, expected in theirs[shared].stack().dropna().items():
        assert ours.at[key] == pytest.approx(expected, rel=tolerance(key[1], seeds, 1e-4), abs=1e-5), key


def assert_same_estimates(rows, command, seeds):
    """Whatever both have in ``results.csv`` is the same, also at single sites."""
    shared = rows.merge(command.estimates, on=["condition", "protocol", "site", "measure"])
    assert len(shared) >= rows["protocol"].nunique()
    for row in shared.itertuples():
        assert row.value_x == pytest.approx(row.value_y, rel=tolerance(row.measure, seeds, 1e-3), abs=1e-5), row


def assert_same_notes(study, number, command):
    [manifest] = command.manifests
    assert cluster_lines(study.manifests[number]) == cluster_lines(manifest)
    waits = [note for note in command.notes if "Clients of the faulty replica" in note]
    for note in (*notes_among(cluster_lines(manifest)), *general_warnings(manifest), *waits):
        assert any(each.endswith(note) for each in study.notes), note


def parameters(left_out, is_wanted=lambda _kind, _name: True, fast=()):
    for kind, name, entry in cases():
        label = f"{kind}:{name}"
        if is_wanted(kind, name) and label not in left_out:
            yield pytest.param(kind, name, entry, id=label, marks=() if label in fast else pytest.mark.slow)


def concerns_the_report(kind, name):
    """Select each command's own settings, and any other that is marked with its command in ``VALUES``."""
    is_own = SETTINGS[kind].setting(name) and (kind == "compare" or not SETTINGS["compare"].setting(name))
    return is_own or f"{kind}:{name}" in VALUES


def test_every_setting_has_two_values():
    assert [name for _, name, entry in cases() if not entry] == [], "add them to VALUES"


@pytest.mark.parametrize(("kind", "name", "entry"), [*parameters(OTHER_RUNS, fast=["compare:client_sites"])])
def test_a_study_plans_the_runs_of_its_command(kind, name, entry):
    assert other_runs(kind, name, entry) == []


def as_numbers(values):
    return {
        key: {name: float("inf") if each == "unbounded" else each for name, each in own.items()}
        for key, own in values.items()
    }


def flat(table, prefix=""):
    for key, value in table.items():
        yield from flat(value, f"{prefix}{key}.") if isinstance(value, dict) else [(prefix + key, repr(value))]


@pytest.mark.parametrize(("kind", "name", "entry"), [*parameters((), fast=["compare:size"])])
def test_rows_differ_only_in_what_varies(kind, name, entry):
    """Each default is left open: as an open and a closed loop, and with a fault if the kind has none of its own."""
    given, _, _ = settings_of(kind, name, entry)
    given = {key: value for key, value in given.items() if key not in ("clients", "duration", "warmup")}
    setting = SETTINGS[kind].setting(name)
    own = (setting.into or setting.key if setting else name).rpartition(".")[2]
    follows = FOLLOWS.get(f"{kind}:{name}", FOLLOWS.get(name, set()))
    variants = {"compare": [{}, {"clients": 2}, {"faults": "pause:leader@1"}], "failover": [{}, {"clients": 2}]}

    for variant in variants.get(kind, [{}]):
        study = prepare_study(read_scenario(None).settings(StudyOptions, variant | given).data)
        first, second = (study.runs[keys[0]].scenario for _, keys in study.points)
        allowed = {own, *follows}
        if kind == "failover":
            allowed |= {"at", "settle", *LENGTHS}
            first, second = (replace(each, faults=[replace(f, at="") for f in each.faults]) for each in (first, second))
        elif not (first.is_disturbed or second.is_disturbed):
            allowed |= LENGTHS
        if first.workload.rate or kind == "throughput":
            allowed |= {"private_keys", "think_ms"}  # an open loop rotates its keys anyway, and does not wait
        one, other = ({*flat(each.identity() | {"profile": resolved(each.profile)})} for each in (first, second))
        differing = {key for key, _ in one ^ other} - {"profile.name", "profile.source"}
        assert {key for key in differing if allowed.isdisjoint(key.split("."))} == set(), variant


@pytest.mark.xslow
@pytest.mark.parametrize(("kind", "name", "entry"), [*parameters(OTHER_REPORTS, concerns_the_report)])
def test_a_study_shows_what_its_command_shows(kind, name, entry):
    study, commands = experiments(kind, name, entry)
    cells = [rows for _, rows in study.scores.groupby(level=0, sort=False)]
    estimates = [rows for _, rows in study.estimates.groupby(study.estimates.columns[0], sort=False)]
    assert study.undecided == sum(command.undecided for command in commands)

    for number, command in enumerate(commands):
        ours, theirs = study.winners[number], command.winners[0]
        for key in ("kind", "winners", "caveats"):
            assert ours[key] == theirs[key], key
        assert_same_notes(study, number, command)

        seeds = len(command.manifests[0].seeds)
        assert_same_scores(cells[number], command, seeds)
        assert_same_estimates(estimates[number], command, seeds)
        rel = WIDTH if seeds > 1 and kind == "compare" else 1e-3
        expected = {key: pytest.approx(each, rel=rel) for key, each in as_numbers(theirs["values"]).items()}
        assert as_numbers(ours["values"]) == expected
