"""Measures how much sharing a machine with buyers (guests) slows down its owner.

It measures the speed of the owner's own programs beside a guest's function, the time from pausing
the sharing until the machine is free, and the CPU time of `econode status`.
"""

import math
import os
import resource
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import econode
from devnet.bench.compare import TREE, unpack
from devnet.bench.jobs.lab import POLL_S, START_S_MAX, Lab
from devnet.bench.report import BenchReport, FigureRecorder
from node.problem import Problem

_STATUS_RUNS = 10
_SLICE_S = 0.5


def measure_owner(seconds: float, commit: str | None) -> BenchReport:
    """Run the benchmark; also time `status` of the release `commit`, if given. Raises Problem."""
    recorder = FigureRecorder("owner", {"seconds": seconds, "commit": commit or "none"})
    with (
        tempfile.TemporaryDirectory(prefix="econode-bench-") as folder,
        closing(Lab(Path(folder), ["owner", "guest"])) as lab,
    ):
        del lab.environment["ECONODE_SHARING_PRIORITY"]
        lab.pair()
        _measure_status(recorder, lab, commit)
        _measure_guest(recorder, lab, seconds, "at the default priority")
        lab.type("owner", "share", "resume", "--priority", "normal")
        lab.wait("guest", lambda node: bool(node.plan("native")["asks"]), "see its partner")
        _measure_guest(recorder, lab, seconds, "at normal priority")
    return recorder.finish()


def _measure_guest(recorder: FigureRecorder, lab: Lab, seconds: float, label: str) -> None:
    """Measure the owner's speed on a core that a guest's (a buyer's) function also uses, and then
    the time that pausing the sharing takes."""

    def spin() -> None:
        while True:
            pass

    core = {min(os.sched_getaffinity(0))}
    pool = econode.Executor(node=lab.connect("guest"), local=0, checks="none")
    try:
        future = pool.submit(spin)
        guest = _wait(lambda: _find_busy(lab.nodes["owner"].pid or 0), "start the guest's function")
        os.sched_setaffinity(guest, core)
        speeds = [_compare_speed(core, guest) for _ in range(math.ceil(seconds / _SLICE_S / 2))]
        recorder.add(f"the owner's speed beside a guest {label}", "ratio", speeds)
        began_s = time.monotonic()
        lab.type("owner", "share", "pause")
        _wait(lambda: not os.path.exists(f"/proc/{guest}"), "end the guest's function")
        recorder.add(
            f"from typing a pause to a free machine, {label}", "s", [time.monotonic() - began_s]
        )
        future.cancel()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _compare_speed(core: set[int], guest: int) -> float:
    """The owner's speed beside the guest's process, divided by its speed with that process
    frozen."""
    os.kill(guest, signal.SIGSTOP)
    try:
        alone = _count_steps(core, _SLICE_S)
    finally:
        os.kill(guest, signal.SIGCONT)
    return _count_steps(core, _SLICE_S) / alone


def _count_steps(core: set[int], seconds: float) -> float:
    """The steps that a loop takes on one core in `seconds`."""
    before = os.sched_getaffinity(0)
    steps = 0
    end_s = time.monotonic() + seconds
    os.sched_setaffinity(0, core)
    try:
        while time.monotonic() < end_s:
            steps += 1
    finally:
        os.sched_setaffinity(0, before)
    return steps


def _find_busy(node: int) -> int:
    """The pid of a sandbox of the node that has computed for over a second; 0 if there is none."""
    with suppress(OSError):
        for pid in list_function_processes(node):
            ran_ns = int(Path(f"/proc/{pid}/schedstat").read_text().split()[0])
            if ran_ns > 1e9:
                return pid
    return 0


def _wait(look: Callable[[], int], what: str) -> int:
    deadline_s = time.monotonic() + START_S_MAX
    while not (found := look()):
        if time.monotonic() > deadline_s:
            raise Problem("bench-owner", f"the node did not {what} in {START_S_MAX:.0f} s")
        time.sleep(POLL_S)
    return found


def _measure_status(recorder: FigureRecorder, lab: Lab, commit: str | None) -> None:
    trees = {"this checkout": TREE}
    if commit is not None:
        (trees.setdefault(commit, lab.folder / "other")).mkdir()
        unpack(commit, trees[commit])
    rounds = [
        [_time_status(tree, lab.folder / "owner") for tree in trees.values()]
        for _ in range(1 + _STATUS_RUNS)
    ][1:]  # the first round writes the bytecode
    for name, times in zip(trees, zip(*rounds, strict=True), strict=True):
        recorder.add(f"CPU time of status, {name}", "s", times)
    if commit is not None:
        recorder.add(f"CPU time of status, over {commit}", "ratio", [x / y for x, y in rounds])


def _time_status(tree: Path, home: Path) -> float:
    def read_cpu_s() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    command = [sys.executable, "-P", "-c", "from node.entry import main; main()", "status"]
    environment = os.environ | {"PYTHONPATH": str(tree), "ECONODE_HOME": str(home)}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    before_s = read_cpu_s()
    subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)
    return read_cpu_s() - before_s


def list_function_processes(parent: int) -> list[int]:
    """The first Python process of each function's sandbox or container below a process."""
    found = []
    with suppress(OSError):
        for children in Path(f"/proc/{parent}/task").glob("*/children"):
            with suppress(OSError):
                for pid in map(int, children.read_text().split()):
                    words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
                    is_function = any(word.endswith(b"/child.py") for word in words[:4])
                    found += [pid] if is_function else list_function_processes(pid)
    return found
