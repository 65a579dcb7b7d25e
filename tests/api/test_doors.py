"""The same question plans the same runs through every way in: flags, keywords, files and objects.

Each command is stopped before its first run. Every declared setting is a question of its own; one whose sample value
cannot be derived fails until it has a row in ``SAMPLES``. A difference needs a reason in ``DELIBERATE``.
"""

import shlex
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from unittest.mock import patch

import msgspec
import pytest

import consensus_bench
from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.cli import group
from consensus_bench.experiments.comparison import run as comparison
from consensus_bench.experiments.failover import run as failover
from consensus_bench.experiments.study import run as study
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.throughput import run as throughput
from consensus_bench.files.toml import to_toml
from consensus_bench.inputs.notices import kept_warnings
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.fields import as_text
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import saved_text
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from consensus_bench.simulation.profiles import find_profile

ALL = ("compare", "failover", "throughput")
ZONES = {"sites": ["Virginia:3"]}
REGIONS = {"sites": ["Virginia", "Oregon", "Dublin"]}
READS = {**ZONES, "read_percent": 90}
GROUPS = {**REGIONS, "protocols": ["raft+groups"]}
LIMIT = {"limits": ["downtime_ms=3000"]}

QUESTIONS = {  # the commands, the settings of an earlier run, and those that the question adds to them
    "saturating clients": (ALL, ZONES, {"size": "64KB"}),
    "no first leader": (ALL, REGIONS, {"leader": "none"}),
    "lasting fault": (("compare", "failover"), REGIONS, {"faults": ["crash:follower@6"]}),
    "best reads": (ALL, READS, {"read_by": "best"}),
    "local reads": (ALL, READS, {"read_by": "local"}),
    "no more local reads": (("compare",), {**READS, "read_by": "local"}, {"read_by": "log"}),
    "no more groups": (("compare",), GROUPS, {"protocols": ["raft"]}),
    "timeouts": (ALL, REGIONS, {"election_timeout": [3000, 6000], "heartbeat": 300}),
    "timeouts without sweeps": (("compare", "throughput"), {**REGIONS, "no_sweeps": True}, {"heartbeat": 50}),
    "lengths": (ALL, REGIONS, {"duration": 9, "warmup": 2}),
    "low rate": (("compare", "failover"), REGIONS, {"rate": 5}),
    "limit": (("failover",), REGIONS, LIMIT),
    "after a limit": (("failover",), REGIONS | LIMIT, {"size": 64}),
    "after no precision": (("failover",), {**REGIONS, "precision": 0}, {"size": 64}),
    "after no early end": (("failover",), {**REGIONS, "settle": 0}, {"size": 64}),
    "after a seed": (("failover",), {**REGIONS, "seed": 7}, {"size": 64}),
    "preset": (ALL, ZONES, {"protocols": ["raft-etcd"]}),
}
RAFT = {**REGIONS, "protocols": ["raft"]}
SAMPLES = {  # by a setting's name: its value, and the settings that it needs
    "name": ("other", {}),
    "topology": ("aws-2020", {}),
    "sites": (["Paris:3"], {}),
    "client_sites": (["Dublin=2", "Oregon"], {}),
    "witnesses": (["Dublin"], {}),
    "learners": (["Tokyo"], {"sites": ["Virginia", "Oregon", "Dublin", "Tokyo"]}),
    "preferred_leaders": (["Oregon"], {}),
    "leader": ("Oregon", {}),
    "protocols": (["multi-paxos"], {}),
    "workload": ("ycsb-a", {}),
    "profile": ("t2-small", {}),
    "jitter": ("none", {}),
    "runs": (5, {}),
    "seed": (7, {}),
    "method": (2, {}),
    "load_rates": ([100, 200], {}),
    "conflict_levels": ([0, 50], {}),
    "faults": (["slow-cpu:leader@0"], {}),
    "nemesis": ("safe", {}),
    "processes": ([f"{__file__}:idle"], {}),
    "background": (["slow-cpu:leader"], {}),
    "restart_after": (2, {}),
    "reroute": (["Dublin=Oregon"], {}),
    "slo": (["p99_ms=300"], {}),
    "rate": (300, {}),
    "zipf_constant": (0.5, {"workload": "ycsb-a"}),
    "keys_per_command": (3, {"workload": "zipf"}),
    "written_keys": (1, {"workload": "zipf", "keys_per_command": 3}),
    "locality": (80, {**GROUPS, "leaders": "home", "locality": 50}),
    "groups": (3, GROUPS),
    "leaders": ("one-site", GROUPS),
    "read_percent": (50, {}),
    "size": ("1KB", {}),
    "state_size": ("2GB", {}),
    "set": (["raft.batch_size=8", "profile.receive_us=4"], {}),
    "election_timeout": ([500, 1000], {}),
    "heartbeat": (50, {}),
    "most_runs": (12, {}),
    "retries": (2, {}),
    "backoff": (50, {}),
    "drop_after": (900, {"route": "any"}),
    "saturated_presets": (["raft-etcd"], {"protocols": ["raft-etcd"]}),
    "least_samples": (20, {"client_sites": ["Virginia=10000", "Dublin"]}),
}
DELIBERATE = {  # by way in and command: the settings that may differ, and why
    ("study cell", "compare"): ({"most_seeds"}, "all rows of a study have the same seeds"),
    ("study cell", "failover"): ({"seeds", "precision"}, "all rows of a study have the same trials"),
    ("object", "compare"): (
        {"duration", "warmup", "conflict_duration", "workload.think_ms", "most_seeds"},
        "an object states its lengths and its seeds"),
    ("object", "failover"): (
        {"duration", "warmup", "at", "settle", "faults", "seeds", "precision", "client_timeout_ms", "workload.clients"},
        "a Scenario is a comparison, whose lengths, seeds and timeouts failover takes"),
    ("object", "throughput"): ({"seeds", "workload.think_ms"}, "a Scenario is a comparison, which has three seeds"),
}  # fmt: skip
SWEEPS = {"load_rates", "conflict_levels", "conflict_duration"}


