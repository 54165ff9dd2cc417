"""Fixtures of the tests of spaces."""

from contextlib import ExitStack, closing

import pytest

from tests.memory.world import World


@pytest.fixture
def make(tmp_path):
    """Makes a world with members in these roles; returns it, its keeper and those members."""
    with ExitStack() as stack:

        def make(*roles, **settings):
            world = stack.enter_context(closing(World(tmp_path, roles, **settings)))
            return world, *world.holders

        yield make
