"""A class or process runs from a file if that reproduces it, and otherwise as the object itself."""

import ast
import atexit
import importlib
import logging
import runpy
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import ModuleType

import pytest

import consensus_bench as cb
from consensus_bench.api.uncompiled import spec_to_check
from consensus_bench.contract import ConfigError, user_code
from consensus_bench.contract.registry import display_name, find_protocol, protocol_names
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.lab import in_memory, pool
from consensus_bench.lab.patches import patches_of
from consensus_bench.lab.provenance import process_digest, protocol_digest
from consensus_bench.lab.user_processes import process_spec
from consensus_bench.lab.user_protocols import definition_of, spec_of, values_digest
from consensus_bench.protocols.basic_paxos import BasicPaxos
from consensus_bench.protocols.common import batching
from consensus_bench.protocols.raft import Raft
from consensus_bench.simulation.process_loading import find_process

pytestmark = pytest.mark.usefixtures("unedited_checkout")

HELD = """
from consensus_bench.contract import ns
from consensus_bench.protocols.raft import Raft

class Held(Raft):
    __slots__ = ()
    EXTRA = 0

    @classmethod
    def delay(cls):
        return cls.EXTRA + ({})

    def on_request(self, ctx, command):
        ctx.set_timer(("held", command), ns(self.delay()))

    def on_timer(self, ctx, name):
        if name[0] == "held":
            super().on_request(ctx, name[1])
        else:
            super().on_timer(ctx, name)
"""
HELPER = (
    "import time\nSTARTED = time.perf_counter_ns()\nD = 10\ndef get():\n    return D\ndef probe(sim):\n    yield D\n"
)
SHORT = {"sites": ["Virginia", "Ohio", "Oregon"], "client_sites": ["Virginia"], "leader": "Virginia", "clients": 1}
SHORT |= {"duration": 1, "warmup": 0.3, "runs": 2, "jobs": 2}
STRUCT = "import msgspec\nD = 10\nclass S(msgspec.Struct):\n    d: int = D"
DATACLASS = "import dataclasses\n@dataclasses.dataclass\nclass C:\n    d: int = 10\nc = C()"
CACHED = "import functools\nC = [10]\n@functools.cache\ndef f(x):\n    return C[x]\ng = functools.partial(f, 0)"


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    """Runs cells as IPython does, a statement at a time, and returns their variables."""
    main = ModuleType("__main__")
    main.In = []
    monkeypatch.setitem(sys.modules, "__main__", main)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(pool, "_Pool", lambda *_: pytest.fail("a worker was started"))
    Path("own_helper.py").write_text(HELPER)

    def run(*cells):
        for cell in cells:
            main.In.append(cell)
            for statement in ast.parse(cell).body:
                exec(compile(ast.Module([statement], []), "<cell>", "exec"), vars(main))
        return main

    yield run
    for name in ("own_helper", "own_protocol"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize(
    ("before", "delay", "after"),
    [
        ("import math", "math.floor(10.5) if cls else math.ceil(0)", ""),
        ("import logging\nlog = logging.getLogger(__name__)", "log.debug('') or 10", ""),
        ("import enum\nclass E(enum.Enum):\n    A = 10\nALL = {E.A}", "min(ALL).value", ""),
        ("import re, threading\nR = re.compile('a')\nL = threading.Lock()", "R and L and 10", ""),
        ("def f():\n    class Local:\n        d = 10\n    return Local", "f().d", ""),
        ("def f():\n    t = []\n    for i in [10]:\n        t.append(i)\n    return t\nT = f()", "T[0]", ""),
        ("import own_helper", "own_helper.get()", ""),
        ("def f():\n    print('calibrating')\n    return 10\nD = f()", "D", ""),
        ("import sys\ndef f():\n    sys.stderr.write('a')\n    sys.stderr.flush()\n    return 10\nD = f()", "D", ""),
        ("import logging\ndef f():\n    logging.getLogger('a').error('b')\n    return 10\nD = f()", "D", ""),
        ("import sys\nOUT = sys.stderr", "OUT and 10", ""),
        ("", "10", "for name in ['a']:\n    command = name"),
        (STRUCT, "S().d", "msgspec.convert({}, S)"),
        (DATACLASS, "c.d", "repr(c)"),
        (CACHED, "g()", "g()"),
    ],
)
def test_an_unchanged_class_runs_from_its_file(notebook, before, delay, after):
    live = notebook(before, HELD.format(delay), after).Held
    spec = spec_of(live)
    assert spec == spec_of(live) and Path(spec).parent.name == "protocols"
    assert find_protocol(spec) is not live and find_protocol(spec).delay() == 10


@pytest.mark.parametrize(
    ("before", "delay", "after"),
    [
        ("C = {'d': 10}", "C['d']", "C['d'] = 40"),
        ("", "10", "Held.EXTRA = 30"),
        ("", "10", "Held.delay = classmethod(lambda cls: 40)"),
        ("", "10", f"exec({HELD.format('40')!r})"),
        ("D = 10", "D", "for D in [40]:\n    pass"),
        ("", "globals().get('D', 10)", "D = 40"),
        ("import collections\nQ = collections.deque([10])", "Q[0]", "Q[0] = 40"),
        ("import numpy\nA = numpy.full(2, 10)", "A[1]", "A[1] = 40"),
        ("import types\nC = {0: 10}\nP = types.MappingProxyType(C)", "P[0]", "C[0] = 40"),
        ("def f(d=10):\n    return d", "f()", "f.__defaults__ = (40,)"),
        ("def f():\n    return f.d", "f()", "f.d = 40"),
        ("import own_helper", "own_helper.get()", "own_helper.D = 40"),
        ("import own_helper\nget = lambda module: module.D", "get(own_helper)", "own_helper.D = 40"),
        ("C = [10]\nC[0] = 40\n" + STRUCT.replace("D = 10", "D = C[0]"), "S().d", "C[0] = 10"),
        (DATACLASS, "c.d", "c.d = 40"),
        (CACHED, "g()", "C[0] = 40"),
    ],
)
def test_a_changed_class_runs_as_it_is(notebook, before, delay, after):
    spec = spec_of(notebook(before, HELD.format(delay), after).Held)
    assert (find_protocol(spec).delay(), display_name(spec)) == (40, "raft")


def test_a_changed_data_file_does_not_change_the_class(notebook):
    read = "import pathlib\nD = int(pathlib.Path('d').read_text())"
    Path("d").write_text("10")
    live = notebook(read, HELD.format("D")).Held
    assert not in_memory.held_in(spec_of(live))
    Path("d").write_text("40")
    assert find_protocol(spec_of(live)) is live  # a worker would read 40
    exec(read, vars(sys.modules["__main__"]))
    assert find_protocol(spec_of(live)).delay() == 40


def test_a_trial_import_prints_nothing(notebook, capsys):
    helper = "import sys\ndef f():\n    print('out')\n    print('err', file=sys.stderr)\n    return 10\nD = f()"
    protocol_digest(spec_of(notebook(helper, HELD.format("D")).Held))
    print("later")
    assert capsys.readouterr() == ("out\nlater\n", "err\n")


@pytest.mark.parametrize("first", ["", "LOG.handlers.clear()"])
def test_a_trial_import_repeats_no_handler_and_no_exit_function(notebook, monkeypatch, first):
    at_exit = []
    monkeypatch.setattr(atexit, "register", at_exit.append)
    monkeypatch.setattr(logging.getLogger("own"), "handlers", [])
    before = f"""import atexit, logging
atexit.register(print)
LOG = logging.getLogger("own")
{first}
LOG.addHandler(logging.Handler())
LOG.addHandler(logging.Handler())"""
    Path("mine.py").write_text(before + HELD.format(10))
    find_protocol("mine.py:Held")
    assert values_digest("mine.py:Held")
    assert at_exit == [print] and len(logging.getLogger("own").handlers) == 2


def test_the_classes_of_one_file_share_its_trial_imports(notebook):
    before = "with open('imports', 'a') as file:\n    file.write('x')"
    Path("mine.py").write_text(before + HELD.format(10) + "\nclass Other(Held):\n    __slots__ = ()")
    find_protocol("mine.py:Held")
    assert values_digest("mine.py:Held")
    imports = Path("imports").read_text()
    assert values_digest("mine.py:Other") and Path("imports").read_text() == imports


def digest_in_a_new_process(monkeypatch, spec, digest=protocol_digest):
    monkeypatch.setattr(user_code, "_snapshots", {})
    for name in [name for name in sys.modules if name.startswith((user_code.FILE_MODULE, "own_"))]:
        del sys.modules[name]
    return digest(spec)


def lazy(*case):
    return pytest.param(*case, marks=pytest.mark.skipif(sys.version_info < (3, 15), reason="needs lazy imports"))


@pytest.mark.parametrize(
    ("before", "delay"),
    [
        ("D = int(os.environ['D'])", "D"),
        ("C = {'a': [os.environ['D']]}", "[int(C['a'][0]) for _ in 'a'][0]"),
        ("def f(d=os.environ['D']):\n    return d", "f()"),
        ("class C:\n    d = os.environ['D']", "C.d"),
        ("import msgspec\nclass S(msgspec.Struct):\n    d: str = os.environ['D']", "S().d"),
        ("import numpy\nA = numpy.full(2, int(os.environ['D']))", "A[0]"),
        ("f = min if os.environ['D'] == '10' else max", "f(10, 40)"),
        ("import own_settings", "own_settings.D"),
        ("def f():\n    from own_settings import D\n    return D", "f()"),
        ("def f():\n    import own_values\n    return own_values.D", "f()"),
        ("def f():\n    from own_package import values\n    return values.get()", "f()"),
        ("def f():\n    import own_package.values\n    return own_package.values.get()", "f()"),
        ("import importlib", "importlib.import_module('own_values').D"),
        ("def f():\n    import own_broken\nD = os.environ['D']", "D or f()"),
        lazy("lazy from own_settings import D", "D"),
        lazy("lazy import own_settings", "own_settings.D"),
        lazy("lazy import own_settings as settings\nlazy import own_broken", "settings.D or own_broken.D"),
        lazy("__lazy_modules__ = ['own_settings']\nfrom own_settings import D", "D"),
        ("def a():\n    return 10\ndef b():\n    return 40\nf = a if os.environ['D'] == '10' else b", "f()"),
        ("f = {'10': lambda: 10, '40': lambda: 40}[os.environ['D']]", "f()"),
        ("if os.environ['D'] == '10':\n    def f(): return 10\nelse:\n    def f(): return 40", "f()"),
        ("C = {'d': os.environ['D'], 'shard': UNUSED}", "C['d']"),
        ("C = {'d': os.environ['D'], 'shard': UNUSED}", "C.get('d', 5)"),
        ("C = {'a': {'d': os.environ['D'], 'shard': UNUSED}}", "C['a'].get('d')"),
        ("C = {'d': 1, 'dd': os.environ['D']}\nK = 'd'", "C['d' + K]"),
        ("C = {'d': 1, 'dd': os.environ['D']}\nK = 'd'", "C.get('d' + K)"),
        ("import argparse\nA = argparse.Namespace(d=os.environ['D'], shard=UNUSED)", "A.d"),
        ("import collections\nA = collections.namedtuple('A', 'd shard')(os.environ['D'], UNUSED)", "A.d"),
        ("class C:\n    d = os.environ['D']\n    shard = UNUSED", "C.d"),
        ("class C:\n    d = os.environ['D']\n    @classmethod\n    def get(cls): return cls.d", "C.get()"),
        ("class C:\n    d = os.environ['D']\n    e = property(lambda self: self.d)\nc = C()", "c.e"),
        ("import time\nD = os.environ['D'], time.perf_counter_ns()", "D[0]"),
    ],
)
def test_the_key_of_a_class_has_the_values_that_it_uses(notebook, monkeypatch, before, delay):
    Path("own_settings.py").write_text("import os\nD = os.environ['D']\nUNUSED = os.environ['SHARD']")
    Path("own_values.py").write_text("import os\nD = os.environ['D']")
    Path("own_broken.py").write_text("1 / 0")
    Path("own_package").mkdir()
    Path("own_package/__init__.py").write_text("")
    Path("own_package/inner.py").write_text("from own_settings import D")
    Path("own_package/values.py").write_text("def get():\n    from .inner import D\n    return D")
    Path("mine.py").write_text(f"import os\nUNUSED = os.environ['SHARD']\n{before}" + HELD.format(delay))
    digests = []
    for shard, value in enumerate(["10", "40", "10"]):
        monkeypatch.setenv("D", value)
        monkeypatch.setenv("SHARD", str(shard))
        digests.append(digest_in_a_new_process(monkeypatch, "mine.py:Held"))
    assert digests[0] == digests[2] != digests[1]


def test_the_key_of_an_imported_process_has_its_values(notebook, monkeypatch):
    Path("mine.py").write_text("import os\nD = os.environ['D']\ndef probe(sim):\n    yield D")
    digests = []
    for value in ("10", "40", "10"):
        monkeypatch.setenv("D", value)
        digests.append(digest_in_a_new_process(monkeypatch, "mine.py:probe", process_digest))
    assert digests[0] == digests[2] != digests[1]


def test_the_key_of_a_class_does_not_depend_on_its_folder(notebook):
    before = f"{CACHED}\n{DATACLASS}\nimport pathlib\nDATA = pathlib.Path(__file__).with_name('data')"
    for folder in "ab":
        Path(folder).mkdir()
        Path(folder, "mine.py").write_text(before + HELD.format("DATA and c.d + g()"))
    assert protocol_digest("a/mine.py:Held") == protocol_digest("b/mine.py:Held")


def test_a_run_that_changes_a_variable_keeps_its_key(notebook, monkeypatch):
    Path("mine.py").write_text("SEEN = []" + HELD.format("SEEN.append(1) or 10"))
    find_protocol("mine.py:Held").delay()
    assert protocol_digest("mine.py:Held") == digest_in_a_new_process(monkeypatch, "mine.py:Held")


@pytest.mark.interpreted
def test_a_module_that_runs_its_own_class_does_its_work_once(notebook):
    Path("mine.py").write_text(
        "from consensus_bench import explore\n"
        "from consensus_bench.protocols.basic_paxos import BasicPaxos\n"
        "class Own(BasicPaxos):\n"
        "    __slots__ = ()\n"
        "explore(Own, ballots=1, timeouts=0, states=10)\n"
        "with open('finished', 'a') as file: file.write('x')\n"
    )
    runpy.run_path("mine.py")
    assert Path("finished").read_text() == "x"


def output_of(script, *arguments):
    Path("script.py").write_text(script)
    done = subprocess.run([sys.executable, "script.py", *arguments], capture_output=True, text=True)
    assert done.returncode == 0 and "cannot be rebuilt" not in done.stderr, done.stderr
    return done.stdout.split()


@pytest.mark.slow
@pytest.mark.xslow
def test_each_argument_of_a_script_has_its_own_runs(notebook):
    script = f"""import sys\nimport consensus_bench as cb\nD = int(sys.argv[1]){HELD.format("D")}
settings = {SHORT | {"jobs": 1, "runs": 1}}
for result in cb.study({{"size": [16]}}, protocols=[Held], **settings), cb.compare(
    protocols=[Held], no_sweeps=True, out="out", **settings
):
    print(result.scores.execute_mean_ms.item() - D, result.reused)
"""
    outputs = [output_of(script, delay) for delay in ("10", "40", "40")]
    assert [float(ms) for output in outputs for ms in output[::2]] == pytest.approx([13.5] * 6, abs=1)
    assert [output[1::2] for output in outputs] == [["False", "False"], ["False", "False"], ["False", "False"]]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_checkers_process_gets_the_arguments(notebook):
    script = """
import sys
import consensus_bench as cb
from consensus_bench.protocols.basic_paxos import BasicPaxos

OWN_VALUE = "--own-value" in sys.argv

class Variant(BasicPaxos):
    __slots__ = ()

    def _choose_proposal(self):
        return self.client_command if OWN_VALUE else super()._choose_proposal()

cb.IS_COMPILED = True  # so that the checker has its own process on either engine
print(cb.explore(Variant, commands=2, ballots=2).violation.property)
"""
    assert output_of(script, "--own-value") == ["agreement"]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_replicas_of_a_live_run_get_the_arguments(notebook):
    script = f"""import sys\nimport consensus_bench as cb\nD = int(sys.argv[1]){HELD.format("D")}
print(cb.run_live(protocols=[Held], **{SHORT | {"jobs": 1, "runs": 1}}).latencies().latency_ms.min())
"""
    assert float(*output_of(script, "100")) > 100


def study_in_a_new_process(monkeypatch, value, user, **settings):
    """Run a study whose class or process holds a whole dict with ``value``."""
    probe = "\ndef probe(sim):\n    yield sim.env.timeout(10**6 * len(CONFIG))"
    Path("mine.py").write_text(f"import os\nCONFIG = {{'value': os.environ['D']}}{HELD.format('len(CONFIG)')}{probe}")
    monkeypatch.setenv("D", value)
    code = (
        {"protocols": ["mine.py:Held"]} if user == "Held" else {"protocols": ["raft"], "processes": ["mine.py:probe"]}
    )
    settings |= code | SHORT | {"jobs": 1}
    return digest_in_a_new_process(monkeypatch, {"size": [16, 32]}, partial(cb.study, **settings))


def warnings_of(result):
    return read_manifest(result.folder).get("ignored_settings", [])


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("user", "second"), [("Held", "out"), ("Held", "apart"), ("probe", "out")])
def test_shards_with_other_values_merge_with_a_warning(notebook, monkeypatch, user, second):
    study = partial(study_in_a_new_process, monkeypatch, user=user)
    assert not warnings_of(study("1", shard="1/2", out="out"))
    assert len(warnings_of(study("2", shard="2/2", out=second))) == (second == "out")
    if second != "out":
        shutil.copytree(second, "out", dirs_exist_ok=True)

    merged = study("merge", out="out")
    assert merged.reused and len(merged.results.groupby(["size", "seed"])) == 4
    assert [user in warning for warning in warnings_of(merged)] == [True]
    repeated = study("1", out="out")
    assert not repeated.reused and not warnings_of(repeated)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("user", ["Held", "probe"])
