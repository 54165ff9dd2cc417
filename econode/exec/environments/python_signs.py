"""Tells whether a project might use the Python on the PATH. In doubt it might."""

import os
import re
from collections.abc import Sequence

from econode.project.filtering import judge_name

_MENTION = re.compile(rb"(?i)python|pytest|\bpip3?\b|\.py\b|jupyter|snakemake")
_PYTHONS_FILE = re.compile(
    rb"\.(py|pyx|ipynb|smk)$|^(pyproject\.toml|setup\.cfg|Snakefile|Pipfile)$|^requirements"
)
_RECIPE = re.compile(rb"(?i)^(gnu)?makefile|^(justfile|cmakelists\.txt)$|\.(mk|sh|bash)$")
"""The files that say which programs a build or a script starts."""
_ENTRIES_MAX = 2_000
_RECIPE_BYTES_MAX = 256 << 10


def has_sign_of_python(root: str, words: Sequence[str]) -> bool:
    """Whether a command's `words`, the project's names or its build files speak of Python."""
    if any(_MENTION.search(os.fsencode(word)) for word in words):
        return True
    folders = [os.fsencode(root)]
    count = 0
    try:
        while folders:
            for entry in list(os.scandir(folders.pop())):
                count += 1
                if count > _ENTRIES_MAX or _PYTHONS_FILE.search(entry.name):
                    return True
                if entry.is_dir(follow_symlinks=False) and not judge_name(entry.name):
                    folders.append(entry.path)
                elif entry.is_file() and _may_start_programs(entry) and _mentions(entry.path):
                    return True
    except OSError:
        return True
    return False


def _may_start_programs(entry: os.DirEntry[bytes]) -> bool:
    is_executable = entry.stat().st_mode & 0o100
    return bool(_RECIPE.search(entry.name) or (is_executable and b"." not in entry.name))


def _mentions(path: bytes) -> bool:
    with open(path, "rb") as file:
        return _MENTION.search(file.read(_RECIPE_BYTES_MAX)) is not None
