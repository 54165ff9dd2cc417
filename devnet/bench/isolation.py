"""Runs a benchmark in its own network namespace, which has only the loopback interface."""

import importlib
import json
import os
import subprocess
import sys
from collections.abc import Callable

import msgspec

from devnet.bench.report import BenchReport
from node.problem import Problem


def measure_isolated(
    name: str, measure: Callable[..., BenchReport], *arguments: object
) -> BenchReport:
    """Call `measure(*arguments)` in a new process and network namespace; return its report.

    `measure` must be a module's function, and JSON must be able to hold the arguments. Raises
    Problem without `unshare` and `ip`, or without the right to use them.
    """
    given = [os.readlink("/proc/self/ns/net"), measure.__module__, measure.__name__, *arguments]
    program = [sys.executable, "-P", "-c", f"from {__name__} import _main; _main()"]
    try:
        done = subprocess.run(["unshare", "-rn", *program, json.dumps(given)], capture_output=True)
    except OSError as error:
        raise Problem(name, f"cannot start unshare: {error.strerror}") from None
    if done.returncode:
        remedy = "it needs ip and tc (iproute2), and the right to make a network namespace"
        raise Problem(name, done.stderr.decode(errors="replace")[-800:], remedy=remedy)
    return msgspec.json.decode(done.stdout, type=BenchReport)


def _main() -> None:
    outer, module, name, *arguments = json.loads(sys.argv[1])
    if os.readlink("/proc/self/ns/net") == outer:
        raise SystemExit("expected a network namespace of its own, got the machine's")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    report = getattr(importlib.import_module(module), name)(*arguments)
    sys.stdout.buffer.write(msgspec.json.encode(report))
