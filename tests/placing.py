"""Assigns each test to `make test` or `make test-networks`, and to a group that one worker runs."""

import json
import tempfile
from functools import cached_property
from pathlib import Path

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

TESTS = Path(__file__).resolve().parent
NETWORK_FOLDERS = {"bench", "browser", "deploy", "interop", "system"}
"""All tests in these folders get the marker `networks`."""
NETWORK_FILES = {
    *("cli/test_cli_care.py", "cli/test_cli_home.py", "cli/test_cli_node.py"),
    *("cli/test_installation.py", "vectors_check/test_cddl.py", "ledger/test_prune.py"),
    *("node/test_hostile_transport.py", "node/test_links.py", "node/test_wire.py"),
    *("pbft/test_sizes.py", "pbft/test_skipped_epochs.py", "pbft/test_state_transfer.py"),
    *("pbft/test_suspicion.py", "sim/test_defects.py", "sim/test_faults.py"),
    *("sim/test_market_packs.py", "devnet/test_collusion.py", "economy/test_drawn.py"),
    *("cli/test_printed_commands.py", "cli/test_saved_files.py", "node/test_capabilities.py"),
    *("features/auctions/test_commands.py", "features/offers/test_commands.py"),
    *("pbft/test_epochs.py", "sim/test_judge.py", "serving/test_blame.py"),
    *("node/test_account_links.py", "node/test_websocket.py", "node/test_relays.py"),
    *("node/test_logs.py", "node/test_items.py", "features/invitations/test_joining.py"),
    *("cli/test_first_start.py", "cli/test_completion.py", "cli/test_interrupts.py"),
    *("sim/test_market.py", "sim/test_years.py", "economy/test_real_work.py"),
    *("scripts/test_sandbox.py", "test_distribution.py"),
}
"""So do all in these files: they run many processes, real links or long simulations."""
SHARED_NETWORKS = ("village", "network")
"""Fixtures of running networks that outlive a file."""

_GROUPS = pytest.StashKey[Path]()
_running: list[pytest.Item] = []


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Where `-m` excludes network tests, their files are not even imported."""
    is_excluded = "not networks" in config.getvalue("markexpr").split(" and ")
    if is_excluded and collection_path.is_relative_to(TESTS) and collection_path != TESTS:
        return _is_network(collection_path.relative_to(TESTS)) or None
    return None


def _is_network(path: Path) -> bool:
    return path.parts[0] in NETWORK_FOLDERS or path.as_posix() in NETWORK_FILES


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark tests by their path. Group the files that share a network, so that each of their
    tests always runs after the same tests."""
    groups = {}
    for item in items:
        path = item.path.relative_to(TESTS)
        folder = path.parts[0]
        if _is_network(path):
            item.add_marker(pytest.mark.networks)
        if group := folder if folder == "browser" else _find_shared(item):
            groups.setdefault(item.nodeid.partition("::")[0], group)
    worker = getattr(config, "workerinput", {})
    if worker.get("workerid") == "gw0":
        Path(worker["groups"]).write_text(json.dumps(groups))


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: WorkerController) -> None:
    """Only workers collect tests: the first one tells the scheduler the groups through a file."""
    config = node.config
    if _GROUPS not in config.stash:
        folder = tempfile.TemporaryDirectory()
        config.add_cleanup(folder.cleanup)
        config.stash[_GROUPS] = Path(folder.name) / "groups.json"
    node.workerinput["groups"] = str(config.stash[_GROUPS])


class GroupScheduling(LoadFileScheduling):
    """Gives one worker a whole group, or a whole file. The marker `xdist_group` is no alternative:
    with pytest 9.2, xdist 3.8 ignores it without a warning."""

    @cached_property
    def _groups(self) -> dict[str, str]:
        return json.loads(self.config.stash[_GROUPS].read_text())

    def _split_scope(self, nodeid: str) -> str:
        file = super()._split_scope(nodeid)
        return self._groups.get(file, file)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> GroupScheduling | None:
    return GroupScheduling(config, log) if config.getvalue("dist") == "loadfile" else None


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
