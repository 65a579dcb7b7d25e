"""Results always belong to the current source of a user's protocol and of the modules that it imports."""

import importlib
import json
import os
import py_compile
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from small import SITES
from text_checks import in_order, mentions

from consensus_bench import compare
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, named_in, user_snapshots
from consensus_bench.contract.user_code import pinned
from consensus_bench.experiments.study.run import run_study
from consensus_bench.experiments.study.spec import Study, prepare_study
from consensus_bench.lab import cluster as cluster_module
from consensus_bench.lab import provenance
from consensus_bench.lab.cluster import Cluster, ClusterFailed
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.lab.provenance import sources_hash, versions

pytestmark = pytest.mark.usefixtures("unedited_checkout")

SPEC = "mine.py:Mine"
DATA: dict[str, Any] = {"sites": SITES, "protocols": [SPEC], "seeds": 2, "duration": 0.6, "warmup": 0.1}
PROTOCOL = """
from consensus_bench.protocols.raft import Raft
{top}

class Mine(Raft):
    __slots__ = ()
    name = "mine"

    @staticmethod
    def broken():
        {inner}
        return BROKEN

    def on_request(self, ctx, command):
        assert not self.broken()
        super().on_request(ctx, command)
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    write("knob.py", "BROKEN = 0")
    write("knob_user.py", "from knob import BROKEN")
    write("mine.py", PROTOCOL.format(top="from knob_user import BROKEN", inner=""))
    yield
    for path in tmp_path.rglob("*.py"):
        path.unlink()
    for name in [name for name in sys.modules if name.startswith(("knob", "mine"))]:
        del sys.modules[name]


def write(name: str, text: str) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def edit(name: str = "knob.py") -> None:
    """Set ``BROKEN = 1`` but keep the file's size and modification time, so that Python would use stale bytecode."""
    py_compile.compile(name)
    before = Path(name).stat()
    write(name, Path(name).read_text().replace("BROKEN = 0", "BROKEN = 1"))
    os.utime(name, ns=(before.st_atime_ns, before.st_mtime_ns))


def study(**changes: Any) -> Study:
    return prepare_study({**DATA, "vary": {"clients": [1]}, **changes})


@pytest.mark.parametrize("spec", [SPEC, "mine:Mine"])
@pytest.mark.parametrize(
    ("top", "inner", "edited"),
    [
        ("BROKEN = 0", "", "mine.py"),
        ("from knob_user import BROKEN", "", "knob.py"),
        ("", "from knob import BROKEN", "knob.py"),
        ("from knobs import BROKEN", "", "knobs/value.py"),
        ("from knob_space.deep import value; BROKEN = value.BROKEN", "", "knob_space/deep/value.py"),
        ("import sys, os; sys.path.append(os.path.abspath('lib')); from knob_lib import BROKEN", "", "lib/knob_lib.py"),
        ("k = __import__('kn' + 'ob'); BROKEN = k.BROKEN", "", "knob.py"),
    ],
)
def test_an_edit_changes_the_code_and_its_hash(spec: str, top: str, inner: str, edited: str) -> None:
    write(edited, "BROKEN = 0")
    write("knobs/__init__.py", "from .value import BROKEN")
    write("mine.py", PROTOCOL.format(top=top, inner=inner))
    first, before = find_protocol(spec), sources_hash([spec])
    assert first.broken() == 0
    assert find_protocol(spec) is first
    edit(edited)
    assert sources_hash([spec]) != before
    with pinned(user_snapshots([spec])):
        assert find_protocol(spec).broken() == 1


def test_a_module_that_was_imported_and_edited_before_the_first_run() -> None:
    importlib.import_module("knob_user")
    edit()
    assert find_protocol(SPEC).broken() == 1


def test_a_finished_study_is_refused_after_an_edit() -> None:
    assert run_study(study(), "out", 1).ok
    write("unrelated.py", "")
    assert run_study(study(), "out", 1).runs == 2
    edit()
    with pytest.raises(ConfigError, match=in_order("'out'", "2 runs", "code")):
        run_study(study(), "out", 1)


