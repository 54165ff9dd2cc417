"""On an imitated Windows the client works, and what needs Unix points to WSL."""

import subprocess
import sys

import pytest

LIKE_WINDOWS = """
import os, signal, socket, sys
import asyncio, httpx  # these need the true platform

sys.platform = "win32"
sys.modules.update(dict.fromkeys("fcntl resource pwd grp termios tty pty".split()))
for module, names in (
    (os, "fork register_at_fork getuid geteuid killpg sysconf uname sched_getaffinity"),
    (os, "O_DIRECTORY O_NOFOLLOW O_NONBLOCK O_CLOEXEC"),
    (signal, "SIGKILL SIGHUP SIGXCPU SIGSTOP SIGCHLD SIGPIPE SIGUSR1"),
    (socket, "AF_UNIX"),
):
    for name in names.split():
        vars(module).pop(name, None)
"""


def run(code):
    command = [sys.executable, "-c", LIKE_WINDOWS + code]
    return subprocess.run(command, capture_output=True, text=True)


def test_the_client_imports_and_seeks_its_node(tmp_path):
    done = run(
        "import econode, econode.memory.files, econode.memory.exports\n"
        f"econode.connect({str(tmp_path)!r}).memory('lab').recall('pump')"
    )
    assert "econode.errors.NotRunning" in done.stderr, done.stderr


def test_the_command_points_to_wsl():
    done = run("import econode_command; econode_command.main()")
    assert done.returncode == 1
    assert "wsl --install" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("name", ["Executor", "Pool"])
def test_the_pools_point_to_wsl(name):
    assert "WSL" in run(f"from econode import {name}").stderr.splitlines()[-1]
