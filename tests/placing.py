"""Assigns each test to its targets in the Makefile, and to a group that one worker runs."""

import json
import tempfile
from collections.abc import Generator
from functools import cache, cached_property
from pathlib import Path

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

from tests.registries import find_remedies

TESTS = Path(__file__).resolve().parent
NETWORK_FOLDERS = {
    "bench",
    "browser",
    "deploy",
    "exec/environments",
    "interop",
    "sandbox/containers",
    "scripts",
    "sim",
    "system",
}
"""All tests in these folders, and in files named `*_on_nodes.py`, get the marker `networks`."""
NETWORK_FILES = {
    "agents/offers/test_commands.py",
    "agents/serving/test_blame.py",
    "agents/work/test_capabilities.py",
    "agents/work/test_items.py",
    "api/test_http.py",
    "api/test_tokens.py",
    "calls/test_worlds.py",
    "cli/test_cli_care.py",
    "cli/test_cli_committee.py",
    "cli/test_cli_home.py",
    "cli/test_cli_node.py",
    "cli/test_completion.py",
    "cli/test_first_start.py",
    "cli/test_installation.py",
    "cli/test_interrupts.py",
    "cli/test_printed_commands.py",
    "cli/test_saved_files.py",
    "crashers/test_crashers.py",
    "devnet/test_collusion.py",
    "exec/test_folders.py",
    "exec/test_oracle.py",
    "extras/auctions/test_api.py",
    "extras/auctions/test_commands.py",
    "extras/market/test_commands.py",
    "functions/executor/test_arguments.py",
    "functions/executor/test_faults.py",
    "functions/executor/test_own_pool.py",
    "functions/executor/test_scheduler.py",
    "functions/executor/test_working_folder.py",
    "functions/native/test_contained.py",
    "functions/native/test_layout.py",
    "functions/native/test_programs.py",
    "functions/native/test_runs.py",
    "functions/native/test_scripts.py",
    "functions/native/test_walls.py",
    "functions/test_runs.py",
    "functions/test_waves.py",
    "ledger/rules/test_drawn.py",
    "ledger/rules/test_paid_by_time.py",
    "ledger/rules/test_real_work.py",
    "ledger/test_prune.py",
    "legacy/test_kept_homes.py",
    "membership/invitations/test_joining.py",
    "membership/seats/test_bottlenecks.py",
    "memory/test_files.py",
    "memory/test_spaces.py",
    "network/links/test_account_links.py",
    "network/links/test_hostile_transport.py",
    "network/links/test_links.py",
    "network/links/test_relays.py",
    "network/links/test_websocket.py",
    "network/links/test_wire.py",
    "network/test_logs.py",
    "pbft/test_epochs.py",
    "pbft/test_memory.py",
    "pbft/test_repeats.py",
    "pbft/test_sizes.py",
    "pbft/test_skipped_epochs.py",
    "pbft/test_state_transfer.py",
    "pbft/test_suspicion.py",
    "tasks/files/test_swapping.py",
    "tasks/test_batch.py",
    "test_distribution.py",
    "vectors_check/test_cddl.py",
}
"""So do all in these files: they run many processes, real links or long simulations."""
SHARED_NETWORKS = ("village", "network")
"""Fixtures of running networks that outlive a file."""

