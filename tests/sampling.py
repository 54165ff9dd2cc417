"""Draws a few of the tests marked `full`, so that they do not rot between nightly runs.

`--sample SEED` draws files first, which spares importing the others, and then one test of each.
"""

import random
from functools import cache

import pytest

from tests.placing import TESTS

FILES = 6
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
        candidates = [item for item in items if _is_candidate(item)]
        random.Random(seed).shuffle(candidates)
        items[:] = {item.path: item for item in candidates}.values()


def _is_candidate(item):
    timeout = item.get_closest_marker("timeout")
    is_short = timeout is None or timeout.args[0] <= TIMEOUT_S_MAX
    return is_short and item.get_closest_marker("full") is not None
