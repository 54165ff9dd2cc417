"""Root repeats the container's tests as a user without any privilege."""

import os
import stat
import sys
from pathlib import Path

import pytest

from tests.sandbox.containers.running import PREFIX, ROOT, run_tests


def plan_mounts():
    """Options for bubblewrap that let any user reach Python and the project, also below /root."""
    needed = sorted({PREFIX, ROOT, Path(sys.prefix), Path(sys.base_prefix)})
    above = sorted({parent for path in needed for parent in path.parents})
    options = ["--dev-bind", "/", "/", "--perms", "1777", "--tmpfs", "/tmp"]
    for folder in above:
        options += ["--dir" if folder.stat().st_mode & 0o001 else "--tmpfs", folder]
    for path in needed:
        options += ["--ro-bind", path, path]
    return options


# All files together would outlast one test's time limit on a busy machine.
FILES = [
    pytest.param(path.name, marks=pytest.mark.full)
    for path in sorted(Path(__file__).parent.glob("test_*.py"))
    if not path.samefile(__file__)
]


@pytest.mark.parametrize("chosen", ["reach or killed_node or granted", *FILES])
def test_containers_work_for_an_ordinary_user(chosen, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("only root has yet to try them as an ordinary user")
    user = ["setpriv", "--reuid=4321", "--regid=4321", "--clear-groups", "--inh-caps=-all"]
    variables = ["env", "HOME=/tmp", "TMPDIR=/tmp", "HYPOTHESIS_STORAGE_DIRECTORY=/tmp/examples"]
    mounts = plan_mounts()
    if os.path.exists("/dev/fuse"):  # udev opens it to all users, and a test machine may not
        os.mknod(device := tmp_path / "fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
        device.chmod(0o666)
        mounts += ["--dev-bind", device, "/dev/fuse"]
    run_tests(["bwrap", *mounts, *user, *variables], "tests/sandbox/containers", "-k", chosen)
