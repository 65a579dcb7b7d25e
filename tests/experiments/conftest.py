"""Fixtures for the tests of experiments."""

from functools import cache

import pytest

from consensus_bench.lab import provenance

_READ_ONCE = {name: cache(getattr(provenance, name)) for name in ("_git", "_package_on_disk")}


@pytest.fixture
def unedited_checkout(monkeypatch):
    """Hash the package and ask git once per process. Every planned experiment does both, to notice an edit."""
    for name, cached in _READ_ONCE.items():
        monkeypatch.setattr(provenance, name, cached)
