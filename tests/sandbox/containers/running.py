"""Runs commands in containers, for tests."""

import os
import subprocess
import sys
import textwrap
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from node.agents.work.limits import CallLimits
from node.machine.priority import NORMAL
from node.sandbox.containers.bubblewrap_path import find_bubblewrap
from node.sandbox.containers.container import open_container
from node.sandbox.containers.spec import Mount, Spec
from tests.sandbox.containers.systems import make_buyer_system

MIB = 1 << 20
ROOT = Path(__file__).parents[3]
PATH = "/home/ann/study"
PREFIX = Path(sys.base_prefix).resolve()
PYTHON = str(PREFIX / "bin" / f"python3.{sys.version_info.minor}")
IMAGE = None
"""The tree that containers get in place of the host's system."""
SYSTEM = None
"""A tree that replaces the host's system too, but is served as a buyer's system."""


def shell(source):
    return ["sh", "-ec", source]


def python(source):
    imports = "import ctypes, mmap, os, signal, socket, subprocess, threading\n"
    return [PYTHON, "-uc", imports + textwrap.dedent(source)]


def make_spec(top, argv, mounts=(), **changes):
    (top / "folder").mkdir(parents=True, exist_ok=True)
    usual = {"variables": {}, "path": PATH, "cores": 1, "limits": CallLimits(), "priority": NORMAL}
    usual |= {"memory_bytes": 512 * MIB, "disk_bytes": 64 * MIB}
    usual |= {"folder": top / "folder", "scratch": top / "scratch"}
    usual |= {"image": IMAGE, "system": SYSTEM and make_buyer_system(SYSTEM)}
    return Spec(argv=argv, mounts=[Mount(PREFIX, str(PREFIX)), *mounts], **usual | changes)


@asynccontextmanager
async def start(top, argv, given=b"", **changes):
    """Yield the container, and the stream of its output and errors."""
    stdin, feeding = os.pipe()
    os.write(feeding, given)
    os.close(feeding)
    reading, stdout = os.pipe()
    async with trio.lowlevel.FdStream(reading) as output:
        with os.fdopen(stdin), os.fdopen(stdout, "w") as theirs:
            spec = make_spec(top, argv, **changes)
            async with open_container(spec, stdin, stdout, stdout) as container:
                theirs.close()
                yield container, output


async def run(top, argv, code=0, **changes):
    """Run a command that must end with `code`, and return its output and errors."""
    async with start(top, argv, **changes) as (container, output):
        found = await container.wait(trio.current_time)
        text = b"".join([data async for data in output]).decode()
    assert found == code, text
    return text.strip()


def require_containers():
    program = find_bubblewrap()
    trial = ["--unshare-all", "--unshare-user", "--ro-bind", "/", "/", "--proc", "/proc", "true"]
    if program is None or subprocess.run([program, *trial], check=False).returncode:
        if os.environ.get("REQUIRE_CONTAINERS") == "1":
            pytest.fail("this machine cannot start a container")
        pytest.skip("no containers")


def run_tests(prefix, *arguments):
    """Run pytest through the command `prefix`, and expect it to pass."""
    command = [*prefix, sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " passed" in done.stdout
    assert "no containers" not in done.stdout
