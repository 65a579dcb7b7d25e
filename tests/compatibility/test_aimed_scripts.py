"""The scripts of aimed_scripts.py keep the outcomes that they had with each release that recorded them."""

import json
import tarfile
from pathlib import Path

import pytest
from aimed_scripts import outcome_of
from released import HERE

pytestmark = pytest.mark.slow
SUFFIX = ".scripts.tar.xz"


def recorded_scripts():
    for file in sorted(HERE.glob(f"*{SUFFIX}")):
        with tarfile.open(file) as archive:
            scripts = sorted({Path(name).parts[0] for name in archive.getnames()})
        yield from ((file.name.removesuffix(SUFFIX), script) for script in scripts)


@pytest.mark.parametrize(("release", "script"), [*recorded_scripts()])
def test_each_step_keeps_its_outcome(release, script, tmp_path, monkeypatch):
    with tarfile.open(HERE / f"{release}{SUFFIX}") as archive:
        for member in archive:
            (tmp_path / member.name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / member.name).write_bytes(archive.extractfile(member).read())
    monkeypatch.chdir(tmp_path / script)

    for line, expected in json.loads(Path("outcomes.json").read_bytes()):
        assert outcome_of(line) == expected, line
