"""Chooses the environment that a buyer's command would use locally, without starting a process."""

import os
import re
import shutil
import sys
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from econode.exec.environments.python_signs import has_sign_of_python

_PYTHON = re.compile(r"python(3(\.\d+)?)?")
_SHEBANG = re.compile(r"#! *(?:/usr/bin/env +(?:-S +)?)?([^\s\0]+)")
"""Captures the interpreter in a line such as `#!/usr/bin/env python3`."""
_LAUNCHERS = re.compile(
    r"(ba|da|z|k|fi|tc)?sh|(g|gnu|c)?make|ctest|ninja|just|env|time(out)?|nice|nohup|stdbuf"
    r"|taskset|flock|setsid|xargs|find|mpirun|mpiexec|hyperfine|uv"
)
"""Compiled programs whose purpose is to start others."""
_SELF_CONTAINED = re.compile(
    r"true|false|echo|cat|ls|cp|mv|wc|sort|grep|head|tail|sleep|nproc|uname|hostname|pwd|tar"
    r"|(md5|sha\d+)sum|g?(un)?zip|pigz|bzip2|xz|zstd|ffmpeg|ffprobe"
    r"|printf|mkdir|rm|touch|date|seq|cut|tr|uniq|tee|df|du|free|id|whoami|lscpu|nvidia-smi"
)
"""Programs that need no environment, unless they are part of it."""
_SHELL_COMMAND = re.compile(r"(ba|da)?sh -[eux]*c")
_COMMAND_BORDER = re.compile(r"[;|()`\n]|(?<!>)&|&(?![0-9])")
"""Matches wherever a shell could begin a command. It ignores quotes, and so errs towards more."""


class ChosenEnvironment(NamedTuple):
    """The path of a command's Python, and the prefix of its conda environment, or empty texts.

    If it `is_optional`, the command may run without it. If it `is_bare`, no package goes along.
    A system's Python `is_typed` if it is the command itself, and not just on the PATH.
    """

    python: str
    conda: str
    is_optional: bool = False
    is_bare: bool = False
    is_typed: bool = False


def choose(
    folder: str,
    variables: Mapping[str, str],
    program: str,
    root: str = "",
    arguments: Sequence[str] = (),
) -> ChosenEnvironment | None:
    """Choose the environment for `program`, or None if it needs none.

    It runs in `folder`. `root` is the project's top, if that lies above.
    """
    root = root or folder
    path = find_program(program, folder, variables)
    interpreter = find_program(_read_interpreter(path), folder, variables)
    for candidate in (path, interpreter):
        prefix = os.path.dirname(os.path.dirname(candidate))
        is_python = _PYTHON.fullmatch(os.path.basename(candidate))
        words = arguments if candidate == path else [path]
        if candidate and (choice := _choose_prefix(prefix)):
            if is_python and _is_merely_ours(prefix, folder, variables):
                is_bare = _choose_system_python(candidate, words, folder, variables).is_bare
                return choice._replace(is_bare=is_bare)
            return choice
        if is_python:
            return _choose_system_python(candidate, words, folder, variables)
    name = os.path.basename(program)
    is_in_folder = path.startswith(f"{root}/")
    if _SELF_CONTAINED.fullmatch(name) and not is_in_folder:
        return None
    for prefix in _list_active_prefixes(folder, variables):
        # Shells activate conda's base by themselves, so it counts as a Python on the PATH.
        if not os.path.isdir(f"{prefix}/condabin") and (choice := _choose_prefix(prefix)):
            return choice
    may_start_python = interpreter or _LAUNCHERS.fullmatch(name) or is_in_folder
    if not may_start_python:
        return None
    if not is_in_folder and _is_self_contained_line([name, *arguments], folder, variables, root):
        return None
    for top in (folder, root):
        if choice := _choose_prefix(f"{top}/.venv"):  # a Makefile may name it
            return choice._replace(is_optional=True)
    python = find_program("python", folder, variables) or find_program("python3", folder, variables)
    if not python:
        return None
    choice = _choose_prefix(os.path.dirname(os.path.dirname(python))) or ChosenEnvironment(
        python, ""
    )
    is_shim = path.endswith(f"/shims/{name}")  # of a version manager, such as pyenv
    if not (is_shim or has_sign_of_python(root, [path, *arguments])):
        return None
    return choice._replace(is_optional=not is_shim)


def _is_merely_ours(prefix: str, folder: str, variables: Mapping[str, str]) -> bool:
    """Whether an environment is Econode's own and not active, as in the container image."""
    return prefix == sys.prefix and prefix not in _list_active_prefixes(folder, variables)


def _choose_system_python(
    python: str, arguments: Sequence[str], folder: str, variables: Mapping[str, str]
) -> ChosenEnvironment:
    """A system's Python has many packages of its own, which a plain script should not wait for."""
    from econode.exec.environments.script_imports import Need, find_need

    # A module on that path can take the name of one in the standard library.
    need = Need.PACKAGES if variables.get("PYTHONPATH") else find_need(arguments, folder)
    is_optional = need is Need.UNKNOWN
    return ChosenEnvironment(python, "", is_optional, is_bare=need is Need.NOTHING, is_typed=True)


def _is_self_contained_line(
    argv: Sequence[str], folder: str, variables: Mapping[str, str], root: str
) -> bool:
    """Whether a command is `sh -c LINE`, and no program in that line needs an environment."""
    if len(argv) < 3 or not _SHELL_COMMAND.fullmatch(" ".join(argv[:2])):
        return False
    line = argv[2]
    # `--each` replaces braces with any text, and an option such as tar's may name a program.
    if "{" in line or re.search(r"python|\.py\b|\.venv", line):
        return False
    programs = {part.split()[0] for part in _COMMAND_BORDER.split(line) if part.strip()}
    return all(
        _SELF_CONTAINED.fullmatch(program) and choose(folder, variables, program, root) is None
        for program in programs - {"cd", "exit", "wait"}
    )


def _list_active_prefixes(folder: str, variables: Mapping[str, str]) -> list[str]:
    prefixes = filter(None, map(variables.get, ("VIRTUAL_ENV", "CONDA_PREFIX")))
    return [os.path.normpath(os.path.join(folder, prefix)) for prefix in prefixes]


def _choose_prefix(prefix: str) -> ChosenEnvironment | None:
    python = f"{prefix}/bin/python"
    if os.path.isfile(f"{prefix}/pyvenv.cfg"):
        return ChosenEnvironment(python, "")
    if os.path.isdir(f"{prefix}/conda-meta"):
        return ChosenEnvironment(python if os.path.exists(python) else "", prefix)
    return None


def find_program(program: str, folder: str, variables: Mapping[str, str]) -> str:
    """The absolute path of a program, with links unresolved; empty if there is none."""
    if "/" in program:
        path = os.path.normpath(os.path.join(folder, program))
        return path if os.path.lexists(path) else ""
    search_path = [
        os.path.join(folder, entry) for entry in variables.get("PATH", os.defpath).split(":")
    ]
    active = [f"{prefix}/bin" for prefix in _list_active_prefixes(folder, variables)]
    search_path[:0] = [bin_folder for bin_folder in active if bin_folder not in search_path]
    located = shutil.which(program, path=":".join(search_path))
    return os.path.normpath(located) if located else ""


def _read_interpreter(path: str) -> str:
    if not (os.path.isfile(path) and os.access(path, os.R_OK)):
        return ""
    with open(path, "rb") as file:
        shebang = _SHEBANG.match(os.fsdecode(file.readline(1_024)))
    return shebang[1] if shebang else ""
