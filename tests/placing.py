"""Assigns each test to `make test` or `make test-networks`, and to a group that one worker runs."""

from collections import defaultdict
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parent
NETWORK_FOLDERS = {"bench", "browser", "deploy", "interop", "system"}
"""All tests in these folders get the marker `networks`. Tests elsewhere carry it themselves."""
SHARED_NETWORKS = ("village", "network")
"""Fixtures of running networks that outlive a file."""

_running: list[pytest.Item] = []


@pytest.hookimpl(tryfirst=True)  # before -m selects, and before xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """A file is one group. The files that share a network form one group together, so that each of
    their tests always runs after the same tests."""
    files = defaultdict(list)
    for item in items:
        files[item.path].append(item)
    for path, tests in files.items():
        name = path.relative_to(TESTS)
        folder = name.parts[0]
        group = name.as_posix()
        if folder == "browser":
            group = folder
        elif folder == "system":
            group = next(filter(None, map(_find_shared, tests)), group)
        for item in tests:
            item.add_marker(pytest.mark.xdist_group(group))
            if folder in NETWORK_FOLDERS:
                item.add_marker(pytest.mark.networks)


def _find_shared(item: pytest.Item) -> str | None:
    """Many files have a private fixture of the same name, so the scope decides."""
    fixtures = item._fixtureinfo.name2fixturedefs
    shared = (name for name in SHARED_NETWORKS if name in fixtures)
    return next((name for name in shared if fixtures[name][-1].scope == "session"), None)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _running[:] = [item]


def require_networks_marker() -> None:
    """Fail the running test, which is about to start a node, if it belongs to `make test`."""
    for item in _running:
        if not any(map(item.get_closest_marker, ("networks", "full"))):
            pytest.fail("this test starts a node: mark it with @pytest.mark.networks")
