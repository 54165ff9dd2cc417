"""Fixtures of the tests of restores and splits."""

import pytest

from node.ledger.recovery import splits, waiting


@pytest.fixture
def brief_waits(monkeypatch):
    """Shortens the times that only make a node wait for partners that it does not know."""
    monkeypatch.setattr(waiting, "WAIT_MS_MIN", 500)
    monkeypatch.setattr(splits, "RECHECK_SECONDS", 0.5)
