"""Fixtures that provide hosts."""

from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.hosted import build

EXAMPLE = Path(__file__).parents[2] / "docs" / "examples" / "raft_host.py"


@pytest.fixture
def library(request, monkeypatch):
    """``library(spec)`` returns ``spec``, or skips the test if that host is unavailable. Only slow tests build one."""

    def require(spec):
        slow = request.node.get_closest_marker("slow")
        with monkeypatch.context() as patch:
            if not slow:
                patch.setattr(build, "find_tool", lambda name: None)
            try:
                find_protocol(spec).implementation()
            except ConfigError as error:
                if "is built on first use" not in str(error):
                    raise
                pytest.skip(str(error) if slow else f"{spec} is not built; `make test-hosts` builds it with Go or Rust")
        return spec

    return require


@pytest.fixture
def edited(tmp_path):
    """``edited(old, new)`` writes the guide's example host with one replacement, and returns its spec."""

    def write(old="", new=""):
        text = EXAMPLE.read_text(encoding="utf-8")
        assert old in text
        (tmp_path / "mine.py").write_text(text.replace(old, new, 1), encoding="utf-8")
        return f"exec:{tmp_path / 'mine.py'}"

    return write


@pytest.fixture
def host(tmp_path):
    """``host(code)`` writes a host that builds on the example, and returns its spec."""

    def write(code):
        imports = f"import sys; sys.path.append({str(Path(__file__).parent)!r}); from featured_host import *\n"
        (tmp_path / "mine.py").write_text(imports + code, encoding="utf-8")
        return f"exec:{tmp_path / 'mine.py'}"

    return write
