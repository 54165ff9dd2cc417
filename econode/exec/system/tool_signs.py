"""Finds the signs of the tools that a command uses. They may come from a stranger's project."""

import os
import re
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from econode.exec.formats.container_paths import is_system_path

_NAMES_MAX = 200
_FOLDERS_MAX = 30
"""Of a project, so many names in so many folders are looked at."""
_WORDS_MAX = 50
_SCRIPT_BYTES_MAX = 64 << 10
_PROGRAM = re.compile(r"(?<![\w.=-])(\w[\w-]+|R(?= +(?:-|<|CMD)))(?![\w./=-])")
"""Matches a word of a command that may be a program. A lone R is more often a folder or a value."""
_VERSION = re.compile(r"[\d.]+$")
_SHELLS = {"sh", "bash", "dash", "zsh"}


class Signs(NamedTuple):
    """The programs that the command `names`, those that its script `calls`, and a project's files.

    A script's interpreter counts like the script; that of a system's script only as called.
    """

    names: set[str]
    calls: set[str]
    files: set[str]


def find_signs(argv: Sequence[str], root: str, working_folder: str, search_path: str) -> Signs:
    line = " ".join(argv)
    names = {*map(os.path.basename, argv[:1]), *_PROGRAM.findall(line)}
    words = list(islice(dict.fromkeys(re.split(r"[\s;&|()'\"]+", line)), _WORDS_MAX))
    files = [
        os.path.join(working_folder, word) for word in (*words, *["Makefile"] * ("make" in names))
    ]
    programs = [*filter(None, (shutil.which(x, path=search_path) for x in words if "/" not in x))]
    calls = set[str]()
    for path in files:
        if path.endswith((".sh", "/Makefile")) or _SHELLS & _list_interpreters([path]):
            calls.update(_PROGRAM.findall(_read_start(path, _SCRIPT_BYTES_MAX)))
    # gem and cpan install programs that find their packages only through the tool's variables.
    folders = (x for x in search_path.split(":") if not is_system_path(x)) if calls else ()
    installed = (f"{x}/{name}" for x in folders for name in calls.intersection(list_names(x)))
    calls |= _list_interpreters([*installed, *programs])
    names |= _list_interpreters(x for x in (*files, *programs) if not is_system_path(x))
    return Signs(names, calls, set(_list_project_names(working_folder, root)))


def list_names(*path: str) -> list[str]:
    """Those in a folder that are not hidden; none if it cannot be read."""
    with suppress(OSError):
        return [x for x in os.listdir(os.path.join(*path)) if not x.startswith(".")]
    return []


def _read_start(path: str, size: int) -> str:
    with suppress(OSError, ValueError):
        if os.path.isfile(path):
            with open(path, "rb") as file:
                return os.fsdecode(file.read(size))
    return ""


def _list_interpreters(paths: Iterable[str]) -> set[str]:
    lines = (_read_start(path, 256).partition("\n")[0] for path in paths)
    words = (word for line in lines if line.startswith("#!") for word in line[2:].split())
    return {_VERSION.sub("", os.path.basename(word)) for word in words}


def _list_project_names(working_folder: str, root: str) -> Iterator[str]:
    tops = list(dict.fromkeys((working_folder, root)))
    folders = list(tops)
    for folder in folders:
        with suppress(OSError), os.scandir(folder) as listing:
            for entry in islice(listing, _NAMES_MAX):
                yield entry.name
                is_near = folder in tops and len(folders) < _FOLDERS_MAX
                if is_near and entry.is_dir(follow_symlinks=False) and entry.name[0] != ".":
                    folders.append(entry.path)