def idle(world):
    yield world.env.timeout(1)


class Planned(BaseException):
    """Ends a command at its first run."""


def flags(settings):
    words = []
    for name, value in settings.items():
        setting = StudyOptions.setting(name)
        if value is True:
            words.append(setting.flag)
        else:
            words += [
                word for each in (value if setting.repeated else [value]) for word in (setting.flag, as_text(each))
            ]
    return words


def planned(call):
    """Return the resolved scenario that ``call`` is about to run."""
    found = []

    def stop(scenario):
        found.append(scenario)
        raise Planned

    def first_cell(grid, *_):
        stop(next(iter(grid.runs.values())).scenario)

    with ExitStack() as stack, suppress(Planned):
        for module in (comparison, failover, throughput):
            stack.enter_context(
                patch.object(module, "run_scenario", lambda _experiment, setup, *_: stop(setup.scenario))
            )
        stack.enter_context(patch.object(study, "run_study", first_cell))
        call()
    return found[0]


def typed(*words):
    return planned(partial(group.main, [*map(str, words)], standalone_mode=False))


def runs_of(scenario):
    """Everything that decides the runs and their ranking, as a flat table."""
    data = scenario.identity() | {"name": None, "kind": scenario.command}
    data |= {f"workload.{key}": value for key, value in data.pop("workload").items()}
    data["profile"] = msgspec.structs.replace(find_profile(scenario.profile), name="")
    return data


class Question:
    def __init__(self, command, earlier, added, folder):
        self.command, self.earlier, self.added = command, earlier, added
        self.settings = earlier | added
        self.by_flags = typed(command, *flags(self.settings))
        self._paths = (folder / f"{number}.toml" for number in count())

    def write(self, text):
        path = next(self._paths)
        path.write_text(text)
        return path

    def file(self, **more):
        return self.write(to_toml(more | self.settings))

    def saved(self, scenario):
        return self.write(saved_text(scenario))

    def call(self, *arguments, **keywords):
        return planned(partial(getattr(consensus_bench, self.command), *arguments, **keywords))

    def differences(self, way):
        """Return the values that differ from those of the flags without a reason."""
        found = runs_of(WAYS_IN[way](self))
        expected = runs_of(self.by_flags)
        excused = DELIBERATE.get((way, self.command), (set(), ""))[0] | (SWEEPS if way == "study cell" else set())
        keys = (expected.keys() | found.keys()) - excused
        return {(way, key): (expected.get(key), found.get(key)) for key in keys if expected.get(key) != found.get(key)}


