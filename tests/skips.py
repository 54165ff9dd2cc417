"""The reasons for which a workflow may skip a test, and the checks that enforce them.

`--strict-skips` judges the skips of a run. `find_unlisted` judges those in a file's source, so it
also covers tests that have not run.
"""

import ast
from collections.abc import Generator, Iterator

import pytest

ALLOWED = {
    "there is no Chromium": ".ci/run installs it only as root with apt-get",
    "there is no ffmpeg": "as Chromium",
    "there is no shell": "zsh and fish, as Chromium",
    "there is no nginx": "as Chromium",
    "there is no miniupnpd": "as Chromium",
    "there is no coturn": "as Chromium",
    "there is no systemd-analyze": "it comes with systemd, which containers lack",
    "there is no second Python": "only tests with the marker `full` need one",
    "there is no system Python": "a system need not have /usr/bin/python3",
    "other users cannot run the Python": "the Python that runs the tests may be in a closed folder",
    "this system has no time zones": "as Chromium",
    "no network namespaces": "they need root, ip and nft, and a kernel that permits them",
    "only root": "mounting a small disk and making a device need privileges",
    "this machine has one CPU": "the test is about moving between two",
    "this machine has loopback alone": "the test is about a second network interface",
    "only glibc": "other C libraries have no call that releases memory",
    "no Landlock": "native code runs only on kernels that have it",
    "no native sandbox": "it also needs seccomp filters, glibc and a recent processor",
    "no containers": "they need bubblewrap, as Chromium, and user namespaces",
    "no FUSE": "a container's engine or a hardened system may hide the device",
    "this system lacks the program": "containers are tried with R, java and gcc where they exist",
    "no user namespaces": "they let root try the sandbox as an ordinary user",
    "there is no qemu-x86_64": "the nightly job `processors` has version 10",
    "the model ": "it comes from a hub, which may be out of reach",
    "only with a real model server": "MODEL_SERVERS names one, as the nightly job `codex` does",
    "only with real models": "MODEL_COPIES names a folder of them, and they need half an hour",
    "only with other frameworks": "FRAMEWORKS_PYTHON has pydantic-ai and openai-agents",
    "only with codex": "the nightly job `codex` has it",
    "there is no curl or jq": "curl and jq are system packages, which only root can install",
    "no git": "a source archive can be tested without it",
    "Node.js is not installed": "only the verifier and the peer in JavaScript need it",
    "the history of this checkout lacks": "a shallow clone has no earlier release to run",
    "npm ": "the packages of those two come from a registry, which may be out of reach",
    "JupyterLab cannot be installed": "it comes from an index, which may be out of reach",
}
"""The start of each reason for which CI may skip a test, with the explanation."""
NOT_IN_WORKFLOWS = {
    "playwright is not installed": "`make setup-all` installs it",
    "the extra `market` is not installed": "as playwright",
    "only with a scripted model server": "the workflows use no other",
}
"""The start of each reason that may occur on a developer's machine, but fails in a workflow."""
NOT_AS_ROOT = (
    "only root",
    "no network namespaces",
    "there is no miniupnpd",
    "there is no coturn",
    "there is no system Python",
    "other users cannot run the Python",
)
"""The reasons in ALLOWED that leave out the tests which need root."""
_SKIPPING = ("pytest.skip", "pytest.mark.skip", "fail_or_skip")
_SKIPPING_IF = ("pytest.mark.skipif", "pytest.importorskip")


def find_unlisted(source: str) -> Iterator[ast.Call]:
    """Yield each skip in a module whose reason does not begin with a listed, literal text."""
    for statement in ast.parse(source).body:
        if isinstance(statement, ast.FunctionDef) and statement.name in _SKIPPING:
            continue  # it passes on its callers' reasons
        for call in filter(_is_skip, ast.walk(statement)):
            if not _read_reason(call).startswith((*ALLOWED, *NOT_IN_WORKFLOWS)):
                yield call


def _is_skip(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func) in _SKIPPING + _SKIPPING_IF


def _read_reason(call: ast.Call) -> str:
    """The literal start of a skip's reason; empty if it has none."""
    reasons = [keyword.value for keyword in call.keywords if keyword.arg == "reason"]
    if ast.unparse(call.func) in _SKIPPING:
        reasons += call.args
    match reasons:
        case [ast.Constant(str(text))] | [ast.JoinedStr([ast.Constant(str(text)), *_])]:
            return text
    return ""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--strict-skips", action="store_true", help="fail a skip that tests/skips.py does not list"
    )
    parser.addoption(
        "--require-root", action="store_true", help="fail a skip of a test that needs root"
    )


def _judge(report: pytest.TestReport | pytest.CollectReport, config: pytest.Config) -> None:
    if not (report.skipped and isinstance(report.longrepr, tuple)):
        return
    reason = report.longrepr[2].removeprefix("Skipped: ")
    if config.getoption("strict_skips") and not reason.startswith(tuple(ALLOWED)):
        report.outcome = "failed"
        report.longrepr = f"skipped for a reason that tests/skips.py does not allow: {reason}"
    elif config.getoption("require_root") and reason.startswith(NOT_AS_ROOT):
        report.outcome = "failed"
        report.longrepr = f"--require-root expected this test to run, but it was skipped: {reason}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _judge(report, item.config)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _judge(report, collector.config)
    return report