@pytest.mark.slow
def test_an_interrupted_comparison_starts_over_after_an_edit() -> None:
    def stop(finished: int, _planned: int, _share: float) -> None:
        if finished:
            raise KeyboardInterrupt

    settings = {**DATA, "no_sweeps": True, "jobs": 1, "out": "out"}
    with pytest.raises(Interrupted):
        compare(progress=stop, **settings)
    edit()
    assert [each.seed for each in compare(**settings).violations] == [1, 2]


@pytest.mark.xslow
@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_an_edit_does_not_reach_a_running_study(jobs: int) -> None:
    assert run_study(study(), "out", jobs, progress=lambda *_: edit()).ok
    assert not run_study(study(), "next", 1).ok


def test_an_edit_of_the_package_asks_for_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    sources_hash(["raft"])
    monkeypatch.setattr(provenance, "_package_on_disk", lambda: "edited")
    with pytest.raises(ConfigError, match="restart Python"):
        sources_hash(["raft"])


@pytest.mark.parametrize("target", ["knob.py", "knob"])
def test_a_notice_precedes_the_import(target: str, capsys: pytest.CaptureFixture[str]) -> None:
    write("knob.py", "import sys; print('ran', file=sys.stderr); from consensus_bench.protocols.raft import Raft")
    named_in(Path("shared.toml"), [f"label={target}:Raft", "raft", 5])
    for spec in ("raft", f"{target}:Raft", f"{target}:Raft"):
        find_protocol(spec)
    notice, *rest = capsys.readouterr().err.splitlines()
    assert mentions(notice, "note:", target, "shared.toml") and rest == ["ran"]


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("at_client", "warnings"), [("10", 0), ("40", 1)])
def test_a_dask_worker_with_other_values_causes_a_warning(monkeypatch, at_client, warnings) -> None:
    distributed = pytest.importorskip("distributed")
    write("mine.py", PROTOCOL.format(top="import os; D = int(os.environ['D'])", inner="BROKEN = D < 0"))
    monkeypatch.setenv("D", "10")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None, host="127.0.0.1") as local:
        monkeypatch.setenv("D", at_client)
        with closing(Cluster(local.scheduler_address, print)) as cluster:
            run_study(study(), "out", cluster=cluster)
    assert len(json.loads(Path("out/manifest.json").read_text()).get("ignored_settings", [])) == warnings


@pytest.mark.slow
@pytest.mark.xslow
def test_dask_waits_for_workers_and_keeps_results_if_the_scheduler_dies(monkeypatch: pytest.MonkeyPatch) -> None:
    distributed = pytest.importorskip("distributed")
    monkeypatch.setattr(cluster_module, "POLL_S", 0.1)
    good, long = study(), study(seeds=12)
    edit()
    bad = study()
    for path in Path().glob("*.py"):
        path.unlink()  # the worker has only what it is sent
    messages: list[str] = []

    def start_worker(text: str) -> None:
        if not messages:
            local.scale(1)
        messages.append(text)

    def stop_scheduler(finished: int, _planned: int, _share: float) -> None:
        if finished == 2:
            local.close()

    with (
        distributed.LocalCluster(n_workers=0, threads_per_worker=1, dashboard_address=None, host="127.0.0.1") as local,
        closing(Cluster(local.scheduler_address, start_worker)) as cluster,
    ):
        assert run_study(good, "good", cluster=cluster).ok
        assert [local.scheduler_address in line for line in messages] == [True]
        assert len(run_study(bad, "bad", cluster=cluster).violations) == 2
        with pytest.raises(ClusterFailed, match="2 of 12 runs"):
            run_study(long, "long", progress=stop_scheduler, cluster=cluster)
    assert json.loads(Path("good/manifest.json").read_text())["worker_versions"] == [versions()]
    assert pd.read_parquet("long/results").seed.nunique() == 2
    assert run_study(long, "long", 1).runs == 12
