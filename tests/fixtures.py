"""Fixtures that the tests of any subject may use. An imported fixture is set up anew, so the tests
that share a network between files lie in tests/system."""

import pytest

from tests.api.conftest import served as served
from tests.cli.conftest import founded as founded
from tests.cli.conftest import founder as founder
from tests.cli.conftest import person as person
from tests.cli.conftest import running as running
from tests.system.conftest import market as market
from tests.system.conftest import newcomer as newcomer
from tests.system.conftest import own_network as own_network


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock():
    return Clock()
