"""Measures each test file's wall and CPU time, including its nodes and commands: `--slowest N`."""

from collections import Counter
from contextlib import suppress

import psutil
import pytest


def pytest_addoption(parser):
    parser.addoption("--slowest", type=int, default=0, help="List the N slowest files.")


def pytest_configure(config):
    if config.getoption("slowest"):
        config.pluginmanager.register(FileTimes())


def read_cpu_seconds():
    """The CPU time of this process and its descendants. Orphans that have ended are missed."""
    own = psutil.Process()
    total = 0.0
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.Error):
            times = process.cpu_times()
            total += times.user + times.system + times.children_user + times.children_system
    return total


class FileTimes:
    """A worker adds a file's CPU time to that file's last report. The controller sums them up."""

    def __init__(self):
        self._wall_s = Counter()
        self._cpu_s = Counter()
        self._cpu_before_s = 0.0
        self._ends_file = False

    def pytest_collection_finish(self):
        self._cpu_before_s = read_cpu_seconds()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item, nextitem):
        self._ends_file = nextitem is None or nextitem.path != item.path

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call):
        report = yield
        if call.when == "teardown" and self._ends_file:
            cpu_s = read_cpu_seconds()
            report.cpu_s = max(0.0, cpu_s - self._cpu_before_s)
            self._cpu_before_s = cpu_s
        return report

    def pytest_runtest_logreport(self, report):
        self._wall_s[report.fspath] += report.duration
        self._cpu_s[report.fspath] += getattr(report, "cpu_s", 0.0)

    def pytest_terminal_summary(self, terminalreporter, config):
        terminalreporter.section("slowest files: wall and CPU seconds")
        for file, wall_s in self._wall_s.most_common(config.getoption("slowest")):
            terminalreporter.line(f"{wall_s:6.0f} {self._cpu_s[file]:6.0f}  {file}")
        terminalreporter.line(f"{self._wall_s.total():6.0f} {self._cpu_s.total():6.0f}  all files")
