"""Draws a few of the tests marked `full`, so that they do not rot between nightly runs.

`--sample SEED` draws files first, which spares importing the others, and then one test of each.
A test that shares a fixture may build on the earlier tests of its file, so those run too.
"""

import random
from functools import cache

import pytest

from tests.placing import TESTS

FILES = 3
TESTS_PER_FILE_MAX = 6
TIMEOUT_S_MAX = 600
"""A test that declares a longer timeout could break the time limit of CI."""


def pytest_addoption(parser):
    parser.addoption("--sample", metavar="SEED", help="Run a few of the tests marked `full`.")


@cache
def draw_files(seed):
    texts = {path: path.read_text() for path in sorted(TESTS.rglob("test_*.py"))}
    marked = [path for path, text in texts.items() if "mark.full" in text or "keep_in_ci(" in text]
    return random.Random(seed).sample(marked, FILES)


def pytest_ignore_collect(collection_path, config):
    seed = config.getoption("sample")
    if seed and collection_path.match("test_*.py") and collection_path not in draw_files(seed):
        return True
    return None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items, config):
    if seed := config.getoption("sample"):
        drawn = [item for item in items if item.get_closest_marker("full")]
        random.Random(seed).shuffle(drawn)
        series = (_add_predecessors(item, items) for item in drawn)
        by_file = {tests[0].path: tests for tests in series if _is_short(tests)}
        items[:] = [test for tests in by_file.values() for test in tests]
        for item in items:  # CI runs these beside its other tests, at a fraction of their speed
            item.add_marker(pytest.mark.timeout(TIMEOUT_S_MAX), append=False)


def _add_predecessors(item, items):
    shared = _list_shared_fixtures(item)
    earlier = (other for other in items[: items.index(item)] if other.path == item.path)
    return [*(other for other in earlier if shared & _list_shared_fixtures(other)), item]


def _list_shared_fixtures(item):
    """Our fixtures that outlive a test. Those with private names only skip tests, or cache."""
    return {
        name
        for name, (*_, fixture) in item._fixtureinfo.name2fixturedefs.items()
        if fixture.scope != "function" and not name.startswith(("_", "tmp_path"))
    }


def _is_short(tests):
    timeouts = filter(None, (test.get_closest_marker("timeout") for test in tests))
    is_few = len(tests) <= TESTS_PER_FILE_MAX
    return is_few and all(timeout.args[0] <= TIMEOUT_S_MAX for timeout in timeouts)
