"""`python -m devnet.containers.move_home OLD NEW` moves a home to another volume, if it is there.

A node that ran from a stale copy would vote twice, so at no moment do both homes exist. After an
interruption the next run completes the move.
"""

import os
import subprocess
import sys
from pathlib import Path

from node.home.folder import Home
from node.problem import Problem
from node.sandbox import folders


def move_home(old: Path, new: Path) -> str:
    """Return a line about what was done. Raises Problem, OSError and CalledProcessError."""
    copy = new.with_suffix(".copy")
    retired = old.with_suffix(".moved")
    if old.exists():
        if new.exists():
            return f"{new} has a home already, so the former one stays unused in {old}"
        with Home(old).lock():
            folders.remove(copy)
            subprocess.run(["cp", "-a", "--", old, copy], check=True)
            os.sync()
            old.rename(retired)
            os.sync()
    if not retired.exists():
        return "the old volume has no folder of this peer, so nothing is moved"
    if copy.exists():
        copy.rename(new)
        os.sync()
    if not new.exists():
        raise OSError(f"the copy of {retired} is missing; rename that folder to {old.name}")
    folders.remove(retired)
    return f"moved the home to {new}"


if __name__ == "__main__":
    try:
        sys.stdout.write(f"{move_home(*map(Path, sys.argv[1:]))}\n")
    except Problem as problem:
        sys.exit(f"{problem.detail}; {problem.remedy}")
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"the home was not moved, and nothing is lost: {error}")
