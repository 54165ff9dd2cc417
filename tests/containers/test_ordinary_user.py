"""Root repeats the container's tests as a user without any privilege."""

import os
import sys
from pathlib import Path

import pytest

from tests.containers.running import PREFIX, ROOT, run_tests


def plan_mounts():
    """Options for bubblewrap that let any user reach Python and the project, also below /root."""
    needed = sorted({PREFIX, ROOT, Path(sys.prefix)})
    above = sorted({parent for path in needed for parent in path.parents})
    options = ["--dev-bind", "/", "/", "--perms", "1777", "--tmpfs", "/tmp"]
    for folder in above:
        options += ["--dir" if folder.stat().st_mode & 0o001 else "--tmpfs", folder]
    for path in needed:
        options += ["--ro-bind", path, path]
    return options


@pytest.mark.parametrize(
    "chosen", ["reach or killed_node or granted", pytest.param("test", marks=pytest.mark.full)]
)
def test_containers_work_for_an_ordinary_user(chosen):
    if os.geteuid() != 0:
        pytest.skip("only root has yet to try them as an ordinary user")
    user = ["setpriv", "--reuid=4321", "--regid=4321", "--clear-groups", "--inh-caps=-all"]
    variables = ["env", "HOME=/tmp", "TMPDIR=/tmp", "HYPOTHESIS_STORAGE_DIRECTORY=/tmp/examples"]
    run_tests(["bwrap", *plan_mounts(), *user, *variables], "tests/containers", "-k", chosen)
