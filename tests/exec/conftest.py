"""Gives each test its own record of projects."""

import pytest

from tests.exec.trips import OPENED


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    with OPENED:
        yield
