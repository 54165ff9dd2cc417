"""Decides which target runs a test, beside which other tests, and when it may be skipped."""

import pytest

NETWORKS = (
    "tests/bench/",
    "tests/browser/",
    "tests/crashers/",
    "tests/deploy/",
    "tests/devnet/",
    "tests/interop/",
    "tests/sim/test_determinism.py",
    "tests/sim/test_market.py",
    "tests/sim/test_run.py",
    "tests/sim/test_twins.py",
    "tests/system/",
)
"""Tests that run whole networks, real or simulated. `make test-networks` has these."""
SHARED = ("village", "network")
"""Fixtures of tests/system/conftest.py whose network serves several files."""
SKIPS = {
    "there is no Chromium": ".ci/run installs it, given root and apt-get",
    "there is no zsh": ".ci/run installs it, given root and apt-get",
    "there is no fish": ".ci/run installs it, given root and apt-get",
    "there is no bash": "the completion script for bash needs it",
    "no network namespaces": "they need root, iproute2 and nftables, and a kernel that allows them",
    "playwright is not installed": "`make test-networks` installs it",
    "the extra `market` is not installed": ".ci/run installs it",
    "run `make examples-test`": "that target installs scikit-learn and Optuna",
    "JavaScript was not tested": "it needs Node.js, and a registry for npm",
    "only root": "mounting a disk and making a device need root",
    "only glibc": "other C libraries are not asked to release memory",
    "this machine has loopback alone": "the guard against other networks needs one to refuse",
    "this system has no time zones": "the comparison needs the package tzdata",
    "needs an x86-64 machine with qemu-x86_64": "it imitates an older processor",
    "this is no clone with the commit": "tests of upgrades take an earlier release from git",
    "no git": "benchmarks of two commits take them from git",
}
"""The beginning of each reason for which a test may be skipped, with its explanation."""


def place(items: list[pytest.Item]) -> None:
    """Mark the tests of networks, and give each test its group. One worker runs a whole group in
    order, so the tests on a shared network always have the same neighbours."""
    groups = {}
    for item in items:
        file = item.nodeid.partition("::")[0]
        if file.startswith("tests/browser/"):
            groups[file] = "browser"
        elif shared := _find_shared(item):
            groups.setdefault(file, shared)
    for item in items:
        file = item.nodeid.partition("::")[0]
        if file.startswith(NETWORKS):
            item.add_marker(pytest.mark.networks)
        item.add_marker(pytest.mark.xdist_group(groups.get(file, file)))


def _find_shared(item: pytest.Item) -> str | None:
    defined = item._fixtureinfo.name2fixturedefs
    return next((x for x in SHARED if x in defined and defined[x][-1].scope == "session"), None)


def refuse_unexplained_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """Turn a skip into a failure unless SKIPS explains it."""
    if report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not reason.startswith(tuple(SKIPS)):
            report.outcome = "failed"
            report.longrepr = f"skipped for a reason that tests/placing.py lacks: {reason}"
