"""A worker starts and keeps to its memory limit on macOS, which Linux imitates here."""

import json
import os
import socket
import subprocess
import sys

import pytest

from econode.agents.worker_failures import ChildExit, make_exit_failure, parse_exit_report
from node.agents.work.limits import CallLimits

SUPERVISOR = """
import json, resource, sys
sys.platform = "darwin"
del resource.RLIMIT_AS, resource.RLIMIT_DATA
from econode.agents.worker import supervise
supervise(json.loads(sys.argv[1]))
"""


def supervise(code):
    ours, theirs = socket.socketpair()
    with ours, theirs:
        config = {"control": theirs.fileno(), "argv": [sys.executable, "-c", code]}
        config["limits"] = {"memory_bytes": 32 << 20, "cpu_s": 60}
        command = [sys.executable, "-c", SUPERVISOR, json.dumps(config)]
        subprocess.run(command, pass_fds=[theirs.fileno()], check=True, timeout=60)
        return parse_exit_report(ours.recv(256))


def test_a_small_command_runs():
    assert supervise("pass") == ChildExit(0)


@pytest.mark.skipif(not os.path.exists("/bin/ps"), reason="this system lacks the program ps")
def test_a_child_that_outgrows_the_limit_ends_the_run():
    ended = supervise("import os, signal; data = os.fork() or b'x' * 10**8; signal.pause()")
    assert make_exit_failure(ended, "", CallLimits()).limit == "memory_bytes"
