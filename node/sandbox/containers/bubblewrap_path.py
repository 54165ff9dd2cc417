"""Finds bubblewrap. `econode exec` imports this too, and so it must not need trio."""

import os
import shutil
import sys
from pathlib import Path

from node.sandbox.containers.spec import SYSTEM_PATH

INSTALL_REMEDY = "run `sudo apt install bubblewrap` or `sudo dnf install bubblewrap`"
NOT_INSTALLED = f"bubblewrap is not installed; the machine's owner can {INSTALL_REMEDY}"
OWN_PREFIX = Path(sys.prefix, "libexec", "bubblewrap")
"""Where the set-up puts a copy, if the system has none."""


def find_bubblewrap() -> str | None:
    """The path of bwrap. The system's comes first, since AppArmor's profile is for that one."""
    folders = [SYSTEM_PATH, *filter(os.path.isabs, os.get_exec_path()), str(OWN_PREFIX / "bin")]
    return shutil.which("bwrap", path=os.pathsep.join(folders))
