"""Finds the files whose paths occur in a call's arguments and code.

A call is one run of a function that an Executor may send to another machine, together with the
files that it will read. Compiled libraries open files without Python noticing, so looking for paths
is the only way to learn in advance which files those are.
"""

import glob
import os
import re
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any

_VISITED_VALUES_MAX, _TEXT_CHARS_MAX, _MATCHES_MAX = 1_024, 4_096, 64
_QUOTED_TEXT_OR_WORD = re.compile(r"""'([^'\n]+)'|"([^"\n]+)"|([^\s'"]+)""")


def list_exact_paths(values: Iterable[Any]) -> list[str]:
    """The existing files whose whole path is one of the strings or paths in `values`."""
    folder = os.path.join(os.getcwd(), "")
    paths = filter(os.path.isfile, dict.fromkeys(_list_texts(values)))
    return [os.path.abspath(path).removeprefix(folder) for path in paths]


def find_mentioned(values: Iterable[Any]) -> dict[str, tuple[int, int]]:
    """The existing files that `values` name, also by a word within a text or by a pattern, with
    their sizes and mtimes. This is a guess: it serves the cache key, and no file is sent for it.

    Files in the working folder are keyed by their relative paths.
    """
    files = {}
    folder = os.path.join(os.getcwd(), "")
    for text in dict.fromkeys(_list_texts(values)):
        for word in dict.fromkeys([text, *map("".join, _QUOTED_TEXT_OR_WORD.findall(text))]):
            is_pattern = "*" in word and "." in word and not word.startswith(("/", "~"))
            candidates = islice(glob.iglob(word), _MATCHES_MAX) if is_pattern else [word]
            for path in candidates:
                if os.path.isfile(path):
                    status = os.stat(path)
                    name = os.path.abspath(path).removeprefix(folder)
                    files[name] = status.st_size, status.st_mtime_ns
    return files


def _list_texts(values: Iterable[Any]) -> Iterator[str]:
    waiting = list(islice(values, _VISITED_VALUES_MAX))
    for value in islice(waiting, _VISITED_VALUES_MAX):  # the list grows meanwhile
        if isinstance(value, str | os.PathLike):
            text = os.fsdecode(value)
            if len(text) <= _TEXT_CHARS_MAX and "\0" not in text:
                yield text
        elif len(waiting) < _VISITED_VALUES_MAX:
            waiting += islice(_list_parts(value), _VISITED_VALUES_MAX)


def _list_parts(value: Any) -> Iterable[Any]:
    if isinstance(value, list | tuple | set | frozenset):
        return value
    if isinstance(value, dict):
        return value.values()
    return vars(value).values() if hasattr(value, "__dict__") and not callable(value) else ()