def test_a_whole_study_never_gets_the_runs_of_other_values(notebook, monkeypatch, user):
    study = partial(study_in_a_new_process, monkeypatch, user=user)
    first = study("10")
    study("10", out=first.folder, shard="1/2")
    study("10", out=first.folder)
    with pytest.raises(ConfigError, match=f"other values in {user}"):
        study("40", out=first.folder)
    assert study("40").folder != first.folder


def test_a_shard_of_a_class_in_memory_is_refused_before_it_runs(notebook):
    live = notebook(HELD.format(10), "Held.EXTRA = 1").Held
    with pytest.raises(ConfigError, match="shard: Held"):
        cb.study({"size": [16, 32]}, protocols=[live], out="out", shard="1/2", **SHORT)
    assert not Path("out").exists()


def test_classes_of_one_name_stay_apart(notebook):
    older = notebook(HELD.format(10)).Held
    specs = [spec_of(older), spec_of(notebook(HELD.format(40)).Held), spec_of(older)]
    assert [find_protocol(spec).delay() for spec in specs] == [10, 40, 10]


@pytest.mark.parametrize(
    "work",
    [
        "for D in [1]:\n    pass",
        "if True:\n    D = 1\n    upload(D)",
        "D = [cb.compare(runs=n) for n in (1, 2)]",
        "def calibrate():\n    time.sleep(9)\nD = calibrate()",
        "class Lab:\n    def run(self):\n        return cb.study()\nD = Lab().run()",
    ],
)
def test_work_is_never_copied(work):
    assert definition_of("f", [work, "def f():\n    return D"]) == "def f():\n    return D\n"