WAYS_IN = {
    "keywords": lambda q: q.call(**q.settings),
    "file": lambda q: typed(q.command, q.file(version=SCENARIO_VERSION)),
    "saved scenario": lambda q: typed("run", q.saved(q.by_flags)),
    "earlier run and flags": lambda q: typed(q.command, q.saved(typed(q.command, *flags(q.earlier))), *flags(q.added)),
    "recorded command": lambda q: typed(*shlex.split(command_line(q.by_flags, q.command, type(q.by_flags)()))[1:]),
    "file in Python": lambda q: q.call(q.file()),
    "run FILE": lambda q: typed("run", q.file(**{} if q.command == "compare" else {"kind": q.command})),
    "object": lambda q: q.call(Scenario(), **q.settings),
    "study cell": lambda q: typed("study", "--kind", q.command, "--vary", "conflict=2", *flags(q.settings)),
}


def assert_same_runs(question, ways):
    assert {key: values for way in ways for key, values in question.differences(way).items()} == {}


@pytest.mark.parametrize(
    ("name", "command", "way"),
    [
        ("saturating clients", "compare", "object"),
        ("timeouts without sweeps", "compare", "file"),
        ("lengths", "throughput", "file"),
        ("limit", "failover", "earlier run and flags"),
        ("no more local reads", "compare", "earlier run and flags"),
    ],
)
def test_a_way_in_plans_the_runs_of_the_flags(name, command, way, tmp_path):
    assert_same_runs(Question(command, *QUESTIONS[name][1:], tmp_path), [way])


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("name", "command"), [(name, each) for name, row in QUESTIONS.items() for each in row[0]])
def test_every_way_in_plans_the_runs_of_the_flags(name, command, tmp_path):
    assert_same_runs(Question(command, *QUESTIONS[name][1:], tmp_path), WAYS_IN)


def sample(setting, command):
    """Return a value other than the default, and the settings that it needs."""
    if (setting.name, command) == ("faults", "failover"):  # its fault begins after the warm-up
        return ["pause:leader"], {}
    if setting.name in SAMPLES:
        return SAMPLES[setting.name]
    if setting.choices:
        return setting.choices[-1], {}
    return (True if setting.type is bool else setting.default + 1), {}


DECLARED = [
    pytest.param(command, each, id=f"{command}-{each.name}")
    for command in ALL
    for each in SETTINGS[command].offered()
    if each.affects_results and each.has_flag and not (each.key == "table" or each.into.startswith("table."))
]
"""The format of a latency table needs a file, and has its own tests."""


def test_every_setting_has_a_sample():
    for command, setting in (each.values for each in DECLARED):
        assert sample(setting, command)[0] != setting.default


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("command", "setting"), DECLARED)
def test_each_setting_means_the_same_in_a_file_and_after_a_saved_run(command, setting, tmp_path):
    value, needed = sample(setting, command)
    assert_same_runs(Question(command, RAFT | needed, {setting.name: value}, tmp_path), [*WAYS_IN][:5])


def source(folder, **settings):
    (folder / "file.toml").write_text(to_toml({"version": SCENARIO_VERSION, **REGIONS, **settings}))
    return read_scenario(folder / "file.toml")


@pytest.mark.parametrize(
    ("command", "settings", "lost"),
    [
        ("throughput", {"faults": ["slow-cpu:leader@0"], "no_sweeps": True}, []),
        ("throughput", {"faults": ["slow-cpu:leader@0", "crash:leader@9"]}, ["faults"]),
        ("throughput", {"duration": 60, "rate": 50, "nemesis": {"swarm": False}}, ["nemesis", "rate"]),
        ("throughput", {"warmup": 2}, ["warmup"]),
        ("throughput", {"sweep_runs": 1, "sweep_warmup": 1, "rate": 50}, ["rate"]),
        ("failover", {"no_sweeps": True, "faults": ["slow-cpu:leader@0"], "heartbeat": 50}, []),
        ("failover", {"load_rates": [100], "duration": 3}, ["duration", "load_rates"]),
        ("elections", {"no_sweeps": True, "heartbeat": 50, "protocols": ["raft"], "version": 9}, []),
        ("elections", {"no_sweeps": True, "runs": 5, "limits": ["p99_ms=5"]}, ["limits", "seeds"]),
    ],
)
def test_a_command_names_what_it_drops_from_a_handwritten_comparison(command, settings, lost, tmp_path):
    with kept_warnings() as warnings:
        source(tmp_path, **settings).settings(SETTINGS[command], {})
    assert sorted(text.split()[-1] for text in warnings) == lost


