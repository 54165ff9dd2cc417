"""Skips these tests where bubblewrap itself does not work."""

import pytest

from tests.containers.running import require_containers


@pytest.fixture(scope="package", autouse=True)
def _require_bubblewrap():
    require_containers()