def test_only_global_names_are_followed():
    used = "import math\n\ndef f(name):\n    return [math.floor(x) for x in name]\n"
    assert definition_of("f", ["import math, os\nname = x = 1", used]) == used


def test_an_imported_class_is_compared_with_its_file(notebook):
    Path("own_protocol.py").write_text("D = 10" + HELD.format("D"))
    module = importlib.import_module("own_protocol")
    assert spec_of(module.Held) == f"{module.__file__}:Held"
    module.D = 40
    assert find_protocol(spec_of(module.Held)).delay() == 40


@pytest.mark.parametrize("name", ["own_settings", "own_package.settings"])
def test_a_module_that_is_imported_again_is_the_one_that_the_class_reads(notebook, name):
    Path("own_package").mkdir()
    Path("own_package/__init__.py").touch()
    Path(name.replace(".", "/") + ".py").write_text("D = 10")
    Path("own_protocol.py").write_text(f"import {name}" + HELD.format(f"{name}.D"))
    module = importlib.import_module("own_protocol")
    assert spec_of(module.Held) == f"{module.__file__}:Held"
    for delay in (40, 70):
        importlib.import_module(name).D = delay
        assert find_protocol(spec_of(module.Held)) is module.Held
        assert module.Held.delay() == delay


def test_a_class_of_a_test_module_may_assert(notebook):
    assert spec_of(Asserting) == f"{__file__}:Asserting"


