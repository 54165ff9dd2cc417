"""Tries whether a container of this node can have a FUSE mount."""

import os
import subprocess
import sys
from pathlib import Path

from node.sandbox.containers import launcher

_TRIAL_SECONDS_MAX = 20


def find_fuse_obstacle(folder: Path) -> str:
    """Why no such mount works, in words for a buyer; empty if one does at `folder`. Blocks."""
    if not os.path.exists(launcher.FUSE_DEVICE):
        return f"its node sees no {launcher.FUSE_DEVICE}"
    if not os.access(launcher.FUSE_DEVICE, os.R_OK | os.W_OK):
        return f"its node may not open {launcher.FUSE_DEVICE}"
    command = [sys.executable, "-IS", launcher.__file__, launcher.TRY_FUSE, str(folder)]
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TRIAL_SECONDS_MAX
        )
    except OSError, subprocess.TimeoutExpired:
        return "its test of FUSE has not finished"
    return "its system does not let its node mount with FUSE" if done.returncode else ""