def test_a_shorter_duration_by_flag_drops_a_files_warmup_that_no_longer_fits(tmp_path):
    with kept_warnings() as warnings:
        found = source(tmp_path, duration=30, warmup=5).settings(SETTINGS["throughput"], {"duration": 3})
    assert (found.duration, found.warmup, len(warnings)) == (3, 0.5, 1)


@pytest.mark.parametrize(
    ("settings", "kind"),
    [
        ({"election_timeout": [500, 1000]}, "compare"),
        ({"heartbeat": 50, "faults": ["crash:leader@5"]}, "compare"),
        ({"heartbeat": 50, "faults": ["crash:leader"]}, "failover"),
        ({"heartbeat": 50, "at": 3}, "failover"),
    ],
)
def test_only_what_a_comparison_refuses_makes_a_file_a_failover(settings, kind, tmp_path):
    assert source(tmp_path, **settings).kind == kind


@pytest.mark.parametrize(("given", "is_default"), [({}, True), ({"clients": 10}, False)])
def test_a_loaded_run_remembers_who_chose_its_load(given, is_default, tmp_path):
    question = Question("compare", ZONES, {"size": "64KB", **given}, tmp_path)
    assert question.call(question.saved(question.by_flags)).has_default_load == is_default


def study_of(file, settings):
    options = read_scenario(file).settings(StudyOptions, settings)
    return prepare_study(options.data, limits=options.limits, resolved=options.resolved)


@pytest.mark.parametrize(
    ("earlier", "added"),
    [
        ({**READS, "read_by": "local"}, {"read_by": "log"}),
        (READS, {"limits": ["write_p999_ms=9"]}),
        ({**REGIONS, "kind": "failover"}, {"duration": 20}),
    ],
)
def test_a_saved_study_with_a_setting_plans_the_runs_of_the_keywords(earlier, added, tmp_path):
    earlier = {"vary": {"conflict": [2]}, "protocols": ["raft"], "runs": 2, "name": "study", **earlier}
    first = study_of(None, earlier)
    (tmp_path / "saved.toml").write_text(first.saved_text())

    direct = study_of(None, earlier | added)
    assert direct.runs.keys() != first.runs.keys()
    assert study_of(tmp_path / "saved.toml", added).runs.keys() == direct.runs.keys()


@pytest.mark.parametrize(("limit", "seconds"), [("mean_ms=900", 3), ("p999_ms=900", 1 + 113)])
@pytest.mark.parametrize("design", [{}, {"vary": {"conflict": [2]}}])
def test_a_limit_changes_a_saved_scenario_only_if_it_needs_more_samples(design, limit, seconds):
    """The saved run chose 3 s. At 10 ops/s per site, a p99.9 needs 113 s."""
    given = {**REGIONS, "protocols": ["raft"], "seeds": [1], "workload": {"rate": 30}, **design}
    saved = Source(given, resolved=given | {"duration": 3}, is_saved=True)
    if design:
        [run] = study_of(saved, {"limits": [limit]}).runs.values()
        assert run.scenario.duration == seconds
    else:
        assert saved.setup(Scenario, {"limits": [limit]}).scenario.duration == seconds


@pytest.mark.slow
@pytest.mark.parametrize("design", [{}, {"vary": {"conflict": [2]}}])
def test_a_run_that_a_limit_lengthens_says_so(design, tmp_path, capsys):
    def notes(scenario, name, **settings):
        run_experiment(None, scenario, {"out": tmp_path / name, "jobs": 1, **settings})
        return [line for line in capsys.readouterr().err.splitlines() if "duration" in line]

    light = {**REGIONS, "client_sites": ["Dublin"], "protocols": ["raft"], "runs": 1, "rate": 20, "no_sweeps": True}
    light |= design
    saved = tmp_path / "first" / "scenario.toml"
    assert not notes(None, "first", **light)
    assert not notes(saved, "mean", limits=["mean_ms=900"])
    assert len(notes(saved, "tail", limits=["p999_ms=900"])) == 1
