"""Measures a whole devnet (a local test network): its job, and the resources that idle nodes use.

It uses only the command line, so it can measure any checkout.
"""

import json
import os
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import read_cpu_ms
from node.home.folder import Home
from node.machine.installation import make_command
from node.problem import Problem

SETTLE_S = 8.0
IDLE_S = 8.0
_MIB = 1 << 20


def measure_devnet(name: str, tree: Path) -> BenchReport:
    """Measure a devnet run by the code in `tree`; `name` is for error messages. Raises Problem."""
    recorder = FigureRecorder("devnet", {})
    own = os.environ | {"PYTHONPATH": str(tree)}
    with tempfile.TemporaryDirectory(prefix="econode-bench-") as folder:
        command = [*make_command("node.cli"), "devnet", "--json", "--home", folder]
        # Run in `tree`: devnets of older commits start their nodes with the current folder's code.
        done = subprocess.run(command, capture_output=True, text=True, env=own, cwd=tree)
        if done.returncode:
            said = " ".join((done.stdout or done.stderr).split())[:400]
            raise Problem("bench-compare", f"the devnet failed: {said}", where=name)
        found = json.loads(done.stdout)
        recorder.add("tasks", "tasks/s", [found["tasks_per_second"]])
        recorder.add("rss", "MiB", [max(found["rss_bytes"].values()) / _MIB])
        homes = [Home(Path(folder) / node) for node in found["rss_bytes"]]
        recorder.add("idle_cpu", "% of a core", [_measure_idle(homes, own)])
    return recorder.finish()


def _measure_idle(homes: list[Home], environment: dict[str, str]) -> float:
    """Start the nodes, and return the CPU use of one idle node in percent of a core."""
    start = [*make_command("node.cli"), "start", "--home"]
    quiet = subprocess.DEVNULL
    with ExitStack() as stack:
        for home in homes:
            node = subprocess.Popen(
                [*start, home.path], stdout=quiet, stderr=quiet, env=environment
            )
            stack.enter_context(node)
            stack.callback(node.terminate)
        time.sleep(SETTLE_S)
        _check_linked(homes, environment)
        before_ms = read_cpu_ms(homes)
        time.sleep(IDLE_S)
        return (read_cpu_ms(homes) - before_ms) / len(homes) / IDLE_S / 10


def _check_linked(homes: list[Home], environment: dict[str, str]) -> None:
    """Raises Problem unless the first node has a link to all others."""
    command = [*make_command("node.cli"), "status", "--json", "--home", str(homes[0].path)]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    if done.returncode or json.loads(done.stdout)["connected_peers"] < len(homes) - 1:
        raise Problem("bench-links", f"the nodes were not linked in {SETTLE_S:.0f} s")
