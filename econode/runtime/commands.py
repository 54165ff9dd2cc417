"""Finds the programs, paths and variables that a subprocess's command line names.

A buyer's function may give another result on a seller's machine if it uses something that only the
buyer's machine has, so its use of files is recorded. A subprocess that it starts cannot be watched,
and many programs give an empty result when a file is missing. So the command line is the only sign
of the files and programs that the subprocess needs.
"""

import os
import re
from collections.abc import Iterable
from typing import Any, NamedTuple

_WORDS_MAX = 256
_WORD_CHARS_MAX = 1_024
_SHELLS = ("sh", "bash", "dash", "zsh")
_SHELL_WORD = re.compile(r"""'([^']*)'|"([^"]*)"|([^\s|;&()<>`'"]+)""")
"""Matches a single-quoted, double-quoted or bare word of a shell's command line."""
_VARIABLE = re.compile(r"\$\{?([A-Za-z_]\w*)")
_WILDCARD = re.compile(r"[*?\[]")
_PROGRAM = re.compile(r"[A-Za-z][\w.+-]*")
_PROGRAM_FOLDERS = ("/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin")


class CommandNames(NamedTuple):
    """The words of a command line, sorted by what they may refer to: programs, paths, folders that
    a shell lists to expand a wildcard (`listed`), and environment variables."""

    programs: list[str]
    paths: list[str]
    listed: list[str]
    variables: list[str]


def parse_command(arguments: Iterable[Any]) -> CommandNames:
    """Find the names in a command line, given as a program followed by its arguments."""
    words = [
        os.fsdecode(argument)
        for argument in arguments
        if isinstance(argument, str | bytes | os.PathLike)
    ]
    names = CommandNames([], [], [], [])
    if words[1:2] == ["-c"] and os.path.basename(words[0]) in _SHELLS:
        line = " ".join(words[2:])
        words = ["".join(parts) for parts in _SHELL_WORD.findall(line)]
        names.variables.extend(_VARIABLE.findall(line))
        names.programs.extend(filter(_PROGRAM.fullmatch, words[:_WORDS_MAX]))
        prefixes = (_WILDCARD.split(word)[0] for word in words if _WILDCARD.search(word))
        names.listed.extend(os.path.dirname(prefix) or "." for prefix in prefixes)
    for word in words[:_WORDS_MAX]:
        path = word.rpartition("=")[2] if word.startswith("-") else word
        is_path = 0 < len(path) <= _WORD_CHARS_MAX and not path.startswith("-")
        if is_path and os.path.dirname(path) not in _PROGRAM_FOLDERS:
            names.paths.append(os.path.expanduser(path))
    return names
