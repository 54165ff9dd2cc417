"""Skips these tests where bubblewrap itself does not work."""

import subprocess

import pytest

from node.containers.bubblewrap import find_bubblewrap


@pytest.fixture(scope="package", autouse=True)
def _require_bubblewrap():
    program = find_bubblewrap()
    trial = ["--unshare-all", "--unshare-user", "--ro-bind", "/", "/", "--proc", "/proc", "true"]
    if program is None or subprocess.run([program, *trial], check=False).returncode:
        pytest.skip("no containers")