class Asserting(BasicPaxos):
    __slots__ = ()

    def on_start(self, ctx):
        assert self.me >= 0


@pytest.mark.parametrize("wrap", [lambda process: process, partial])
def test_an_imported_process_is_compared_with_its_file(notebook, wrap):
    module = importlib.import_module("own_helper")
    assert not in_memory.held_in(process_spec(wrap(module.probe)))
    module.D = 40
    assert next(find_process(process_spec(wrap(module.probe)))(None)) == 40


@pytest.mark.slow
@pytest.mark.xslow
def test_a_second_call_simulates_again_and_a_rerun_is_refused(notebook, monkeypatch):
    main = notebook("C = [10]", HELD.format("C[0]"))
    means = []
    for main.C[0], jobs in ((10, 1), (40, 2), (70, 2)):
        result = cb.compare(protocols=[main.Held], no_sweeps=True, out="out", **SHORT | {"jobs": jobs})
        means.append(result.scores.execute_mean_ms["raft"] - main.C[0])
        assert not result.reused
    assert means == pytest.approx([means[0]] * 3, abs=1)

    with pytest.raises(ConfigError, match="Held was not saved"):
        cb.compare("out/scenario.toml")
    monkeypatch.setattr(in_memory, "_objects", {})  # as in another process
    assert len(cb.load("out").summary)
    with pytest.raises(ConfigError, match="Held was not saved"):
        cb.view("out")