_GROUPS = pytest.StashKey[Path]()
_GROUP_OF_FILE = pytest.StashKey[dict[str, str]]()
_REMEDY = pytest.StashKey[str]()
_running: list[pytest.Item] = []
_shared: list[tuple[pytest.FixtureDef, pytest.FixtureRequest]] = []


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A file of which `-m` can select no test is not even imported."""
    if not (collection_path.match("test_*.py") and collection_path.is_relative_to(TESTS)):
        return None
    path, expression = collection_path.relative_to(TESTS), config.getvalue("markexpr")
    terms = [] if " or " in expression or "(" in expression else expression.split(" and ")
    return (
        ("not networks" in terms and _is_network(path))
        or ("networks" in terms and not _has_network_tests(path))
        or ("registry" in terms and not find_remedies(path))
        or None
    )


@cache
def _has_network_tests(path: Path) -> bool:
    return _is_network(path) or "mark.networks" in (TESTS / path).read_text()


@cache
def _is_network(path: Path) -> bool:
    is_listed = any(map(path.is_relative_to, NETWORK_FOLDERS)) or path.as_posix() in NETWORK_FILES
    return is_listed or path.name.endswith("_on_nodes.py")


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests by their path and name."""
    for item in items:
        path = item.path.relative_to(TESTS)
        if _is_network(path):
            item.add_marker(pytest.mark.networks)
        elif item.get_closest_marker("networks") and not _has_network_tests(path):
            raise pytest.UsageError(
                f"no target runs {item.nodeid}: write out `mark.networks` there"
            )
        for part, remedy in find_remedies(path).items():
            if part in item.originalname:
                item.add_marker(pytest.mark.registry)
                item.stash[_REMEDY] = remedy
                break


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and _REMEDY in item.stash:
        report.sections.append(("remedy", item.stash[_REMEDY]))
    return report


@pytest.hookimpl(tryfirst=True)  # before the scheduler hears of the collection
def pytest_collection_finish(session: pytest.Session) -> None:
    """Group the files that share a network, so that each of their tests always runs after the same
    tests. Note each file's longest declared timeout."""
    worker = getattr(session.config, "workerinput", {})
    if not worker:
        return
    groups, timeouts = {}, {}
    for item in session.items:
        file, folder = item.nodeid.partition("::")[0], item.path.relative_to(TESTS).parts[0]
        if group := folder if folder == "browser" else _find_shared(item):
            groups.setdefault(file, group)
        if timeout := item.get_closest_marker("timeout"):
            timeouts[file] = max(timeouts.get(file, 0), timeout.args[0])
    session.config.stash[_GROUP_OF_FILE] = groups
    if worker["workerid"] == "gw0":
        Path(worker["groups"]).write_text(json.dumps({"groups": groups, "timeouts": timeouts}))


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
    def _plan(self) -> dict[str, dict]:
        return json.loads(self.config.stash[_GROUPS].read_text())

    def _split_scope(self, nodeid: str) -> str:
        file = super()._split_scope(nodeid)
        return self._plan["groups"].get(file, file)

    def _assign_work_unit(self, node: WorkerController) -> None:
        """Long work goes first, so that the workers end together: the groups, then files by their
        declared timeouts, then, as in xdist, by their number of tests."""
        groups, timeouts = set(self._plan["groups"].values()), self._plan["timeouts"]
        longest = max(self.workqueue, key=lambda scope: (scope in groups, timeouts.get(scope, 0)))
        self.workqueue.move_to_end(longest, last=False)
        super()._assign_work_unit(node)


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


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef, request: pytest.FixtureRequest) -> None:
    if fixturedef.argname in SHARED_NETWORKS and fixturedef.scope == "session":
        _shared.append((fixturedef, request))


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Stop a shared network after its group. Idle nodes would use CPU until the session ends."""
    groups = item.config.stash.get(_GROUP_OF_FILE, {})
    files = (each.nodeid.partition("::")[0] for each in (item, nextitem or item))
    if len(set(map(groups.get, files))) > 1:
        while _shared:
            fixturedef, request = _shared.pop()
            fixturedef.finish(request)


def require_networks_marker() -> None:
    """Fail the running test, which is about to start a node, if its target starts none."""
    for item in _running:
        if item.get_closest_marker("registry"):
            pytest.fail("this test starts a node: take it out of tests/registries.py")
        if not any(map(item.get_closest_marker, ("networks", "full"))):
            pytest.fail("this test starts a node: mark it with @pytest.mark.networks")
