"""Keeps other files' warnings out of these tests, many of which count warnings."""

import gc

import pytest


@pytest.fixture(scope="module", autouse=True)
def _collect_garbage():
    """py-libp2p leaves sockets to the garbage collector, which warns of each in some later test.
    `recwarn` and `pytest.warns` record that, although pyproject.toml ignores it."""
    gc.collect()