@pytest.mark.slow
def test_a_study_simulates_again_but_not_on_a_cluster(notebook):
    main = notebook("C = [10]", HELD.format("C[0]"))
    study = partial(cb.study, protocols=[main.Held], vary={"conflict": [0]}, out="out", **SHORT)
    means = []
    for main.C[0] in (40, 70):
        means.append(study().results.mean_ms.mean())
    assert means[1] - means[0] == pytest.approx(30, abs=1)
    with pytest.raises(ConfigError, match="cluster"):
        study(dask="unused", jobs=None)


@pytest.mark.slow
@pytest.mark.interpreted
def test_random_walks_stay_in_this_process(notebook):
    main = notebook("from consensus_bench.protocols.basic_paxos import BasicPaxos")
    result = cb.explore(type("Mine", (main.BasicPaxos,), {"__slots__": ()}), runs=600, steps=2, jobs=2)
    assert result.violation is None and str(result).startswith("Mine:")


def test_what_needs_another_process_is_refused(notebook, monkeypatch):
    live = notebook(HELD.format(10), "Held.EXTRA = 1").Held
    with pytest.raises(ConfigError, match="live run"):
        cb.run_live(protocols=[live])
    monkeypatch.setattr(cb, "IS_COMPILED", True)
    with pytest.raises(ConfigError, match="CONSENSUS_BENCH_PURE"):
        spec_to_check(live)


