"""Hides pyenv's Pythons. Each sharing node would try its sandbox with them all at each start."""

import os
import sys
from pathlib import Path

_ROOT = os.environ.setdefault(
    "TESTS_PYENV_ROOT", os.environ.get("PYENV_ROOT") or os.path.expanduser("~/.pyenv")
)
"""Kept in a variable, since workers inherit the environment in which it is hidden."""
PYENV = {"PYENV_ROOT": _ROOT}
"""The variables under which they are found again."""


def hide_pyenv():
    """The tests' own Python takes the place of the shims in the PATH."""
    own = str(Path(sys.base_prefix, "bin"))
    folders = (own if Path(x) == Path(_ROOT, "shims") else x for x in os.get_exec_path())
    os.environ.update(PATH=os.pathsep.join(folders), PYENV_ROOT=os.devnull)
