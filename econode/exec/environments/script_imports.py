"""Reads a Python script, and the modules beside it, to learn whether it needs installed packages.

Nothing is run. In doubt the answer is the greater need, which costs time but changes no result.
"""

import ast
import os
import re
import sys
import warnings
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import islice
from pathlib import Path


class Need(IntEnum):
    """Whether a script needs installed packages, as far as its source code shows."""

    NOTHING = 0
    UNKNOWN = 1
    """The script imports only the standard library, but may start programs or load modules."""
    PACKAGES = 2


_CLOSED_MODULES = """
    __future__ abc argparse array ast base64 binascii bisect bz2 calendar cmath collections colorsys
    configparser contextlib copy csv dataclasses datetime decimal difflib enum errno fileinput
    fnmatch fractions functools gc getopt getpass glob graphlib gzip hashlib heapq hmac html io
    ipaddress itertools json logging lzma math mmap numbers operator os pathlib platform pprint
    queue random re resource secrets select shlex shutil signal socket sqlite3 stat statistics
    string struct sys tarfile tempfile textwrap threading time tomllib traceback types typing
    unicodedata uuid warnings wave weakref xml zipfile zlib multiprocessing concurrent
"""
"""The modules of the standard library that use no package, unless through `_OPENING_NAME`."""
_OPENING_NAME = re.compile(
    r"__import__|eval|exec|exec[lv]p?e?|(posix_)?spawn\w*|system|popen|dictConfig|fileConfig|\*"
)
_REVIVED_MODULES = """
    aifc asynchat asyncore audioop cgi cgitb chunk crypt distutils imghdr imp lib2to3 mailcap
    nntplib pipes smtpd sndhdr sunau telnetlib uu xdrlib
"""
"""Later versions of Python lack these modules, and get them from packages."""
_PLAIN_OPTION = re.compile(r"-[bBEOqsSu]+")
_FILES_MAX = 200
_LISTED_MAX = 2_000
_FILE_BYTES_MAX = 256 << 10


def find_need(arguments: Sequence[str], folder: str) -> Need:
    """The need of `python ARGUMENTS` in `folder`."""
    words = list(arguments)
    while words and _PLAIN_OPTION.fullmatch(words[0]):
        del words[0]
    try:
        if words[:1] == ["-c"] and len(words) > 1:
            return _judge_program(os.fsencode(words[1]), Path(folder))
        if words and not words[0].startswith("-"):
            script = Path(folder, words[0]).resolve()
            return _judge_program(_read_source(script), script.parent)
    except (OSError, SyntaxError, ValueError, RuntimeError, MemoryError):
        pass  # such as syntax that only the script's own Python knows
    return Need.PACKAGES


def _judge_program(source: bytes, top: Path) -> Need:
    """`top` is the folder in which the program finds its own modules."""
    need = Need.NOTHING
    sources = [source]
    seen: set[str] = set()
    files = 0
    while sources:
        with warnings.catch_warnings(action="ignore"):
            nodes = list(ast.walk(ast.parse(sources.pop())))
        if any(map(_OPENING_NAME.fullmatch, _list_names(nodes))):
            need = Need.UNKNOWN
        for module in set(_list_imports(nodes)) - seen:
            seen.add(module)
            own_files = _list_own_files(top, module)
            files += len(own_files)
            if files > _FILES_MAX or not (own_files or _is_standard(module)):
                return Need.PACKAGES
            sources += map(_read_source, own_files)
            if own_files and not _wins_over_packages(top, module):
                need = Need.UNKNOWN
            if not own_files and module not in _CLOSED_MODULES.split():
                need = Need.UNKNOWN
    return need


def _is_standard(module: str) -> bool:
    return module in sys.stdlib_module_names and module not in _REVIVED_MODULES.split()


def _list_imports(nodes: list[ast.AST]) -> Iterator[str]:
    """The top-level modules. A relative import stays in a package, which is read as a whole."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module.partition(".")[0]


def _list_names(nodes: list[ast.AST]) -> Iterator[str]:
    for node in nodes:
        if isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.Attribute):
            yield node.attr
        elif isinstance(node, ast.alias):
            yield node.name


def _list_own_files(top: Path, module: str) -> list[Path]:
    """The source of a module beside the script. Raises ValueError if it has compiled parts."""
    folder = top / module
    if (top / f"{module}.py").is_file() and not (folder / "__init__.py").is_file():
        return [top / f"{module}.py"]
    if not folder.is_dir() or (_is_standard(module) and not _wins_over_packages(top, module)):
        return []
    paths = list(islice(folder.rglob("*"), _LISTED_MAX))
    if len(paths) == _LISTED_MAX or any(path.suffix == ".so" for path in paths):
        raise ValueError(f"the package {module} has too many files, or compiled ones")
    return [path for path in paths if path.suffix == ".py"]


def _wins_over_packages(top: Path, module: str) -> bool:
    """A folder without `__init__.py` loses against an installed package of the same name."""
    return (top / f"{module}.py").is_file() or (top / module / "__init__.py").is_file()


def _read_source(path: Path) -> bytes:
    if not path.is_file() or path.stat().st_size > _FILE_BYTES_MAX:
        raise ValueError(f"{path} is not a regular file, or is too large to parse")
    return path.read_bytes()