def test_patches_are_found_only_in_the_protocols_that_they_affect(monkeypatch):
    assert not any(patches_of(protocol_names()))
    monkeypatch.setattr(Raft, "on_timer", lambda *_: None)
    assert set(patches_of(["mine=raft"])) == {"Raft.on_timer"}
    assert not any(patches_of(["epaxos"]))
    monkeypatch.setattr(batching, "BUSY_STREAK", 9)
    assert set(patches_of(["epaxos"])) == {f"{batching.__name__}.BUSY_STREAK"}


@pytest.mark.slow
@pytest.mark.interpreted
def test_a_patch_needs_one_job_and_its_runs_are_not_reused(notebook, monkeypatch):
    compare = partial(cb.compare, protocols=[Raft], no_sweeps=True, out="out", **SHORT | {"jobs": 1})
    stock = compare().scores.execute_mean_ms["raft"]
    request, timer = Raft.on_request, Raft.on_timer
    monkeypatch.setattr(Raft, "on_request", lambda self, ctx, command: ctx.set_timer(("held", command), 40_000_000))
    monkeypatch.setattr(Raft, "on_timer", lambda *a: request(*a[:2], a[2][1]) if a[2][0] == "held" else timer(*a))
    assert compare().scores.execute_mean_ms["raft"] == pytest.approx(stock + 40, abs=1)
    with pytest.raises(ConfigError, match="was replaced"):
        compare(jobs=2, out="other")
    assert not Path("other").exists()
